//! `v3lockpb.Lock`: one holder at a time, in request order, and no abandoned queue entries.

use crate::testing::*;
use bytes::Bytes;
use frontend::concurrency::service::{Bid, QueueError};
use frontend::error::{Outcome, ServiceError};
use frontend::raft::Deadline;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest};
use protocol::v3lockpb::lock_client::LockClient;
use protocol::v3lockpb::{LockRequest, LockResponse, UnlockRequest};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::task::JoinSet;
use tonic::transport::Channel;
use tonic::{Code, Status};

fn lock(name: &'static str, lease: i64) -> LockRequest {
    LockRequest {
        name: name.into(),
        lease,
    }
}

async fn client(node: &Fixture) -> LockClient<Channel> {
    LockClient::new(node.channel().await)
}

async fn granted(node: &Fixture, id: i64, ttl: i64) {
    let request = LeaseGrantRequest { ttl, id };
    let reply = bounded(node.lease().await.lease_grant(request)).await;
    reply.expect("a lease");
}

async fn taken(client: &mut LockClient<Channel>, request: LockRequest) -> LockResponse {
    let reply = bounded(client.lock(request)).await;
    reply.expect("the lock").into_inner()
}

fn revision(reply: &LockResponse) -> i64 {
    reply.header.expect("a header").revision
}

async fn unlock(client: &mut LockClient<Channel>, key: &Bytes) -> i64 {
    let request = UnlockRequest { key: key.clone() };
    let reply = bounded(client.unlock(request)).await.expect("given up");
    reply.into_inner().header.expect("a header").revision
}

/// A pending lock request, cancelled on drop.
struct Waiter<T>(JoinSet<T>);

impl<T: Send + 'static> Waiter<T> {
    fn new(waiting: impl Future<Output = T> + Send + 'static) -> Waiter<T> {
        let mut waiter = Waiter(JoinSet::new());
        waiter.0.spawn(waiting);
        waiter
    }

    async fn result(mut self) -> T {
        let ended = bounded(self.0.join_next()).await;
        ended.expect("it waits").expect("no panic")
    }
}

