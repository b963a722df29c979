//! The read side of the store, for other threads: its counters, and reads that use its resident data.

use super::key::Span;
use super::meta::Meta;
use super::resident::Resident;
use super::skipped::{self, Skipped};
use super::snapshot::Snapshot;
use super::{Label, Page, PageRequest, ReadFailure, Schedule, page, range_with, search, txn};
use arc_swap::ArcSwap;
use protocol::etcdserverpb::{RangeRequest, RangeResponse, TxnRequest, TxnResponse};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use storage::Read;
use tokio::sync::watch;

/// Counters of the latest committed state. Each is exact, but two separate reads may see different commits.
///
/// The `view` of a read must be a committed state of this member. It may be older or newer than the counters.
#[derive(Debug)]
pub struct KvReader {
    revision: AtomicI64,
    /// The current revision, for waiters.
    reached: watch::Sender<i64>,
    compacted_revision: AtomicI64,
    logical_bytes: AtomicU64,
    keys: AtomicU64,
    swept: watch::Sender<i64>,
    skipped: watch::Sender<Skipped>,
    resident: ArcSwap<Resident>,
    /// The keys that have a deadline.
    pub deadlines: Schedule,
    /// On the leader, the time since the earliest deadline that is still to be acted on.
    pub expiry_delay_ms: AtomicU64,
    /// Puts that this member has applied since its start.
    pub puts: AtomicU64,
    /// Auto-compactions initiated by this member.
    pub auto_compactions: AtomicU64,
    /// Auto-compactions that failed.
    pub auto_compaction_failures: AtomicU64,
}

impl KvReader {
    pub(super) fn new(meta: &Meta, skipped: &Skipped, resident: &Arc<Resident>) -> Self {
        let published = KvReader {
            revision: AtomicI64::new(0),
            reached: watch::Sender::new(0),
            compacted_revision: AtomicI64::new(0),
            logical_bytes: AtomicU64::new(0),
            keys: AtomicU64::new(0),
            swept: watch::Sender::new(meta.swept),
            skipped: watch::Sender::default(),
            resident: ArcSwap::new(Arc::clone(resident)),
            deadlines: Schedule::default(),
            expiry_delay_ms: AtomicU64::new(0),
            puts: AtomicU64::new(0),
            auto_compactions: AtomicU64::new(0),
            auto_compaction_failures: AtomicU64::new(0),
        };
        published.publish(meta, skipped, resident);
        published.deadlines.publish(meta, Some(0));
        published
    }

    pub(super) fn publish(&self, meta: &Meta, skipped: &Skipped, resident: &Arc<Resident>) {
        if !Arc::ptr_eq(&self.resident.load(), resident) {
            self.resident.store(Arc::clone(resident));
        }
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

    /// Serves a range request. Only the revision is set in the header.
    ///
    /// # Errors
    /// Includes [`ReadFailure::TooLong`] when the response would exceed `bytes_max` of memory.
    pub fn range<R: Read>(
        &self,
        view: &R,
        request: &RangeRequest,
        bytes_max: usize,
    ) -> Result<RangeResponse, ReadFailure> {
        range_with(view, Some(&self.resident.load()), request, bytes_max)
    }

    /// Reads one page of a range.
    pub fn page<R: Read>(&self, view: &R, request: &PageRequest) -> Result<Page, ReadFailure> {
        skipped::check(view, request.revision)?;
        let resident = self.resident.load();
        page::page(&Snapshot::open_with(view, Some(&resident))?, request)
    }

    /// The latest revision, and the number of keys in a range then. With a label, only the keys that have it count.
    pub fn count<R: Read>(
        &self,
        view: &R,
        key: &[u8],
        range_end: &[u8],
        label: Option<&Label>,
    ) -> Result<(i64, u64), ReadFailure> {
        let resident = self.resident.load();
        let snapshot = Snapshot::open_with(view, Some(&resident))?;
        let label = label.map_or(&[][..], |label| label.encoded());
        let count = search::count(&snapshot, label, Span::new(key, range_end), u64::MAX)?;
        Ok((snapshot.revision, count))
    }

    /// Serves a read-only transaction. Only the revision is set in the header. `bytes_max` is as for
    /// [`KvReader::range`] and covers all ranges together.
    ///
    /// # Panics
    /// When [`is_read_only`](super::is_read_only) is false for the request.
    pub fn txn_read<R: Read>(
        &self,
        view: &R,
        request: &TxnRequest,
        bytes_max: usize,
    ) -> Result<TxnResponse, ReadFailure> {
        let resident = self.resident.load();
        txn::read(
            &Snapshot::open_with(view, Some(&resident))?,
            request,
            bytes_max,
        )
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
