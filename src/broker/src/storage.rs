//! What a broker needs from its storage.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use placement_client::broker::DataDirectory;

use crate::batch::Header;
use crate::{ProducerTable, ShardId};

/// What a record takes besides its value.
pub(crate) const HEADER_BYTES: usize = 24;
/// The error for a [`Log`] that returns nothing at an offset that it has.
pub(crate) const NO_RECORD: &str = "a read returned no record";
/// Holds the broker epoch of the last run, if that run closed its log.
const CLEAN_SHUTDOWN_FILE: &str = "stopped";
const EPOCH_DIGITS_MAX: usize = 20;

/// An entry of a shard's log. A [`Log`] must return it exactly as it got it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// The leader epoch in which it was appended, by which replicas find where they diverge.
    pub epoch: u64,
    /// When the leader appended it, in Unix milliseconds.
    pub time_ms: u64,
    /// What was passed to [`Broker::append`](crate::Broker::append).
    pub value: Bytes,
    /// The value encodes a whole batch. Only a log that [keeps batches](Log::keeps_batches) sees such a record.
    pub is_batch: bool,
}

impl Record {
    /// A record that was read from storage.
    pub fn new(epoch: u64, time_ms: u64, value: impl Into<Bytes>) -> Record {
        Record {
            epoch,
            time_ms,
            value: value.into(),
            is_batch: false,
        }
    }

    /// Sets [`Record::is_batch`].
    #[must_use]
    pub fn batch(self, is_batch: bool) -> Record {
        Record { is_batch, ..self }
    }

    /// How many offsets it takes.
    pub fn span(&self) -> u64 {
        self.header().map_or(1, |header| header.span.into())
    }

    /// The time by which [`Log::seek`] finds it.
    pub fn lookup_ms(&self) -> u64 {
        self.header().map_or(self.time_ms, Header::lookup_ms)
    }

    pub(crate) fn header(&self) -> Option<Header> {
        self.is_batch.then(|| Header::decode(&self.value))?
    }

    pub(crate) fn bytes(&self) -> u64 {
        (HEADER_BYTES + self.value.len()) as u64
    }
}

pub(crate) fn bytes_of(records: &[Record]) -> u64 {
    records.iter().map(Record::bytes).sum()
}

/// Each record with its offsets, where the first one has `offset` among its own.
pub(crate) fn numbered(
    mut offset: u64,
    records: &[Record],
) -> impl Iterator<Item = (Range<u64>, &Record)> {
    records.iter().map(move |record| {
        let offsets = record
            .header()
            .map_or(offset..offset + 1, |header| header.offset..header.end());
        offset = offsets.end;
        (offsets, record)
    })
}

/// The offset after such records.
pub(crate) fn end_of(offset: u64, records: &[Record]) -> u64 {
    numbered(offset, records)
        .last()
        .map_or(offset, |(offsets, _)| offsets.end)
}

/// What a [`Log`] has of one shard. The default is an empty log at offset 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Extent {
    /// From the first record to the one that is appended next.
    pub offsets: Range<u64>,
    /// About how much space the records take.
    pub bytes: u64,
    /// Set if some of them are known to be unreadable. It counts when the broker starts.
    pub damage: Option<String>,
}

impl Extent {
    /// An undamaged log.
    pub fn new(offsets: Range<u64>, bytes: u64) -> Extent {
        Extent {
            offsets,
            bytes,
            damage: None,
        }
    }
}

/// Which records [`Log::expire`] may delete, by the group's setting `retention`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Retention {
    /// The records from this offset on must stay, whatever the other fields say.
    pub keep_from: u64,
    /// Records with an earlier time have expired. 0 if there is no limit on their age.
    pub oldest_ms: u64,
    /// Older records have expired if the newer ones take this much. `u64::MAX` if there is no such limit.
    pub bytes_max: u64,
    /// A later time lies in the future, and so is wrong. Such a record has expired if one after it has.
    pub newest_ms: u64,
}

impl Retention {
    /// After every real time, and still positive for a log that stores times with a sign.
    pub(crate) const END_OF_TIME_MS: u64 = i64::MAX as u64;

    /// The records before `keep_from` that are older than `oldest_ms`.
    pub(crate) fn older_than(oldest_ms: u64, keep_from: u64) -> Retention {
        Retention {
            keep_from,
            oldest_ms,
            bytes_max: u64::MAX,
            newest_ms: Retention::END_OF_TIME_MS,
        }
    }
}