/// Requests a held lock, and returns once the request is queued.
async fn waiting(node: &Fixture, request: LockRequest) -> Waiter<Result<LockResponse, Status>> {
    let entries = node.raft.published.kv.keys() + 1;
    let mut client = client(node).await;
    let waiter = Waiter::new(async move { Ok(client.lock(request).await?.into_inner()) });
    until(|| node.raft.published.kv.keys() == entries).await;
    waiter
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_passes_in_order_with_increasing_revisions() {
    let node = Fixture::start().await;
    let mut client = client(&node).await;
    for lease in 1..=4 {
        granted(&node, lease, 60).await;
    }
    let mut held = taken(&mut client, lock("l", 1)).await;
    assert_eq!((&held.key[..], revision(&held)), (&b"l/1"[..], 2));
    let mut waiters = Vec::new();
    for lease in 2..=4 {
        waiters.push(waiting(&node, lock("l", lease)).await);
    }
    for (mut waiter, key) in waiters.into_iter().zip(["l/2", "l/3", "l/4"]) {
        assert!(waiter.0.try_join_next().is_none(), "{key} before its turn");
        let released = unlock(&mut client, &held.key).await;
        let next = waiter.result().await.expect("the lock");
        assert_eq!(next.key, key);
        assert!(revision(&next) >= released && released > revision(&held));
        held = next;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_waiter_leaves_the_queue() {
    let node = Fixture::start().await;
    let mut client = client(&node).await;
    for lease in 1..=3 {
        granted(&node, lease, 60).await;
    }
    let held = taken(&mut client, lock("l", 1)).await;
    let gone = waiting(&node, lock("l", 2)).await;
    let next = waiting(&node, lock("l", 3)).await;
    drop(gone);
    until(|| node.raft.published.kv.keys() == 2).await;
    unlock(&mut client, &held.key).await;
    let next = next.result().await.expect("the lock");
    assert_eq!(next.key, "l/3");
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_request_keeps_the_entry_when_the_first_is_cancelled() {
    let node = Fixture::start().await;
    let mut client = client(&node).await;
    granted(&node, 1, 60).await;
    granted(&node, 2, 60).await;
    let held = taken(&mut client, lock("l", 1)).await;
    let first = waiting(&node, lock("l", 2)).await;
    let before = node.raft.published.kv.revision();
    let mut again = self::client(&node).await;
    let again = Waiter::new(async move { again.lock(lock("l", 2)).await });
    until(|| node.raft.published.kv.revision() > before).await;
    drop(first);
    let submitted = node.raft.handle.status().applied_index;
    // The first call's cleanup is the next log entry.
    until(|| node.raft.handle.status().applied_index > submitted).await;
    assert_eq!(node.raft.published.kv.keys(), 2);
    unlock(&mut client, &held.key).await;
    let next = again.result().await.expect("the lock");
    assert_eq!(next.into_inner().key, "l/2");
}

#[tokio::test(flavor = "multi_thread")]
async fn entry_is_removed_when_both_requests_are_cancelled() {
    let node = Fixture::start().await;
    let mut client = client(&node).await;
    for lease in 1..=3 {
        granted(&node, lease, 60).await;
    }
    let held = taken(&mut client, lock("l", 1)).await;
    let first = waiting(&node, lock("l", 2)).await;
    let next = waiting(&node, lock("l", 3)).await;
    let mut again = self::client(&node).await;
    let again = Waiter::new(async move { again.lock(lock("l", 2)).await });
    // Each waiter watches two entries.
    let watchers = &node.services.watch.watches.metrics().watchers;
    until(|| watchers.load(Relaxed) == 6).await;
    drop(first);
    until(|| watchers.load(Relaxed) == 4).await;
    drop(again);
    until(|| node.raft.published.kv.keys() == 2).await;
    unlock(&mut client, &held.key).await;
    let next = next.result().await.expect("the lock");
    assert_eq!(next.key, "l/3");
}

#[tokio::test(flavor = "multi_thread")]
async fn revoking_the_lease_ends_the_wait() {
    let node = Fixture::start().await;
    let mut client = client(&node).await;
    granted(&node, 1, 60).await;
    granted(&node, 2, 60).await;
    taken(&mut client, lock("l", 1)).await;
    let waiter = waiting(&node, lock("l", 2)).await;
    let revoke = LeaseRevokeRequest { id: 2 };
    bounded(node.lease().await.lease_revoke(revoke))
        .await
        .expect("revoked");
    assert_eq!(
        error_of(waiter.result().await),
        not_applied(Code::Unknown, "mutex: session is expired")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn server_granted_lease_is_revoked_when_the_waiter_cancels() {
    let node = Fixture::start().await;
    let mut client = client(&node).await;
    let held = taken(&mut client, lock("", 0)).await;
    let lease = std::str::from_utf8(&held.key[1..]).expect("hexadecimal");
    let id = i64::from_str_radix(lease, 16).expect("a lease");
    let request = LeaseTimeToLiveRequest { id, keys: true };
    let lease = bounded(node.lease().await.lease_time_to_live(request)).await;
    let lease = lease.expect("a lease").into_inner();
    assert_eq!((lease.granted_ttl, &lease.keys), (60, &vec![held.key]));
    let gone = waiting(&node, lock("", 0)).await;
    assert_eq!(node.services.lease.lease_ids().len(), 2);
    drop(gone);
    until(|| node.services.lease.lease_ids() == [id]).await;
    assert_eq!(node.raft.published.kv.keys(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_match_etcd() {
    let node = Fixture::start().await;
    let mut client = client(&node).await;
    assert_eq!(
        error_of(client.lock(lock("l", 77)).await),
        not_applied(Code::Unknown, "etcdserver: requested lease not found")
    );
    assert_eq!(
        error_of(client.unlock(UnlockRequest::default()).await),
        not_applied(Code::Unknown, "etcdserver: key is not provided")
    );
    assert_eq!(unlock(&mut client, &"l/1".into()).await, 1);
    let long = LockRequest {
        name: vec![b'n'; 3 << 20].into(),
        lease: 0,
    };
    let refused = client.lock(long).await.expect_err("too long");
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert_eq!(node.services.lease.lease_ids(), [0_i64; 0]);
}

/// Calls the context directly, because a client may lose its connection before it reads the response.
#[tokio::test(flavor = "multi_thread")]
async fn shutdown_fails_waiters() {
    let mut node = Fixture::start().await;
    taken(&mut client(&node).await, lock("l", 0)).await;
    let bid = Bid {
        name: "l".into(),
        lease: 0,
        value: Bytes::new(),
    };
    let service = Arc::clone(&node.services.concurrency);
    let deadline = Deadline::after(TEST_TIMEOUT);
    let waiter = Waiter::new(async move { service.wait_for_head(bid, deadline).await.map(drop) });
    until(|| node.raft.published.kv.keys() == 2).await;
    node.stop.cancel();
    let stopping = QueueError::Service(ServiceError::Stopping(Outcome::NotApplied));
    assert_eq!(waiter.result().await, Err(stopping));
    node.stopped().await;
}
