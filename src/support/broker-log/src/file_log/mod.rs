//! The included [`Log`]: one write-ahead log for all shards, so that they share each sync, and segment files for each
//! shard, so that retention can delete them.
//!
//! ```text
//! logs/
//!   manifest             the segments and the producers of every shard, as of the last checkpoint
//!   manifest-0 or -1     the older segments, if the manifest is split
//!   wal-0, wal-1         the changes since then
//!   synced               how far those are known to be durable
//!   GROUP-SHARD-N.log    a segment
//!   GROUP-SHARD-N.index  where some of its records begin
//! ```
//!
//! New records stay in memory until a checkpoint has appended them to their segments, in the background. Large batches
//! can be [written once](write_once) instead. Only a repair changes bytes that the manifest covers, so recovery needs
//! only the manifest and the write-ahead log. Compaction [rewrites](rewrite) segments into new files.
//! No segment stays open.

mod admission;
mod checkpoint;
mod chunk;
mod damage;
mod deleter;
mod disk;
mod examine;
mod filler;
mod gaps;
mod index;
mod manifest;
mod recovery;
mod rewrite;
mod schedule;
mod sectors;
mod segment;
mod shard;
mod space;
mod split;
mod stand_ins;
#[cfg(test)]
mod tests;
mod wal;
mod window;
mod write_once;

use std::collections::{HashMap, HashSet};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;

use parking_lot::{Mutex, RwLock};
use tokio::time::Instant;

use crate::storage::bytes_of;
use crate::{
    CompactionMarks, Directory, Extent, Log, ProducerTable, ReadJob, Record, Retention, ShardId,
    SyncJob,
};
use checkpoint::Running;
use damage::Findings;
use deleter::Deleter;
use manifest::Manifest;
use rewrite::Draft;
use segment::{Cache, Reader, SegmentFile};
use shard::ShardLog;
use space::Gauge;
pub use split::SplitManifest;
use split::Splitter;
use wal::{Change, Garbage, Wal};
use write_once::LargeBatches;
pub use write_once::WriteOnce;

const SUBDIRECTORY: &str = "logs";
/// A checkpoint begins when the write-ahead log and the batches that it points to have this size, plus as much again
/// for every thousand shards. That bounds what is lost with the write-ahead log.
const CHECKPOINT_BYTES: u64 = 8 << 20;
/// A value up to this size is copied, because it would keep its whole network buffer in memory until the checkpoint.
const COPIED_BYTES_MAX: usize = 64 << 10;

type Shards = HashMap<ShardId, ShardLog>;

/// A [`Log`] in files, with checksums. It survives a torn write, deletes expired segments, and refuses appends shortly
/// before the disk is full.
pub struct FileLog {
    path: PathBuf,
    shards: Shards,
    wal: Wal,
    /// `None` unless the log writes large batches once.
    large: Option<LargeBatches>,
    /// The shards whose commit offset has changed since the last sync began.
    unstored_commits: HashSet<ShardId>,
    reader: Reader,
    findings: Findings,
    space: Gauge,
    deleter: Deleter,
    splitter: Splitter,
    checkpoint: Option<Running>,
    /// A rewrite needs a checkpoint, however little was appended.
    is_checkpoint_wanted: bool,
    /// No checkpoint that only rewrites need begins before this time.
    rest_end: Option<Instant>,
    /// The rewrite that each shard has started last, until that is finished or void.
    drafts: HashMap<ShardId, Arc<Mutex<Draft>>>,
    /// A rewrite holds this lock for each write, because the next start assigns the numbers of its files again.
    is_closed: Arc<RwLock<bool>>,
    /// Whether a shard was compacted at the last checkpoint, or has been since.
    has_compacted: bool,
    /// The shards whose segments the last checkpoint has failed to write, until those are ended.
    failed_shards: HashSet<ShardId>,
    /// The files that the last checkpoint has written in their place.
    stand_ins: Vec<SegmentFile>,
    /// The size of the write-ahead log when the last sync began, in multiples of the size of a checkpoint.
    backlog: f64,
    /// When the records of the last checkpoint leave the memory.
    release: Option<Instant>,
    /// Why the last attempt at the checkpoint failed.
    checkpoint_failure: Option<String>,
    /// The value of [`CHECKPOINT_BYTES`], which tests lower.
    checkpoint_bytes: u64,
    /// The size of the tables of producers in the last checkpoint. It is added to the size at which a checkpoint
    /// begins, so that large tables are written less often.
    producers_bytes: u64,
    /// The highest segment number that has been assigned.
    last_segment: u64,
    /// Bytes that can be appended before the free space is checked.
    unchecked_bytes: u64,
    /// The size of the last append that did not fit. An append without records succeeds only once that much fits.
    refused_bytes: u64,
}

