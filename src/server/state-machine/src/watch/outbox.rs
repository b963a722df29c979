//! The outgoing queue of one stream. The hub fills it without blocking; the stream drains it.

use super::core::StreamId;
use super::metrics::{WatchMetrics, decrement, increment};
use super::signals::Signals;
use super::spec::{Rejection, Spec};
use super::tuning::Tuning;
use crate::kv::{Event, Revision};
use mutants::mutant;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};

/// A message for a stream. An outbox holds them in the order they occurred.
#[derive(Clone, Debug)]
pub enum Notice {
    /// The watcher was created. It receives events after `revision`, or from its requested start.
    Created {
        watch_id: i64,
        /// The latest revision at registration.
        revision: i64,
    },
    /// The watcher was not created.
    Refused {
        /// The latest revision.
        revision: i64,
        /// The reason.
        refusal: Rejection,
    },
    Events(Batch),
    /// All events up to `revision` have been delivered to the watcher or stream.
    Progress {
        /// `None` means the whole stream.
        watch_id: Option<i64>,
        /// The revision reached.
        revision: i64,
    },
    /// The watcher has ended.
    Canceled {
        watch_id: i64,
        /// The reason.
        cause: Cause,
    },
}

/// Why a watcher ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The client cancelled it.
    Requested {
        /// The latest revision.
        revision: i64,
    },
    /// Revisions it still needed were compacted.
    Compacted {
        /// The lowest remaining revision.
        revision: i64,
    },
    /// The store could not be read. The cause is logged.
    Unreadable,
    /// The watcher's events of one revision do not fit in memory.
    Oversized(Oversized),
}

/// A watcher's events of one revision exceed [`Tuning::revision_bytes_max`]. All earlier ones were delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the events of revision {revision} do not fit in limits.client_memory_mib: read the keys again and watch \
     from a later revision, or ask for less (fewer keys, no prev_kv)"
)]
pub struct Oversized {
    /// The revision that was not delivered.
    pub revision: i64,
}

/// Why the server ends a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The stream requires a leader, and there has been none for some time.
    NoLeader,
    /// The member is shutting down.
    Stopping,
}

/// One or more events for one watcher, in order. The events are shared with other batches.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The watcher's id.
    pub watch_id: i64,
    /// The revision for the response header.
    pub revision: i64,
    pub(super) revisions: Revisions,
    /// The first revision not previously delivered to the watcher.
    pub(super) from: i64,
    /// Memory that this batch keeps alive. In an outbox, revisions shared by consecutive batches are charged to the
    /// last of them.
    pub(super) bytes: usize,
    pub(super) spec: Arc<Spec>,
}

/// The revisions that a batch draws its events from.
#[derive(Clone, Debug)]
pub(super) enum Revisions {
    One(Arc<Revision>),
    Many(Arc<[Arc<Revision>]>),
}

impl Revisions {
    /// Whether both point to the same allocation.
    fn is_same(&self, other: &Revisions) -> bool {
        match (self, other) {
            (Revisions::One(own), Revisions::One(other)) => Arc::ptr_eq(own, other),
            (Revisions::Many(own), Revisions::Many(other)) => Arc::ptr_eq(own, other),
            _ => false,
        }
    }
}

impl Batch {
    pub fn events(&self) -> impl Iterator<Item = &Event> {
        let revisions = match &self.revisions {
            Revisions::One(revision) => std::slice::from_ref(revision),
            Revisions::Many(revisions) => &revisions[..],
        };
        let undelivered = revisions
            .iter()
            .filter(|revision| revision.number() >= self.from);
        let matches = |event: &&Event| self.spec.matches(event);
        let matches = move |event: &&Event| {
            let is_of_keys = self.spec.keys.contain(event.key());
            matches(event) || (is_of_keys && mutant!(KindForgotten))
        };
        undelivered
            .flat_map(|revision| revision.events())
            .filter(matches)
    }

