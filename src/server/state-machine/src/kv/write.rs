//! Key writes. One [`Writer`] produces one revision: its changes share the main revision and get consecutive
//! sub-revisions. The revision advances only if something changed. Deletes are in `delete`.

use super::attributes::Attributes;
use super::event::NewEvent;
use super::index::IndexRows;
use super::key::{Position, history_key};
use super::record::{Change, OwnedRecord, Record, Replaced, Value, version_bytes};
use super::snapshot::Snapshot;
use super::store::Store;
use super::{CURRENT, HISTORY, LARGE, REVISION, large};
use crate::lease;
use bytes::Bytes;
use protocol::etcdserverpb::{PutRequest, PutResponse, ResponseHeader};
use protocol::mvccpb::KeyValue;
use storage::ApplyBatch;
use storage::Result;

/// Keys that a revision creates after this many changes are not cached: a bulk load would only evict the keys in use.
const CACHED_CHANGES_MAX: i64 = if cfg!(test) { 1 } else { 8 };

/// Writes one revision.
pub(super) struct Writer<'w, 'b> {
    pub(super) store: &'w mut Store,
    leases: &'w mut lease::Store,
    pub(super) batch: &'w mut ApplyBatch<'b>,
    /// Position of the next change.
    pub(super) next: Position,
    /// Whether the deadlines of the keys are the cause of the changes.
    pub(super) by_deadline: bool,
}

/// What a write gives a key.
pub(super) struct Version<'v> {
    pub(super) value: &'v Bytes,
    pub(super) lease: i64,
    pub(super) attributes: Attributes<'v>,
}

/// Reusable encoding buffers.
#[derive(Debug, Default)]
pub(super) struct Scratch {
    pub(super) key: Vec<u8>,
    value: Vec<u8>,
}

impl<'w, 'b> Writer<'w, 'b> {
    pub(super) fn new(
        store: &'w mut Store,
        leases: &'w mut lease::Store,
        batch: &'w mut ApplyBatch<'b>,
    ) -> Self {
        let next = Position {
            main: store.meta.revision + 1,
            sub: 0,
        };
        Writer {
            store,
            leases,
            batch,
            next,
            by_deadline: false,
        }
    }

    /// The latest version of a key, including this writer's changes.
    pub(super) fn newest(&self, key: &[u8]) -> Result<Option<OwnedRecord>> {
        self.snapshot().latest(key)
    }

    /// A snapshot that includes this writer's changes. To count with it after a put, flush the counts first.
    pub(super) fn snapshot(&self) -> Snapshot<'_, ApplyBatch<'b>> {
        let mut seen = self.store.meta;
        seen.revision = self.revision();
        Snapshot {
            resident: (self.next.sub == 0).then_some(&*self.store.resident),
            writer: Some(self.store.caches()),
            ..Snapshot::new(self.batch, &seen)
        }
    }

    /// Whether the lease exists.
    pub(super) fn has_lease(&self, id: i64) -> bool {
        self.leases.exists(id)
    }

    fn revision(&self) -> i64 {
        if self.next.sub == 0 {
            self.store.meta.revision
        } else {
            self.next.main
        }
    }

