//! Regression tests for the published vulnerabilities in etcd's access control.

use super::*;
use prost_reflect::DescriptorPool;
use protocol::etcdserverpb::request_op::Request as Operation;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::placement::v1::operation::Operation as Kind;
use protocol::placement::v1::operation_result::Result as Answer;
use protocol::placement::v1::{GetRequest, PipelineRequest, SetRequest};
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic_prost::ProstCodec;

/// The RPCs that need no user. Kept separately from the access table, so that a change there cannot open an RPC
/// unnoticed.
const PUBLIC: [&str; 2] = [
    "/etcdserverpb.Auth/Authenticate",
    "/etcdserverpb.Auth/AuthStatus",
];

/// Also CVE-2026-44283: write permission must not reveal a key's value, and attaching to a lease needs write permission
/// on its keys.
#[tokio::test]
async fn write_permission_does_not_grant_reads() {
    let mut guarded = Guarded::start().await;
    let (mut kv, mut lease) = (guarded.node.kv().await, guarded.node.lease().await);
    let write = grant("ann", Type::Write, "box", "");
    let granting = guarded.auth.role_grant_permission(by(&guarded.root, write));
    bounded(granting).await.unwrap();
    let request = LeaseGrantRequest { id: 1, ttl: 600 };
    bounded(lease.lease_grant(by(&guarded.root, request)))
        .await
        .unwrap();
    let foreign = PutRequest {
        lease: 1,
        ..put("bob/k", "his")
    };
    bounded(kv.put(by(&guarded.root, foreign))).await.unwrap();
    bounded(kv.put(by(&guarded.ann, put("box", "1"))))
        .await
        .unwrap();
    let with_previous = PutRequest {
        prev_kv: true,
        ..put("box", "2")
    };
    let attached = PutRequest {
        lease: 1,
        ..put("box", "2")
    };
    let deletion = DeleteRangeRequest {
        key: "box".into(),
        prev_kv: true,
        ..DeleteRangeRequest::default()
    };
    for operation in [
        Operation::RequestPut(with_previous),
        Operation::RequestPut(attached),
        Operation::RequestDeleteRange(deletion),
    ] {
        let request = TxnRequest {
            success: vec![RequestOp {
                request: Some(operation.clone()),
            }],
            ..TxnRequest::default()
        };
        let response = bounded(kv.txn(by(&guarded.ann, request))).await;
        assert_eq!(error_of(response), denied(), "{operation:?}");
    }
}

/// Opens a watch stream as ann.
async fn watching(
    guarded: &Guarded,
    creates: Vec<WatchCreateRequest>,
) -> tonic::Streaming<protocol::WatchResponse> {
    let (requests_tx, requests_rx) = tokio::sync::mpsc::channel(8);
    for create in creates {
        let request_union = Some(RequestUnion::CreateRequest(create));
        let request = WatchRequest { request_union };
        requests_tx.send(request).await.unwrap();
    }
    let mut client = guarded.node.watch().await;
    let request = by(&guarded.ann, ReceiverStream::new(requests_rx));
    bounded(client.watch(request)).await.unwrap().into_inner()
}

fn create(key: &'static str, range_end: &'static str) -> WatchCreateRequest {
    WatchCreateRequest {
        key: key.into(),
        range_end: range_end.into(),
        ..WatchCreateRequest::default()
    }
}

mod slow {
    use super::*;

    /// CVE-2026-33413: member, alarm and lease RPCs needed no authentication.
    #[tokio::test]
    async fn every_rpc_rejects_anonymous_callers() {
        let guarded = Guarded::start().await;
        let mut client = Grpc::new(guarded.node.channel().await);
        let pool = DescriptorPool::decode(protocol::FILE_DESCRIPTOR_SET).expect("our descriptors");
        let mut tried = 0;
        for method in pool
            .services()
            .flat_map(|service| service.methods().collect::<Vec<_>>())
        {
            let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
            if PUBLIC.contains(&path.as_str()) {
                continue;
            }
            let path: http::uri::PathAndQuery = path.parse().expect("a path");
            bounded(client.ready()).await.unwrap();
            // An empty message is valid for every RPC.
            let codec = ProstCodec::<(), ()>::default();
            let response = bounded(client.unary(Request::new(()), path.clone(), codec)).await;
            assert_eq!(error_of(response), user_missing(), "{path}");
            tried += 1;
        }
        assert!(tried > 40, "{tried} are not all");
    }

