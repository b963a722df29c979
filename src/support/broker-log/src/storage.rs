//! What a broker needs from its storage.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use host::identity::IdentityFile;

use crate::batch::Header;
use crate::{CompactionMarks, ProducerTable, ShardId};

/// The bytes that a record takes besides its value.
pub const HEADER_BYTES: usize = 24;
/// The error text for a [`Log`] that returns no record at an offset within its extent.
pub const NO_RECORD: &str = "a read returned no record";
/// The file that holds the broker epoch of the last run, if that run closed its log.
const CLEAN_SHUTDOWN_FILE: &str = "stopped";
const EPOCH_DIGITS_MAX: usize = 20;

/// An entry of a shard's log. A [`Log`] must return each record exactly as it was appended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// The leader epoch in which the record was appended. Replicas compare epochs to find where their logs diverge.
    pub epoch: u64,
    /// When the leader appended the record, in Unix milliseconds.
    pub time_ms: u64,
    /// The value that was passed to `Broker::append`, or an encoded batch.
    pub value: Bytes,
    /// Whether the value encodes a whole batch. Only a log that [keeps batches](Log::keeps_batches) sees such a record.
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

    /// How many offsets the record takes: one, unless it is a batch.
    pub fn span(&self) -> u64 {
        self.header().map_or(1, |header| header.span.into())
    }

    /// The time by which [`Log::seek`] finds the record. For a batch, that is its timestamp, if it has one.
    pub fn lookup_ms(&self) -> u64 {
        self.header().map_or(self.time_ms, Header::lookup_ms)
    }

    #[doc(hidden)]
    pub fn header(&self) -> Option<Header> {
        self.is_batch.then(|| Header::decode(&self.value))?
    }

    #[doc(hidden)]
    pub fn bytes(&self) -> u64 {
        (HEADER_BYTES + self.value.len()) as u64
    }
}

/// The bytes that `records` take in a log.
pub fn bytes_of(records: &[Record]) -> u64 {
    records.iter().map(Record::bytes).sum()
}

/// Pairs each of the consecutive `records` with its offsets. `offset` is any offset of the first record.
pub fn numbered(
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

/// The offset after the consecutive `records`, the first of which contains `offset`.
pub fn end_of(offset: u64, records: &[Record]) -> u64 {
    numbered(offset, records)
        .last()
        .map_or(offset, |(offsets, _)| offsets.end)
}

/// The offsets and the size of one shard in a [`Log`]. The default is an empty log at offset 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Extent {
    /// The offsets from the first record up to the one that is appended next.
    pub offsets: Range<u64>,
    /// About how much space the records take.
    pub bytes: u64,
    /// The cause, if some records are known to be unreadable. The broker checks this field when it starts.
    pub damage: Option<String>,
}

impl Extent {
    /// The extent of a log without corrupt records.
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
    /// The records from this offset on must stay, regardless of the other fields.
    pub keep_from: u64,
    /// Records with a time before this one have expired. 0 if there is no limit on their age.
    pub oldest_ms: u64,
    /// A record has expired if the newer records take at least this many bytes. `u64::MAX` if there is no such limit.
    pub bytes_max: u64,
    /// A time after this one lies in the future, and so is wrong. A record with such a time has expired if a later
    /// record has.
    pub newest_ms: u64,
}

impl Retention {
    /// A time after every real time that is still positive for a log that stores times with a sign.
    #[doc(hidden)]
    pub const END_OF_TIME_MS: u64 = i64::MAX as u64;