    pub(super) fn header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader {
            revision: self.revision(),
            ..ResponseHeader::default()
        })
    }

    /// Ends the revision, advancing the counter if anything changed.
    pub(super) fn finish(self) {
        if self.next.sub > 0 {
            self.store.meta.revision = self.next.main;
            self.store.meta.save(self.batch);
            self.store
                .pace
                .written(&self.store.meta, self.next.sub.unsigned_abs());
            self.store.counts.flush(self.batch);
            self.store.resident.create_delete_log.reach(self.next.main);
            self.store.events.close(self.next.main);
        }
    }

    /// Writes one key. `previous` is its current version, looked up by the caller.
    pub(super) fn put(
        &mut self,
        request: &PutRequest,
        previous: Option<&OwnedRecord>,
    ) -> Result<PutResponse> {
        let old = previous.map(OwnedRecord::record).transpose()?;
        let kept = previous.filter(|_| request.ignore_value);
        let kept = kept.map(|found| found.value(self.batch)).transpose()?;
        let old_attributes = old.map(|old| old.attributes).unwrap_or_default();
        let attributes = request
            .options
            .as_ref()
            .map(|options| old_attributes.after_put(options, self.store.time_ms));
        let version = Version {
            value: kept.as_ref().unwrap_or(&request.value),
            lease: old
                .filter(|_| request.ignore_lease)
                .map_or(request.lease, |old| old.lease),
            attributes: Attributes(attributes.as_deref().unwrap_or_default()),
        };
        self.write(&request.key, version, previous)?;
        self.store.puts += 1;
        let prev_kv = previous
            .filter(|_| request.prev_kv)
            .map(|found| self.key_value(request.key.clone(), found))
            .transpose()?;
        Ok(PutResponse {
            header: self.header(),
            prev_kv,
        })
    }

    /// Gives a key its next version. `previous` is the current one.
    pub(super) fn write(
        &mut self,
        key: &Bytes,
        new: Version<'_>,
        previous: Option<&OwnedRecord>,
    ) -> Result<()> {
        let old = previous.map(OwnedRecord::record).transpose()?;
        let record = Record {
            create_revision: old.map_or(self.next.main, |old| old.create_revision),
            mod_revision: self.next.main,
            sub: self.next.sub,
            version: old.map_or(1, |old| old.version + 1),
            lease: new.lease,
            attributes: new.attributes,
            value: self.place(new.value)?,
        };
        self.attach(key, old.as_ref(), Some(&record))?;
        self.reindex(
            key,
            old.map(|old| old.attributes).unwrap_or_default(),
            record.attributes,
        );
        let replaced = match (previous, old) {
            (Some(found), Some(old))
                if self.should_copy_ahead(found.encoded().len()) && self.is_committed(key) =>
            {
                self.copy_ahead(&[(key.clone(), found.clone())])?;
                Some(old.replaced())
            }
            (Some(found), Some(old)) => Some(self.retire(key, found, &old)),
            _ => None,
        };
        let version = OwnedRecord::of(&record);
        self.batch.put_shared(CURRENT, key, version.shared());
        if self.store.events.is_enabled() {
            let event = NewEvent {
                key,
                revision: self.next.main,
                by_deadline: self.by_deadline,
                version: Some(version.shared()),
                previous: previous.map(OwnedRecord::shared),
            };
            self.store.events.add(self.batch, event)?;
        }
        self.store.meta.logical_bytes += version_bytes(key.len(), record.replaced().value_bytes);
        self.log(Change {
            key,
            is_tombstone: false,
            by_deadline: self.by_deadline,
            replaced,
        });
        // A key that did not exist is not in the cache, so leaving it out keeps the cache consistent.
        if old.is_some() || self.next.sub <= CACHED_CHANGES_MAX {
            self.store.cache.insert(key, version);
        }
        if old.is_none() {
            self.store.meta.keys += 1;
            self.store.scanned.get_mut().created(key);
            self.store
                .resident
                .create_delete_log
                .created(key, self.next.main);
            self.store.counts.created(self.batch, key)?;
        }
        Ok(())
    }

    /// Stores the value of the next change separately if it is large. Returns what its record holds.
    fn place<'v>(&mut self, value: &'v Bytes) -> Result<Value<'v>> {
        let bytes = value.len() as u64;
        if large::is_separate(bytes, self.batch)? {
            let position = self.next.encode();
            self.batch.put_shared(LARGE, &position, value.clone());
            return Ok(Value::Separate { bytes });
        }
        Ok(Value::Inline(value))
    }

    /// Moves a key from the lease of its `old` version to that of its `new` one.
    pub(super) fn attach(
        &mut self,
        key: &[u8],
        old: Option<&Record<'_>>,
        new: Option<&Record<'_>>,
    ) -> Result<()> {
        let attachment = |record: Option<&Record<'_>>| {
            let leased = record.filter(|record| record.lease != 0)?;
            Some((leased.lease, IndexRows::of(key, leased.attributes)))
        };
        let (old, new) = (attachment(old), attachment(new));
        if old == new {
            return Ok(());
        }
        if let Some((lease, labels)) = old {
            self.leases.detach(lease, key, labels, self.batch)?;
        }
        if let Some((lease, labels)) = new {
            self.leases.attach(lease, key, labels, self.batch);
        }
        Ok(())
    }

    /// Copies a key's current version to the history.
    pub(super) fn retire(&mut self, key: &[u8], found: &OwnedRecord, old: &Record<'_>) -> Replaced {
        history_key(key, old.mod_revision, &mut self.store.scratch.key);
        self.batch
            .put_shared(HISTORY, &self.store.scratch.key, found.shared());
        old.replaced()
    }

    /// Writes the `REVISION` row of one change and advances the position.
    pub(super) fn log(&mut self, change: Change<'_>) {
        change.encode(&mut self.store.scratch.value);
        self.batch
            .put(REVISION, &self.next.encode(), &self.store.scratch.value);
        self.next.sub += 1;
    }

    pub(super) fn key_value(&self, key: Bytes, found: &OwnedRecord) -> Result<KeyValue> {
        Ok(found.record()?.to_key_value(key, found.value(self.batch)?))
    }
}
