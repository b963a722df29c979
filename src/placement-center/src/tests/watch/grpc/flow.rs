//! Live events: batches, filters, progress, fragments, slow readers and shutdown.

use super::*;
use config::LimitsConfig;
use protocol::etcdserverpb::request_op::Request as Op;
use state_machine::watch::{Keys, Spec, WatchError};
use std::assert_matches;
use std::time::Duration;
use tonic::Code;

fn op(request: Op) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

async fn run(node: &Fixture, operations: Vec<RequestOp>) {
    let txn = TxnRequest {
        success: operations,
        ..TxnRequest::default()
    };
    bounded(node.kv().await.txn(txn)).await.unwrap();
}

#[tokio::test]
async fn revision_is_one_response_per_watcher() {
    let node = Fixture::start().await;
    write(&node, "c", "1").await;
    let mut stream = Stream::open(&node).await;
    stream.create(keys("a", "z")).await;
    stream.create(key("b")).await;
    let remove = DeleteRangeRequest {
        key: "c".into(),
        ..DeleteRangeRequest::default()
    };
    let operations = vec![
        op(Op::RequestPut(put("b", "1"))),
        op(Op::RequestDeleteRange(remove)),
        op(Op::RequestPut(put("a", "1"))),
    ];
    run(&node, operations).await;
    let mut responses = [stream.next().await, stream.next().await];
    responses.sort_by_key(|response| response.watch_id);
    assert!(responses.iter().all(|response| revision(response) == 3));
    assert_eq!(
        briefs(&events(&responses[0])),
        [put_of("b", "1", 3), delete_of("c", 3), put_of("a", "1", 3)]
    );
    assert_eq!(briefs(&events(&responses[1])), [put_of("b", "1", 3)]);
}

#[tokio::test]
async fn filters_leave_kinds_out() {
    let node = Fixture::start().await;
    let mut stream = Stream::open(&node).await;
    // Unknown filters are ignored.
    for filters in [vec![0], vec![1], vec![0, 1], vec![7]] {
        let create = WatchCreateRequest {
            filters,
            ..key("a")
        };
        stream.create(create).await;
    }
    write(&node, "a", "1").await;
    delete(&node, "a", "").await;
    let mut received = Vec::new();
    for _ in 0..4 {
        let response = stream.next().await;
        received.push((response.watch_id, brief(&events(&response)[0]).0));
    }
    received.sort_unstable();
    assert_eq!(received, [(0, true), (1, false), (3, false), (3, true)]);
}

#[tokio::test]
async fn requested_progress_never_overtakes_events() {
    let node = Fixture::start().await;
    let mut stream = Stream::open(&node).await;
    stream.request_progress().await;
    let answer = stream.next().await;
    assert_eq!((answer.watch_id, revision(&answer)), (-1, 1));
    stream.create(key("a")).await;
    let mut kv = node.kv().await;
    let mut received = 1;
    for number in 0..200 {
        let reply = bounded(kv.put(put("a", "v"))).await.unwrap().into_inner();
        if number % 5 == 0 {
            stream.request_progress().await;
        }
        if number % 20 != 19 {
            continue;
        }
        let written = reply.header.unwrap().revision;
        let mut progress = 0;
        while received < written || progress < 4 {
            let response = stream.next().await;
            if response.watch_id == -1 {
                assert!(response.events.is_empty() && !response.canceled);
                assert_eq!(
                    revision(&response),
                    received,
                    "all earlier events were delivered"
                );
                progress += 1;
            } else {
                received = brief(&events(&response)[0]).3;
            }
            if received == written && progress < 4 {
                // The hub coalesces concurrent progress requests, so repeat until enough responses arrive.
                stream.request_progress().await;
            }
        }
    }
}

#[tokio::test]
async fn progress_notify_reaches_only_watchers_that_want_it() {
    let limits = LimitsConfig {
        request_timeout: TEST_TIMEOUT,
        watch_progress_interval: Duration::from_millis(100),
        ..LimitsConfig::default()
    };
    let node = Fixture::with_limits(limits).await;
    let mut stream = Stream::open(&node).await;
    stream.create(key("a")).await;
    let create = WatchCreateRequest {
        progress_notify: true,
        ..key("a")
    };
    stream.create(create).await;
    write(&node, "b", "1").await;
    loop {
        let progress = stream.next().await;
        assert_eq!(progress.watch_id, 1, "only the one that wants it");
        assert!(progress.events.is_empty() && !progress.created && !progress.canceled);
        if revision(&progress) == 2 {
            break;
        }
    }
}

