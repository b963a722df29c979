//! The store's single writer: applies requests to a batch, maintains the counters and sweeps. Deterministic except for
//! housekeeping, which affects no response.

use super::cache::LatestVersionCache;
use super::counts::Counts;
use super::error::{Corruption, ReadFailure};
use super::event::{Collector, Revision};
use super::meta::Meta;
use super::resident::Resident;
use super::scanned::ScannedRanges;
use super::skipped::Skipped;
use super::snapshot::WriterCaches;
use super::write::{Scratch, Writer};
use super::{
    KvReader, META, Rejection, check_delete_range, check_put, check_txn, create_delete_log,
    response_limit, sweep, txn,
};
use crate::lease;
use bytes::Bytes;
use protocol::etcdserverpb::*;
use protocol::placement::internal::v1::KeysExpire;
use std::cell::RefCell;
use std::sync::Arc;
use storage::{ApplyBatch, Read, Result};

/// The write side of the key-value store. Its in-memory state reflects the latest batch, so it must be discarded if
/// that batch is dropped instead of committed.
#[derive(Debug)]
pub struct Store {
    pub(super) meta: Meta,
    skipped: Skipped,
    pub(super) counts: Counts,
    /// Events for watchers. Collecting them affects no response.
    pub(super) events: Collector,
    pub(super) cache: LatestVersionCache,
    pub(super) scanned: RefCell<ScannedRanges>,
    pub(super) resident: Arc<Resident>,
    pub(super) scratch: Scratch,
    /// Puts applied since the last publication.
    pub(super) puts: u64,
    /// The log time of the command being applied.
    pub(super) time_ms: u64,
    /// The earliest deadline that was added since the last publication.
    pub(super) earliest_added_ms: Option<u64>,
    pub(super) pace: sweep::Pace,
}

/// A response, or the reason the request was rejected without effect.
type Reply<T> = std::result::Result<T, Rejection>;

/// Converts a failed precheck into the result of a write.
fn rejected<T>(failure: ReadFailure) -> Result<Reply<T>> {
    match failure {
        ReadFailure::Refused(rejection) => Ok(Err(rejection)),
        ReadFailure::TooLong => Ok(Err(Rejection::ResponseTooLarge)),
        ReadFailure::Storage(error) => Err(error),
    }
}

