//! Waiting: for a read permit, a deadline, an abort or a compaction sweep.

use crate::testing::*;
use frontend::Grpc;
use frontend::error::{Outcome, ServiceError};
use frontend::raft::Deadline;
use frontend::raft::LONG_READS_MAX;
use frontend::server::grpc::rpc::Rpc;
use protocol::etcdserverpb::kv_server::Kv;
use protocol::etcdserverpb::{CompactionRequest, RangeRequest};
use state_machine::machine;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Code, Request};

#[tokio::test(flavor = "multi_thread")]
async fn long_reads_queue_and_short_ones_do_not() {
    let node = Fixture::start().await;
    node.fill("k", 3, 8).await;
    let permits = u32::try_from(LONG_READS_MAX).unwrap();
    let semaphore = Arc::clone(&node.raft.long_reads);
    let occupied = bounded(semaphore.acquire_many_owned(permits))
        .await
        .unwrap();
    let soon = || Deadline::after(Duration::from_millis(50));
    let long = node.services.kv.range(range("k", "l"), soon()).await;
    assert_eq!(
        long.unwrap_err(),
        ServiceError::TimedOut(Outcome::NotApplied)
    );
    let short = RangeRequest {
        limit: 2,
        ..range("k", "l")
    };
    let short = node
        .services
        .kv
        .range(short, Deadline::after(TEST_TIMEOUT))
        .await;
    assert_eq!(short.unwrap().count, 3);
    drop(occupied);
    let long = node
        .services
        .kv
        .range(range("k", "l"), Deadline::after(TEST_TIMEOUT));
    assert_eq!(long.await.unwrap().kvs.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_timeout_shortens_the_deadline() {
    let node = Fixture::start().await;
    let permits = u32::try_from(LONG_READS_MAX).unwrap();
    let semaphore = Arc::clone(&node.raft.long_reads);
    let _occupied = bounded(semaphore.acquire_many_owned(permits))
        .await
        .unwrap();
    let mut request = Request::new(range("a", "b"));
    let metadata = request.metadata_mut();
    metadata.insert("grpc-timeout", "50m".parse().unwrap());
    // Call the service directly: a client would enforce the header too, and might time out first.
    let service = Grpc::new(&node.services.frontend, &node.services.kv);
    let timed_out = not_applied(Code::Unavailable, "etcdserver: request timed out");
    assert_eq!(error_of(bounded(service.range(request)).await), timed_out);
}

#[tokio::test(flavor = "multi_thread")]
async fn abort_fails_waiting_requests() {
    let node = Fixture::start().await;
    let permits = u32::try_from(LONG_READS_MAX).unwrap();
    let semaphore = Arc::clone(&node.raft.long_reads);
    let _occupied = bounded(semaphore.acquire_many_owned(permits))
        .await
        .unwrap();
    let mut kv = node.kv().await;
    let waiting = kv.range(range("a", "b"));
    let abort = async {
        until(|| node.services.frontend.metrics.rpc(Rpc::Range).in_flight() == 1).await;
        node.raft.abort.cancel();
    };
    let (response, ()) = bounded(futures::future::join(waiting, abort)).await;
    let stopped = not_applied(Code::Unavailable, "etcdserver: server stopped");
    assert_eq!(error_of(response), stopped);
}

#[tokio::test(flavor = "multi_thread")]
async fn physical_compaction_waits_for_the_sweep() {
    let node = Fixture::start().await;
    // Enough for many sweep steps, so that an early response would be noticed.
    let overwrites = (0..6000).map(|_| put("a", vec![0; 100]));
    let pending: Vec<_> = overwrites
        .map(|put| node.raft.handle.submit(machine::encode_put(put)))
        .collect();
    for reply in pending {
        bounded(reply.unwrap()).await.unwrap();
    }
    let revision = node.raft.published.kv.revision();
    let compaction = CompactionRequest {
        revision,
        physical: true,
    };
    let deadline = Deadline::after(TEST_TIMEOUT);
    node.services
        .kv
        .compact(compaction, deadline)
        .await
        .unwrap();
    let bytes = node.raft.published.kv.logical_bytes();
    assert!(bytes < 1000, "{bytes} bytes of one key are left");
}