    /// The memory that the outbox had charged for it.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The watcher's parameters.
    pub fn spec(&self) -> &Spec {
        &self.spec
    }
}

/// A memory budget that the outboxes of many streams share.
pub trait Meter: std::fmt::Debug + Send + Sync {
    /// Whether more events may be queued.
    fn has_room(&self) -> bool;
    /// Ready once [`Meter::has_room`].
    fn poll_room(&self, task: &mut Context<'_>) -> Poll<()>;
    /// Charges `bytes`, unless there is no room for them.
    fn try_charge(&self, bytes: usize) -> bool;
    /// Returns bytes that were charged.
    fn release(&self, bytes: usize);
}

/// The outbox of one stream.
#[derive(Debug)]
pub(super) struct Outbox {
    stream: StreamId,
    batches_max: usize,
    bytes_max: usize,
    metrics: Arc<WatchMetrics>,
    signals: Arc<Signals>,
    meter: Option<Arc<dyn Meter>>,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    notices: VecDeque<Notice>,
    batches: usize,
    bytes: usize,
    waker: Option<Waker>,
    /// A batch was rejected, so the hub must be signalled when there is room.
    is_overfull: bool,
    /// Set by the hub when the stream ends.
    end: Option<End>,
    /// Set when the stream is dropped.
    is_abandoned: bool,
}

impl Inner {
    fn overflow(&mut self) {
        self.is_overfull = true;
        // A stream that waits on an empty outbox must wait for the meter instead.
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

/// The outbox has no room for the batch.
#[derive(Debug)]
pub(super) struct Full;

impl Outbox {
    pub(super) fn new(
        stream: StreamId,
        tuning: &Tuning,
        metrics: Arc<WatchMetrics>,
        signals: Arc<Signals>,
        meter: Option<Arc<dyn Meter>>,
    ) -> Outbox {
        Outbox {
            stream,
            batches_max: tuning.outbox_batches_max,
            bytes_max: tuning.outbox_bytes_max,
            metrics,
            signals,
            meter,
            inner: Mutex::default(),
        }
    }

    /// Queues a batch. If there is no room, the hub is signalled once there is. An empty outbox accepts a batch of any
    /// size while its meter has room.
    pub(super) fn push(&self, batch: Batch) -> Result<(), Full> {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        if inner.is_abandoned || inner.end.is_some() {
            return Ok(());
        }
        let shared = match inner.notices.back_mut() {
            Some(Notice::Events(last)) if last.revisions.is_same(&batch.revisions) => {
                Some(&mut last.bytes)
            }
            _ => None,
        };
        // Memory shared with the previous batch is already charged.
        let more = batch
            .bytes
            .saturating_sub(shared.as_deref().copied().unwrap_or(0));
        let is_too_much = more > 0 && inner.bytes.saturating_add(more) > self.bytes_max;
        let is_refused = |meter: &Arc<dyn Meter>| more > 0 && !meter.try_charge(more);
        if (inner.batches > 0 && (inner.batches >= self.batches_max || is_too_much))
            || self.meter.as_ref().is_some_and(is_refused)
        {
            inner.overflow();
            return Err(Full);
        }
        if let Some(shared) = shared {
            *shared = 0;
        }
        inner.batches += 1;
        inner.bytes += more;
        increment(&self.metrics.batches);
        self.add(inner, Notice::Events(batch));
        Ok(())
    }

    /// Queues a notice that is not a batch. Never fails: a stream can cause only a few of these without reading.
    pub(super) fn push_notice(&self, notice: Notice) {
        self.add(&mut self.inner.lock(), notice);
    }

    fn add(&self, inner: &mut Inner, notice: Notice) {
        if inner.is_abandoned || inner.end.is_some() {
            return;
        }
        increment(&self.metrics.pending);
        inner.notices.push_back(notice);
        if let Some(waker) = inner.waker.take() {
            waker.wake();
        }
    }

    /// Whether a typical batch would fit. If not, the hub is signalled once there is room.
    pub(super) fn has_room(&self) -> bool {
        let mut inner = self.inner.lock();
        let is_full = inner.batches >= self.batches_max
            || inner.bytes >= self.bytes_max
            || self.meter.as_ref().is_some_and(|meter| !meter.has_room());
        if is_full {
            inner.overflow();
        }
        !is_full
    }

    /// Whether so many notices are queued that the stream is evidently not reading.
    pub(super) fn is_backed_up(&self) -> bool {
        self.inner.lock().notices.len() >= self.batches_max
    }

    /// Ends the stream and discards its queued notices.
    pub(super) fn end(&self, end: End) {
        let mut inner = self.inner.lock();
        inner.end.get_or_insert(end);
        self.clear(&mut inner);
        if let Some(waker) = inner.waker.take() {
            waker.wake();
        }
    }

    pub(super) fn is_abandoned(&self) -> bool {
        self.inner.lock().is_abandoned
    }

    /// Revision of the oldest queued batch, if any.
    pub(super) fn oldest(&self) -> Option<i64> {
        let inner = self.inner.lock();
        inner.notices.iter().find_map(|notice| match notice {
            Notice::Events(batch) => Some(batch.from),
            _ => None,
        })
    }

    /// The next notice, or the reason the stream ended.
    pub(super) fn poll(&self, task: &mut Context<'_>) -> Poll<Result<Notice, End>> {
        let mut inner = self.inner.lock();
        if mutant!(NewestFirst) {
            reorder(&mut inner.notices);
        }
        let Some(notice) = inner.notices.pop_front() else {
            if let Some(end) = inner.end {
                return Poll::Ready(Err(end));
            }
            let mut has_room = |meter: &Arc<dyn Meter>| meter.poll_room(task).is_ready();
            if inner.is_overfull && self.meter.as_ref().is_none_or(&mut has_room) {
                inner.is_overfull = false;
                self.signals.signal_room(self.stream);
            }
            let is_known = |known: &Waker| known.will_wake(task.waker());
            if !inner.waker.as_ref().is_some_and(is_known) {
                inner.waker = Some(task.waker().clone());
            }
            return Poll::Pending;
        };
        decrement(&self.metrics.pending, 1);
        if let Notice::Events(batch) = &notice {
            inner.batches -= 1;
            inner.bytes -= batch.bytes;
            self.release(batch.bytes);
            if inner.is_overfull
                && inner.batches <= self.batches_max / 2
                && inner.bytes <= self.bytes_max / 2
            {
                inner.is_overfull = false;
                self.signals.signal_room(self.stream);
            }
        }
        Poll::Ready(Ok(notice))
    }

    /// Marks the stream as dropped and signals the hub.
    pub(super) fn abandon(&self) {
        let mut inner = self.inner.lock();
        inner.is_abandoned = true;
        self.clear(&mut inner);
        drop(inner);
        self.signals.signal_closed(self.stream);
    }

    fn clear(&self, inner: &mut Inner) {
        decrement(&self.metrics.pending, inner.notices.len() as u64);
        inner.notices.clear();
        self.release(inner.bytes);
        (inner.batches, inner.bytes) = (0, 0);
    }

    fn release(&self, bytes: usize) {
        if let Some(meter) = &self.meter {
            meter.release(bytes);
        }
    }

    /// Adds delivered events to the metrics.
    pub(super) fn count_events(&self, events: u64) {
        self.metrics.events.fetch_add(events, Relaxed);
    }
}

/// Mutant: moves the last batch to the front if only batches are queued.
fn reorder(notices: &mut VecDeque<Notice>) {
    let is_batch = |notice: &Notice| matches!(notice, Notice::Events(_));
    if !notices.is_empty() && notices.iter().all(is_batch) {
        notices.rotate_right(1);
    }
}
