//! Tests of leases and their attached keys, driven by log commands.

use super::*;
use crate::kv::{self, Rejection};
use crate::machine::{self, Machine, Reply};
use ::bytes::Bytes;
use consensus::{ApplyContext, StateMachine};
use proptest::prelude::*;
use protocol::etcdserverpb::*;
use std::assert_matches;
use std::collections::BTreeMap;
use storage::{Applied, Order, Stores};

mod model;

const TERM: u64 = 3;

type Outcome<T> = std::result::Result<T, Rejection>;

struct Fixture {
    stores: Stores,
    machine: Machine,
    published: machine::StateReaders,
    index: u64,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture::on(storage::memory_stores(machine::FAMILIES))
    }

    fn on(stores: Stores) -> Fixture {
        let (machine, published) = Machine::open(&stores.state).expect("open the machine");
        let index = stores.state.applied().index;
        Fixture {
            stores,
            machine,
            published,
            index,
        }
    }

    /// Discards in-memory state, as a restart does.
    fn reopen(self) -> Fixture {
        Fixture::on(self.stores)
    }

    fn apply(&mut self, command: Bytes) -> Reply {
        self.index += 1;
        let context = ApplyContext {
            index: self.index,
            term: TERM,
            time_ms: 0,
        };
        let applied = Applied {
            index: self.index,
            term: TERM,
            chain_hash: 0,
        };
        let mut batch = self.stores.writer.begin();
        let reply = self.machine.apply(context, command, &mut batch);
        batch.commit(applied).expect("commit");
        self.machine.committed(applied);
        reply.expect("a valid command")
    }

    fn grant(&mut self, id: i64, ttl: i64) -> Outcome<LeaseGrantResponse> {
        match self.apply(machine::encode_lease_grant(LeaseGrantRequest { ttl, id })) {
            Reply::LeaseGrant(reply) => reply,
            other => panic!("a grant returned {other:?}"),
        }
    }

    fn revoke(&mut self, id: i64) -> Outcome<i64> {
        match self.apply(machine::encode_lease_revoke(LeaseRevokeRequest { id })) {
            Reply::LeaseRevoke(reply) => Ok(reply?.header.expect("a header").revision),
            other => panic!("a revocation returned {other:?}"),
        }
    }

    fn put(&mut self, key: &'static str, lease: i64) -> Outcome<()> {
        self.put_request(PutRequest {
            key: key.into(),
            lease,
            ..PutRequest::default()
        })
    }

    fn put_request(&mut self, request: PutRequest) -> Outcome<()> {
        match self.apply(machine::encode_put(request)) {
            Reply::Put(reply) => reply.map(drop),
            other => panic!("a put returned {other:?}"),
        }
    }

    fn expire(&mut self, term: u64, leases: &[LeaseRef]) -> bool {
        match self.apply(machine::encode_lease_expire(term, leases.to_vec())) {
            Reply::Decided(is_of_term) => is_of_term,
            other => panic!("an expiry returned {other:?}"),
        }
    }

    fn checkpoint(&mut self, term: u64, lease: LeaseRef, remaining_ms: u64) -> bool {
        let checkpoint = Checkpoint {
            lease,
            remaining_ms,
        };
        match self.apply(machine::encode_lease_checkpoint(term, &[checkpoint])) {
            Reply::Decided(is_of_term) => is_of_term,
            other => panic!("a checkpoint returned {other:?}"),
        }
    }

    fn info(&self, id: i64) -> Option<LeaseInfo> {
        self.published.leases.deadlines().info(id)
    }

    fn reference(&self, id: i64) -> LeaseRef {
        let granted = self.info(id).expect("a lease").granted;
        LeaseRef { id, granted }
    }

    fn attached(&self, id: i64) -> Vec<Bytes> {
        keys(&self.stores.state.view(), id).expect("readable keys")
    }

    fn revision(&self) -> i64 {
        self.published.kv.revision()
    }

    /// Live keys and their leases.
    fn live_keys(&self) -> BTreeMap<Bytes, i64> {
        let everything = RangeRequest {
            key: Bytes::from_static(&[0]),
            range_end: Bytes::from_static(&[0]),
            ..RangeRequest::default()
        };
        let range = kv::range(&self.stores.state.view(), &everything, usize::MAX).expect("a range");
        range.kvs.into_iter().map(|kv| (kv.key, kv.lease)).collect()
    }
}

#[test]
fn grant_rejects_duplicate_id_and_invalid_arguments() {
    let mut fixture = Fixture::new();
    assert_eq!(
        fixture.grant(7, 60).map(|reply| (reply.id, reply.ttl)),
        Ok((7, 60))
    );
    assert_eq!(fixture.grant(7, 60), Err(Rejection::LeaseExists));
    assert_eq!(fixture.grant(0, 60), Err(Rejection::LeaseNotFound));
    assert_eq!(
        fixture.grant(8, TTL_MAX + 1),
        Err(Rejection::LeaseTtlTooLarge)
    );
    assert!(fixture.grant(8, TTL_MAX).is_ok());
    assert!(fixture.grant(i64::MIN, 1).is_ok() && fixture.grant(-1, 1).is_ok());
    assert!(fixture.revoke(7).is_ok());
    assert_eq!(fixture.revoke(7), Err(Rejection::LeaseNotFound));
    assert!(fixture.grant(7, 60).is_ok());
    assert_eq!(fixture.revision(), 1, "grants create no revision");
}

