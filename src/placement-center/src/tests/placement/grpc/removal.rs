//! Forced removal of live brokers.

use super::rig::{self, Rig, cluster};
use crate::testing::bounded;
use protocol::placement::v1::*;
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test]
async fn failover_after_forced_removal_waits_for_the_lease() {
    for returns in [false, true] {
        let rig = Rig::with_brokers(3).await;
        let mut client = rig.client().await;
        client.create_group(rig::group("orders", 3)).await.unwrap();
        let session = rig.sessions[&1].clone();
        let mut heartbeats = rig.heartbeats(1, session.epoch).await;
        let sent = Instant::now();
        let response = heartbeats.beat(session.epoch).await.unwrap();
        assert!(response.lease_ms > 0);
        let removal = UnregisterNodeRequest {
            cluster: cluster(),
            node: 1,
            force: true,
        };
        client.unregister_node(removal).await.unwrap();
        if returns {
            let registration = rig::registration(1, 99);
            client.register_node(registration).await.unwrap();
        }
        bounded(async {
            let waits = |shard: &Shard| [0, 1].contains(&shard.leader);
            while rig.shards("orders").await.iter().any(waits) {}
        })
        .await;
        let lease = Duration::from_millis(response.lease_ms.into());
        assert!(
            sent.elapsed() >= lease,
            "another leads after {:?}",
            sent.elapsed()
        );
    }
}
