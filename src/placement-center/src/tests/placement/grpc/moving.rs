//! Manual replica moves.

use super::rig::{Rig, cluster, group};
use crate::testing::{error_of, not_applied};
use protocol::placement::v1::*;
use tonic::Code;

#[tokio::test]
async fn replica_move_starts_unless_a_constraint_forbids_it() {
    let rig = Rig::with_brokers(4).await;
    let mut client = rig.client().await;
    client.create_group(group("orders", 1)).await.unwrap();
    let shard = rig.shards("orders").await.remove(0);
    let free = (1..=4).find(|node| !shard.replicas.contains(node));
    let (from, other, free) = (shard.replicas[0], shard.replicas[1], free.unwrap());
    let request = |from, to| MoveReplicaRequest {
        cluster: cluster(),
        group: "orders".to_owned(),
        number: 0,
        from,
        to,
        expected_shard_epoch: Some(shard.shard_epoch),
    };
    for (from, to, reason) in [
        (
            free,
            from,
            format!("broker {free}: has no replica, or only a learner"),
        ),
        (
            from,
            other,
            format!("broker {other}: already has a replica"),
        ),
        (from, 9, "there is no broker 9".to_owned()),
    ] {
        let refused = error_of(client.move_replica(request(from, to)).await);
        assert_eq!(refused, not_applied(Code::FailedPrecondition, &reason));
    }
    let started = client.move_replica(request(from, free)).await.unwrap();
    let listed = ListOperatorsRequest {
        cluster: cluster(),
        ..ListOperatorsRequest::default()
    };
    let listed = client.list_operators(listed).await.unwrap().into_inner();
    let operator = &listed.operators[0];
    assert_eq!(operator.id, started.into_inner().operator);
    assert_eq!(
        (operator.kind.as_str(), operator.from, operator.to),
        ("manual", from, free)
    );
    let late = error_of(client.move_replica(request(from, free)).await);
    let text = format!(
        "stale epoch: the shard is at epoch {}",
        shard.shard_epoch + 1
    );
    assert_eq!(late, not_applied(Code::Aborted, &text));
}