impl FileLog {
    /// Opens or creates the log in the subdirectory `logs`, with [`WriteOnce::Always`] and [`SplitManifest::Always`].
    ///
    /// The call blocks while it replays the write-ahead log, and [reports](Directory::report_loss) a loss itself.
    ///
    /// # Errors
    /// If the log's files cannot be read or written, or if an existing log has no intact manifest.
    pub fn open(directory: &Directory) -> io::Result<FileLog> {
        FileLog::opener(WriteOnce::Always)(directory)
    }

    /// A function like [`FileLog::open`], with a choice of whether large batches are written once. That halves the
    /// bytes which they write to the disk.
    pub fn opener(mode: WriteOnce) -> impl Fn(&Directory) -> io::Result<FileLog> + Copy {
        FileLog::opener_with(mode, SplitManifest::Always)
    }

    /// Like [`FileLog::opener`], with a choice of whether a large manifest is split. Without that, every 8 MiB of
    /// appends also write about 75 bytes for each stored segment.
    pub fn opener_with(
        write_once: WriteOnce,
        split: SplitManifest,
    ) -> impl Fn(&Directory) -> io::Result<FileLog> + Copy {
        move |directory| recovery::open(directory, write_once, split)
    }

    fn new(
        path: PathBuf,
        shards: Shards,
        wal: Wal,
        splitter: Splitter,
        manifest: &Manifest,
    ) -> FileLog {
        FileLog {
            deleter: wal.deleter(),
            splitter,
            is_checkpoint_wanted: false,
            rest_end: None,
            drafts: HashMap::new(),
            is_closed: Arc::default(),
            has_compacted: has_compacted(&shards),
            failed_shards: HashSet::new(),
            stand_ins: Vec::new(),
            space: Gauge::new(&path),
            findings: Findings::default(),
            path,
            shards,
            wal,
            large: manifest.writes_once.then(LargeBatches::new),
            unstored_commits: HashSet::new(),
            reader: Reader::default(),
            checkpoint: None,
            backlog: 0.0,
            release: None,
            checkpoint_failure: None,
            checkpoint_bytes: CHECKPOINT_BYTES,
            producers_bytes: 0,
            last_segment: manifest.last_segment,
            unchecked_bytes: 0,
            refused_bytes: 0,
        }
    }

    /// Adds a change to the write-ahead log and applies it in memory. The segments that it drops are deleted after the
    /// next sync.
    fn change(&mut self, id: ShardId, change: Change) {
        let anchor = || {
            self.shards
                .get(&id)
                .map(ShardLog::anchor)
                .unwrap_or_default()
        };
        self.wal.anchors.entry(id).or_insert_with(anchor);
        if matches!(change, Change::Truncate(_) | Change::Reset(_)) {
            self.drafts.remove(&id);
        }
        self.wal.push(id, change.clone());
        apply(&mut self.shards, id, change, &mut self.wal.garbage);
    }
}

fn has_compacted(shards: &Shards) -> bool {
    shards.values().any(|shard| shard.marks.if_set().is_some())
}

/// Applies a change to a shard in memory, and adds the segments that the shard has dropped to `garbage`.
fn apply(shards: &mut Shards, id: ShardId, change: Change, garbage: &mut Garbage) {
    let garbage = garbage.of(&change);
    let shard = shards.entry(id).or_insert_with(|| ShardLog::empty(id, 0));
    let dropped = match change {
        Change::Append(record) => return shard.push(record),
        Change::Producers(producers) => {
            shard.producers = Some(producers);
            Vec::new()
        }
        Change::Pointer(pointer) => shard.adopt(pointer.segment),
        Change::Marks(marks) => {
            shard.marks = *marks;
            Vec::new()
        }
        Change::Replace(replacement) => shard.replace(replacement.segments),
        Change::Truncate(end) => shard.truncate(end),
        Change::Trim(start) => shard.trim(start),
        Change::Reset(start) => std::mem::replace(shard, ShardLog::empty(id, start))
            .segments
            .remove_from(0),
    };
    if shard.end == 0 && shard.marks.if_set().is_none() {
        shards.remove(&id);
    }
    garbage.extend(dropped.iter().map(|segment| segment.file(id)));
}

