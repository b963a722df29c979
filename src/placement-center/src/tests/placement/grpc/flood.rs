//! During a write flood, ordinary writes may be rejected, but administration, leases and brokers keep working.

use super::rig::{Rig, registration};
use crate::testing::*;
use config::LimitsConfig;
use protocol::etcdserverpb::auth_client::AuthClient;
use protocol::etcdserverpb::{
    AuthRoleAddRequest, CompactionRequest, LeaseGrantRequest, LeaseKeepAliveRequest,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::task::JoinSet;
use tonic::Code;

/// Small enough that the writers keep the queue full. An eighth of it must hold the member's own commands too.
const PROPOSALS_MAX: usize = 64;
const WRITERS: usize = 200;
/// Each round waits for rejections, which show that the queue is full.
const ROUNDS: usize = 50;

/// Starts writers that never stop. Returns their count of rejections.
async fn flood(node: &Fixture, writers: &mut JoinSet<()>) -> Arc<AtomicUsize> {
    let refused = Arc::new(AtomicUsize::new(0));
    let kv = node.kv().await;
    for writer in 0..WRITERS {
        let (mut kv, refused) = (kv.clone(), Arc::clone(&refused));
        writers.spawn(async move {
            loop {
                match kv.put(put(format!("flood/{writer}"), "x")).await {
                    Err(status) if status.code() == Code::ResourceExhausted => {
                        refused.fetch_add(1, Relaxed);
                    }
                    written => drop(written.expect("written, or no room")),
                }
            }
        });
    }
    refused
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn write_flood_does_not_starve_control_traffic() {
        let limits = LimitsConfig {
            proposals_count_max: PROPOSALS_MAX,
            request_timeout: TEST_TIMEOUT,
            ..LimitsConfig::default()
        };
        let mut rig = Rig::start_with(Options {
            limits,
            ..Options::default()
        })
        .await;
        let mut center = rig.client().await;
        rig.broker(1).await;
        let node = &rig.fixture;
        let mut leases = node.lease().await;
        for (id, ttl) in [(1, 1), (2, 60)] {
            bounded(leases.lease_grant(LeaseGrantRequest { id, ttl }))
                .await
                .unwrap();
        }
        let mut auth = AuthClient::new(node.channel().await);
        let mut kv = node.kv().await;
        let mut writers = JoinSet::new();
        let refused = flood(node, &mut writers).await;
        for round in 0..ROUNDS {
            let before = refused.load(Relaxed);
            until(|| refused.load(Relaxed) > before + WRITERS).await;
            let add = AuthRoleAddRequest {
                name: format!("role-{round}"),
            };
            bounded(auth.role_add(add)).await.expect("an administrator");
            let compaction = CompactionRequest {
                revision: node.raft.published.kv.revision(),
                physical: false,
            };
            bounded(kv.compact(compaction))
                .await
                .expect("an administrator");
            let node_number = u32::try_from(round).unwrap() + 2;
            bounded(center.register_node(registration(node_number, 1)))
                .await
                .expect("a broker");
            let renewal = tokio_stream::once(LeaseKeepAliveRequest { id: 2 });
            let renewed = bounded(leases.lease_keep_alive(renewal)).await.unwrap();
            let renewed = bounded(renewed.into_inner().message()).await.unwrap();
            assert_eq!(renewed.expect("an answer").ttl, 60);
        }
        // The unrenewed lease expires, and the heartbeating broker still serves.
        until(|| node.services.lease.lease_ids() == [2]).await;
        let mut heartbeats = rig.heartbeats(1, rig.sessions[&1].epoch).await;
        heartbeats.beat(0).await.expect("it serves");
        writers.shutdown().await;
    }
}
