//! Broadcasts and rolling restarts, with cooperating brokers.

use super::*;
use crate::testing::until;
use registry::entity::BrokerId;
use std::sync::Arc;

#[tokio::test]
async fn broadcast_records_each_brokers_receipt() {
    let rig = Rig::with_brokers(2).await;
    let mut client = rig.coordination().await;
    let publish = PublishRequest {
        cluster: cluster(),
        subject: "reload".to_owned(),
        ..PublishRequest::default()
    };
    let id = client.publish(publish).await.unwrap().into_inner().id;
    for (node, error) in [(1, ""), (2, "no such file")] {
        let acknowledge = AcknowledgeRequest {
            session: Some(rig.sessions[&node].clone()),
            broadcast: id,
            error: error.to_owned(),
            ..Default::default()
        };
        client.acknowledge(acknowledge).await.unwrap();
    }
    let entries = rig.entries(Kind::Broadcast).await;
    let [entry::Entry::Broadcast(broadcast)] = &entries[..] else {
        panic!("one broadcast");
    };
    let states = broadcast
        .receipts
        .iter()
        .map(|receipt| (receipt.node, receipt.state()));
    let expected = [(1, receipt::State::Applied), (2, receipt::State::Failed)];
    assert_eq!(states.collect::<Vec<_>>(), expected);
    assert!(broadcast.closed);
}

#[tokio::test]
async fn restart_proceeds_one_broker_at_a_time() {
    let mut rig = Rig::with_brokers(3).await;
    let mut client = rig.coordination().await;
    let start = StartRestartRequest {
        cluster: cluster(),
        nodes: vec![2, 1],
        node_timeout_ms: 0,
        ..Default::default()
    };
    client.start_restart(start).await.unwrap();
    let registry = Arc::clone(&rig.fixture.raft.published.registry);
    let turn = || registry.read(|state| state.all_running().next()?.2.turn());
    for node in [2, 1] {
        let expected = Some((BrokerId(node), rig.sessions[&node].epoch));
        until(|| turn() == expected).await;
        rig.restart(node).await;
    }
    until(|| turn().is_none()).await;
    let entries = rig.entries(Kind::Restart).await;
    let [entry::Entry::Restart(restart)] = &entries[..] else {
        panic!("one restart");
    };
    assert_eq!(
        (restart.state(), &restart.done[..]),
        (restart::State::Done, &[2, 1][..])
    );
}
