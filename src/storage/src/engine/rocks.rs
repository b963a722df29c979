//! The RocksDB engine: one database, its column families, and the translation of batches and errors. Settings are in
//! `rocks_options`.

mod blobs;
mod compaction;
mod load;

pub(crate) use load::Load;

use super::rocks_options::{
    Profile, RECYCLED_LOG_FILES, database_options, family_options, log_write_buffer_bytes,
};
use super::{Cache, Change, Changes, Durability};
use crate::error::EngineError;
use crate::{Error, Family, Order, Result};
use bytes::Bytes;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::properties::{ACTUAL_DELAYED_WRITE_RATE, IS_WRITE_STOPPED, NUM_IMMUTABLE_MEM_TABLE};
use rocksdb::{
    ColumnFamily, ColumnFamilyDescriptor, DB, DBRawIterator, ErrorKind, FlushOptions, ReadOptions,
    ReadTier, Snapshot, WriteBatch, WriteOptions,
};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Polling interval for a stalled write. Short compared with a flush, which takes tens of milliseconds.
const PAUSE: Duration = Duration::from_millis(1);
/// While writes are stopped, a writer retries after this many pauses, to learn of a failed flush. Each retry copies its
/// batch.
const STOPPED_PAUSES_MAX: u32 = 50;

type EngineResult<T> = std::result::Result<T, EngineError>;

/// Key of the filler writes that preallocate the WAL files.
const FILLER_KEY: &[u8] = b"filler";
/// One page per write. The kernel would cache larger writes in larger units, and count a whole unit as written whenever
/// a later sync changes a few bytes of it.
const FILLER_BYTES: usize = 4 << 10;

/// One open RocksDB database.
pub(crate) struct RocksEngine {
    db: DB,
    families: Vec<Family>,
    path: PathBuf,
    profile: Profile,
    cache: Cache,
    /// The first corruption that a read detected.
    corruption: OnceLock<String>,
    /// RocksDB's sequence number at the last call of `flush`.
    flushed_sequence: AtomicU64,
    /// Measures the free space of the disk. Tests replace it.
    free_disk_bytes: fn(&Path) -> u64,
}

impl RocksEngine {
    /// Opens the database in the existing directory `path`, creating it and any missing column families.
    pub(crate) fn open(
        path: &Path,
        profile: &Profile,
        families: &[Family],
        cache: &Cache,
    ) -> Result<RocksEngine> {
        let engine = RocksEngine::open_with(path, profile, families, cache, || {
            let descriptors = descriptors(profile, families, cache);
            DB::open_cf_descriptors(&database_options(profile, cache), path, descriptors)
        })?;
        if let Profile::Log = profile {
            engine
                .preallocate_wal_files()
                .map_err(|source| Error::Open {
                    path: path.to_path_buf(),
                    source,
                })?;
        }
        Ok(engine)
    }

    /// Recovers an existing log database in memory, without changing its files.
    pub(crate) fn open_read_only(
        path: &Path,
        families: &[Family],
        cache: &Cache,
    ) -> Result<RocksEngine> {
        RocksEngine::open_with(path, &Profile::Log, families, cache, || {
            let descriptors = descriptors(&Profile::Log, families, cache);
            let options = database_options(&Profile::Log, cache);
            DB::open_cf_descriptors_read_only(&options, path, descriptors, false)
        })
    }

    fn open_with(
        path: &Path,
        profile: &Profile,
        families: &[Family],
        cache: &Cache,
        open: impl FnOnce() -> std::result::Result<DB, rocksdb::Error>,
    ) -> Result<RocksEngine> {
        let db = open().map_err(|error| Error::Open {
            path: path.to_path_buf(),
            source: missing_file_as_corruption(error),
        })?;
        Ok(RocksEngine {
            db,
            families: families.to_vec(),
            path: path.to_path_buf(),
            profile: profile.clone(),
            cache: cache.clone(),
            corruption: OnceLock::new(),
            flushed_sequence: AtomicU64::new(0),
            free_disk_bytes: compaction::free_disk_bytes,
        })
    }

    pub(crate) fn corruption(&self) -> Option<&str> {
        self.corruption.get().map(String::as_str)
    }

