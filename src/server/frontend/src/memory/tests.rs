//! Accounting, waiting and eviction, without a connection. `tests/center/memory.rs` measures a real process.

use super::*;
use bytes::Bytes;
use futures::FutureExt;
use http::Response;
use http_body_util::{BodyExt, Full};
use tonic::body::Body;

const MIB: usize = 1 << 20;

fn account(budget: &Arc<Budget>) -> Arc<Account> {
    Account::open(&Connection::new(budget))
}

/// The response of `bytes` to a request of `account`.
async fn respond(account: &Arc<Account>, bytes: usize) -> ResponseBody {
    let body = Body::new(Full::new(Bytes::from(vec![7; bytes])));
    let handler = std::future::ready(Response::new(body));
    let response = Responding::new(handler, Arc::clone(account), Delivery::GrpcUnary);
    response.await.into_body()
}

#[tokio::test]
async fn response_is_charged_until_its_last_part_is_dropped() {
    // Shared with the connection, and copied for it.
    for limit in [1024 * MIB, 4 * MIB] {
        let budget = Budget::new(limit);
        let body = respond(&account(&budget), 3 * MIB).await;
        assert_eq!(budget.used(), 3 * MIB);
        let received = body.collect().await.unwrap();
        assert!(budget.used() >= 3 * MIB);
        assert!(received.to_bytes() == vec![7; 3 * MIB]);
        assert_eq!(budget.used(), 0);
        assert!(budget.accounts.lock().is_empty());
    }
}

#[tokio::test]
async fn reservations_wait_in_order_and_leave_room_for_small_requests() {
    let budget = Budget::new(4 * MIB);
    let [first, large, small] = [(); 3].map(|()| account(&budget));
    let held = first.reserve(2 * MIB).await;
    let mut large = Box::pin(large.reserve(2 * MIB));
    assert!(large.as_mut().now_or_never().is_none());
    assert!(small.reserve(MIB).now_or_never().is_none());
    assert!(small.room().now_or_never().is_some());
    drop(held);
    let _large = large.await;
    assert_eq!(budget.used(), 2 * MIB);
}

#[tokio::test]
async fn reservations_take_turns_in_a_process_that_exceeds_its_own_budget() {
    let budget = Budget::within(64 * MIB, Some(MIB));
    let [first, second] = [(); 2].map(|()| account(&budget));
    let held = first.reserve(10 * MIB).await;
    let mut second = Box::pin(second.reserve(10 * MIB));
    assert!(second.as_mut().now_or_never().is_none());
    drop(held);
    assert!(second.now_or_never().is_some());
}

#[tokio::test]
async fn full_budget_holds_back_all_but_exempt_requests() {
    let budget = Budget::new(MIB);
    let unread = respond(&account(&budget), MIB).await;
    let (read, heartbeat) = (account(&budget), account(&budget));
    heartbeat.exempt();
    assert!(heartbeat.room().now_or_never().is_some());
    let mut waiting = tokio::task::JoinSet::new();
    waiting.spawn(async move { read.room().await });
    tokio::task::yield_now().await;
    assert!(waiting.try_join_next().is_none());
    drop(unread);
    waiting.join_all().await;
}

#[tokio::test]
async fn slow_reader_is_evicted_only_while_others_wait() {
    let budget = Budget::new(32 * MIB);
    let (slow, fast, other) = (account(&budget), account(&budget), account(&budget));
    let (mut slow, mut fast) = (
        respond(&slow, 10 * MIB).await,
        respond(&fast, 10 * MIB).await,
    );
    let samples = budget.check(&budget.check(&[]));
    assert_eq!(budget.evictions.load(Relaxed), 0);

    let mut waiting = Box::pin(other.reserve(10 * MIB));
    assert!(waiting.as_mut().now_or_never().is_none());
    drop(slow.frame().await);
    for _ in 0..1000 {
        drop(fast.frame().await);
    }
    budget.check(&samples);
    drop(waiting.await);
    assert!(fast.frame().await.unwrap().unwrap().is_data());
    let trailers = slow
        .frame()
        .await
        .unwrap()
        .unwrap()
        .into_trailers()
        .unwrap();
    let status = tonic::Status::from_header_map(&trailers).unwrap();
    assert!(status.message().contains("limits.client_memory_mib"));
    assert!(slow.frame().await.is_none());
}

#[tokio::test]
async fn connection_that_keeps_evicted_responses_is_closed() {
    let budget = Budget::new(4 * MIB);
    let (slow, other) = (account(&budget), account(&budget));
    let mut body = respond(&slow, 3 * MIB).await;
    let mut buffered = Vec::new();
    for _ in 0..300 {
        buffered.push(body.frame().await);
    }
    let mut waiting = Box::pin(other.reserve(2 * MIB));
    assert!(waiting.as_mut().now_or_never().is_none());
    let samples = budget.check(&budget.check(&[]));
    assert!(!slow.connection.evicted.is_cancelled());
    budget.check(&samples);
    assert!(slow.connection.evicted.is_cancelled() && !other.connection.evicted.is_cancelled());
}

#[tokio::test]
async fn slow_reader_is_evicted_only_if_it_is_the_cause_of_a_wait() {
    let budget = Budget::new(64 * MIB);
    let [slow, busy, other] = [(); 3].map(|()| account(&budget));
    let _unread = respond(&slow, 12 * MIB).await;
    let _in_progress = busy.reserve(32 * MIB).await;
    // Only the larger one would still wait after the request in progress.
    for (wanted, evictions) in [(16 * MIB, 0), (40 * MIB, 1)] {
        let mut waiting = Box::pin(other.reserve(wanted));
        assert!(waiting.as_mut().now_or_never().is_none());
        budget.check(&budget.check(&[]));
        assert_eq!(budget.evictions.load(Relaxed), evictions);
    }
}

#[tokio::test]
async fn client_is_not_slow_while_its_response_is_computed() {
    let budget = Budget::new(4 * MIB);
    let [reader, other] = [(); 2].map(|()| account(&budget));
    let _response = respond(&reader, 3 * MIB).await;
    let mut waiting = Box::pin(other.reserve(2 * MIB));
    assert!(waiting.as_mut().now_or_never().is_none());
    let evictions = || {
        budget.check(&budget.check(&[]));
        budget.evictions.load(Relaxed)
    };
    assert_eq!(reader.compute(evictions), 0);
    assert_eq!(evictions(), 1);
}