/// The part of a sync that runs on another thread.
pub type SyncJob = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// A read that runs on another thread.
pub type ReadJob = Box<dyn FnOnce() -> io::Result<Vec<Record>> + Send>;

/// The logs of all shards of one broker. Test an implementation with [`conformance::check`](crate::conformance::check).
///
/// One thread calls it, and all shards wait while a call blocks. A shard that it does not have is empty at offset 0.
///
/// * A change is visible at once, and durable after the next sync. A crash may undo each shard's latest unsynced
///   changes, but not an earlier one alone.
/// * A change that fails has no effect. Its replica is reported as failing until an `append` without records succeeds.
/// * A read of corrupt data fails with [`ErrorKind::InvalidData`]. The replica is then [repaired](Log::repair), or
///   else copied anew from another broker.
pub trait Log: Send + 'static {
    /// The shards that it has.
    fn shards(&self) -> Vec<ShardId>;

    /// The offsets and the size of a shard. It is called often, so answer from memory.
    fn extent(&self, shard: ShardId) -> Extent;

    /// Reads at least the record at `offset`, which exists, and the following ones until they have about `bytes`.
    fn read(&mut self, shard: ShardId, offset: u64, bytes: usize) -> io::Result<Vec<Record>>;

    /// Adds records at the end. They are not committed yet.
    fn append(&mut self, shard: ShardId, records: &[Record]) -> io::Result<()>;

    /// Removes the records from `end` on, which is within the shard's offsets.
    fn truncate(&mut self, shard: ShardId, end: u64) -> io::Result<()>;

    /// Removes all records of a shard, whose next one gets the offset `start`. With 0, the shard is deleted.
    fn reset(&mut self, shard: ShardId, start: u64) -> io::Result<()>;

    /// Makes all changes so far durable, and also what was found when the log was opened. It is retried after a
    /// failure, and must not succeed unless the changes before that are durable too: a repeated `fsync` does not prove
    /// that.
    fn sync(&mut self) -> io::Result<()>;

    /// Like [`Log::sync`], but leaves the waiting to a job, during which the other methods are called. One job runs at
    /// a time.
    fn start_sync(&mut self) -> SyncJob {
        let result = self.sync();
        Box::new(|| result)
    }

    /// Like [`Log::read`], as a job, if the records are not in memory. Jobs run beside each other and beside the other
    /// methods, or are dropped. If one fails, as it may when its records were deleted meanwhile, `read` is called.
    fn start_read(&mut self, _shard: ShardId, _offset: u64, _bytes: usize) -> Option<ReadJob> {
        None
    }

    /// Like [`Log::start_read`], past any cache, for the search for damage in the background. `None` ends the shard.
    fn start_scrub(&mut self, _shard: ShardId, _offset: u64, _bytes: usize) -> Option<ReadJob> {
        None
    }

    /// The epoch of the record at `offset`, which exists.
    fn epoch_at(&mut self, shard: ShardId, offset: u64) -> io::Result<u64> {
        let records = self.read(shard, offset, 1)?;
        records
            .first()
            .map(|record| record.epoch)
            .ok_or_else(|| corrupt(NO_RECORD))
    }

    /// Says that the records below `end` are committed, before any of them is acknowledged. Apply them to a state of
    /// your own here. After a restart, `end` begins anew. Only a `reset`, or a `truncate` after an unclean election,
    /// takes such records back.
    fn commit(&mut self, _shard: ShardId, _end: u64) {}

    /// The `end` of a recent [`Log::commit`], if the log stores that with its syncs. A `truncate` or `reset` must lower
    /// it. After a restart, the records below it can be read and expired even while too few replicas are in sync.
    fn stored_commit(&self, _shard: ShardId) -> u64 {
        0
    }

    /// The ranges of a shard that are known to be unreadable, in order, if the log can [repair](Log::repair) them.
    /// [`Log::epoch_at`] must still work there. It is called often, so answer from memory.
    fn damaged_ranges(&self, _shard: ShardId) -> Vec<Range<u64>> {
        Vec::new()
    }

    /// Replaces the first records of the [damaged range](Log::damaged_ranges) that begins at `offset` with another
    /// replica's, durably. If it fails for another reason than a full disk, the replica is copied anew.
    fn repair(&mut self, _shard: ShardId, _offset: u64, _records: &[Record]) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    /// May delete the first records of a shard, as far as they have expired. Called every second if its group has a
    /// retention. To match the leader's first offset, it is also called with an `oldest_ms` in the far future.
    fn expire(&mut self, _shard: ShardId, _retention: Retention) -> io::Result<()> {
        Ok(())
    }

    /// The time of the last record of a shard that has one, or the highest of its last few.
    fn last_time_ms(&mut self, shard: ShardId) -> io::Result<u64> {
        let last = self.read(shard, self.extent(shard).offsets.end - 1, 1)?;
        Ok(last.first().map_or(0, |record| record.time_ms))
    }

    /// Where a lookup by time goes on reading: as far behind `from` as the log knows from memory that no record has a
    /// [`Record::lookup_ms`] of at least `time_ms`. With `None`, lookups are refused.
    fn seek(&mut self, _shard: ShardId, _from: u64, _time_ms: u64) -> Option<u64> {
        None
    }

    /// Whether it stores [`Record::is_batch`], gives each record its [`Record::span`] of offsets, reads it at any of
    /// them, and implements [`Log::stored_commit`], [`Log::expire`] and the next two methods. Without that, batches and
    /// state machines are refused.
    fn keeps_batches(&self) -> bool {
        false
    }

    /// The table of a shard that has had a batch since its last `reset`. Pass it every append, repair and truncation,
    /// and store it so that it outlasts restarts and expired records. It is called often, so answer from memory.
    fn producers(&self, _shard: ShardId) -> Option<Arc<ProducerTable>> {
        None
    }

    /// Like [`Log::reset`] with a `start` above 0, and sets the shard's table in the same change.
    fn reset_with(
        &mut self,
        _shard: ShardId,
        _start: u64,
        _producers: ProducerTable,
    ) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }
}