    fn read_failed(&self, error: rocksdb::Error) -> Error {
        let error = missing_file_as_corruption(error);
        if let EngineError::Corruption(text) = &error {
            self.corruption.get_or_init(|| text.clone());
        }
        Error::Get(error)
    }

    /// Preallocates the recycled WAL files, so that every sync writes only data.
    ///
    /// Syncing a growing file also commits its size and blocks to the file system journal, where it waits for unrelated
    /// writes; with 64 clients, that halved throughput. RocksDB recycles a file once its writes are flushed, so the
    /// second switch reuses the first file. The deletes give the unused default column family something to flush.
    fn preallocate_wal_files(&self) -> EngineResult<()> {
        let filler = vec![0; FILLER_BYTES];
        let mut synced = WriteOptions::default();
        synced.set_sync(true);
        for _ in 0..RECYCLED_LOG_FILES {
            for _ in 0..log_write_buffer_bytes() / FILLER_BYTES {
                // Log data goes only to the WAL, so it takes no memory.
                let mut batch = WriteBatch::default();
                batch.put_log_data(&filler);
                batch.delete(FILLER_KEY);
                self.db.write(batch)?;
            }
            // The sync makes the file system allocate the blocks now.
            self.db.delete_opt(FILLER_KEY, &synced)?;
            self.db.flush()?;
        }
        Ok(())
    }

    /// Looks up a column family handle. Searching a handful of names takes nanoseconds and avoids keeping a pointer
    /// into the database.
    fn family(&self, family: Family) -> &ColumnFamily {
        match self.db.cf_handle(family.0) {
            Some(handle) => handle,
            None => panic!(
                "column family {} was not declared when the store was opened",
                family.0
            ),
        }
    }