#[test]
fn revoke_deletes_attached_keys_in_one_revision() {
    let mut fixture = Fixture::new();
    for id in [-1, 7, 8] {
        fixture.grant(id, 60).expect("a lease");
    }
    for key in ["b", "a\0", "a", "c"] {
        fixture.put(key, 7).expect("a put");
    }
    fixture.put("x", -1).expect("a put");
    fixture.put("y", 8).expect("a put");
    fixture.put("free", 0).expect("a put");
    assert_eq!(fixture.attached(7), ["a", "a\0", "b", "c"]);
    let before = fixture.revision();
    assert_eq!(fixture.revoke(7), Ok(before + 1));
    let remaining = [("free", 0), ("x", -1), ("y", 8)];
    assert_eq!(
        fixture.live_keys(),
        remaining.map(|(key, id)| (key.into(), id)).into()
    );
    assert_eq!(fixture.revoke(-1), Ok(before + 2));
    fixture.put("y", 0).expect("a put");
    assert_eq!(fixture.revoke(8), Ok(before + 3), "no key, no revision");
}

#[test]
fn key_follows_lease_of_its_last_put() {
    let mut fixture = Fixture::new();
    fixture.grant(7, 60).expect("a lease");
    fixture.grant(8, 60).expect("a lease");
    fixture.put("k", 7).expect("a put");
    fixture.put("k", 7).expect("a put");
    assert_eq!(
        (fixture.attached(7), fixture.info(7).map(|info| info.keys)),
        (vec!["k".into()], Some(1))
    );
    fixture.put("k", 8).expect("a put");
    assert_eq!(
        (fixture.attached(7).len(), fixture.attached(8).len()),
        (0, 1)
    );
    fixture
        .put_request(PutRequest {
            key: "k".into(),
            ignore_lease: true,
            ..PutRequest::default()
        })
        .expect("a put");
    assert_eq!(fixture.attached(8).len(), 1, "kept");
    assert_eq!(fixture.put("k", 9), Err(Rejection::LeaseNotFound));
    assert_eq!(
        fixture.attached(8).len(),
        1,
        "a rejected put changes nothing"
    );
    let delete = DeleteRangeRequest {
        key: "k".into(),
        ..DeleteRangeRequest::default()
    };
    fixture.apply(machine::encode_delete_range(delete));
    assert_eq!(fixture.attached(8).len(), 0);
    fixture.put("k", 8).expect("a put");
    fixture.put("k", 0).expect("a put");
    assert_eq!(
        (
            fixture.attached(8).len(),
            fixture.info(8).map(|info| info.keys)
        ),
        (0, Some(0))
    );
}

#[test]
fn txn_with_missing_lease_changes_nothing() {
    let mut fixture = Fixture::new();
    fixture.grant(7, 60).expect("a lease");
    let op = |key: &'static str, lease| RequestOp {
        request: Some(request_op::Request::RequestPut(PutRequest {
            key: key.into(),
            lease,
            ..PutRequest::default()
        })),
    };
    let txn = |success| TxnRequest {
        success,
        ..TxnRequest::default()
    };
    let rejected = txn(vec![op("a", 7), op("b", 9)]);
    let reply = fixture.apply(machine::encode_txn(rejected));
    assert_matches!(reply, Reply::Txn(Err(Rejection::LeaseNotFound)));
    assert_eq!(
        (fixture.live_keys().len(), fixture.attached(7).len()),
        (0, 0)
    );
    fixture.apply(machine::encode_txn(txn(vec![op("a", 7), op("b", 7)])));
    assert_eq!(fixture.attached(7).len(), 2);
}

#[test]
fn each_expired_lease_gets_its_own_revision() {
    let mut fixture = Fixture::new();
    for (id, key) in [(1, "a"), (2, "b"), (3, "c")] {
        fixture.grant(id, 60).expect("a lease");
        fixture.put(key, id).expect("a put");
    }
    let before = fixture.revision();
    let due = [fixture.reference(1), fixture.reference(3)];
    assert!(fixture.expire(TERM, &due));
    assert_eq!(
        (fixture.revision(), fixture.live_keys().len()),
        (before + 2, 1)
    );
    assert!(fixture.expire(TERM, &due), "a repeated expiry is harmless");
    assert_eq!(fixture.revision(), before + 2);
}

#[test]
fn expiry_and_checkpoint_from_other_term_are_ignored() {
    let mut fixture = Fixture::new();
    fixture.grant(1, 60).expect("a lease");
    let lease = fixture.reference(1);
    assert!(!fixture.expire(TERM - 1, &[lease]));
    assert!(!fixture.expire(TERM + 1, &[lease]));
    assert!(!fixture.checkpoint(TERM - 1, lease, 5));
    assert_eq!(fixture.info(1).map(|info| info.remaining_ms), Some(0));
    assert!(fixture.checkpoint(TERM, lease, 5));
    assert_eq!(fixture.info(1).map(|info| info.remaining_ms), Some(5));
}