    /// CVE-2026-33343 and CVE-2026-44283: nested transactions, previous values and leases were not authorized.
    #[tokio::test]
    async fn nested_transaction_operations_are_authorized() {
        let guarded = Guarded::start().await;
        let mut kv = guarded.node.kv().await;
        let foreign = put("bob/k", "his");
        bounded(kv.put(by(&guarded.root, foreign))).await.unwrap();
        let txn = |operation| TxnRequest {
            success: vec![RequestOp {
                request: Some(operation),
            }],
            ..TxnRequest::default()
        };
        let with_previous = PutRequest {
            prev_kv: true,
            ..put("bob/k", "")
        };
        for operation in [
            Operation::RequestRange(range("bob/k", "")),
            Operation::RequestPut(with_previous),
            Operation::RequestDeleteRange(DeleteRangeRequest {
                key: "bob/k".into(),
                ..DeleteRangeRequest::default()
            }),
        ] {
            let nested = txn(Operation::RequestTxn(txn(operation.clone())));
            for request in [txn(operation), nested] {
                let response = bounded(kv.txn(by(&guarded.ann, request.clone()))).await;
                assert_eq!(error_of(response), denied(), "{request:?}");
            }
        }
        let kept = bounded(kv.range(by(&guarded.root, range("bob/k", "")))).await;
        assert_eq!(kept.unwrap().into_inner().kvs[0].value, "his");
    }

    /// GHSA-xg4h-6gfc-h4m8: permission on one key allowed watching all keys after it.
    #[tokio::test]
    async fn single_key_permission_does_not_allow_range_watches() {
        let mut guarded = Guarded::start().await;
        let one = grant("ann", Type::Read, "one", "");
        let granting = guarded.auth.role_grant_permission(by(&guarded.root, one));
        bounded(granting).await.unwrap();
        let wanted = [
            ("one", "\0"),
            ("", "\0"),
            ("\0", "\0"),
            ("one", "two"),
            ("", ""),
        ];
        let creates = wanted.map(|(key, end)| create(key, end)).to_vec();
        let mut responses = watching(&guarded, creates).await;
        for keys in wanted {
            let refused = bounded(responses.message()).await.unwrap().unwrap();
            assert!(refused.created && refused.canceled, "{keys:?}");
            let reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
            assert_eq!(refused.cancel_reason, reason, "{keys:?}");
        }
        let mut responses = watching(&guarded, vec![create("one", "")]).await;
        let created = bounded(responses.message()).await.unwrap().unwrap();
        assert!(created.created && !created.canceled);
    }

    /// etcd authorizes a watch only on creation, so events keep flowing after a revocation.
    #[tokio::test]
    async fn a_watch_ends_with_the_permission() {
        let mut guarded = Guarded::start().await;
        let mut responses = watching(&guarded, vec![create("ann/", "ann0")]).await;
        assert!(bounded(responses.message()).await.unwrap().unwrap().created);
        let mut kv = guarded.node.kv().await;
        bounded(kv.put(by(&guarded.root, put("ann/k", "1"))))
            .await
            .unwrap();
        let seen = bounded(responses.message()).await.unwrap().unwrap();
        assert_eq!(seen.events.len(), 1);
        let revoke = AuthUserRevokeRoleRequest {
            name: "ann".to_owned(),
            role: "ann".to_owned(),
        };
        let revoking = guarded.auth.user_revoke_role(by(&guarded.root, revoke));
        bounded(revoking).await.unwrap();
        for value in ["2", "3"] {
            bounded(kv.put(by(&guarded.root, put("ann/k", value))))
                .await
                .unwrap();
        }
        let ended = bounded(responses.message()).await.unwrap().unwrap();
        assert!(ended.canceled && ended.events.is_empty(), "{ended:?}");
        assert!(
            ended.cancel_reason.ends_with("permission denied"),
            "{ended:?}"
        );
    }

