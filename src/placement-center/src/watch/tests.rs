//! What the hub must do in moments that a run of random watchers seldom meets.

use super::core::{StreamId, WatcherId};
use super::dispatcher::Desk;
use super::hub::Command;
use super::outbox::{Outbox, Revisions};
use super::*;
use crate::config::LimitsConfig;
use crate::machine::{self, Machine};
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;
use tokio::task::{JoinSet, yield_now};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

const NO_TIME: Duration = Duration::ZERO;
/// Bound of a wait: far beyond what it takes.
const PATIENCE: Duration = Duration::from_secs(30);

/// What a hub over an empty store is made of.
fn parts(tuning: Tuning) -> Parts {
    let stores = storage::memory_stores(machine::FAMILIES);
    let (_machine, published) = Machine::open(&stores.state).expect("an empty state");
    Parts {
        state: stores.state,
        published: published.kv,
        recent: published.recent,
        limits: Limits::of(&LimitsConfig::default()),
        tuning,
    }
}

/// A watcher of the past.
fn spec() -> Spec {
    Spec::new(Keys::One("k".into()), 1)
}

fn open(desk: &mut Desk, stream: u64, outbox_batches_max: usize) {
    let stream = StreamId(stream);
    let tuning = Tuning {
        outbox_batches_max,
        ..Tuning::default()
    };
    let outbox = Arc::new(Outbox::new(stream, &tuning, Default::default()));
    let opening = Command::Open {
        stream,
        outbox,
        needs_leader: false,
    };
    desk.command(opening, NO_TIME);
}

fn create(desk: &mut Desk, stream: u64) {
    let creation = Command::Create {
        stream: StreamId(stream),
        watch_id: None,
        spec: Ok(spec()),
    };
    desk.command(creation, NO_TIME);
}

#[test]
fn many_watchers_without_room_do_not_keep_one_that_has_some_from_being_brought_up() {
    let (_hub, mut desk, _commands_rx) = Hub::with_desk(parts(Tuning {
        group_max: 1,
        ..Tuning::default()
    }));
    open(&mut desk, 1, 0);
    open(&mut desk, 2, 1);
    // More than are looked at for one step.
    (0..20).for_each(|_| create(&mut desk, 1));
    create(&mut desk, 2);
    let step = loop {
        let mut turn = desk.turn(1);
        if let Some(step) = turn.steps.pop() {
            break step;
        }
        assert!(turn.has_more, "the hub would wait");
    };
    let chosen: Vec<WatcherId> = step.group.iter().map(|follower| follower.id).collect();
    assert_eq!(chosen, [WatcherId(21)]);
}

#[test]
fn what_many_watchers_of_a_stream_are_told_from_one_read_takes_its_memory_once() {
    let tuning = Tuning::default();
    let outbox = Outbox::new(StreamId(1), &tuning, Default::default());
    let told = |revisions: &Revisions| Batch {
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
    assert!((0..100).all(|_| outbox.push(told(&one)).is_ok()));
    assert!(outbox.push(told(&other)).is_err());
    (0..99).for_each(|_| take());
    assert!(!outbox.has_room(), "the last one keeps it all");
    take();
    assert!(outbox.has_room() && outbox.push(told(&other)).is_ok());
}

#[tokio::test]
async fn who_asks_while_the_hub_stops_is_told_so() {
    let (hub, runner) = Hub::new(parts(Tuning::default()));
    let mut asking = JoinSet::new();
    asking.spawn(async move { hub.watch(spec()).await.map(drop) });
    // It asks, and waits for the answer.
    yield_now().await;
    let stop = CancellationToken::new();
    stop.cancel();
    let Ok(()) = runner.run(stop).await;
    let told = timeout(PATIENCE, asking.join_next()).await;
    let told = told.expect("it is told").expect("it asked");
    assert_eq!(told.expect("no panic"), Err(WatchError::Stopping));
}
