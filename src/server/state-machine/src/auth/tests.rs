//! Tests of auth changes as log commands, and of authorization at apply time.

use super::tokens::unix_seconds;
use super::*;
use crate::machine::{self, Machine, Reply, StateReaders};
use bytes::Bytes;
use consensus::{ApplyContext, StateMachine};
use protocol::authpb::permission::Type;
use protocol::etcdserverpb::compare::CompareTarget;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::*;
use protocol::placement::internal::v1::auth_change::Change;
use protocol::placement::internal::v1::{Login, PermissionOfRole, RoleOfUser, UserRecord};
use std::assert_matches;
use storage::{Applied, Stores};

struct Fixture {
    stores: Stores,
    machine: Machine,
    shown: StateReaders,
}

impl Fixture {
    fn on(stores: Stores) -> Fixture {
        let (machine, shown) = Machine::open(&stores.state).expect("open the machine");
        Fixture {
            stores,
            machine,
            shown,
        }
    }

    /// Authentication enabled, with users root and ann. Ann may write `w/`, read `r/`, and read and write `b/`.
    fn with_auth() -> Fixture {
        let mut fixture = Fixture::on(storage::memory_stores(machine::FAMILIES));
        for change in [
            add_user("root"),
            add_user("ann"),
            grant_role("root", "root"),
            Change::AddRole("app".to_owned()),
            grant_role("ann", "app"),
            grant("app", Type::Write, "w/", "w0"),
            grant("app", Type::Read, "r/", "r0"),
            grant("app", Type::Readwrite, "b/", "b0"),
            Change::Enable(true),
        ] {
            assert_eq!(fixture.change(change.clone()), Ok(()), "{change:?}");
        }
        fixture
    }

    fn apply(&mut self, command: Bytes) -> Reply {
        self.apply_at(0, command)
    }

    /// Applies a command proposed at `time_ms`.
    fn apply_at(&mut self, time_ms: u64, command: Bytes) -> Reply {
        let index = self.stores.state.applied().index + 1;
        let context = ApplyContext {
            index,
            term: 1,
            time_ms,
        };
        let mut batch = self.stores.writer.begin();
        let reply = self.machine.apply(context, command, &mut batch);
        let applied = Applied {
            index,
            term: 1,
            chain_hash: 0,
        };
        batch.commit(applied).expect("commit");
        self.machine.committed(applied);
        reply.expect("a valid command")
    }

    /// Applies a change as `root`, or anonymously while authentication is disabled.
    fn change(&mut self, change: Change) -> Result<(), Rejection> {
        let command = machine::encode_auth(change);
        let command = if self.shown.auth.is_enforced() {
            self.as_user("root", &command)
        } else {
            command
        };
        match self.apply(command) {
            Reply::Done => Ok(()),
            Reply::Denied(rejection) => Err(rejection),
            reply => panic!("{reply:?}"),
        }
    }

    /// Attributes the command to a freshly logged-in `user`.
    fn as_user(&self, user: &str, command: &Bytes) -> Bytes {
        let author = Author {
            user: user.to_owned(),
            auth_revision: self.state().revision(),
        };
        machine::signed(command, author)
    }

    fn state(&self) -> std::sync::Arc<State> {
        self.shown.auth.state().expect("it is not being replaced")
    }

    /// Applies a command as `user` and returns its auth error, if any.
    fn denied(&mut self, user: &str, command: &Bytes) -> Option<Rejection> {
        let command = self.as_user(user, command);
        match self.apply(command) {
            Reply::Denied(rejection) => Some(rejection),
            _ => None,
        }
    }
}

fn add_user(name: &str) -> Change {
    Change::AddUser(UserRecord {
        name: name.to_owned(),
        password_hash: format!("hash of {name}"),
        // The store must ignore these fields.
        roles: vec!["root".to_owned()],
        known_since: 99,
    })
}

fn grant_role(user: &str, role: &str) -> Change {
    Change::GrantRole(RoleOfUser {
        user: user.to_owned(),
        role: role.to_owned(),
    })
}

