//! Brokers and leases belong to the user who created them; other users cannot act for them.

use super::*;
use crate::tests::placement::grpc::rig::cluster;
use protocol::etcdserverpb::{PutRequest, TxnRequest};
use protocol::placement::v1::*;

fn holder() -> Option<Holder> {
    Some(Holder {
        owner: Some(Owner {
            owner: Some(owner::Owner::Lease(7)),
        }),
        ..Holder::default()
    })
}

fn acquire() -> AcquireRequest {
    AcquireRequest {
        cluster: cluster(),
        kind: Kind::Name.into(),
        name: "n".to_owned(),
        holder: holder(),
        ..AcquireRequest::default()
    }
}

fn release() -> ReleaseRequest {
    ReleaseRequest {
        cluster: cluster(),
        kind: Kind::Name.into(),
        name: "n".to_owned(),
        holder: holder(),
        token: 0,
    }
}

fn join() -> RegisterInstanceRequest {
    RegisterInstanceRequest {
        cluster: cluster(),
        instance: Some(Instance {
            service: "group".to_owned(),
            id: "i".to_owned(),
            owner: holder().and_then(|holder| holder.owner),
            ..Instance::default()
        }),
        gather: 0,
    }
}

fn leave() -> UnregisterInstanceRequest {
    UnregisterInstanceRequest {
        cluster: cluster(),
        service: "group".to_owned(),
        id: "i".to_owned(),
        epoch: 0,
    }
}

#[tokio::test]
async fn only_root_acts_for_another_users_owner() {
    let mut guarded = Guarded::start().await;
    let (root, ann) = (guarded.root.clone(), guarded.ann.clone());
    let add = by(&root, user("bob", "bob"));
    bounded(guarded.auth.user_add(add)).await.unwrap();
    let bob = log_in(&mut guarded.auth, "bob", "bob").await.unwrap();
    let create = CreateClusterRequest { cluster: cluster() };
    let mut placement = guarded.node.placement().await;
    bounded(placement.create_cluster(by(&root, create)))
        .await
        .unwrap();
    guarded.open_cluster().await;
    let grant = LeaseGrantRequest { ttl: 600, id: 7 };
    let mut leases = guarded.node.lease().await;
    bounded(leases.lease_grant(by(&ann, grant))).await.unwrap();

    let mut client = guarded.node.coordination().await;
    let refused = Code::PermissionDenied;
    let received = bounded(client.acquire(by(&bob, acquire()))).await;
    assert_eq!(received.unwrap_err().code(), refused);
    let received = bounded(client.acquire(by(&ann, acquire()))).await;
    assert!(received.unwrap().into_inner().acquired);
    let received = bounded(client.release(by(&bob, release()))).await;
    assert_eq!(received.unwrap_err().code(), refused);
    let revoke = LeaseRevokeRequest { id: 7 };
    let received = bounded(leases.lease_revoke(by(&bob, revoke))).await;
    assert_eq!(
        received.unwrap_err().code(),
        refused,
        "the name would go, too"
    );
    let received = bounded(client.register_instance(by(&bob, join()))).await;
    assert_eq!(received.unwrap_err().code(), refused);
    bounded(client.register_instance(by(&ann, join())))
        .await
        .unwrap();
    let received = bounded(client.unregister_instance(by(&bob, leave()))).await;
    assert_eq!(received.unwrap_err().code(), refused);

    // An administrator can release any holder's claim.
    let received = bounded(client.release(by(&root, release()))).await;
    assert!(received.unwrap().into_inner().released);
    bounded(client.unregister_instance(by(&root, leave())))
        .await
        .unwrap();
    // As in etcd, any user may revoke a lease that holds nothing.
    bounded(leases.lease_revoke(by(&bob, revoke)))
        .await
        .unwrap();
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn keys_cannot_be_attached_to_a_lease_holding_another_users_claim() {
        let mut guarded = Guarded::start().await;
        let (root, ann) = (guarded.root.clone(), guarded.ann.clone());
        let auth = &mut guarded.auth;
        bounded(auth.user_add(by(&root, user("bob", "bob"))))
            .await
            .unwrap();
        let name = "bob".to_owned();
        bounded(auth.role_add(by(&root, AuthRoleAddRequest { name })))
            .await
            .unwrap();
        let own = grant("bob", Type::Readwrite, "bob/", "bob0");
        bounded(auth.role_grant_permission(by(&root, own)))
            .await
            .unwrap();
        let role = AuthUserGrantRoleRequest {
            user: "bob".to_owned(),
            role: "bob".to_owned(),
        };
        bounded(auth.user_grant_role(by(&root, role)))
            .await
            .unwrap();
        let bob = log_in(auth, "bob", "bob").await.unwrap();
        let create = CreateClusterRequest { cluster: cluster() };
        let mut placement = guarded.node.placement().await;
        bounded(placement.create_cluster(by(&root, create)))
            .await
            .unwrap();
        guarded.open_cluster().await;
        let lease = LeaseGrantRequest { ttl: 600, id: 7 };
        let mut leases = guarded.node.lease().await;
        bounded(leases.lease_grant(by(&ann, lease))).await.unwrap();
        let mut client = guarded.node.coordination().await;
        bounded(client.acquire(by(&ann, acquire()))).await.unwrap();

        let attached = |key: &'static str| PutRequest {
            lease: 7,
            ..put(key, "v")
        };
        let mut kv = guarded.node.kv().await;
        let refused = bounded(kv.put(by(&bob, attached("bob/k")))).await;
        assert_eq!(error_of(refused), denied());
        let txn = |operation| TxnRequest {
            failure: vec![RequestOp {
                request: Some(operation),
            }],
            ..TxnRequest::default()
        };
        let inner = txn(request_op::Request::RequestPut(attached("bob/k")));
        let outer = txn(request_op::Request::RequestTxn(inner));
        let refused = bounded(kv.txn(by(&bob, outer))).await;
        assert_eq!(error_of(refused), denied());
        bounded(kv.put(by(&ann, attached("ann/k")))).await.unwrap();
        bounded(kv.put(by(&root, attached("k")))).await.unwrap();
    }
}