    /// PR 22386: a full store skipped authorization, so any user who filled it could disable authentication.
    #[tokio::test]
    async fn full_store_still_authorizes_requests() {
        let mut guarded = Guarded::start_with(Options {
            quota_bytes: 1,
            ..Options::default()
        })
        .await;
        let mut kv = guarded.node.kv().await;
        let fill = bounded(kv.put(by(&guarded.root, put("bob/k", "his")))).await;
        fill.expect("the store is empty");
        assert!(guarded.node.raft.is_over_quota());
        let disable = || AuthDisableRequest {};
        let auth = &mut guarded.auth;
        assert_eq!(
            error_of(bounded(auth.auth_disable(by(&guarded.ann, disable()))).await),
            denied()
        );
        assert_eq!(
            error_of(bounded(auth.auth_disable(disable())).await),
            user_missing()
        );
        let delete = DeleteRangeRequest {
            key: "bob/k".into(),
            ..DeleteRangeRequest::default()
        };
        let refused = bounded(kv.delete_range(by(&guarded.ann, delete.clone()))).await;
        assert_eq!(error_of(refused), denied());
        // Administration must keep working, or space could never be freed.
        bounded(auth.user_add(by(&guarded.root, user("new", "new"))))
            .await
            .unwrap();
        bounded(kv.delete_range(by(&guarded.root, delete)))
            .await
            .unwrap();
    }

    /// Another user's leases cannot be listed, inspected, renewed or revoked.
    #[tokio::test]
    async fn leases_of_other_users_are_inaccessible() {
        let guarded = Guarded::start().await;
        let (mut kv, mut lease) = (guarded.node.kv().await, guarded.node.lease().await);
        let (root, ann) = (&guarded.root, &guarded.ann);
        for (id, key) in [(1, "bob/k"), (2, "ann/k")] {
            let grant = LeaseGrantRequest { id, ttl: 600 };
            bounded(lease.lease_grant(by(root, grant))).await.unwrap();
            let attached = PutRequest {
                lease: id,
                ..put(key, "v")
            };
            bounded(kv.put(by(root, attached))).await.unwrap();
        }
        let listed = bounded(lease.lease_leases(by(ann, LeaseLeasesRequest {}))).await;
        assert_eq!(listed.unwrap().into_inner().leases, [LeaseStatus { id: 2 }]);
        let all = bounded(lease.lease_leases(by(root, LeaseLeasesRequest {}))).await;
        assert_eq!(all.unwrap().into_inner().leases.len(), 2);
        let keys_of = |id| LeaseTimeToLiveRequest { id, keys: true };
        assert_eq!(
            error_of(bounded(lease.lease_time_to_live(by(ann, keys_of(1)))).await),
            denied()
        );
        let own = bounded(lease.lease_time_to_live(by(ann, keys_of(2)))).await;
        assert_eq!(own.unwrap().into_inner().keys, ["ann/k"]);
        let revoke = |id| LeaseRevokeRequest { id };
        assert_eq!(
            error_of(bounded(lease.lease_revoke(by(ann, revoke(1)))).await),
            denied()
        );
        // Batched renewals get individual responses; to ann, lease 1 looks missing.
        let renewals = [1, 2, 1].map(|id| LeaseKeepAliveRequest { id });
        let renewals = by(ann, tokio_stream::iter(renewals));
        let responses = bounded(lease.lease_keep_alive(renewals)).await.unwrap();
        let mut responses = responses.into_inner();
        let mut received = Vec::new();
        while let Some(response) = bounded(responses.message()).await.unwrap() {
            received.push((response.id, response.ttl));
        }
        received.sort_unstable();
        assert_eq!(received, [(1, 0), (1, 0), (2, 600)]);
    }

    /// The native API reaches the same store, and a stream outlives the admission of its call.
    #[tokio::test]
    async fn pipeline_authorizes_each_operation() {
        let guarded = Guarded::start().await;
        let mut native = guarded.node.native().await;
        let set = |key: &'static str| {
            Kind::Set(SetRequest {
                key: key.into(),
                ..SetRequest::default()
            })
        };
        let get = |key: &'static str| {
            Kind::Get(GetRequest {
                key: key.into(),
                ..GetRequest::default()
            })
        };
        let operations = [set("ann/k"), set("bob/k"), get("ann/k"), get("bob/k")];
        let operations = operations.map(|kind| protocol::placement::v1::Operation {
            operation: Some(kind),
        });
        let request = PipelineRequest {
            operations: operations.to_vec(),
        };
        let request = by(&guarded.ann, tokio_stream::iter([request]));
        let mut responses = bounded(native.pipeline(request))
            .await
            .unwrap()
            .into_inner();
        let mut results = Vec::new();
        while let Some(response) = bounded(responses.message()).await.unwrap() {
            results.extend(response.results);
        }
        let was_denied = results.iter().map(|result| match &result.result {
            Some(Answer::Error(error)) => error.code == Code::PermissionDenied as i32,
            _ => false,
        });
        assert!(was_denied.eq([false, true, false, true]), "{results:?}");
    }
}
