//! The single write handle of the state. A batch collects writes, reads them back, and commits them atomically with the
//! new applied position.

use super::overlay::{Overlay, OverlayCursor};
use super::{
    APPLIED_FAMILY, Applied, CONF_STATE_KEY, FORMAT_KEY, POSITION_KEY, StagedSnapshot, StateStore,
    stored_format,
};
use crate::cursor::{MergeCursor, is_empty_range};
use crate::engine::{Change, Durability, Engine, EngineView};
use crate::{Cursor, Family, LogStore, Order, Read, Result};
use bytes::Bytes;
use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The only write handle of the state; not `Clone`. Owned by the apply thread.
pub struct StateWriter {
    store: StateStore,
    engine: Arc<Engine>,
}

impl StateWriter {
    pub(super) fn new(store: StateStore, engine: Arc<Engine>) -> StateWriter {
        StateWriter { store, engine }
    }

    /// Replaces the state with a snapshot and resets the log to start after it. Returns the snapshot's membership.
    ///
    /// One synced log write switches both, so a crash leaves either the old pair or the new one. The log must have no
    /// other writer meanwhile. `values` are stored in that write and must include the boundary. Existing views keep
    /// showing the old state.
    ///
    /// # Panics
    /// If the snapshot is not ahead of the state.
    pub fn install(
        &mut self,
        mut staged: StagedSnapshot,
        log: &LogStore,
        values: &[(&'static str, Bytes)],
    ) -> Result<Option<Bytes>> {
        let applied = staged.applied();
        assert!(
            applied.index > self.store.applied().index,
            "a snapshot of {} does not replace a state at {}",
            applied.index,
            self.store.applied().index
        );
        let conf_state = staged.conf_state().cloned();
        self.store.shared.format_file.raise(staged.format)?;
        // Adopt before the write: a failed write may still have reached the disk, and the next open then needs the
        // staged data.
        let (engine, generation) = staged.adopt();
        log.reset(applied.index + 1, values, generation)?;
        let shared = &self.store.shared;
        let old = shared.generation.swap(generation, Ordering::AcqRel);
        let replaced = shared.engine.swap(Arc::clone(&engine));
        shared.views.changed();
        shared.views.release();
        *self.store.applied_slot() = applied;
        shared.state_dir.set_current(generation);
        shared.state_dir.delete_when_unused(old, &replaced);
        self.engine = engine;
        // Release the staging slot last: the next snapshot takes the generation after the current one.
        drop(staged);
        Ok(conf_state)
    }

    /// The read side.
    pub fn store(&self) -> &StateStore {
        &self.store
    }

    /// Whether the next commit might wait for a flush or a compaction.
    pub fn may_stall(&self) -> bool {
        // Every batch of commands writes this column family, so it takes part in every flush.
        self.engine.may_stall(APPLIED_FAMILY)
    }

    /// Starts a batch. Dropping it discards its writes.
    pub fn begin(&mut self) -> ApplyBatch<'_> {
        let store = &self.store;
        ApplyBatch {
            // No snapshot is needed: this borrow of the writer excludes other writes.
            stored: self.engine.latest(),
            store,
            engine: &self.engine,
            pending: Overlay::default(),
            ahead_bytes: 0,
        }
    }
}

/// One atomic change: reads see the batch's own writes.
pub struct ApplyBatch<'a> {
    store: &'a StateStore,
    engine: &'a Engine,
    stored: EngineView<'a>,
    pending: Overlay,
    /// Bytes already written by `put_ahead`.
    ahead_bytes: usize,
}

