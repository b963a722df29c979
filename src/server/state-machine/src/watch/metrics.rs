//! Watch metrics.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Metrics of all watches on this member.
#[derive(Debug, Default)]
pub struct WatchMetrics {
    /// Open streams, including in-process ones.
    pub streams: AtomicU64,
    /// Current watchers.
    pub watchers: AtomicU64,
    /// Watchers that are not synced.
    pub slow: AtomicU64,
    /// Batches of events put into outboxes.
    pub batches: AtomicU64,
    /// Events taken out of outboxes.
    pub events: AtomicU64,
    /// Notices queued in outboxes.
    pub pending: AtomicU64,
    /// Times a watcher fell behind because its outbox was full.
    pub fell_behind: AtomicU64,
    /// Catch-up steps that read from the store.
    pub replays: AtomicU64,
}

pub(super) fn increment(counter: &AtomicU64) {
    counter.fetch_add(1, Relaxed);
}

/// Decrements a counter by `count`.
pub(super) fn decrement(counter: &AtomicU64, count: u64) {
    counter.fetch_sub(count, Relaxed);
}