    /// A retention that expires the records before `keep_from` that are older than `oldest_ms`.
    #[doc(hidden)]
    pub fn older_than(oldest_ms: u64, keep_from: u64) -> Retention {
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
/// One thread calls the log, and all shards wait while a call blocks. A shard that the log does not have counts as
/// empty at offset 0.
///
/// * A change is visible at once, and durable after the next sync. A crash may undo each shard's latest unsynced
///   changes, but not an earlier one alone.
/// * A change that fails has no effect. Its replica is reported as failing until an `append` without records succeeds.
/// * A read of corrupt data fails with [`ErrorKind::InvalidData`]. The replica is then [repaired](Log::repair), or
///   else copied anew from another broker.
/// * A shard number with the highest bit set names an [auxiliary log](Log::keeps_auxiliary_logs).
pub trait Log: Send + 'static {
    /// The shards that the log has.
    fn shards(&self) -> Vec<ShardId>;

    /// The offsets and the size of a shard. This method is called often, so serve it from memory.
    fn extent(&self, shard: ShardId) -> Extent;

    /// Reads at least the record at `offset`, which exists, and the following ones until they have about `bytes`.
    fn read(&mut self, shard: ShardId, offset: u64, bytes: usize) -> io::Result<Vec<Record>>;

    /// Appends records to the end of a shard. The records are not committed yet.
    fn append(&mut self, shard: ShardId, records: &[Record]) -> io::Result<()>;

    /// Removes the records from `end` on, which is within the shard's offsets.
    fn truncate(&mut self, shard: ShardId, end: u64) -> io::Result<()>;

    /// Removes all records of a shard, so that its next record gets the offset `start`. With 0, the shard is deleted.
    fn reset(&mut self, shard: ShardId, start: u64) -> io::Result<()>;

    /// Makes all changes so far durable, and also what was found when the log was opened. A failed sync is retried. The
    /// retry must not succeed unless the changes before the failure are durable too, which a repeated `fsync` does not
    /// prove.
    fn sync(&mut self) -> io::Result<()>;

    /// Like [`Log::sync`], but leaves the waiting to a job, during which the other methods are called. One job runs at
    /// a time.
    fn start_sync(&mut self) -> SyncJob {
        let result = self.sync();
        Box::new(|| result)
    }

    /// Whether the log's background work keeps up with its appends. While it does not, the broker neither admits nor
    /// receives records, and commits those that it has. This method is called often, so serve it from memory.
    fn has_room(&self) -> bool {
        true
    }

    /// Like [`Log::read`], as a job, if the records are not in memory. Jobs run concurrently with each other and with
    /// the other methods, or are dropped. If a job fails, as it may when its records were deleted meanwhile, `read` is
    /// called. That call should return what the job has found, or [`ErrorKind::WouldBlock`] to have a new job started,
    /// since all shards would wait for the bad block again.
    fn start_read(&mut self, _shard: ShardId, _offset: u64, _bytes: usize) -> Option<ReadJob> {
        None
    }

    /// Like [`Log::start_read`], but bypasses any cache, for the background search for corrupt records. `None` ends the
    /// search in this shard.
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

    /// Notifies the log that the records below `end` are committed, before any of them is acknowledged. Apply them to a
    /// state of your own here. After a restart, `end` begins anew. Only a `reset`, or a `truncate` after an unclean
    /// election, removes committed records.
    fn commit(&mut self, _shard: ShardId, _end: u64) {}

    /// The `end` of a recent [`Log::commit`], if the log stores that with its syncs. A `truncate` or `reset` must lower
    /// it. After a restart, the records below it can be read and expired even while too few replicas are in sync.
    fn stored_commit(&self, _shard: ShardId) -> u64 {
        0
    }

    /// The ranges of a shard that are known to be unreadable, in order, if the log can [repair](Log::repair) them.
    /// [`Log::epoch_at`] must still work within these ranges. This method is called often, so serve it from memory.
    fn damaged_ranges(&self, _shard: ShardId) -> Vec<Range<u64>> {
        Vec::new()
    }

    /// Durably replaces the first records of the [corrupt range](Log::damaged_ranges) that begins at `offset` with
    /// another replica's records. If the repair fails for another reason than a full disk, the replica is copied anew.
    fn repair(&mut self, _shard: ShardId, _offset: u64, _records: &[Record]) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    /// Like [`Log::repair`], as a job that runs like those of [`Log::start_read`]. With `None`, `repair` is called.
    fn start_repair(
        &mut self,
        _shard: ShardId,
        _offset: u64,
        _records: &[Record],
    ) -> Option<SyncJob> {
        None
    }

    /// Notifies the log that a job of [`Log::start_repair`] or [`Log::start_scrub`] may have ended, so that it can
    /// bring its [corrupt ranges](Log::damaged_ranges) up to date.
    fn finish_jobs(&mut self) {}

    /// May delete the first records of a shard, as far as they have expired. Called every second if its group has a
    /// retention. To match the leader's first offset, it is also called with an `oldest_ms` in the far future.
    fn expire(&mut self, _shard: ShardId, _retention: Retention) -> io::Result<()> {
        Ok(())
    }

    /// The time of a shard's last record, or the highest time of its last few. It is called only for a shard with
    /// records.
    fn last_time_ms(&mut self, shard: ShardId) -> io::Result<u64> {
        let last = self.read(shard, self.extent(shard).offsets.end - 1, 1)?;
        Ok(last.first().map_or(0, |record| record.time_ms))
    }

    /// The offset at which a lookup by time continues to read: as far after `from` as the log knows from memory that no
    /// record has a [`Record::lookup_ms`] of at least `time_ms`. With `None`, lookups are rejected.
    fn seek(&mut self, _shard: ShardId, _from: u64, _time_ms: u64) -> Option<u64> {
        None
    }

    /// Whether the log supports batches. Such a log stores [`Record::is_batch`], gives each record its [`Record::span`]
    /// of offsets, reads a record at any of them, and implements [`Log::stored_commit`], [`Log::expire`],
    /// [`Log::producers`] and [`Log::reset_with`]. On any other log, batches and state machines are rejected.
    fn keeps_batches(&self) -> bool {
        false
    }

    /// Whether the log stores all 32 bits of a shard's number. With the highest bit set, the number names an *auxiliary
    /// log* that the library keeps beside a shard's own: a temporary copy for a state machine, or an empty log whose
    /// start marks a deletion. Store and [list](Log::shards) it like any other.
    ///
    /// Return `true` if you use state machines or `Broker::delete_before`, so that
    /// [`conformance::check`](crate::conformance::check) tests such numbers. Any other log sees one only if it lists
    /// that number, if the shard has a state machine, or after a `delete_before` for the shard on any broker.
    fn keeps_auxiliary_logs(&self) -> bool {
        false
    }

    /// The table of producers of a shard that has had a batch since its last `reset`. Pass every append, repair,
    /// commit and truncation to the table, and store it so that it outlasts restarts and expired records. This method
    /// is called often, so serve it from memory.
    fn producers(&self, _shard: ShardId) -> Option<Arc<ProducerTable>> {
        None
    }

    /// Like [`Log::reset`] with a `start` above 0, and sets the shard's table of producers in the same change.
    fn reset_with(
        &mut self,
        _shard: ShardId,
        _start: u64,
        _producers: ProducerTable,
    ) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    /// The marks of a shard's last [`Log::set_compaction`] since its last `reset`, or else the default ones. `None`
    /// says that the log supports no compaction. One that does also [keeps batches](Log::keeps_batches), and implements
    /// [`Log::set_compaction`], [`Log::start_rewrite`] and [`Log::finish_rewrite`]. Serve this method from memory.
    fn compaction(&self, _shard: ShardId) -> Option<CompactionMarks> {
        None
    }

    /// Stores a shard's marks, even if it has no records, and replaces its table of producers in the same change if
    /// one is given.
    fn set_compaction(
        &mut self,
        _shard: ShardId,
        _marks: CompactionMarks,
        _producers: Option<ProducerTable>,
    ) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    /// The last records of a shard whose times are at least `oldest_ms`, as far as they take at most `bytes_max`. Some
    /// older ones may be among them. It is called every second for a compacted shard with a least lag, so serve it from
    /// memory. With `None`, the age of a record counts from the broker's start at the earliest.
    fn recent(&mut self, _shard: ShardId, _oldest_ms: u64, _bytes_max: u64) -> Option<Extent> {
        None
    }

    /// The offset up to which [`Log::start_rewrite`] would not be put off now. If that is below `end`, the log gets
    /// ready for rewrites up to there, and the broker cleans other shards and calls again. This method is called often,
    /// so serve it from memory.
    fn rewritable_end(&mut self, _shard: ShardId, _end: u64) -> u64 {
        u64::MAX
    }

    /// Whether the log needs a sync although nothing has changed, as to get [ready](Log::rewritable_end) for rewrites.
    /// A broker with a compactor calls this often, so serve it from memory.
    fn wants_sync(&mut self) -> bool {
        false
    }

    /// Prepares to replace the committed records from `offset` on with `records`, which take the same offsets in the
    /// same epochs. Nothing visible changes yet, and what an earlier call has prepared for the shard is void.
    ///
    /// The job does the slow part, and runs like those of [`Log::start_read`]. After [`ErrorKind::WouldBlock`], the
    /// broker syncs the log and calls again. The range begins and ends between two records, except in a
    /// [corrupt range](Log::damaged_ranges), whose rest stays corrupt.
    fn start_rewrite(
        &mut self,
        _shard: ShardId,
        _offset: u64,
        _records: Arc<[Record]>,
    ) -> io::Result<SyncJob> {
        Err(ErrorKind::Unsupported.into())
    }

    /// Puts the records of the shard's last [`Log::start_rewrite`] in place, as one change that leaves the table of
    /// producers as it is. It is called only if the job has succeeded, and the shard was neither truncated nor reset
    /// since. Records that have expired meanwhile stay expired.
    fn finish_rewrite(&mut self, _shard: ShardId) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }
}