impl ApplyBatch<'_> {
    /// Sets `key` to `value`.
    ///
    /// # Panics
    /// If `family` is the applied position's column family, which only [`commit`](Self::commit) writes.
    pub fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        self.put_shared(family, key, Bytes::copy_from_slice(value));
    }

    /// Like [`put`](Self::put), but without copying the value. The batch holds on to it until the commit.
    pub fn put_shared(&mut self, family: Family, key: &[u8], value: Bytes) {
        assert_ne!(family, APPLIED_FAMILY, "only commit writes the position");
        self.pending.set(family, key, Some(value));
    }

    /// Removes `key`; nothing happens when it has no value.
    ///
    /// # Panics
    /// If `family` is the applied position's column family.
    pub fn delete(&mut self, family: Family, key: &[u8]) {
        assert_ne!(family, APPLIED_FAMILY, "only commit writes the position");
        self.pending.set(family, key, None);
    }

    /// Sets the opaque membership bytes stored with the applied position.
    pub fn set_conf_state(&mut self, conf_state: &[u8]) {
        self.pending.set(
            APPLIED_FAMILY,
            CONF_STATE_KEY,
            Some(Bytes::copy_from_slice(conf_state)),
        );
    }

    /// Declares that the state holds rows of data format `format` from this batch on; call it before writing one. The
    /// directory's format is raised at once, and that of the state, its snapshots and backups with the commit. A lower
    /// format changes nothing. Fails with [`Error::FormatUnknown`](crate::Error::FormatUnknown) above
    /// [`FORMAT_MAX`](crate::FORMAT_MAX).
    pub fn raise_format(&mut self, format: u8) -> Result<()> {
        self.store.shared.format_file.raise(format)?;
        if format > self.format()? {
            let row = Bytes::copy_from_slice(&[format]);
            self.pending.set(APPLIED_FAMILY, FORMAT_KEY, Some(row));
        }
        Ok(())
    }

    /// The data format of the state, including this batch. It is the same on all members.
    pub fn format(&self) -> Result<u8> {
        match self.pending.get(APPLIED_FAMILY, FORMAT_KEY) {
            Some(Some(row)) => Ok(row[0]),
            _ => stored_format(&self.stored),
        }
    }

    /// Whether this batch wrote or removed `key`.
    pub fn touches(&self, family: Family, key: &[u8]) -> bool {
        self.pending.get(family, key).is_some()
    }

    /// Writes entries immediately, so that the batch does not hold them in memory. Only for data that is valid even if
    /// the batch never commits, such as copies of committed values: a crash may keep them and lose the batch.
    ///
    /// # Panics
    /// If `family` is the applied position's column family.
    pub fn put_ahead(&mut self, family: Family, entries: &[(Bytes, Bytes)]) -> Result<()> {
        assert_ne!(family, APPLIED_FAMILY, "only commit writes the position");
        let change = |(key, value)| Change::Put {
            family,
            key: Cow::Borrowed(key),
            value: Cow::Borrowed(value),
        };
        let entries = entries.iter().map(|(key, value)| (&key[..], &value[..]));
        let bytes = entries.clone().map(|(key, value)| key.len() + value.len());
        self.ahead_bytes += bytes.sum::<usize>();
        let changes = entries.map(change).collect();
        self.engine.write(&changes, Durability::Flushed)?;
        // The in-memory engine's earlier view does not include these writes.
        self.stored = self.engine.latest();
        Ok(())
    }

    /// Bytes of keys and values written so far.
    pub fn bytes(&self) -> usize {
        self.pending.bytes() + self.ahead_bytes
    }

    /// Commits the batch and advances the state to `applied`. Not synced: after a crash, the state is replayed from the
    /// log, starting at [`StateStore::flushed_index`]. After an error, the store accepts no more writes.
    ///
    /// # Panics
    /// If the index does not increase or the term decreases. Applying a record twice, or from a stale log, would make
    /// this member diverge permanently.
    pub fn commit(mut self, applied: Applied) -> Result<()> {
        let previous = self.store.applied();
        assert!(
            applied.index > previous.index,
            "applied index goes from {} to {}",
            previous.index,
            applied.index
        );
        assert!(
            applied.term >= previous.term,
            "applied term goes from {} to {}",
            previous.term,
            applied.term
        );
        self.pending.set(
            APPLIED_FAMILY,
            POSITION_KEY,
            Some(Bytes::copy_from_slice(&applied.encode())),
        );
        let store = self.store;
        self.write()?;
        *store.applied_slot() = applied;
        Ok(())
    }

    /// Commits housekeeping that leaves the logical state and the applied position unchanged, such as deleting
    /// compacted versions. It may be lost in a crash and must be safe to repeat.
    ///
    /// # Panics
    /// If the batch sets the membership or the format, or nothing has been applied yet.
    pub fn commit_housekeeping(self) -> Result<()> {
        if self.pending.is_empty() {
            return Ok(());
        }
        assert!(
            self.pending.table(APPLIED_FAMILY).is_none(),
            "housekeeping changes no membership"
        );
        assert_ne!(
            self.store.applied().index,
            0,
            "housekeeping before the first change"
        );
        self.write()
    }

    fn write(self) -> Result<()> {
        let views = &self.store.shared.views;
        // The in-memory engine shares its tables with views: writing under one would copy them.
        drop(self.stored);
        views.release();
        let changes = self.pending.changes();
        self.engine.write(&changes, Durability::Flushed)?;
        views.changed();
        Ok(())
    }
}

impl Read for ApplyBatch<'_> {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        match self.pending.get(family, key) {
            Some(written) => Ok(written.clone()),
            None => self.stored.get(family, key),
        }
    }

    fn exists(&self, family: Family, key: &[u8]) -> Result<bool> {
        match self.pending.get(family, key) {
            Some(written) => Ok(written.is_some()),
            None => self.stored.exists(family, key),
        }
    }

    fn scan(
        &self,
        family: Family,
        start: &[u8],
        end: Option<&[u8]>,
        order: Order,
    ) -> Result<Cursor<'_>> {
        let stored = self.stored.scan(family, start, end, order)?;
        match self.pending.table(family) {
            Some(table) if !is_empty_range(start, end) => {
                let pending = OverlayCursor::new(table, start, end, order);
                Ok(Cursor::merge(MergeCursor::new(stored, pending, order)?))
            }
            _ => Ok(stored),
        }
    }
}
