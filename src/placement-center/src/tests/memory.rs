//! The memory budget as a write and a broker see it.

use crate::testing::{Fixture, bounded, put, range};
use config::LimitsConfig;
use frontend::error::ServiceError;
use frontend::memory::{Account, Connection};
use frontend::raft::{Deadline, LONG_READS_MAX};
use futures::FutureExt;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{RequestOp, TxnRequest};
use protocol::placement::v1::{ClusterName, RegisterNodeRequest, WatchClusterRequest};
use std::future::poll_fn;

const MIB: usize = 1 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn only_the_watch_of_a_broker_goes_on_without_memory() {
    let limits = LimitsConfig {
        client_memory_bytes: 32 * MIB,
        ..LimitsConfig::default()
    };
    let node = Fixture::with_limits(limits).await;
    let mut placement = node.placement().await;
    let cluster = ClusterName {
        kind: "log".to_owned(),
        name: "main".to_owned(),
    };
    let register = |node| RegisterNodeRequest {
        cluster: Some(cluster.clone()),
        node,
        incarnation: vec![1; 16].into(),
        ..RegisterNodeRequest::default()
    };
    placement.register_node(register(1)).await.unwrap();
    let _used = Account::open(&Connection::new(&node.raft.memory)).hold(64 * MIB);
    let first_message = async |only_node| {
        let request = WatchClusterRequest {
            cluster: Some(cluster.clone()),
            only_node,
            ..WatchClusterRequest::default()
        };
        let mut watch = placement.clone().watch_cluster(request).await?.into_inner();
        watch.message().await
    };
    let other = tokio::time::timeout(std::time::Duration::from_millis(500), first_message(0)).await;
    assert!(!matches!(other, Ok(Ok(_))), "the budget is used up");
    assert!(bounded(first_message(1)).await.unwrap().is_some());
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn write_that_runs_out_of_time_after_its_turn_names_the_memory_limit() {
        const MORE_THAN_A_SHORT_RANGE: usize = 600;
        let limits = LimitsConfig {
            client_memory_bytes: 32 * MIB,
            ..LimitsConfig::default()
        };
        let node = Fixture::with_limits(limits).await;
        node.fill("k", MORE_THAN_A_SHORT_RANGE, 8).await;
        let budget = &node.raft.memory;
        let turns = budget.range_writes.forget_permits(usize::MAX);
        assert_eq!(
            node.raft.long_reads.forget_permits(usize::MAX),
            LONG_READS_MAX
        );
        let requests = [
            Request::RequestPut(put("key", "value")),
            Request::RequestRange(range("k", "l")),
        ];
        let operations = requests.map(|request| RequestOp {
            request: Some(request),
        });
        let txn = TxnRequest {
            success: operations.into(),
            ..TxnRequest::default()
        };
        let deadline = Deadline::after(std::time::Duration::from_secs(1));
        let mut write = Box::pin(node.services.kv.txn(txn, deadline));
        let account = Account::open(&Connection::new(budget));
        let mut write = poll_fn(|task| account.enter(|| write.poll_unpin(task)));
        assert!((&mut write).now_or_never().is_none());
        budget.range_writes.add_permits(turns);
        assert_eq!(bounded(write).await.err(), Some(ServiceError::NoMemory));
    }
}