/// The error with which a [`Log`] reports corrupt data.
pub fn corrupt(cause: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, cause.into())
}

/// Whether an error says that the disk or a quota is full.
pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

/// A broker's data directory, locked against other processes. The names `placement-identity*` and `stopped` are taken.
#[derive(Clone, Debug)]
pub struct Directory {
    path: PathBuf,
    #[doc(hidden)]
    pub identity: Arc<IdentityFile>,
}

impl Directory {
    /// Opens a directory, and creates it if necessary. `Broker::start` does that itself.
    ///
    /// # Errors
    /// If the directory cannot be created or read, or if another process has locked it.
    pub fn open(path: impl Into<PathBuf>) -> io::Result<Directory> {
        let path = std::path::absolute(path.into())?;
        let missing = path
            .ancestors()
            .take_while(|ancestor| !ancestor.exists())
            .count();
        crate::private::create_directory(&path)?;
        path.ancestors()
            .skip(1)
            .take(missing)
            .try_for_each(sync_path)?;
        let identity = Arc::new(IdentityFile::open(&path).map_err(io::Error::other)?);
        Ok(Directory { path, identity })
    }

    /// The absolute path of the directory.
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
    #[doc(hidden)]
    pub fn clean_shutdown(&self) -> u64 {
        fs::read_to_string(self.path.join(CLEAN_SHUTDOWN_FILE))
            .unwrap_or_default()
            .trim()
            .parse()
            .unwrap_or(0)
    }

    /// Marks the run with the broker `epoch` as cleanly shut down, or removes the mark with 0. The file is overwritten
    /// in place, which works on a full disk.
    #[doc(hidden)]
    pub fn set_clean_shutdown(&self, epoch: u64) -> io::Result<()> {
        let write = || {
            let mut file = crate::private::options().open(self.path.join(CLEAN_SHUTDOWN_FILE))?;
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

/// Makes a file durable, or the entries of a directory.
pub fn sync_path(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