#[test]
fn stale_reference_does_not_affect_regranted_lease() {
    let mut fixture = Fixture::new();
    fixture.grant(1, 60).expect("a lease");
    let old = fixture.reference(1);
    fixture.revoke(1).expect("a lease");
    fixture.grant(1, 60).expect("a lease");
    assert!(fixture.expire(TERM, &[old]));
    assert!(fixture.checkpoint(TERM, old, 5));
    assert_eq!(fixture.info(1).map(|info| info.remaining_ms), Some(0));
}

#[test]
fn end_of_a_lease_is_estimated_with_the_labels_of_each_key() {
    let put = |key: &'static str, labels: &[(&str, &str)]| PutRequest {
        key: key.into(),
        lease: 7,
        options: Some(protocol::placement::internal::v1::PutOptions {
            labels: kv::encode_labels(labels.iter().copied()).expect("valid labels"),
            ..Default::default()
        }),
        ..PutRequest::default()
    };
    let bytes = |fixture: &Fixture| kv::lease_end_bytes(&fixture.info(7).expect("a lease"));
    let mut fixture = Fixture::new();
    fixture.grant(7, 60).expect("a lease");
    fixture.put("a", 7).expect("a put");
    fixture.put("b", 7).expect("a put");
    let plain = bytes(&fixture);

    let long = "v".repeat(255);
    fixture
        .put_request(put("a", &[("n", &long)]))
        .expect("a put");
    fixture.put("b", 7).expect("a put");
    let labeled = bytes(&fixture);
    assert!(labeled > plain + long.len());
    let mut fixture = fixture.reopen();
    assert_eq!(bytes(&fixture), labeled);

    let read = RangeRequest {
        key: "a".into(),
        with_attributes: true,
        ..RangeRequest::default()
    };
    let view = fixture.stores.state.view();
    let found = fixture.published.kv.range(&view, &read, usize::MAX);
    let found = found.expect("a read").kvs;
    drop(view);
    assert!(!kv::grows_lease(&put("a", &[("m", &long)]), found.first()));
    assert!(kv::grows_lease(
        &put("a", &[("m", ""), ("n", &long)]),
        found.first()
    ));
    assert!(kv::grows_lease(&put("c", &[]), None));

    fixture.put("a", 7).expect("a put");
    assert_eq!(bytes(&fixture), plain);
}

#[test]
fn leases_survive_restart() {
    let mut fixture = Fixture::new();
    fixture.grant(i64::MAX, 60).expect("a lease");
    fixture.grant(i64::MIN, 61).expect("a lease");
    fixture.put("a", i64::MAX).expect("a put");
    fixture.put("b", i64::MAX).expect("a put");
    let lease = fixture.reference(i64::MAX);
    assert!(fixture.checkpoint(TERM, lease, 1234));
    let before = [i64::MAX, i64::MIN].map(|id| fixture.info(id));
    let mut fixture = fixture.reopen();
    assert_eq!([i64::MAX, i64::MIN].map(|id| fixture.info(id)), before);
    assert_eq!(
        before[0].map(|info| (info.keys, info.remaining_ms)),
        Some((2, 1234))
    );
    fixture.revoke(i64::MAX).expect("a lease");
    assert_eq!(fixture.live_keys().len(), 0);
}

#[test]
fn restore_replaces_published_leases() {
    let mut fixture = Fixture::new();
    fixture.grant(1, 60).expect("a lease");
    let mut other = Fixture::new();
    other.grant(2, 60).expect("a lease");
    fixture
        .machine
        .restored(&other.stores.state)
        .expect("a state");
    assert_eq!(
        (fixture.info(1), fixture.info(2).map(|info| info.ttl)),
        (None, Some(60))
    );
}

#[test]
fn open_detects_corruption() {
    let cases: [(Family, &[u8], &[u8]); 5] = [
        (LEASE, b"short", b"\x01\x01\x01\x00"),
        (LEASE, b"too long by far", b"\x01\x01\x01\x00"),
        (LEASE, b"12345678", b"\x02\x01\x01\x00"),
        (LEASE, b"12345678", b"\x01\x01"),
        (LEASE_KEY, b"12345678k", b""),
    ];
    for (family, key, value) in cases {
        let mut fixture = Fixture::new();
        let mut batch = fixture.stores.writer.begin();
        batch.put(family, key, value);
        let applied = Applied {
            index: 1,
            term: 1,
            chain_hash: 0,
        };
        batch.commit(applied).expect("commit");
        let opened = Store::open(&fixture.stores.state.view());
        assert!(opened.is_err(), "{key:?} = {value:?}");
    }
}

/// Number of rows in a column family.
fn rows(fixture: &Fixture, family: Family) -> usize {
    let view = fixture.stores.state.view();
    let mut cursor = view.scan(family, &[], None, Order::Forward).expect("scan");
    let mut count = 0;
    while cursor.entry().is_some() {
        count += 1;
        cursor.advance().expect("advance");
    }
    count
}