fn revoke_role(user: &str, role: &str) -> Change {
    Change::RevokeRole(RoleOfUser {
        user: user.to_owned(),
        role: role.to_owned(),
    })
}

fn on_keys(role: &str, access: Type, key: &str, range_end: &str) -> PermissionOfRole {
    PermissionOfRole {
        role: role.to_owned(),
        permission: Some(Permission {
            perm_type: access.into(),
            key: Bytes::copy_from_slice(key.as_bytes()),
            range_end: Bytes::copy_from_slice(range_end.as_bytes()),
        }),
    }
}

fn grant(role: &str, access: Type, key: &str, range_end: &str) -> Change {
    Change::GrantPermission(on_keys(role, access, key, range_end))
}

fn put(key: &'static str) -> PutRequest {
    PutRequest {
        key: key.into(),
        value: "v".into(),
        ..PutRequest::default()
    }
}

fn range(key: &'static str, range_end: &'static str) -> RangeRequest {
    RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        ..RangeRequest::default()
    }
}

fn delete(key: &'static str, range_end: &'static str, prev_kv: bool) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        prev_kv,
    }
}

fn txn(operations: Vec<Request>) -> TxnRequest {
    let operations = operations.into_iter().map(|request| RequestOp {
        request: Some(request),
    });
    TxnRequest {
        success: operations.collect(),
        ..TxnRequest::default()
    }
}

#[test]
fn invalid_changes_return_etcd_errors() {
    let mut fixture = Fixture::on(storage::memory_stores(machine::FAMILIES));
    let name = |name: &str| name.to_owned();
    let long = "n".repeat(NAME_BYTES_MAX + 1);
    let script = [
        (Change::Enable(true), Err(Rejection::NoRootUser)),
        (Change::Enable(false), Ok(())),
        (add_user(""), Err(Rejection::UserEmpty)),
        (add_user(&long), Err(Rejection::NameTooLong)),
        (add_user("root"), Ok(())),
        (add_user("root"), Err(Rejection::UserExists)),
        (Change::Enable(true), Err(Rejection::NoRootRole)),
        (grant_role("ann", "root"), Err(Rejection::UserNotFound)),
        (grant_role("root", "app"), Err(Rejection::RoleNotFound)),
        (Change::AddRole(name("")), Err(Rejection::RoleEmpty)),
        (Change::AddRole(name("app")), Ok(())),
        (Change::AddRole(name("app")), Err(Rejection::RoleExists)),
        (revoke_role("root", "app"), Err(Rejection::RoleNotGranted)),
        (
            Change::DeleteUser(name("ann")),
            Err(Rejection::UserNotFound),
        ),
        (
            Change::DeleteRole(name("none")),
            Err(Rejection::RoleNotFound),
        ),
        (
            grant("none", Type::Read, "a", ""),
            Err(Rejection::RoleNotFound),
        ),
        (
            grant("app", Type::Read, "b", "a"),
            Err(Rejection::InvalidManagement),
        ),
        (
            Change::RevokePermission(on_keys("app", Type::Read, "a", "")),
            Err(Rejection::PermissionNotGranted),
        ),
        (
            Change::GrantPermission(PermissionOfRole {
                role: name("app"),
                permission: None,
            }),
            Err(Rejection::PermissionNotGiven),
        ),
        (grant_role("root", "root"), Ok(())),
        (grant_role("root", "root"), Ok(())),
        (Change::Enable(true), Ok(())),
        (Change::Enable(true), Ok(())),
        (
            Change::DeleteUser(name("root")),
            Err(Rejection::InvalidManagement),
        ),
        (
            Change::DeleteRole(name("root")),
            Err(Rejection::InvalidManagement),
        ),
        (
            revoke_role("root", "root"),
            Err(Rejection::InvalidManagement),
        ),
    ];
    for (step, (change, expected)) in script.into_iter().enumerate() {
        assert_eq!(
            fixture.change(change.clone()),
            expected,
            "{step}: {change:?}"
        );
    }
}

