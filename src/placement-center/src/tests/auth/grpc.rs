//! Authentication and authorization, as clients see them.

mod advisories;
mod brokers;
mod late;
mod owners;
mod reserve;
mod tenants;

use crate::testing::*;
use bytes::Bytes;
use config::AuthConfig;
use frontend::auth::jwt::Jwt;
use frontend::server::grpc::rpc::Rpc;
use protocol::authpb::permission::Type;
use protocol::authpb::{Permission, UserAddOptions};
use protocol::etcdserverpb::auth_client::AuthClient;
use protocol::etcdserverpb::*;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use tempfile::TempDir;
use tonic::transport::Channel;
use tonic::{Code, Request};

/// A member with authentication enabled and the users root and ann, each with its name as password. ann may read and
/// write `ann/`.
struct Guarded {
    node: Fixture,
    auth: AuthClient<Channel>,
    root: String,
    ann: String,
}

impl Guarded {
    async fn start() -> Guarded {
        Guarded::start_with(Options::default()).await
    }

    /// Opens `log:main`, which must exist, to users without a grant.
    async fn open_cluster(&self) {
        let mark = state_machine::auth::marks::needs_grant("log:main");
        let deadline = frontend::raft::Deadline::after(self.node.raft.limits.request_timeout);
        self.node
            .raft
            .set_mark(mark, false, deadline)
            .await
            .unwrap();
    }

    async fn start_with(options: Options) -> Guarded {
        let node = Fixture::start_with(options).await;
        let mut auth = AuthClient::new(node.channel().await);
        for name in ["root", "ann"] {
            bounded(auth.user_add(user(name, name))).await.unwrap();
        }
        bounded(auth.role_add(AuthRoleAddRequest {
            name: "ann".to_owned(),
        }))
        .await
        .unwrap();
        for name in ["root", "ann"] {
            let grant = AuthUserGrantRoleRequest {
                user: name.to_owned(),
                role: name.to_owned(),
            };
            bounded(auth.user_grant_role(grant)).await.unwrap();
        }
        let grant = grant("ann", Type::Readwrite, "ann/", "ann0");
        bounded(auth.role_grant_permission(grant)).await.unwrap();
        bounded(auth.auth_enable(AuthEnableRequest {}))
            .await
            .unwrap();
        let root = log_in(&mut auth, "root", "root").await.unwrap();
        let ann = log_in(&mut auth, "ann", "ann").await.unwrap();
        Guarded {
            node,
            auth,
            root,
            ann,
        }
    }
}

fn user(name: &str, password: &str) -> AuthUserAddRequest {
    AuthUserAddRequest {
        name: name.to_owned(),
        password: password.to_owned(),
        options: None,
    }
}

fn grant(role: &str, access: Type, key: &str, range_end: &str) -> AuthRoleGrantPermissionRequest {
    AuthRoleGrantPermissionRequest {
        name: role.to_owned(),
        perm: Some(Permission {
            perm_type: access.into(),
            key: Bytes::copy_from_slice(key.as_bytes()),
            range_end: Bytes::copy_from_slice(range_end.as_bytes()),
        }),
    }
}

async fn log_in(
    auth: &mut AuthClient<Channel>,
    name: &str,
    password: &str,
) -> Result<String, tonic::Status> {
    let request = AuthenticateRequest {
        name: name.to_owned(),
        password: password.to_owned(),
    };
    let response = bounded(auth.authenticate(request)).await?;
    Ok(response.into_inner().token)
}

/// A request with a token, as etcd's clients send it.
fn by<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let token = token.parse().expect("tokens are ASCII");
    request.metadata_mut().insert("token", token);
    request
}

fn denied() -> (Code, String, String) {
    not_applied(Code::PermissionDenied, "etcdserver: permission denied")
}

fn user_missing() -> (Code, String, String) {
    not_applied(Code::InvalidArgument, "etcdserver: user name is empty")
}

