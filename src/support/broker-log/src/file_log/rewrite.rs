//! Replaces a range of a shard's records with their compacted form, or with a patch of another size.
//!
//! A job writes new segments in place of all that the range touches, and copies the records that those have beside the
//! range. One change in the write-ahead log then lists the new segments, and the old files go once that is synced. So a
//! crash leaves either all old segments or all new ones.

use std::fs;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};

use super::chunk::Chunk;
use super::deleter::Deleter;
use super::disk::sync_path;
use super::index;
use super::sectors::is_denied;
use super::segment::CORRUPT_EXTENSION;
use super::segment::{Segment, first_checksum, walk};
use super::shard::SegmentLimits;
use super::wal::Change;
use super::wal::format::Replacement;
use super::{FileLog, holding};
use crate::compaction::{clip_gaps, is_gap};
use crate::storage::{bytes_of, end_of, numbered};
use crate::{Record, ShardId, SyncJob};

/// How many segment numbers are reserved for the files of one rewrite.
const SEGMENTS_MAX: u64 = 1 << 10;
/// A new segment is synced after this many bytes, so that no commit's sync waits behind all of them.
const SYNC_BYTES: u64 = if cfg!(test) { 1_000 } else { 2 << 20 };

/// The files of a rewrite that no change lists yet. They are deleted with this value.
pub(super) struct Draft {
    shard: ShardId,
    deleter: Deleter,
    segments: Vec<Segment>,
    is_durable: bool,
}

impl Drop for Draft {
    fn drop(&mut self) {
        let files = self.segments.iter().map(|segment| segment.file(self.shard));
        self.deleter.enqueue(files);
    }
}

/// What a job needs of the log.
struct Job {
    directory: PathBuf,
    shard: ShardId,
    offsets: Range<u64>,
    /// The segment that has unexpired records before the range, if any.
    head: Option<Segment>,
    /// The segment that has records after the range, if any.
    tail: Option<Segment>,
    /// The files with unreadable records that only gaps replace.
    given_up: Vec<PathBuf>,
    limits: SegmentLimits,
    numbers: Range<u64>,
    draft: Arc<Mutex<Draft>>,
    is_log_closed: Arc<RwLock<bool>>,
    /// The segments that are complete.
    written: Vec<Segment>,
    /// The next segment, and its records.
    next: Option<(Segment, Vec<Record>)>,
}

impl Job {
    fn run(mut self, records: &[Record]) -> io::Result<()> {
        let Range { start, end } = self.offsets;
        // A wrong length may hide intact records, which an administrator can still extract.
        for path in &self.given_up {
            let _ = fs::hard_link(path, path.with_extension(CORRUPT_EXTENSION));
        }
        if let Some(head) = self.head.take() {
            self.copy(&head, head.start..start)?;
        }
        for (offsets, record) in numbered(start, records) {
            self.push(offsets, record.clone())?;
        }
        if let Some(tail) = self.tail.take() {
            // The next rewrite probably begins here, and then has nothing to copy before its range.
            self.end_segment()?;
            self.copy(&tail, end..tail.end)?;
        }
        self.end_segment()?;
        sync_path(&self.directory)?;
        let mut draft = self.draft.lock();
        (draft.segments, draft.is_durable) = (self.written, true);
        Ok(())
    }

    /// Copies some `offsets` of an old segment. Those that cannot be read become a segment without a file.
    fn copy(&mut self, old: &Segment, offsets: Range<u64>) -> io::Result<()> {
        let path = old.path(&self.directory, self.shard);
        // A file with unreadable records is kept for the administrator. A wrong length may hide intact ones.
        let kept = path.with_extension(CORRUPT_EXTENSION);
        if is_denied(&path) {
            fs::rename(&path, &kept)?;
        }
        for step in walk(&path, old.start..old.end, 0)? {
            let own = step.offsets.start.max(offsets.start)..step.offsets.end.min(offsets.end);
            match step.record {
                _ if own.is_empty() => {}
                Some(record) if own == step.offsets || is_gap(&record) => {
                    let mut clipped = [record];
                    clip_gaps(&mut clipped, own.clone());
                    let [record] = clipped;
                    self.push(own, record)?;
                }
                Some(_) => return Err(invalid("a rewrite begins or ends within a batch")),
                None => {
                    let _ = fs::hard_link(&path, &kept);
                    self.push_unreadable(own, old)?;
                }
            }
        }
        Ok(())
    }

    fn next_number(&mut self) -> io::Result<u64> {
        let number = self.numbers.next();
        number.ok_or_else(|| io::Error::other("a rewrite needs too many segments"))
    }

    fn push(&mut self, offsets: Range<u64>, record: Record) -> io::Result<()> {
        // Half of the numbers stay for unreadable ranges.
        let may_split = self.numbers.end - self.numbers.start > SEGMENTS_MAX / 2;
        if let Some((segment, _)) = &self.next
            && may_split
            && self.limits.is_exceeded(segment, &record)
        {
            self.end_segment()?;
        }
        let (mut segment, mut records) = match self.next.take() {
            Some(next) => next,
            None => {
                let segment = Segment {
                    number: self.next_number()?,
                    start: offsets.start,
                    first_ms: record.time_ms,
                    first_checksum: Some(first_checksum(offsets.start, &record)),
                    is_closed: true,
                    ..Segment::default()
                };
                (segment, Vec::new())
            }
        };
        segment.end = offsets.end;
        segment.bytes += record.bytes();
        segment.note_times(&record);
        records.push(record);
        self.next = Some((segment, records));
        Ok(())
    }

