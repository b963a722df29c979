//! Authorization of broker RPCs.

use super::*;
use crate::tests::placement::grpc::rig::cluster;
use protocol::placement::v1::*;
use tokio_stream::wrappers::ReceiverStream;

fn registration(node: u32) -> RegisterNodeRequest {
    RegisterNodeRequest {
        cluster: cluster(),
        node,
        incarnation: vec![1; 16].into(),
        ..RegisterNodeRequest::default()
    }
}

/// Grants ann the broker role.
async fn make_broker(guarded: &mut Guarded) {
    let role = || "broker".to_owned();
    let add = by(&guarded.root, AuthRoleAddRequest { name: role() });
    bounded(guarded.auth.role_add(add)).await.unwrap();
    let grant = AuthUserGrantRoleRequest {
        user: "ann".to_owned(),
        role: role(),
    };
    let grant = by(&guarded.root, grant);
    bounded(guarded.auth.user_grant_role(grant)).await.unwrap();
}

#[tokio::test]
async fn heartbeats_end_when_the_role_is_revoked() {
    let mut guarded = Guarded::start().await;
    make_broker(&mut guarded).await;
    let mut client = guarded.node.placement().await;
    let registered = client.register_node(by(&guarded.ann, registration(1)));
    let session = Session {
        cluster: cluster(),
        node: 1,
        epoch: bounded(registered).await.unwrap().into_inner().epoch,
    };
    let beat = |sequence| HeartbeatRequest {
        session: Some(session.clone()),
        sequence,
        ..HeartbeatRequest::default()
    };
    let (beats_tx, beats_rx) = tokio::sync::mpsc::channel(1);
    let beats = by(&guarded.ann, ReceiverStream::new(beats_rx));
    beats_tx.send(beat(1)).await.unwrap();
    let responses = bounded(client.heartbeat(beats)).await.unwrap();
    let mut responses = responses.into_inner();
    let response = bounded(responses.message()).await.unwrap().unwrap();
    assert_eq!(response.sequence, 1);
    let revoke = AuthUserRevokeRoleRequest {
        name: "ann".to_owned(),
        role: "broker".to_owned(),
    };
    let revoke = by(&guarded.root, revoke);
    bounded(guarded.auth.user_revoke_role(revoke))
        .await
        .unwrap();
    beats_tx.send(beat(2)).await.unwrap();
    let refused = bounded(responses.message()).await;
    assert_eq!(error_of(refused).0, Code::PermissionDenied);
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn broker_rpcs_require_the_broker_role() {
        let mut guarded = Guarded::start().await;
        let (root, ann) = (guarded.root.clone(), guarded.ann.clone());
        let mut client = guarded.node.placement().await;
        let refused = bounded(client.register_node(by(&ann, registration(1)))).await;
        assert_eq!(error_of(refused).0, Code::PermissionDenied);
        let done = bounded(client.register_node(by(&root, registration(1)))).await;
        assert_eq!(done.unwrap().into_inner().state(), NodeState::Registered);
        make_broker(&mut guarded).await;
        let ann = log_in(&mut guarded.auth, "ann", "ann").await.unwrap();
        let done = bounded(client.register_node(by(&ann, registration(2)))).await;
        assert_eq!(done.unwrap().into_inner().state(), NodeState::Registered);
        // Any user may read, and the broker role does not allow administration.
        let list = bounded(client.list_clusters(by(&ann, ListClustersRequest {}))).await;
        assert_eq!(list.unwrap().into_inner().clusters.len(), 1);
        let remove = UnregisterNodeRequest {
            cluster: registration(1).cluster,
            node: 1,
            force: true,
        };
        let refused = bounded(client.unregister_node(by(&ann, remove))).await;
        assert_eq!(error_of(refused).0, Code::PermissionDenied);
    }

    #[tokio::test]
    async fn watches_end_when_the_user_is_deleted() {
        let mut guarded = Guarded::start().await;
        let (root, ann) = (guarded.root.clone(), guarded.ann.clone());
        let mut client = guarded.node.placement().await;
        bounded(client.register_node(by(&root, registration(1))))
            .await
            .unwrap();
        guarded.open_cluster().await;
        let request = WatchClusterRequest {
            cluster: cluster(),
            ..WatchClusterRequest::default()
        };
        let updates = bounded(client.watch_cluster(by(&ann, request)))
            .await
            .unwrap();
        let mut updates = updates.into_inner();
        while !bounded(updates.message()).await.unwrap().unwrap().complete {}
        let request = WatchRegistryRequest {
            cluster: cluster(),
            ..WatchRegistryRequest::default()
        };
        let mut registry = guarded.node.coordination().await;
        let registry = bounded(registry.watch_registry(by(&ann, request))).await;
        let mut registry = registry.unwrap().into_inner();
        while !bounded(registry.message()).await.unwrap().unwrap().complete {}

        let name = "ann".to_owned();
        let delete = by(&root, AuthUserDeleteRequest { name });
        bounded(guarded.auth.user_delete(delete)).await.unwrap();
        bounded(client.register_node(by(&root, registration(2))))
            .await
            .unwrap();
        let refused = bounded(updates.message()).await;
        assert_eq!(error_of(refused).0, Code::PermissionDenied);
        let refused = bounded(registry.message()).await;
        assert_eq!(error_of(refused).0, Code::PermissionDenied);
    }
}