#[test]
fn users_and_roles_survive_a_restart() {
    let mut fixture = Fixture::with_auth();
    assert_eq!(fixture.change(add_user("bob")), Ok(()));
    assert_eq!(fixture.change(Change::DeleteUser("bob".to_owned())), Ok(()));
    let before = fixture.state();
    let fixture = Fixture::on(fixture.stores);
    let after = fixture.state();
    assert!(fixture.shown.auth.is_enforced());
    assert_eq!(after.revision(), before.revision());
    assert!(after.users().eq(["ann", "root"]), "{after:?}");
    for user in ["ann", "root"] {
        let (before, after) = (before.user(user), after.user(user));
        assert_eq!(before.map(User::roles), after.map(User::roles));
        assert_eq!(
            before.and_then(User::password_hash),
            after.and_then(User::password_hash)
        );
    }
    assert_eq!(after.permissions("app"), before.permissions("app"));
}

#[test]
fn command_requires_permission_for_every_key() {
    let mut fixture = Fixture::with_auth();
    let mut nested = txn(vec![Request::RequestPut(put("x"))]);
    for _ in 0..3 {
        nested = txn(vec![Request::RequestTxn(nested)]);
    }
    let failing = TxnRequest {
        failure: nested.success.clone(),
        ..TxnRequest::default()
    };
    let comparing = |key: &'static str, range_end: &'static str| TxnRequest {
        compare: vec![Compare {
            target: CompareTarget::Version.into(),
            key: key.into(),
            range_end: range_end.into(),
            ..Compare::default()
        }],
        success: vec![RequestOp {
            request: Some(Request::RequestPut(put("w/"))),
        }],
        ..TxnRequest::default()
    };
    let with_previous = |key| PutRequest {
        prev_kv: true,
        ..put(key)
    };
    let txn_of = |request| machine::encode_txn(txn(vec![request]));
    let (yes, no) = (None, Some(Rejection::PermissionDenied));
    let cases = [
        (machine::encode_put(put("w/a")), yes),
        (machine::encode_put(put("r/a")), no),
        (machine::encode_put(put("w0")), no),
        (machine::encode_put(with_previous("w/a")), no),
        (machine::encode_put(with_previous("b/a")), yes),
        (machine::encode_delete_range(delete("w/", "w0", false)), yes),
        (machine::encode_delete_range(delete("w/", "w0", true)), no),
        (machine::encode_delete_range(delete("b/", "b0", true)), yes),
        (machine::encode_delete_range(delete("w/", "\0", false)), no),
        (
            machine::encode_delete_range(delete("w/", "w0\0", false)),
            no,
        ),
        (machine::encode_delete_range(delete("x", "a", false)), no),
        (machine::encode_txn(nested), no),
        (machine::encode_txn(failing), no),
        (machine::encode_txn(comparing("r/a", "")), yes),
        (machine::encode_txn(comparing("w/a", "")), no),
        (machine::encode_txn(comparing("r/a", "\0")), no),
        (txn_of(Request::RequestPut(with_previous("w/a"))), no),
        (txn_of(Request::RequestRange(range("r/", "r0"))), yes),
        (txn_of(Request::RequestRange(range("w/", "w0"))), no),
        (
            txn_of(Request::RequestDeleteRange(delete("w/a", "", true))),
            no,
        ),
        (machine::encode_compact(CompactionRequest::default()), no),
        (machine::encode_auth(Change::Enable(false)), no),
        (machine::encode_auth(add_user("eve")), no),
        (machine::encode_update_member(Default::default()), no),
    ];
    for (index, (command, expected)) in cases.into_iter().enumerate() {
        assert_eq!(fixture.denied("ann", &command), expected, "case {index}");
        assert_eq!(
            fixture.denied("root", &command),
            None,
            "case {index} of root"
        );
        if fixture.state().is_enabled() {
            let unsigned = matches!(fixture.apply(command), Reply::Denied(Rejection::UserEmpty));
            assert!(unsigned, "case {index} without a user");
        } else {
            assert_eq!(fixture.change(Change::Enable(true)), Ok(()));
        }
    }
}