impl Log for FileLog {
    fn shards(&self) -> Vec<ShardId> {
        self.shards.keys().copied().collect()
    }

    fn extent(&self, shard: ShardId) -> Extent {
        self.shards
            .get(&shard)
            .map(|log| log.extent(&self.path))
            .unwrap_or_default()
    }

    fn read(&mut self, shard: ShardId, offset: u64, bytes: usize) -> io::Result<Vec<Record>> {
        let log = holding(&mut self.shards, shard, offset)?;
        if offset >= log.memory_start() {
            return Ok(log.read_memory(offset, bytes as u64));
        }
        self.take_findings();
        self.read_segment(shard, offset, bytes)
    }

    fn start_read(&mut self, shard: ShardId, offset: u64, bytes: usize) -> Option<ReadJob> {
        self.start_job(shard, offset, bytes, Cache::Use)
    }

    fn start_scrub(&mut self, shard: ShardId, offset: u64, bytes: usize) -> Option<ReadJob> {
        // The only durable copy of a batch that was written once must be scrubbed, even if no newer one displaces it.
        if self.large.is_some()
            && let Some(log) = self
                .shards
                .get_mut(&shard)
                .filter(|log| offset >= log.memory_start())
        {
            log.release_memory();
        }
        self.start_job(shard, offset, bytes, Cache::Bypass)
    }

    fn damaged_ranges(&self, shard: ShardId) -> Vec<Range<u64>> {
        let log = self.shards.get(&shard);
        log.into_iter()
            .flat_map(ShardLog::corrupt_offsets)
            .collect()
    }

    fn repair(&mut self, shard: ShardId, offset: u64, records: &[Record]) -> io::Result<()> {
        let result = self.repair_job(shard, offset, records)?();
        self.take_findings();
        result
    }

    fn start_repair(&mut self, shard: ShardId, offset: u64, records: &[Record]) -> Option<SyncJob> {
        self.repair_job(shard, offset, records).ok()
    }

    fn finish_jobs(&mut self) {
        self.take_findings();
    }

    fn commit(&mut self, shard: ShardId, end: u64) {
        if let Some(log) = self
            .shards
            .get_mut(&shard)
            .filter(|log| log.committed < end)
        {
            log.commit(end.min(log.end));
            self.unstored_commits.insert(shard);
        }
    }

    fn stored_commit(&self, shard: ShardId) -> u64 {
        self.shards.get(&shard).map_or(0, |log| log.committed)
    }

    fn append(&mut self, shard: ShardId, records: &[Record]) -> io::Result<()> {
        self.admit(bytes_of(records))?;
        for record in records {
            let mut record = record.clone();
            if record.value.len() <= COPIED_BYTES_MAX {
                record.value = record.value.to_vec().into();
            }
            self.change(shard, Change::Append(record));
        }
        Ok(())
    }

    fn truncate(&mut self, shard: ShardId, end: u64) -> io::Result<()> {
        if end != self.extent(shard).offsets.end {
            holding(&mut self.shards, shard, end)?;
            self.change(shard, Change::Truncate(end));
        }
        Ok(())
    }

    fn reset(&mut self, shard: ShardId, start: u64) -> io::Result<()> {
        self.change(shard, Change::Reset(start));
        Ok(())
    }

    fn keeps_batches(&self) -> bool {
        true
    }

    fn keeps_auxiliary_logs(&self) -> bool {
        true
    }

    fn producers(&self, shard: ShardId) -> Option<Arc<ProducerTable>> {
        self.shards.get(&shard)?.producers.clone()
    }

    fn reset_with(
        &mut self,
        shard: ShardId,
        start: u64,
        producers: ProducerTable,
    ) -> io::Result<()> {
        self.change(shard, Change::Reset(start));
        self.change(shard, Change::Producers(producers.into()));
        Ok(())
    }

    fn compaction(&self, shard: ShardId) -> Option<CompactionMarks> {
        let log = self.shards.get(&shard);
        Some(log.map(|log| log.marks).unwrap_or_default())
    }

    fn set_compaction(
        &mut self,
        shard: ShardId,
        marks: CompactionMarks,
        producers: Option<ProducerTable>,
    ) -> io::Result<()> {
        self.has_compacted = true;
        self.change(shard, Change::Marks(marks.into()));
        if let Some(producers) = producers {
            self.change(shard, Change::Producers(producers.into()));
        }
        Ok(())
    }