impl Store {
    pub(super) fn caches(&self) -> WriterCaches<'_> {
        WriterCaches {
            latest: &self.cache,
            scanned: &self.scanned,
        }
    }

    /// Loads the counters and key counts. Reads about one row per few hundred keys.
    pub fn open<R: Read>(reader: &R) -> Result<Self> {
        let meta = Meta::load(reader)?;
        let store = Store {
            meta,
            skipped: Skipped::load(reader)?,
            counts: Counts::load(reader)?,
            events: Collector::default(),
            cache: LatestVersionCache::default(),
            scanned: RefCell::default(),
            resident: Arc::new(Resident::new(meta.revision, create_delete_log::BYTES_MAX)),
            scratch: Scratch::default(),
            puts: 0,
            time_ms: 0,
            // A state that replaces another may have any deadline.
            earliest_added_ms: Some(0),
            pace: sweep::Pace::default(),
        };
        if store.counts.total() != Some(store.meta.keys) {
            return Err(Corruption {
                family: META,
                reason: "the key counts do not add up to the number of keys",
            }
            .into());
        }
        Ok(store)
    }

    /// Creates the read side; keep it current with [`Store::publish`].
    pub fn published(&self) -> KvReader {
        KvReader::new(&self.meta, &self.skipped, &self.resident)
    }

    /// Publishes the committed state to readers.
    pub fn publish(&mut self, published: &KvReader) {
        let puts = std::mem::take(&mut self.puts);
        published
            .puts
            .fetch_add(puts, std::sync::atomic::Ordering::Relaxed);
        published.publish(&self.meta, &self.skipped, &self.resident);
        published
            .deadlines
            .publish(&self.meta, self.earliest_added_ms.take());
    }

    /// Sets whether the events of later requests are kept for [`Store::take_changes`].
    pub fn keep_changes(&mut self, wanted: bool) {
        self.events.set_enabled(wanted);
    }

    /// Sets the log time at which the deadlines of later requests begin.
    pub fn set_time(&mut self, time_ms: u64) {
        self.time_ms = time_ms;
    }

    /// Takes the events kept since the last call, grouped by revision.
    pub fn take_changes(&mut self) -> Vec<Arc<Revision>> {
        self.events.take()
    }

    /// Applies a put.
    pub fn put(
        &mut self,
        request: &PutRequest,
        leases: &mut lease::Store,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<Reply<PutResponse>> {
        let has_lease = |id| leases.exists(id);
        let checked = check_put(request).and_then(|()| txn::check_lease(request, &has_lease));
        if let Err(rejection) = checked {
            return Ok(Err(rejection));
        }
        let mut writer = Writer::new(self, leases, batch);
        let previous = writer.newest(&request.key)?;
        if let Err(rejection) = txn::check_kept(request, previous.as_ref())? {
            return Ok(Err(rejection));
        }
        let response = writer.put(request, previous.as_ref())?;
        writer.finish();
        Ok(Ok(response))
    }

    /// Applies a delete.
    pub fn delete_range(
        &mut self,
        request: &DeleteRangeRequest,
        leases: &mut lease::Store,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<Reply<DeleteRangeResponse>> {
        if let Err(rejection) = check_delete_range(request) {
            return Ok(Err(rejection));
        }
        let mut writer = Writer::new(self, leases, batch);
        let (snapshot, keys) = (writer.snapshot(), writer.store.meta.keys);
        let checked = response_limit::check_deleted(&snapshot, keys, [request])
            .and_then(|()| response_limit::check_delete(&snapshot, request));
        if let Err(failure) = checked {
            return rejected(failure);
        }
        let response = writer.delete_range(request)?;
        writer.finish();
        Ok(Ok(response))
    }

    /// Deletes those of `keys` that exist, in order and in one revision. Returns the resulting revision.
    pub fn delete_keys(
        &mut self,
        keys: &[Bytes],
        leases: &mut lease::Store,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<i64> {
        let mut writer = Writer::new(self, leases, batch);
        writer.delete_keys(keys)?;
        writer.finish();
        Ok(self.meta.revision)
    }

    /// Deletes keys whose deadlines have passed, or makes them due, in one revision.
    pub fn expire(
        &mut self,
        command: &KeysExpire,
        leases: &mut lease::Store,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<()> {
        let mut writer = Writer::new(self, leases, batch);
        writer.expire(command)?;
        writer.finish();
        Ok(())
    }

    /// The latest revision.
    pub fn revision(&self) -> i64 {
        self.meta.revision
    }

    /// Applies a transaction.
    pub fn txn(
        &mut self,
        request: &TxnRequest,
        leases: &mut lease::Store,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<Reply<TxnResponse>> {
        // The size limit is configurable and may differ between members, so only the services enforce it.
        if let Err(rejection) = check_txn(request, usize::MAX) {
            return Ok(Err(rejection));
        }
        let mut writer = Writer::new(self, leases, batch);
        match txn::txn(&mut writer, request) {
            Ok(response) => {
                writer.finish();
                Ok(Ok(response))
            }
            Err(failure) => rejected(failure),
        }
    }

    /// Applies a compaction. Older revisions become unreadable at once; housekeeping reclaims the space later.
    pub fn compact(
        &mut self,
        request: &CompactionRequest,
        batch: &mut ApplyBatch<'_>,
    ) -> Reply<CompactionResponse> {
        if request.revision <= self.meta.compacted {
            return Err(Rejection::Compacted);
        }
        if request.revision > self.meta.revision {
            return Err(Rejection::FutureRevision);
        }
        self.meta.compacted = request.revision;
        self.meta.save(batch);
        Ok(CompactionResponse {
            header: Some(ResponseHeader {
                revision: self.meta.revision,
                ..ResponseHeader::default()
            }),
        })
    }

    /// Moves the revision forward to `revision` without changing a key; does nothing if it is there already.
    pub fn skip_to(&mut self, revision: i64, batch: &mut ApplyBatch<'_>) {
        if revision > self.meta.revision {
            let range = self.meta.revision + 1..revision;
            self.skipped.add(range, self.meta.compacted, batch);
            self.meta.revision = revision;
            self.resident.create_delete_log.reach(revision);
            self.meta.save(batch);
        }
    }

    /// Whether [`Store::housekeep`] has something to do.
    pub fn needs_housekeeping(&self) -> bool {
        self.counts.needs_split() || self.meta.compacted > self.meta.swept
    }

    /// Runs one bounded housekeeping step; false if there was nothing to do.
    pub fn housekeep(&mut self, batch: &mut ApplyBatch<'_>) -> Result<bool> {
        if !self.pace.is_behind() && self.counts.split_one(batch)? {
            return Ok(true);
        }
        let has_swept = sweep::step(&mut self.meta, batch)?;
        self.pace.stepped(&self.meta);
        Ok(has_swept)
    }

    /// Whether the sweep has fallen behind the writes.
    pub fn is_sweep_behind(&self) -> bool {
        self.pace.is_behind()
    }
}
