//! The state of all watchers. Makes every decision and never blocks: the hub's task feeds it requests, new revisions,
//! step results and the time.
//!
//! A *synced* watcher receives each revision as it is committed: every matching event up to `distributed` has been put
//! in its outbox. Any other watcher is *behind* and must catch up from its `next` revision. A watcher is never both, so
//! it gets no duplicates. It changes state only with `next` at the point where the other state resumes, so it misses
//! nothing.

mod backlog;
mod deliver;
mod lagging;
mod list;
mod progress;
pub(super) mod register;

pub use list::{ListRequest, WatcherList, WatcherView};

use super::index::Index;
use super::metrics::{WatchMetrics, decrement, increment};
use super::outbox::{End, Outbox};
use super::spec::Spec;
use super::tuning::Tuning;
use backlog::{Backlog, Place};
use progress::Progress;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// Identifies a stream within this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub(super) u64);

/// Identifies a watcher within this process. Never reused, so the result of a step for a removed watcher cannot reach
/// another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct WatcherId(pub(super) u64);

/// Configurable limits on watches.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum watchers per stream.
    pub watchers_per_stream_max: usize,
    /// Maximum watchers on this member.
    pub watchers_max: usize,
    /// Maximum combined size of a watcher's key and range end.
    pub key_bytes_max: usize,
    /// Interval of progress notifications, before jitter.
    pub progress_interval: Duration,
}

/// The state of the hub.
#[derive(Debug)]
pub(super) struct Core {
    limits: Limits,
    tuning: Tuning,
    metrics: Arc<WatchMetrics>,
    streams: BTreeMap<StreamId, Stream>,
    watchers: HashMap<WatcherId, Watcher>,
    index: Index,
    last_id: u64,
    /// Every synced watcher has received all its events up to this revision.
    distributed: i64,
    /// The latest revision known here. Never below one that a client may have seen.
    newest: i64,
    behind: Backlog,
    progress: Progress,
}

#[derive(Debug)]
struct Stream {
    outbox: Arc<Outbox>,
    watchers: BTreeMap<i64, WatcherId>,
    /// The next automatic watch id, unless it is taken.
    next_id: i64,
    /// Watchers waiting for room in the outbox.
    parked: BTreeSet<WatcherId>,
    /// Number of watchers that are not synced, including parked ones.
    unsynced: usize,
    needs_leader: bool,
}

#[derive(Debug)]
struct Watcher {
    stream: StreamId,
    watch_id: i64,
    spec: Arc<Spec>,
    /// The first revision not yet delivered. A synced watcher ignores anything below it.
    next: i64,
    /// The highest header revision sent to it.
    header: i64,
    state: SyncState,
    /// No events were sent since the last progress tick.
    is_idle: bool,
    /// The largest group that it leads in a catch-up step. Lowered while it waits at an oversized revision.
    group_max: usize,
}

/// A watcher's delivery state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SyncState {
    /// Receives each revision as it is committed.
    Synced,
    /// Queued for catch-up at this place.
    Behind(Place),
    /// A catch-up step is running for it.
    CatchingUp,
    /// Waiting for room in its outbox.
    Parked,
}

impl Core {
    pub(super) fn new(limits: Limits, tuning: Tuning, metrics: Arc<WatchMetrics>) -> Core {
        Core {
            limits,
            tuning,
            metrics,
            streams: BTreeMap::new(),
            watchers: HashMap::new(),
            index: Index::default(),
            last_id: 0,
            distributed: 0,
            newest: 0,
            behind: Backlog::default(),
            progress: Progress::default(),
        }
    }

    pub(super) fn tuning(&self) -> &Tuning {
        &self.tuning
    }

    /// Whether any watcher exists.
    pub(super) fn is_watching(&self) -> bool {
        !self.watchers.is_empty()
    }

    /// The revision up to which all synced watchers have been served.
    pub(super) fn distributed(&self) -> i64 {
        self.distributed
    }