    fn recent(&mut self, shard: ShardId, oldest_ms: u64, bytes_max: u64) -> Option<Extent> {
        let log = self.shards.get_mut(&shard);
        Some(log.map_or_else(Extent::default, |log| log.recent(oldest_ms, bytes_max)))
    }

    fn rewritable_end(&mut self, shard: ShardId, end: u64) -> u64 {
        self.poll_checkpoint();
        let log = self.shards.get_mut(&shard);
        let settled_end = log.map_or(u64::MAX, |log| log.settle_before(end));
        self.is_checkpoint_wanted |= settled_end < end && self.checkpoint.is_none();
        settled_end
    }

    fn wants_sync(&mut self) -> bool {
        if !self.is_checkpoint_wanted {
            return false;
        }
        self.poll_checkpoint();
        self.checkpoint.is_none() && self.needs_checkpoint_for_rewrites()
    }

    fn start_rewrite(
        &mut self,
        shard: ShardId,
        offset: u64,
        records: Arc<[Record]>,
    ) -> io::Result<SyncJob> {
        self.rewrite_job(shard, offset, records)
    }

    fn finish_rewrite(&mut self, shard: ShardId) -> io::Result<()> {
        self.list_draft(shard)
    }

    fn last_time_ms(&mut self, shard: ShardId) -> io::Result<u64> {
        Ok(self.shards.get(&shard).map_or(0, ShardLog::last_time_ms))
    }

    fn seek(&mut self, shard: ShardId, from: u64, time_ms: u64) -> Option<u64> {
        let log = self.shards.get(&shard);
        Some(from.max(log.map_or(0, |log| log.seek(&self.reader, from, time_ms))))
    }

    fn sync(&mut self) -> io::Result<()> {
        self.start_sync()()
    }

    fn start_sync(&mut self) -> SyncJob {
        self.poll_checkpoint();
        self.take_findings();
        self.end_failed_segments();
        self.wal.measure();
        self.plan_large_writes();
        self.backlog = self.wal.bytes() as f64 / self.checkpoint_size() as f64;
        let brake = self.sync_brake();
        let written_once = self
            .large
            .as_ref()
            .map_or(0, |large| large.since_checkpoint);
        // The records of stand-ins stay in memory until another checkpoint has written them.
        let is_due = self.wal.bytes() + written_once >= self.checkpoint_size()
            || !self.stand_ins.is_empty()
            || self.needs_checkpoint_for_rewrites();
        let begins_checkpoint = self.checkpoint.is_none() && is_due && self.wal.is_written();
        let changed = self.unstored_commits.drain();
        self.wal
            .push_notes(changed.filter_map(|id| Some((id, self.shards.get(&id)?.committed))));
        // The checkpoint waits for the large batches of this sync, which it would otherwise write again.
        let (opener, gate) = (begins_checkpoint && self.wal.has_large_writes())
            .then(|| sync_channel(0))
            .unzip();
        let job = self.wal.seal_batch(begins_checkpoint);
        if begins_checkpoint {
            self.backlog = 0.0;
            self.checkpoint = Some(Running::start_after(self.plan_checkpoint().into(), gate));
        }
        Box::new(move || {
            let _opener = opener;
            brake.inspect(|(checkpoint, part)| checkpoint.wait_for(*part));
            job()
        })
    }

    fn has_room(&self) -> bool {
        self.is_checkpoint_on_time()
    }

    fn epoch_at(&mut self, shard: ShardId, offset: u64) -> io::Result<u64> {
        Ok(holding(&mut self.shards, shard, offset)?.epoch_at(offset))
    }

    fn expire(&mut self, shard: ShardId, retention: Retention) -> io::Result<()> {
        if let Some(start) = self
            .shards
            .get_mut(&shard)
            .and_then(|log| log.expired_until(retention))
        {
            self.change(shard, Change::Trim(start));
        }
        Ok(())
    }
}

/// The log of shard `id`, or an error unless it has a record at `offset`.
fn holding(shards: &mut Shards, id: ShardId, offset: u64) -> io::Result<&mut ShardLog> {
    let found = shards
        .get_mut(&id)
        .filter(|shard| (shard.start..shard.end).contains(&offset));
    found.ok_or_else(|| {
        io::Error::new(
            ErrorKind::InvalidInput,
            format!("there is no record at offset {offset}"),
        )
    })
}

impl Drop for FileLog {
    /// Waits for the running checkpoint, rewrite and unlink, which must not outlive the lock on the directory.
    fn drop(&mut self) {
        *self.is_closed.write() = true;
        self.deleter.close();
        self.checkpoint.take().map(Running::join);
    }
}