pub(crate) fn corrupt(cause: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, cause.into())
}

pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

/// A broker's data directory, locked against other processes. The names `placement-identity*` and `stopped` are taken.
#[derive(Clone, Debug)]
pub struct Directory {
    path: PathBuf,
    pub(crate) identity: DataDirectory,
}

impl Directory {
    /// Opens a directory, and creates it if necessary. [`Broker::start`](crate::Broker::start) does that itself.
    ///
    /// # Errors
    /// If it cannot be created or read, or if another process has locked it.
    pub fn open(path: impl Into<PathBuf>) -> io::Result<Directory> {
        let path = std::path::absolute(path.into())?;
        let missing = path
            .ancestors()
            .take_while(|ancestor| !ancestor.exists())
            .count();
        fs::create_dir_all(&path)?;
        path.ancestors()
            .skip(1)
            .take(missing)
            .try_for_each(sync_path)?;
        let identity = DataDirectory::open(&path).map_err(io::Error::other)?;
        Ok(Directory { path, identity })
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Records that synced changes may be missing, so that no replica leads before it has caught up. Call it while you
    /// open a log whose files are absent or corrupt, before you create or repair them.
    ///
    /// # Errors
    /// If the loss cannot be recorded. Do not open the log then.
    pub fn report_loss(&self) -> io::Result<()> {
        self.identity.mark_incomplete().map_err(io::Error::other)?;
        self.set_clean_shutdown(0)
    }

    /// The broker epoch of the last run if it shut down cleanly, and otherwise 0.
    pub(crate) fn clean_shutdown(&self) -> u64 {
        fs::read_to_string(self.path.join(CLEAN_SHUTDOWN_FILE))
            .unwrap_or_default()
            .trim()
            .parse()
            .unwrap_or(0)
    }

    /// Overwrites the file in place, which works on a full disk.
    pub(crate) fn set_clean_shutdown(&self, epoch: u64) -> io::Result<()> {
        let write = || {
            let mut file = File::options()
                .write(true)
                .create(true)
                .truncate(false)
                .open(self.path.join(CLEAN_SHUTDOWN_FILE))?;
            file.write_all(format!("{epoch:<EPOCH_DIGITS_MAX$}").as_bytes())?;
            file.sync_all()?;
            sync_path(&self.path)
        };
        let was_unmarked = self.clean_shutdown() == 0;
        match write() {
            // Without the mark, the last run counts as crashed, which is always safe.
            Err(error) if is_full(&error) && was_unmarked => Ok(()),
            result => result,
        }
    }
}

pub(crate) fn sync_path(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
