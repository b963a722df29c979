//! Tests auto-compaction across a leader change.

use super::cluster::{Member, leader, three_with, until, write};
use config::{Config, StorageConfig};
use protocol::etcdserverpb::HashKvRequest;
use protocol::etcdserverpb::maintenance_client::MaintenanceClient;

/// Retained revisions; up to a tenth more may remain.
const KEPT: i64 = 20;

async fn compacted(member: &Member) -> i64 {
    let address = format!("http://{}", member.node.addresses().grpc);
    let client = MaintenanceClient::connect(address).await;
    let reply = client
        .expect("it listens")
        .hash_kv(HashKvRequest::default())
        .await;
    reply.expect("a hash").into_inner().compact_revision
}

async fn write_and_await_compaction(members: &[Member]) {
    let mut newest = 0;
    for _ in 0..2 * KEPT {
        newest = write(&members[0], "k", "v").await;
    }
    until("every member has compacted", async || {
        for member in members {
            let compacted = compacted(member).await;
            assert!(compacted <= newest - KEPT, "too much is gone");
            if compacted <= newest - KEPT - KEPT / 10 {
                return false;
            }
        }
        true
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn auto_compaction_continues_after_leader_change() {
    let mut members = three_with(|config| Config {
        storage: StorageConfig {
            auto_compaction_revisions: KEPT as u64,
            ..config.storage
        },
        ..config
    })
    .await;
    write_and_await_compaction(&members).await;
    let leading = leader(&members).await;
    members.remove(leading).stop().await;
    leader(&members).await;
    write_and_await_compaction(&members).await;
    for member in members {
        member.stop().await;
    }
}