#[test]
fn lease_access_requires_access_to_its_keys() {
    let mut fixture = Fixture::with_auth();
    let lease = |id| LeaseGrantRequest { id, ttl: 60 };
    let attached = |key, lease| PutRequest { lease, ..put(key) };
    for id in [1, 2] {
        let grant = machine::encode_lease_grant(lease(id));
        assert_eq!(fixture.denied("ann", &grant), None);
    }
    let foreign = machine::encode_put(attached("x", 1));
    assert_eq!(fixture.denied("root", &foreign), None);
    let denied = Some(Rejection::PermissionDenied);
    // Attaching a key requires write access to all other keys of the lease.
    let attach = machine::encode_put(attached("w/a", 1));
    assert_eq!(fixture.denied("ann", &attach), denied);
    let in_txn = txn(vec![Request::RequestPut(attached("w/a", 1))]);
    assert_eq!(fixture.denied("ann", &machine::encode_txn(in_txn)), denied);
    let revoke = |id| machine::encode_lease_revoke(LeaseRevokeRequest { id });
    assert_eq!(fixture.denied("ann", &revoke(1)), denied);
    let own = machine::encode_put(attached("w/a", 2));
    assert_eq!(fixture.denied("ann", &own), None);
    assert_eq!(fixture.denied("ann", &revoke(2)), None);
    // Once the inaccessible key is detached, ann may revoke the lease.
    let free = machine::encode_put(put("x"));
    assert_eq!(fixture.denied("root", &free), None);
    assert_eq!(fixture.denied("ann", &revoke(1)), None);
}

#[test]
fn recreated_user_must_log_in_again() {
    let mut fixture = Fixture::with_auth();
    let command = machine::encode_put(put("w/a"));
    let earlier = fixture.as_user("ann", &command);
    // A role change takes effect at once and requires no new login.
    assert_eq!(fixture.change(revoke_role("ann", "app")), Ok(()));
    let auth_error = |reply| match reply {
        Reply::Denied(rejection) => Some(rejection),
        _ => None,
    };
    let denied = Some(Rejection::PermissionDenied);
    assert_eq!(auth_error(fixture.apply(earlier.clone())), denied);
    assert_eq!(fixture.change(grant_role("ann", "app")), Ok(()));
    assert_eq!(auth_error(fixture.apply(earlier.clone())), None);
    // A recreated user is a different user.
    assert_eq!(fixture.change(Change::DeleteUser("ann".to_owned())), Ok(()));
    assert_eq!(auth_error(fixture.apply(earlier.clone())), denied);
    assert_eq!(fixture.change(add_user("ann")), Ok(()));
    assert_eq!(fixture.change(grant_role("ann", "app")), Ok(()));
    assert_eq!(
        auth_error(fixture.apply(earlier)),
        Some(Rejection::OldRevision)
    );
    assert_eq!(fixture.denied("ann", &command), None);
}

#[test]
fn deleting_role_revokes_it_from_users() {
    let mut fixture = Fixture::with_auth();
    let command = machine::encode_put(put("w/a"));
    assert_eq!(fixture.change(Change::DeleteRole("app".to_owned())), Ok(()));
    assert_eq!(
        fixture.denied("ann", &command),
        Some(Rejection::PermissionDenied)
    );
    assert_eq!(fixture.change(Change::AddRole("app".to_owned())), Ok(()));
    let again = grant("app", Type::Write, "w/", "w0");
    assert_eq!(fixture.change(again), Ok(()));
    assert_eq!(
        fixture.denied("ann", &command),
        Some(Rejection::PermissionDenied),
        "a recreated role has no users"
    );
}

fn login(token: u8) -> Bytes {
    machine::encode_auth(Change::Login(Login {
        author: Some(Author {
            auth_revision: 1,
            ..Author::default()
        }),
        token_hash: vec![token; 32].into(),
        time_ms: 0,
    }))
}