    pub(crate) fn view(&self) -> RocksView<'_> {
        RocksView::new(self, Some(self.db.snapshot()))
    }

    pub(crate) fn bulk_view(&self) -> RocksView<'_> {
        RocksView {
            fills_cache: false,
            ..self.view()
        }
    }

    pub(crate) fn latest(&self) -> RocksView<'_> {
        RocksView::new(self, None)
    }

    pub(crate) fn get_flushed(&self, family: Family, key: &[u8]) -> EngineResult<Option<Bytes>> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Persisted);
        let value = self
            .db
            .get_pinned_cf_opt(self.family(family), key, &options)?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    /// RocksDB stalls writes while flushes lag. If a flush then fails on a full disk, a writer blocked inside RocksDB
    /// is not woken until there is space, which may be never. This function therefore waits outside RocksDB and
    /// retries, and a retry does see the error.
    pub(crate) fn write(&self, changes: &Changes<'_>, durability: Durability) -> EngineResult<()> {
        let mut options = WriteOptions::default();
        options.set_no_slowdown(true);
        match durability {
            Durability::Synced => options.set_sync(true),
            Durability::Logged => {}
            Durability::Flushed => options.disable_wal(true),
        }
        loop {
            let batch = self.batch(changes);
            let bytes = batch.size_in_bytes() as u64;
            match self.db.write_opt(batch, &options) {
                Err(error) if error.kind() == ErrorKind::Incomplete => self.wait_to_retry(bytes)?,
                written => return Ok(written?),
            }
        }
    }

    /// Waits before the retry of a stalled write of this size.
    fn wait_to_retry(&self, bytes: u64) -> EngineResult<()> {
        let property = |name| self.db.property_int_value(name);
        let is_stopped = || property(IS_WRITE_STOPPED).map(|stopped| stopped > Some(0));
        if is_stopped()? {
            for _ in 0..STOPPED_PAUSES_MAX {
                std::thread::park_timeout(PAUSE);
                if !is_stopped()? {
                    break;
                }
            }
            return Ok(());
        }
        // While writes are only slowed down, RocksDB charges a failed attempt as if it had succeeded, so the wait must
        // cover both attempts, and retrying too early makes it longer.
        // The rate is read after each pause, so that the wait ends with the slowdown.
        for pauses in 0.. {
            std::thread::park_timeout(PAUSE);
            let rate = property(ACTUAL_DELAYED_WRITE_RATE)?.filter(|rate| *rate > 0);
            if rate.is_none_or(|rate| pauses >= 2 * bytes * 1000 / rate) || is_stopped()? {
                break;
            }
        }
        Ok(())
    }

    pub(crate) fn may_stall(&self, family: Family) -> bool {
        let family = self.family(family);
        let signs = [
            NUM_IMMUTABLE_MEM_TABLE,
            ACTUAL_DELAYED_WRITE_RATE,
            IS_WRITE_STOPPED,
        ];
        (signs.iter()).any(|name| self.db.property_int_value_cf(family, *name) != Ok(Some(0)))
    }

    fn batch(&self, changes: &Changes<'_>) -> WriteBatch {
        let mut batch = WriteBatch::with_capacity_bytes(changes.iter().map(encoded_bytes).sum());
        // Changes are grouped by column family, so cache the last lookup.
        let mut current: Option<(Family, &ColumnFamily)> = None;
        let mut handle_of = |family: Family| match current {
            Some((known, handle)) if known == family => handle,
            _ => {
                let handle = self.family(family);
                current = Some((family, handle));
                handle
            }
        };
        for change in changes {
            match change {
                Change::Put { family, key, value } => {
                    batch.put_cf(&handle_of(*family), key, value);
                }
                Change::Delete { family, key } => batch.delete_cf(&handle_of(*family), key),
                Change::DeleteRange { family, from, to } => {
                    batch.delete_range_cf(&handle_of(*family), from, to);
                }
            }
        }
        batch
    }

    pub(crate) fn flush(&self) -> EngineResult<()> {
        let handles: Vec<&ColumnFamily> = self.families.iter().map(|f| self.family(*f)).collect();
        let handles: Vec<&&ColumnFamily> = handles.iter().collect();
        let mut options = FlushOptions::default();
        options.set_wait(true);
        self.db.flush_cfs_opt(&handles, &options)?;
        let sequence = self.db.latest_sequence_number();
        let is_idle = self.flushed_sequence.swap(sequence, Ordering::Relaxed) == sequence;
        if is_idle {
            self.compact_tombstones()?;
        }
        self.merge_small_files()?;
        self.maintain_blobs()?;
        if is_idle {
            self.uncache_deleted_blobs()?;
        }
        Ok(())
    }

    pub(crate) fn release(&self, family: Family, from: &[u8], to: &[u8]) -> EngineResult<()> {
        Ok(self
            .db
            .delete_file_in_range_cf(self.family(family), from, to)?)
    }

    pub(crate) fn checkpoint(&self, directory: &Path) -> EngineResult<()> {
        Ok(Checkpoint::new(&self.db)?.create_checkpoint(directory)?)
    }

    pub(crate) fn disk_bytes(&self) -> Result<u64> {
        let failed = |source| Error::File {
            operation: "measure",
            path: self.path.clone(),
            source,
        };
        let mut bytes = 0;
        for entry in std::fs::read_dir(&self.path).map_err(failed)? {
            // A concurrent compaction may delete a file between listing and stat.
            match entry.and_then(|entry| entry.metadata()) {
                Ok(metadata) => bytes += metadata.blocks() * 512,
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => return Err(failed(error)),
            }
        }
        Ok(bytes)
    }
}

/// The directory exists, so a missing file is one that CURRENT or the manifest names. A blob file is opened only by its
/// first read.
fn missing_file_as_corruption(error: rocksdb::Error) -> EngineError {
    match EngineError::from(error) {
        EngineError::Io(text) if text.contains("No such file") => EngineError::Corruption(text),
        other => other,
    }
}

/// The space that a change takes in a write batch, rounded up. Reserving it saves copying large values again.
fn encoded_bytes(change: &Change<'_>) -> usize {
    const HEADER_BYTES: usize = 32;
    HEADER_BYTES
        + match change {
            Change::Put { key, value, .. } => key.len() + value.len(),
            Change::Delete { key, .. } => key.len(),
            Change::DeleteRange { from, to, .. } => from.len() + to.len(),
        }
}

fn descriptors(
    profile: &Profile,
    families: &[Family],
    cache: &Cache,
) -> Vec<ColumnFamilyDescriptor> {
    let descriptor = |family: &Family| {
        ColumnFamilyDescriptor::new(family.0, family_options(profile, *family, cache))
    };
    families.iter().map(descriptor).collect()
}

