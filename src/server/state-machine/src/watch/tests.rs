//! Hub edge cases that randomized tests rarely reach.

use super::core::{StreamId, WatcherId};
use super::dispatcher::Dispatcher;
use super::hub::Command;
use super::outbox::{Outbox, Revisions};
use super::*;
use crate::machine::{self, Machine};
use consensus::{ApplyContext, StateMachine};
use protocol::etcdserverpb::PutRequest;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Waker};
use std::time::Duration;
use storage::Applied;
use tokio::task::{JoinSet, yield_now};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

const NO_TIME: Duration = Duration::ZERO;
/// A generous timeout.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The dependencies of a hub over an empty store.
fn parts(tuning: Tuning) -> Parts {
    let stores = storage::memory_stores(machine::FAMILIES);
    let (_machine, published) = Machine::open(&stores.state).expect("an empty state");
    Parts {
        state: stores.state,
        published: published.kv,
        recent: published.recent,
        limits: Limits {
            watchers_per_stream_max: 10_000,
            watchers_max: 200_000,
            key_bytes_max: 16 * 1024,
            progress_interval: Duration::from_secs(600),
        },
        tuning,
    }
}

/// A watcher that starts at a past revision.
fn spec() -> Spec {
    Spec::new(Keys::One("k".into()), 1)
}

fn open(dispatcher: &mut Dispatcher, stream: u64, outbox_batches_max: usize) {
    let stream = StreamId(stream);
    let tuning = Tuning {
        outbox_batches_max,
        ..Tuning::default()
    };
    let outbox = Arc::new(Outbox::new(
        stream,
        &tuning,
        Arc::default(),
        Arc::default(),
        None,
    ));
    let opening = Command::Open {
        stream,
        outbox,
        needs_leader: false,
    };
    dispatcher.command(opening, NO_TIME);
}

fn create(dispatcher: &mut Dispatcher, stream: u64) {
    let request = Command::Create {
        stream: StreamId(stream),
        watch_id: None,
        spec: Ok(spec()),
    };
    dispatcher.command(request, NO_TIME);
}

#[test]
fn parked_watchers_do_not_starve_catch_up() {
    let (_hub, mut dispatcher, _commands_rx) = Hub::with_dispatcher(parts(Tuning {
        group_max: 1,
        ..Tuning::default()
    }));
    open(&mut dispatcher, 1, 0);
    open(&mut dispatcher, 2, 1);
    // More than one step examines.
    (0..20).for_each(|_| create(&mut dispatcher, 1));
    create(&mut dispatcher, 2);
    let step = loop {
        let mut turn = dispatcher.turn(1);
        if let Some(step) = turn.steps.pop() {
            break step;
        }
        assert!(turn.has_more, "the hub would wait");
    };
    let chosen: Vec<WatcherId> = step.group.iter().map(|follower| follower.id).collect();
    assert_eq!(chosen, [WatcherId(21)]);
}

#[test]
fn shared_revisions_are_charged_once() {
    let tuning = Tuning::default();
    let outbox = Outbox::new(StreamId(1), &tuning, Arc::default(), Arc::default(), None);
    let batch = |revisions: &Revisions| Batch {
        watch_id: 1,
        revision: 1,
        revisions: revisions.clone(),
        from: 1,
        bytes: tuning.outbox_bytes_max,
        spec: Arc::new(spec()),
    };
    let take = || {
        let mut task = Context::from_waker(Waker::noop());
        assert!(outbox.poll(&mut task).is_ready());
    };
    let read = || Revisions::Many(Vec::new().into());
    let (one, other) = (read(), read());
    assert!((0..100).all(|_| outbox.push(batch(&one)).is_ok()));
    assert!(outbox.push(batch(&other)).is_err());
    (0..99).for_each(|_| take());
    assert!(!outbox.has_room(), "the last batch holds all the memory");
    take();
    assert!(outbox.has_room() && outbox.push(batch(&other)).is_ok());
}