#[tokio::test]
async fn large_revision_is_fragmented_only_on_request() {
    let limits = LimitsConfig {
        request_timeout: TEST_TIMEOUT,
        request_bytes_max: 4096,
        ..LimitsConfig::default()
    };
    let node = Fixture::with_limits(limits).await;
    node.fill("k", 10, 1000).await;
    let mut whole = Stream::open(&node).await;
    let mut split = Stream::open(&node).await;
    let wants = |fragment| WatchCreateRequest {
        fragment,
        prev_kv: true,
        ..keys("k", "l")
    };
    whole.create(wants(false)).await;
    split.create(wants(true)).await;
    delete(&node, "k", "l").await;
    assert_eq!(whole.events(0).await.len(), 10, "in one piece");
    let mut parts = Vec::new();
    loop {
        let part = split.next().await;
        assert_eq!((part.watch_id, revision(&part)), (0, 12));
        let is_last = !part.fragment;
        parts.push(events(&part));
        if is_last {
            break;
        }
    }
    assert!(parts.len() > 2 && parts.iter().all(|part| !part.is_empty()));
    let keys: Vec<String> = parts.concat().iter().map(|event| brief(event).1).collect();
    let expected: Vec<String> = (0..10).map(|number| format!("k{number:05}")).collect();
    assert_eq!(keys, expected);
}

#[tokio::test]
async fn half_closed_stream_still_gets_events() {
    let node = Fixture::start().await;
    let mut stream = Stream::open(&node).await;
    stream.create(key("a")).await;
    stream.requests_tx = None;
    write(&node, "a", "1").await;
    assert_eq!(briefs(&stream.events(0).await), [put_of("a", "1", 2)]);
}

#[tokio::test]
async fn shutdown_ends_streams_with_unavailable() {
    let mut node = Fixture::start().await;
    let mut stream = Stream::open(&node).await;
    stream.create(key("a")).await;
    node.stop.cancel();
    // On other codes, etcd clients drop all their watches.
    let stopped = not_applied(Code::Unavailable, "etcdserver: server stopped");
    assert_eq!(error_of::<()>(Err(stream.end().await)), stopped);
    node.stopped().await;
}

/// More than the buffers hold for a client that does not read.
const FLOOD_EVENTS: usize = 400;
const FLOOD_VALUE_BYTES: usize = 32 * 1024;

#[tokio::test]
async fn internal_watches_work_without_a_client() {
    let node = Fixture::start().await;
    write(&node, "a", "1").await;
    let hub = &node.services.watch.watches;
    let keys = Keys::new("a".into(), Bytes::new()).unwrap();
    let mut watch = bounded(hub.watch(Spec::new(keys.clone(), 2)))
        .await
        .unwrap();
    assert_eq!(watch.revision(), 2);
    let batch = bounded(watch.next()).await.unwrap();
    assert_eq!(batch.events().count(), 1);
    write(&node, "b", "1").await;
    write(&node, "a", "2").await;
    let batch = bounded(watch.next()).await.unwrap();
    let revisions: Vec<i64> = batch.events().map(|event| event.revision()).collect();
    assert_eq!(revisions, [4]);
    compact(&node, 4, false).await;
    let refused = bounded(hub.watch(Spec::new(keys.clone(), -1))).await;
    assert_matches!(refused, Err(WatchError::Refused(_)));
    let mut compacted = bounded(hub.watch(Spec::new(keys, 2))).await.unwrap();
    assert_eq!(
        bounded(compacted.next()).await.unwrap_err(),
        WatchError::Compacted(4)
    );
    node.stop.cancel();
    assert_eq!(
        bounded(watch.next()).await.unwrap_err(),
        WatchError::Stopping
    );
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn slow_reader_delays_no_others_and_misses_nothing() {
        let node = Fixture::start().await;
        let mut slow = Stream::open(&node).await;
        slow.create(keys("k", "l")).await;
        let mut quick = Stream::open(&node).await;
        quick.create(keys("k", "l")).await;
        let mut kv = node.kv().await;
        let value = Bytes::from(vec![b'v'; FLOOD_VALUE_BYTES]);
        for number in 0..FLOOD_EVENTS {
            let request = put(format!("k{number}"), value.clone());
            bounded(kv.put(request)).await.unwrap();
            let received = quick.events(0).await;
            assert_eq!(brief(&received[0]).3, number as i64 + 2, "at once");
        }
        let figures = node.services.watch.watches.metrics();
        let load = |counter: &std::sync::atomic::AtomicU64| {
            counter.load(std::sync::atomic::Ordering::Relaxed)
        };
        assert!(load(&figures.fell_behind) > 0, "the outbox was full");
        let mut received = 0;
        while received < FLOOD_EVENTS {
            for event in slow.events(0).await {
                assert_eq!(brief(&event).3, received as i64 + 2);
                received += 1;
            }
        }
        until(|| load(&figures.slow) == 0).await;
    }
}
