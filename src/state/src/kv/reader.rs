//! Store counters that other threads can read without accessing the store.

use super::meta::Meta;
use super::skipped::Skipped;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use tokio::sync::watch;

/// Counters of the latest committed state. Each is exact, but two separate reads may see different commits.
#[derive(Debug)]
pub struct KvReader {
    revision: AtomicI64,
    /// The same revision, for waiters.
    reached: watch::Sender<i64>,
    compacted_revision: AtomicI64,
    logical_bytes: AtomicU64,
    keys: AtomicU64,
    swept: watch::Sender<i64>,
    skipped: watch::Sender<Skipped>,
    /// Auto-compactions initiated by this member.
    pub auto_compactions: AtomicU64,
    /// Auto-compactions that failed.
    pub auto_compaction_failures: AtomicU64,
}

impl KvReader {
    pub(super) fn new(meta: &Meta, skipped: &Skipped) -> Self {
        let published = KvReader {
            revision: AtomicI64::new(0),
            reached: watch::Sender::new(0),
            compacted_revision: AtomicI64::new(0),
            logical_bytes: AtomicU64::new(0),
            keys: AtomicU64::new(0),
            swept: watch::Sender::new(meta.swept),
            skipped: watch::Sender::default(),
            auto_compactions: AtomicU64::new(0),
            auto_compaction_failures: AtomicU64::new(0),
        };
        published.publish(meta, skipped);
        published
    }

    pub(super) fn publish(&self, meta: &Meta, skipped: &Skipped) {
        if *self.skipped.borrow() != *skipped {
            self.skipped.send_replace(skipped.clone());
        }
        self.compacted_revision
            .store(meta.compacted, Ordering::Release);
        self.logical_bytes
            .store(meta.logical_bytes, Ordering::Release);
        self.keys.store(meta.keys, Ordering::Release);
        self.revision.store(meta.revision, Ordering::Release);
        self.reached
            .send_if_modified(|reached| std::mem::replace(reached, meta.revision) != meta.revision);
        self.swept
            .send_if_modified(|swept| std::mem::replace(swept, meta.swept) != meta.swept);
    }

    /// The latest revision.
    pub fn revision(&self) -> i64 {
        self.revision.load(Ordering::Acquire)
    }

    /// Lowest readable revision; -1 before the first compaction.
    pub fn compacted_revision(&self) -> i64 {
        self.compacted_revision.load(Ordering::Acquire)
    }

    /// The skipped revisions, complete at least up to any revision read before this call.
    pub fn skipped(&self) -> Skipped {
        self.skipped.borrow().clone()
    }

    /// Logical size of all retained versions (key, value and a fixed overhead each). The quota applies to this.
    pub fn logical_bytes(&self) -> u64 {
        self.logical_bytes.load(Ordering::Acquire)
    }

    /// Number of live keys.
    pub fn keys(&self) -> u64 {
        self.keys.load(Ordering::Acquire)
    }

    /// Waits until the store reaches `revision`. May never resolve, so apply a deadline. Cancel-safe.
    pub async fn reached(&self, revision: i64) {
        if self.revision() >= revision {
            return;
        }
        let mut newest = self.reached.subscribe();
        if newest.wait_for(|newest| *newest >= revision).await.is_err() {
            // Unreachable: `self` owns the sender.
            std::future::pending::<()>().await;
        }
    }

    /// Waits until the versions compacted at `revision` are physically removed. May never resolve, so apply a deadline.
    /// Cancel-safe.
    pub async fn swept(&self, revision: i64) {
        let mut swept = self.swept.subscribe();
        if swept.wait_for(|swept| *swept >= revision).await.is_err() {
            // Unreachable: `self` owns the sender.
            std::future::pending::<()>().await;
        }
    }
}