#[tokio::test]
async fn pending_watch_fails_when_hub_stops() {
    let (hub, runner) = Hub::new(parts(Tuning::default()));
    let mut tasks = JoinSet::new();
    tasks.spawn(async move { hub.watch(spec()).await.map(drop) });
    // Let the task send its request and wait.
    yield_now().await;
    let stop = CancellationToken::new();
    stop.cancel();
    let Ok(()) = runner.run(stop).await;
    let result = timeout(TIMEOUT, tasks.join_next()).await;
    let result = result.expect("a result in time").expect("one task");
    assert_eq!(result.expect("no panic"), Err(WatchError::Stopping));
}

/// A hub over `revisions` puts of `key`, with steps of `step_rows_max` of them.
fn with_history(key: &'static [u8], revisions: u64, step_rows_max: usize) -> (Hub, Dispatcher) {
    let mut stores = storage::memory_stores(machine::FAMILIES);
    let (mut machine, published) = Machine::open(&stores.state).expect("an empty state");
    let mut batch = stores.writer.begin();
    let context = ApplyContext {
        index: 1,
        term: 1,
        time_ms: 0,
    };
    for _ in 0..revisions {
        let put = machine::encode_put(PutRequest {
            key: key.into(),
            ..PutRequest::default()
        });
        machine.apply(context, put, &mut batch).expect("a put");
    }
    let applied = Applied {
        index: 1,
        term: 1,
        chain_hash: 0,
    };
    batch.commit(applied).expect("a commit");
    machine.committed(applied);
    let tuning = Tuning {
        step_rows_max,
        step_revisions_max: step_rows_max / 20,
        ..Tuning::default()
    };
    let (hub, mut dispatcher, _) = Hub::with_dispatcher(Parts {
        state: stores.state,
        published: published.kv,
        recent: published.recent,
        ..parts(tuning)
    });
    open(&mut dispatcher, 1, 10_000);
    (hub, dispatcher)
}

/// Starts watchers at these revisions, and runs two steps at a time. Returns the watchers of each step.
fn catch_up(dispatcher: &mut Dispatcher, starts: impl Iterator<Item = i64>) -> Vec<Vec<WatcherId>> {
    for start in starts {
        let request = Command::Create {
            stream: StreamId(1),
            watch_id: None,
            spec: Ok(Spec::new(Keys::One("k".into()), start)),
        };
        dispatcher.command(request, NO_TIME);
    }
    let (mut running, mut groups) = (VecDeque::new(), Vec::new());
    for _ in 0..1_000_000 {
        running.extend(dispatcher.turn(2 - running.len()).steps);
        let Some(step) = running.pop_front() else {
            return groups;
        };
        groups.push(step.group.iter().map(|watcher| watcher.id).collect());
        let result = step.run(dispatcher.store());
        dispatcher.finish_step(result);
    }
    panic!("the watchers do not catch up");
}

#[test]
fn scattered_watchers_cost_at_most_three_scans() {
    const REVISIONS: u64 = 15_000;
    const WATCHERS: i64 = 1_000;
    const STEP_ROWS: usize = 400;
    let (hub, mut dispatcher) = with_history(b"other", REVISIONS, STEP_ROWS);
    let one_scan = catch_up(&mut dispatcher, std::iter::once(1)).len();
    // A prime, by which the watchers arrive in no order.
    let starts = (0..WATCHERS).map(|number| 1 + number * 7_919 % REVISIONS as i64);
    let steps = catch_up(&mut dispatcher, starts).len();
    assert_eq!(hub.metrics().slow.load(Relaxed), 0);
    assert!(one_scan >= REVISIONS as usize / STEP_ROWS);
    assert!(
        steps <= 3 * one_scan,
        "{steps} steps, and {one_scan} for one scan"
    );
}

#[test]
fn watchers_that_lack_little_do_not_wait_for_an_older_one() {
    let (_hub, mut dispatcher) = with_history(b"k", 1_000, 1_000);
    let groups = catch_up(&mut dispatcher, [1, 900, 995].into_iter());
    let last_step = |id| {
        groups
            .iter()
            .rposition(|group| group.contains(&WatcherId(id)))
    };
    let last_steps = [1, 2, 3].map(|id| last_step(id).expect("a step"));
    assert!(
        last_steps[2] <= 2 && 2 * last_steps[1] < last_steps[0],
        "{last_steps:?}"
    );
}