    /// Records the store's latest revision. With no watchers there is nothing to deliver, so it also counts as
    /// distributed.
    pub(super) fn observe_latest(&mut self, newest: i64) {
        self.newest = self.newest.max(newest);
        if !self.is_watching() {
            self.distributed = self.newest;
        }
    }

    /// Registers a stream.
    pub(super) fn open(&mut self, id: StreamId, outbox: Arc<Outbox>, needs_leader: bool) {
        if outbox.is_abandoned() {
            return;
        }
        let stream = Stream {
            outbox,
            watchers: BTreeMap::new(),
            next_id: 0,
            parked: BTreeSet::new(),
            unsynced: 0,
            needs_leader,
        };
        self.streams.insert(id, stream);
        increment(&self.metrics.streams);
    }

    /// Removes a stream and its watchers.
    pub(super) fn close(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(&id) else {
            return;
        };
        let watchers: Vec<WatcherId> = stream.watchers.values().copied().collect();
        for watcher in watchers {
            self.remove_watcher(watcher);
        }
        self.progress.forget(id);
        self.streams.remove(&id);
        decrement(&self.metrics.streams, 1);
    }

    /// Ends the streams that require a leader.
    pub(super) fn end_leaderless(&mut self) {
        let ending = self
            .streams
            .iter()
            .filter(|(_, stream)| stream.needs_leader);
        let ending: Vec<StreamId> = ending.map(|(id, _)| *id).collect();
        for id in ending {
            self.end(id, End::NoLeader);
        }
    }

    /// Ends all streams.
    pub(super) fn end_all(&mut self) {
        let all: Vec<StreamId> = self.streams.keys().copied().collect();
        for id in all {
            self.end(id, End::Stopping);
        }
    }

    fn end(&mut self, id: StreamId, end: End) {
        if let Some(stream) = self.streams.get(&id) {
            stream.outbox.end(end);
            self.close(id);
        }
    }

    /// Changes a watcher's state and updates the queues and counters.
    fn set_state(&mut self, id: WatcherId, state: SyncState) {
        let Some(watcher) = self.watchers.get_mut(&id) else {
            return;
        };
        let old = std::mem::replace(&mut watcher.state, state);
        let stream = watcher.stream;
        self.leave_state(id, stream, old);
        if state != SyncState::Synced {
            increment(&self.metrics.slow);
        }
        if let Some(stream) = self.streams.get_mut(&stream) {
            stream.unsynced += usize::from(state != SyncState::Synced);
            if state == SyncState::Parked {
                stream.parked.insert(id);
            }
        }
        self.progress.invalidate(stream);
    }

    fn leave_state(&mut self, id: WatcherId, stream: StreamId, state: SyncState) {
        if let SyncState::Behind(place) = state {
            self.behind.remove(place);
        }
        if state != SyncState::Synced {
            decrement(&self.metrics.slow, 1);
        }
        if let Some(stream) = self.streams.get_mut(&stream) {
            stream.unsynced -= usize::from(state != SyncState::Synced);
            if state == SyncState::Parked {
                stream.parked.remove(&id);
            }
        }
    }

    /// Appends a watcher to the catch-up queue.
    fn fall_behind(&mut self, id: WatcherId) {
        if let Some(watcher) = self.watchers.get(&id) {
            let place = self.behind.push(id, watcher.next);
            self.set_state(id, SyncState::Behind(place));
        }
    }

    /// Removes a watcher without notifying it.
    fn remove_watcher(&mut self, id: WatcherId) {
        let Some(watcher) = self.watchers.remove(&id) else {
            return;
        };
        self.leave_state(id, watcher.stream, watcher.state);
        self.index.remove(&watcher.spec.keys, id);
        if let Some(stream) = self.streams.get_mut(&watcher.stream) {
            stream.watchers.remove(&watcher.watch_id);
        }
        self.progress.invalidate(watcher.stream);
        decrement(&self.metrics.watchers, 1);
    }
}
