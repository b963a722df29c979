//! In-memory buffer of the latest revisions, written by the apply thread and read by watches.

use super::tuning::Tuning;
use crate::kv::Revision;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering, fence};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// A bounded buffer of the latest revisions. Writing never waits for readers to catch up.
#[derive(Debug)]
pub struct RevisionBuffer {
    revisions_max: usize,
    bytes_max: usize,
    is_watched: AtomicBool,
    compacted: AtomicI64,
    buffer: Mutex<Buffer>,
    changed: Notify,
}

/// Contiguous revisions, oldest first.
#[derive(Debug, Default)]
struct Buffer {
    revisions: VecDeque<Arc<Revision>>,
    bytes: usize,
    /// The store's revision as of the last batch. Ahead of the buffered revisions if its events were dropped.
    newest: i64,
}

/// What follows a revision.
#[derive(Debug)]
pub(super) enum Next {
    /// No newer revision yet.
    Nothing,
    /// The next revisions.
    Revisions(Vec<Arc<Revision>>),
    /// The revisions up to this one are not in the buffer.
    Missing(i64),
}

impl RevisionBuffer {
    /// Creates an empty buffer.
    pub fn new(tuning: &Tuning) -> RevisionBuffer {
        RevisionBuffer {
            revisions_max: tuning.recent_revisions_max,
            bytes_max: tuning.recent_bytes_max,
            is_watched: AtomicBool::new(false),
            compacted: AtomicI64::new(0),
            buffer: Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// Whether any watcher exists. If not, events need not be collected.
    pub fn is_watched(&self) -> bool {
        self.is_watched.load(Ordering::Relaxed)
    }

    /// Appends the revisions of a committed and published batch. `newest` is the store's latest revision.
    pub fn committed(&self, newest: i64, revisions: Vec<Arc<Revision>>) {
        // Pairs with the fence in `watch`: either this sees the new watcher, or the watcher sees the revisions
        // published before this call.
        fence(Ordering::SeqCst);
        if !self.is_watched() {
            return;
        }
        let mut buffer = self.buffer.lock();
        if buffer.newest == newest && revisions.is_empty() {
            return;
        }
        buffer.newest = newest;
        for revision in revisions {
            buffer.push(revision);
        }
        buffer.trim(self.revisions_max, self.bytes_max);
        drop(buffer);
        self.changed.notify_one();
    }

    /// Wakes the hub after a compaction, which adds no revision.
    pub(crate) fn compacted(&self, revision: i64) {
        if self.compacted.swap(revision, Ordering::Relaxed) != revision {
            self.changed.notify_one();
        }
    }

    /// Clears the buffer after the whole store was replaced by one at revision `newest`.
    pub fn replaced(&self, newest: i64) {
        let mut buffer = self.buffer.lock();
        *buffer = Buffer {
            newest,
            ..Buffer::default()
        };
        drop(buffer);
        self.changed.notify_one();
    }

    /// Enables or disables buffering. Revisions published before enabling may have to be read from the store; all later
    /// ones pass through here.
    pub(super) fn watch(&self, is_watched: bool) {
        self.is_watched.store(is_watched, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        if !is_watched {
            *self.buffer.lock() = Buffer::default();
        }
    }

    /// Resolves once the buffer has changed since the last wait. Cancel-safe.
    pub(super) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// Up to `max` revisions following `after`.
    pub(super) fn next(&self, after: i64, max: usize) -> Next {
        let buffer = self.buffer.lock();
        match buffer.first() {
            _ if buffer.newest <= after => Next::Nothing,
            Some(first) if first <= after + 1 && after < buffer.last() => {
                Next::Revisions(buffer.from(after + 1, max))
            }
            Some(first) if first > after + 1 => Next::Missing(first - 1),
            _ => Next::Missing(buffer.newest),
        }
    }

    /// Up to `max` revisions starting at `from`, if the buffer contains `from`.
    pub(super) fn since(&self, from: i64, max: usize) -> Option<Vec<Arc<Revision>>> {
        let buffer = self.buffer.lock();
        let is_buffered = buffer.first()? <= from && from <= buffer.last();
        is_buffered.then(|| buffer.from(from, max))
    }
}

impl Buffer {
    fn first(&self) -> Option<i64> {
        self.revisions.front().map(|revision| revision.number())
    }

    fn last(&self) -> i64 {
        self.revisions
            .back()
            .map_or(0, |revision| revision.number())
    }

    /// Revisions are contiguous, so a revision number maps directly to an index.
    fn from(&self, from: i64, max: usize) -> Vec<Arc<Revision>> {
        let skipped = usize::try_from(from - self.first().unwrap_or(from)).unwrap_or(usize::MAX);
        self.revisions
            .iter()
            .skip(skipped)
            .take(max)
            .cloned()
            .collect()
    }

    fn push(&mut self, revision: Arc<Revision>) {
        if revision.number() != self.last() + 1 {
            // There is a gap, so the buffered revisions are of no use.
            self.revisions.clear();
            self.bytes = 0;
        }
        self.bytes += revision.bytes();
        self.revisions.push_back(revision);
    }

    fn trim(&mut self, revisions_max: usize, bytes_max: usize) {
        while self.revisions.len() > 1
            && (self.revisions.len() > revisions_max || self.bytes > bytes_max)
            && let Some(oldest) = self.revisions.pop_front()
        {
            self.bytes -= oldest.bytes();
        }
    }
}