    fn push_unreadable(&mut self, offsets: Range<u64>, old: &Segment) -> io::Result<()> {
        self.end_segment()?;
        if let Some(last) = self.written.last_mut().filter(|last| last.bytes == 0) {
            last.end = offsets.end;
            return Ok(());
        }
        let number = self.next_number()?;
        self.written.push(Segment {
            number,
            start: offsets.start,
            end: offsets.end,
            bytes: 0,
            first_checksum: None,
            is_closed: true,
            ..old.clone()
        });
        Ok(())
    }

    /// Writes and syncs the next segment, if it has records.
    fn end_segment(&mut self) -> io::Result<()> {
        let Some((segment, records)) = self.next.take() else {
            return Ok(());
        };
        self.draft.lock().segments.push(segment.clone());
        let mut before = Segment {
            end: segment.start,
            bytes: 0,
            last_ms: 0,
            batches_ms: None,
            ..segment.clone()
        };
        let mut records = records.into_iter();
        while before.end < segment.end {
            let mut bytes = 0;
            let part = Vec::from_iter(std::iter::from_fn(|| {
                let record = (bytes < SYNC_BYTES).then(|| records.next())??;
                bytes += record.bytes();
                Some(record)
            }));
            let end = end_of(before.end, &part);
            let chunk = Chunk::new(self.shard, before.clone(), part);
            let is_log_closed = self.is_log_closed.read();
            if *is_log_closed {
                return Err(io::Error::other("the log is closed"));
            }
            chunk.sync(&chunk.append(&self.directory)?, &self.directory)?;
            index::extend(&self.directory, &chunk);
            (before.end, before.bytes) = (end, before.bytes + bytes);
            for record in &chunk.records {
                before.note_times(record);
            }
        }
        self.written.push(segment);
        Ok(())
    }
}

fn invalid(cause: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, cause)
}

impl FileLog {
    /// The job that writes the segments for a rewrite from `offset` on.
    pub(super) fn rewrite_job(
        &mut self,
        shard: ShardId,
        offset: u64,
        records: Arc<[Record]>,
    ) -> io::Result<SyncJob> {
        self.drafts.remove(&shard);
        self.poll_checkpoint();
        let offsets = offset..end_of(offset, &records);
        if offsets.is_empty() {
            return Err(invalid("a rewrite needs a record"));
        }
        let log = holding(&mut self.shards, shard, offsets.end - 1)?;
        let Some(last) = log.settle_segment_of(offsets.end - 1) else {
            self.is_checkpoint_wanted |= self.checkpoint.is_none();
            return Err(ErrorKind::WouldBlock.into());
        };
        let head = (offset > log.start).then(|| log.settle_segment_of(offset));
        let head = head.flatten().filter(|head| head.start < offset);
        let tail = Some(last).filter(|last| last.end > offsets.end);
        let limits = log.segment_limits;
        let mut given_up = Vec::new();
        if records.iter().all(is_gap) && log.corrupt_range(offset).is_some() {
            let replaced = log.segments.iter();
            let replaced = replaced.filter(|own| own.start < offsets.end && own.end > offset);
            given_up.extend(replaced.map(|segment| segment.path(&self.path, shard)));
        }
        let copied = head.iter().chain(&tail).map(|segment| segment.bytes);
        self.check_room_for_rewrite(bytes_of(&records) + copied.sum::<u64>())?;

        let draft = Arc::new(Mutex::new(Draft {
            shard,
            deleter: self.deleter.clone(),
            segments: Vec::new(),
            is_durable: false,
        }));
        let numbers = self.last_segment + 1..self.last_segment + 1 + SEGMENTS_MAX;
        self.last_segment += SEGMENTS_MAX;
        self.drafts.insert(shard, Arc::clone(&draft));
        let job = Job {
            directory: self.path.clone(),
            shard,
            offsets,
            head,
            tail,
            given_up,
            limits,
            numbers,
            draft: Arc::clone(&draft),
            is_log_closed: Arc::clone(&self.is_closed),
            written: Vec::new(),
            next: None,
        };
        Ok(Box::new(move || {
            job.run(&records).inspect_err(|_| {
                // The files may be what has filled the disk.
                let mut draft = draft.lock();
                let segments = std::mem::take(&mut draft.segments);
                (draft.deleter).enqueue(segments.iter().map(|segment| segment.file(shard)));
            })
        }))
    }

    /// Lists the segments that the shard's last job has written.
    pub(super) fn list_draft(&mut self, shard: ShardId) -> io::Result<()> {
        let draft = self.drafts.remove(&shard);
        let segments = draft.and_then(|draft| {
            let mut draft = draft.lock();
            (draft.is_durable).then(|| std::mem::take(&mut draft.segments))
        });
        let segments = segments.ok_or_else(|| invalid("no rewrite is ready"))?;
        self.change(shard, Change::Replace(Replacement { segments }));
        self.findings.void_failures(shard);
        // Until a checkpoint lists the new segments, a corrupt write-ahead log would lose them.
        self.is_checkpoint_wanted = true;
        Ok(())
    }
}