#[tokio::test]
async fn auth_rejections_are_counted_in_rpc_metrics() {
    let guarded = Guarded::start().await;
    let mut kv = guarded.node.kv().await;
    for _ in 0..2 {
        error_of(bounded(kv.range(by("x", range("ann/k", "")))).await);
    }
    let calls = guarded.node.services.frontend.metrics.rpc(Rpc::Range);
    assert_eq!(
        (calls.started(), calls.handled(Code::Unauthenticated)),
        (2, 2)
    );
    let mut lease = guarded.node.lease().await;
    error_of(bounded(lease.lease_leases(by("x", LeaseLeasesRequest {}))).await);
    let calls = guarded.node.services.frontend.metrics.rpc(Rpc::LeaseLeases);
    assert_eq!(
        (calls.started(), calls.handled(Code::Unauthenticated)),
        (1, 1)
    );
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn users_get_what_their_roles_allow() {
        let mut guarded = Guarded::start().await;
        let mut kv = guarded.node.kv().await;
        let (root, ann) = (guarded.root.clone(), guarded.ann.clone());
        bounded(kv.put(by(&root, put("bob/k", "his"))))
            .await
            .unwrap();
        bounded(kv.put(by(&ann, put("ann/k", "hers"))))
            .await
            .unwrap();
        let read = bounded(kv.range(by(&ann, range("ann/", "ann0"))));
        assert_eq!(read.await.unwrap().into_inner().count, 1);
        assert_eq!(
            error_of(bounded(kv.range(by(&ann, range("bob/k", "")))).await),
            denied()
        );
        assert_eq!(
            error_of(bounded(kv.range(by(&ann, range("ann/", "\0")))).await),
            denied()
        );
        assert_eq!(
            error_of(bounded(kv.put(by(&ann, put("bob/k", "mine")))).await),
            denied()
        );
        assert_eq!(
            error_of(bounded(kv.put(put("ann/k", "x"))).await),
            user_missing()
        );
        assert_eq!(
            error_of(bounded(kv.range(range("ann/k", ""))).await),
            user_missing()
        );
        let wrong = not_applied(Code::Unauthenticated, "etcdserver: invalid auth token");
        assert_eq!(
            error_of(bounded(kv.range(by("x", range("ann/k", "")))).await),
            wrong
        );
        let bearer = format!("Bearer {ann}");
        assert!(
            bounded(kv.range(by(&bearer, range("ann/k", ""))))
                .await
                .is_ok()
        );
        let everything = bounded(kv.range(by(&root, range("\0", "\0")))).await;
        assert_eq!(everything.unwrap().into_inner().count, 2);

        // Users may read their own record and roles.
        let get = |name: &str| AuthUserGetRequest {
            name: name.to_owned(),
        };
        let auth = &mut guarded.auth;
        let own = bounded(auth.user_get(by(&ann, get("ann")))).await.unwrap();
        assert_eq!(own.into_inner().roles, ["ann"]);
        assert_eq!(
            error_of(bounded(auth.user_get(by(&ann, get("root")))).await),
            denied()
        );
        let role = |role: &str| AuthRoleGetRequest {
            role: role.to_owned(),
        };
        let own = bounded(auth.role_get(by(&ann, role("ann")))).await.unwrap();
        assert_eq!(own.into_inner().perm.len(), 1);
        assert_eq!(
            error_of(bounded(auth.role_get(by(&ann, role("root")))).await),
            denied()
        );
        let list = bounded(auth.user_list(by(&ann, AuthUserListRequest {}))).await;
        assert_eq!(error_of(list), denied());
        let list = bounded(auth.user_list(by(&root, AuthUserListRequest {}))).await;
        assert_eq!(list.unwrap().into_inner().users, ["ann", "root"]);
    }

    #[tokio::test]
    async fn login_requires_the_current_password() {
        let mut guarded = Guarded::start().await;
        let failed = not_applied(
            Code::InvalidArgument,
            "etcdserver: authentication failed, invalid user ID or password",
        );
        let (root, auth) = (guarded.root.clone(), &mut guarded.auth);
        let long = "n".repeat(1 << 20);
        for (name, password) in [
            ("ann", "bob"),
            ("ann", ""),
            ("bob", "bob"),
            ("", ""),
            (&long, "bob"),
        ] {
            assert_eq!(
                error_of(log_in(auth, name, password).await),
                failed,
                "{name}"
            );
        }
        let without = AuthUserAddRequest {
            options: Some(UserAddOptions { no_password: true }),
            ..user("cert", "unused")
        };
        bounded(auth.user_add(by(&root, without))).await.unwrap();
        assert_eq!(error_of(log_in(auth, "cert", "unused").await), failed);
        bounded(auth.user_add(by(&root, user("empty", ""))))
            .await
            .unwrap();
        assert_eq!(error_of(log_in(auth, "empty", "").await), failed);

        let other = AuthUserChangePasswordRequest {
            name: "ann".to_owned(),
            password: "other".to_owned(),
        };
        bounded(auth.user_change_password(by(&root, other)))
            .await
            .unwrap();
        assert_eq!(error_of(log_in(auth, "ann", "ann").await), failed);
        // Tokens issued for the old password are invalid.
        let mut kv = guarded.node.kv().await;
        let old = bounded(kv.range(by(&guarded.ann, range("ann/k", "")))).await;
        let text = "etcdserver: revision of auth store is old";
        assert_eq!(error_of(old), not_applied(Code::InvalidArgument, text));
        let ann = log_in(&mut guarded.auth, "ann", "other").await.unwrap();
        assert!(
            bounded(kv.range(by(&ann, range("ann/k", ""))))
                .await
                .is_ok()
        );

        let auth = &mut guarded.auth;
        bounded(auth.auth_disable(by(&root, AuthDisableRequest {})))
            .await
            .unwrap();
        let text = "etcdserver: authentication is not enabled";
        let received = error_of(log_in(auth, "ann", "other").await);
        assert_eq!(received, not_applied(Code::FailedPrecondition, text));
        assert!(bounded(kv.range(range("ann/k", ""))).await.is_ok());
        let status = bounded(auth.auth_status(AuthStatusRequest {})).await;
        let status = status.unwrap().into_inner();
        assert!(!status.enabled && status.auth_revision > 1, "{status:?}");
    }

    #[tokio::test]
    async fn signed_token_needs_no_log_entry() {
        let directory = TempDir::new().unwrap();
        let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let write = |name: &str, content: String| {
            let path = directory.path().join(name);
            std::fs::write(&path, content).unwrap();
            Some(path)
        };
        let keys = AuthConfig {
            jwt_public_key: write("public", pair.public_key_pem()),
            jwt_private_key: write("private", pair.serialize_pem()),
            ..AuthConfig::default()
        };
        let mut guarded = Guarded::start_with(Options {
            jwt: Jwt::open(&keys).unwrap(),
            ..Options::default()
        })
        .await;
        assert_eq!(guarded.ann.matches('.').count(), 2, "{}", guarded.ann);
        let before = guarded.node.raft.handle.status().last_index;
        let ann = log_in(&mut guarded.auth, "ann", "ann").await.unwrap();
        let after = guarded.node.raft.handle.status().last_index;
        assert_eq!(before, after, "a login costs no entry");
        let mut kv = guarded.node.kv().await;
        bounded(kv.put(by(&ann, put("ann/k", "hers"))))
            .await
            .unwrap();
        let foreign = bounded(kv.put(by(&ann, put("bob/k", "mine")))).await;
        assert_eq!(error_of(foreign), denied());
        let invalid = not_applied(Code::Unauthenticated, "etcdserver: invalid auth token");
        let forged = ann.replacen('.', ".e", 1);
        let forged = bounded(kv.range(by(&forged, range("ann/k", "")))).await;
        assert_eq!(error_of(forged), invalid);
        // A password change invalidates the token.
        let other = AuthUserChangePasswordRequest {
            name: "ann".to_owned(),
            password: "other".to_owned(),
        };
        let changing = guarded.auth.user_change_password(by(&guarded.root, other));
        bounded(changing).await.unwrap();
        let old = bounded(kv.range(by(&ann, range("ann/k", "")))).await;
        let text = "etcdserver: revision of auth store is old";
        assert_eq!(error_of(old), not_applied(Code::InvalidArgument, text));
    }
}