/// Reads a database, either at a snapshot or at its latest state.
pub(crate) struct RocksView<'a> {
    engine: &'a RocksEngine,
    /// Options for point reads. Declared before the snapshot that it refers to, so that it is dropped first.
    options: ReadOptions,
    snapshot: Option<Snapshot<'a>>,
    /// Whether scans keep the blocks they read in the cache.
    fills_cache: bool,
}

impl<'a> RocksView<'a> {
    fn new(engine: &'a RocksEngine, snapshot: Option<Snapshot<'a>>) -> RocksView<'a> {
        RocksView {
            engine,
            options: options(snapshot.as_ref()),
            snapshot,
            fills_cache: true,
        }
    }

    pub(crate) fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        let handle = self.engine.family(family);
        let value = self
            .engine
            .db
            .get_pinned_cf_opt(handle, key, &self.options)
            .map_err(|error| self.engine.read_failed(error))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    pub(crate) fn get_many(&self, family: Family, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let (db, handle) = (&self.engine.db, self.engine.family(family));
        let is_sorted = false;
        db.batched_multi_get_cf_opt(handle, keys.iter().copied(), is_sorted, &self.options)
            .into_iter()
            .map(|value| match value {
                Ok(value) => Ok(value.map(|value| Bytes::copy_from_slice(&value))),
                Err(error) => Err(self.engine.read_failed(error)),
            })
            .collect()
    }

    pub(crate) fn exists(&self, family: Family, key: &[u8]) -> Result<bool> {
        let handle = self.engine.family(family);
        let value = self
            .engine
            .db
            .get_pinned_cf_opt(handle, key, &self.options)
            .map_err(|error| self.engine.read_failed(error))?;
        Ok(value.is_some())
    }

    pub(crate) fn scan(
        &self,
        family: Family,
        start: &[u8],
        end: Option<&[u8]>,
        order: Order,
    ) -> Result<RocksCursor<'_>> {
        let mut options = options(self.snapshot.as_ref());
        options.fill_cache(self.fills_cache);
        // RocksDB clamps a seek to these bounds and stops at them.
        options.set_iterate_lower_bound(start);
        if let Some(end) = end {
            options.set_iterate_upper_bound(end);
        }
        let handle = self.engine.family(family);
        let mut cursor = RocksCursor {
            engine: self.engine,
            iterator: self.engine.db.raw_iterator_cf_opt(handle, options),
            order,
        };
        match order {
            Order::Forward => cursor.iterator.seek_to_first(),
            Order::Reverse => cursor.iterator.seek_to_last(),
        }
        cursor.checked()?;
        Ok(cursor)
    }
}

fn options(snapshot: Option<&Snapshot<'_>>) -> ReadOptions {
    let mut options = ReadOptions::default();
    if let Some(snapshot) = snapshot {
        options.set_snapshot(snapshot);
    }
    options
}

/// A cursor over one column family.
pub(crate) struct RocksCursor<'a> {
    engine: &'a RocksEngine,
    iterator: DBRawIterator<'a>,
    order: Order,
}

impl RocksCursor<'_> {
    pub(crate) fn entry(&self) -> Option<(&[u8], &[u8])> {
        self.iterator.item()
    }

    pub(crate) fn advance(&mut self) -> Result<()> {
        if !self.iterator.valid() {
            return Ok(());
        }
        match self.order {
            Order::Forward => self.iterator.next(),
            Order::Reverse => self.iterator.prev(),
        }
        self.checked()
    }

    pub(crate) fn seek(&mut self, key: &[u8]) -> Result<()> {
        match self.order {
            Order::Forward => self.iterator.seek(key),
            Order::Reverse => self.iterator.seek_for_prev(key),
        }
        self.checked()
    }

    /// An iterator that hits a bad block merely becomes invalid. Without this check, a scan of corrupt data would just
    /// end early.
    fn checked(&self) -> Result<()> {
        if self.iterator.valid() {
            return Ok(());
        }
        self.iterator
            .status()
            .map_err(|error| self.engine.read_failed(error))
    }
}

#[cfg(test)]
mod tests;
