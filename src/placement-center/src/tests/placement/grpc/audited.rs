//! Administrative changes over gRPC are audited, like those over HTTP.

use super::rig::Rig;
use crate::testing::audit::{is_recorded, record};
use crate::testing::bounded;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::*;
use tonic::transport::Channel;

/// This cluster does not exist: rejected requests are audited too.
fn cluster() -> Option<ClusterName> {
    Some(ClusterName {
        kind: "log".to_owned(),
        name: "audited".to_owned(),
    })
}

async fn change_brokers(client: &mut PlacementServiceClient<Channel>) {
    let limits = SetLimitsRequest {
        cluster: cluster(),
        limits: Some(Limits::default()),
    };
    client.set_limits(limits).await.unwrap_err();
    let node = UpdateNodeRequest {
        cluster: cluster(),
        node: 7,
        weight: Some(300),
        labels: Some(Labels {
            rack: "a".to_owned(),
            ..Labels::default()
        }),
        draining: Some(true),
        ..UpdateNodeRequest::default()
    };
    client.update_node(node).await.unwrap_err();
    let config = SetConfigRequest {
        cluster: cluster(),
        node: 7,
        set: [("password".to_owned(), "hidden-word".to_owned())].into(),
        remove: vec!["other".to_owned()],
        ..SetConfigRequest::default()
    };
    client.set_config(config).await.unwrap_err();
    let balance = SetBalanceRequest {
        cluster: cluster(),
        balance: Balance::Manual.into(),
    };
    client.set_balance(balance).await.unwrap_err();
}

async fn change_shards(client: &mut PlacementServiceClient<Channel>) {
    let (group, number) = ("orders".to_owned(), 3);
    let transfer = TransferLeaderRequest {
        cluster: cluster(),
        group: group.clone(),
        number,
        to: 2,
        expected_shard_epoch: None,
    };
    client.transfer_leader(transfer).await.unwrap_err();
    let node = Some(IsrMember { node: 5, epoch: 9 });
    let recovery = RecoverShardRequest {
        cluster: cluster(),
        group,
        number,
        ends: vec![LogEnd {
            node,
            ..LogEnd::default()
        }],
        approved: true,
        ..RecoverShardRequest::default()
    };
    client.recover_shard(recovery).await.unwrap_err();
    let cancel = CancelOperatorRequest {
        id: 777,
        reason: String::new(),
    };
    client.cancel_operator(cancel).await.unwrap_err();
}

async fn change_plans(client: &mut PlacementServiceClient<Channel>) {
    let plan = MakePlanRequest {
        cluster: cluster(),
        spread: Domain::Rack.into(),
    };
    client.make_plan(plan).await.unwrap_err();
    let (cluster, id) = (cluster(), 4);
    let approve = ApprovePlanRequest {
        cluster: cluster.clone(),
        id,
    };
    client.approve_plan(approve).await.unwrap_err();
    let cancel = CancelPlanRequest {
        cluster: cluster.clone(),
        id,
    };
    client.cancel_plan(cancel).await.unwrap_err();
    let revert = RevertPlanRequest { cluster, id };
    client.revert_plan(revert).await.unwrap_err();
}

#[tokio::test]
async fn administrative_changes_are_audited() {
    record();
    let rig = Rig::start().await;
    let mut client = rig.client().await;
    bounded(change_brokers(&mut client)).await;
    bounded(change_shards(&mut client)).await;
    bounded(change_plans(&mut client)).await;
    for words in [
        "set the limits of cluster \"audited\"",
        "weight 300 for node 7 of cluster \"audited\": there is no cluster",
        "change settings \"other\", \"password\" for node 7 of cluster \"audited\"",
        "make the balance of cluster \"audited\" \"manual\"",
        "transfer leadership of shard orders/3 of cluster \"audited\" to node 2",
        "accept the loss of records of shard orders/3 of cluster \"audited\" and go on with a copy on node 5",
        "cancel operator 777",
        "plan for cluster \"audited\"",
        "approve plan 4 of cluster \"audited\"",
        "cancel plan 4 of cluster \"audited\"",
        "revert plan 4 of cluster \"audited\"",
    ] {
        assert!(is_recorded(words), "{words}");
    }
    assert!(!is_recorded("hidden-word"), "settings may be secrets");
}