#[test]
fn replay_skips_expired_logins() {
    let mut fixture = Fixture::with_auth();
    let now_ms = unix_seconds() * 1000;
    let life_ms = u64::try_from(TOKEN_TTL_DEFAULT.as_millis()).expect("short");
    fixture.apply_at(now_ms - 2 * life_ms, login(1));
    assert!(fixture.shown.auth.tokens().is_empty());
    fixture.apply_at(now_ms - life_ms / 2, login(2));
    // The leader's clock may be ahead.
    fixture.apply_at(now_ms + life_ms, login(3));
    assert_eq!(fixture.shown.auth.tokens().len(), 2);
}

#[test]
fn placement_commands_allow_members_and_users() {
    let mut fixture = Fixture::with_auth();
    let cluster = machine::encode_placement(&placement_model::Command::CreateCluster {
        name: "main".to_owned(),
        kind: "log".to_owned(),
    });
    let registry = machine::encode_registry(&registry::Command::StopRestart {
        cluster: registry::entity::ClusterId(1),
        restart: 1,
        reason: String::new(),
    });
    for command in [cluster, registry] {
        let own = fixture.apply(command.clone());
        assert!(!matches!(own, Reply::Denied(_)), "{own:?}");
        assert_eq!(fixture.denied("ann", &command), None);
        // An anonymous client admitted by a member that did not yet know authentication was enabled.
        let anonymous = fixture.apply(machine::signed(&command, Author::default()));
        assert_matches!(anonymous, Reply::Denied(Rejection::UserEmpty));
    }
}

#[test]
fn internal_commands_need_no_user() {
    let mut fixture = Fixture::with_auth();
    let expire = machine::encode_lease_expire(1, Vec::new());
    assert_matches!(fixture.apply(expire), Reply::Decided(true));
    let forget = machine::encode_auto_compact(1);
    assert_matches!(fixture.apply(forget), Reply::Compact(Ok(_)));
    // Client-requested compaction is a different command and needs a user.
    let compact = machine::encode_compact(CompactionRequest::default());
    assert_matches!(fixture.apply(compact), Reply::Denied(_));
    let now_ms = unix_seconds() * 1000;
    assert_matches!(fixture.apply_at(now_ms, login(7)), Reply::Done);
    assert_eq!(fixture.shown.auth.tokens().len(), 1);
    // Disabling authentication drops all tokens.
    assert_eq!(fixture.change(Change::Enable(false)), Ok(()));
    assert!(fixture.shown.auth.tokens().is_empty());
}

#[test]
fn change_is_published_before_commit() {
    let mut fixture = Fixture::with_auth();
    let change = fixture.as_user("root", &machine::encode_auth(revoke_role("ann", "app")));
    let index = fixture.stores.state.applied().index + 1;
    let context = ApplyContext {
        index,
        term: 1,
        time_ms: 0,
    };
    let mut batch = fixture.stores.writer.begin();
    let reply = fixture.machine.apply(context, change, &mut batch);
    assert_matches!(reply, Ok(Reply::Done));
    // The change is visible before the commit, and so before any later write in the same batch.
    let seen = fixture.shown.auth.state().expect("it is known");
    assert!(seen.user("ann").is_some_and(|ann| ann.roles().is_empty()));
    drop(batch);
}

#[test]
fn auth_is_closed_during_snapshot_install() {
    let mut fixture = Fixture::on(storage::memory_stores(machine::FAMILIES));
    assert!(!fixture.shown.auth.is_enforced());
    fixture.machine.replacing();
    assert!(fixture.shown.auth.is_enforced() && fixture.shown.auth.state().is_none());
    fixture
        .machine
        .restored(&fixture.stores.state)
        .expect("the same");
    assert!(!fixture.shown.auth.is_enforced());
    let reply = fixture.apply(machine::encode_put(put("k")));
    assert_matches!(reply, Reply::Put(Ok(_)));
}
