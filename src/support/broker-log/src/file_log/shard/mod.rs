//! One shard of the file log in memory: its segments, its epochs and its newest records.

mod chunks;
mod rewrites;
mod segments;

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use tokio::time::Instant;

pub(super) use self::rewrites::SegmentLimits;
use self::segments::Segments;
use super::chunk::Chunk;
use super::examine::{Examined, examine};
use super::segment::{CorruptRange, Reader, Segment};
use crate::storage::{corrupt, numbered};
use crate::{CompactionMarks, Extent, ProducerTable, Record, Retention, ShardId};

/// A segment is closed once it spans the retention divided by this number, in time or in bytes. That bounds how long
/// expired records stay.
const SEGMENTS_PER_RETENTION: u64 = 4;

/// A shard in the manifest.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredShard {
    #[prost(message, required, tag = "1")]
    pub(super) id: ShardId,
    #[prost(uint64, tag = "2")]
    pub(super) start: u64,
    #[prost(uint64, tag = "3")]
    pub(super) end: u64,
    #[prost(message, repeated, tag = "4")]
    pub(super) segments: Vec<Segment>,
    #[prost(message, repeated, tag = "5")]
    pub(super) epochs: Vec<EpochStart>,
    /// The commit offset.
    #[prost(uint64, tag = "6")]
    pub(super) committed: u64,
    /// The encoded [`ProducerTable`]. Only a manifest of format 2 has this field.
    #[prost(bytes = "vec", optional, tag = "7")]
    pub(super) producers: Option<Vec<u8>>,
    /// The range of the shard's segments in the base of a split manifest that precede `segments`.
    #[prost(uint64, tag = "8")]
    pub(super) based_start: u64,
    #[prost(uint64, tag = "9")]
    pub(super) based_end: u64,
    /// The shard's compaction marks. Only a manifest of format 5 has this field.
    #[prost(message, optional, tag = "10")]
    pub(super) marks: Option<CompactionMarks>,
}

/// The first record of a leader epoch.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct EpochStart {
    #[prost(uint64, tag = "1")]
    pub(super) epoch: u64,
    #[prost(uint64, tag = "2")]
    pub(super) offset: u64,
}

#[derive(Default)]
pub(super) struct ShardLog {
    pub(super) id: ShardId,
    pub(super) start: u64,
    pub(super) end: u64,
    /// The segments in the order of their offsets, including the records that the `unwritten` chunks have.
    pub(super) segments: Segments,
    pub(super) epochs: Vec<EpochStart>,
    /// The last chunks of the segments, from the first one that was not durable when last checked.
    unwritten: VecDeque<Arc<Chunk>>,
    /// The newest records, each with its first offset. They include all that are not durable in a segment.
    memory: VecDeque<(u64, Record)>,
    /// The table of producers, which is shared with the running checkpoint and copied on the first change.
    pub(super) producers: Option<Arc<ProducerTable>>,
    bytes: u64,
    /// About how many bytes of the records in no segment have come in large batches.
    pub(super) large_bytes: u64,
    pub(super) committed: u64,
    /// The ranges that are known to be unreadable, in the order of their offsets.
    corrupt_ranges: Vec<CorruptRange>,
    /// How many repairs have ended.
    pub(super) repairs: u64,
    /// When an unreadable file was last examined again.
    pub(super) rechecked: Option<Instant>,
    pub(super) marks: CompactionMarks,
    /// The limits that the last retention sets for the segments of a rewrite.
    pub(super) segment_limits: SegmentLimits,
}

impl ShardLog {
    pub(super) fn load(stored: StoredShard) -> io::Result<ShardLog> {
        let producers = stored.producers.as_deref().map(ProducerTable::decode);
        let mut log = ShardLog {
            end: stored.end,
            segments: Segments::new(stored.segments),
            epochs: stored.epochs,
            committed: stored.committed,
            marks: stored.marks.unwrap_or_default(),
            producers: producers.transpose()?.map(Arc::new),
            ..ShardLog::empty(stored.id, stored.start)
        };
        log.commit(log.committed);
        log.recount();
        Ok(log)
    }

    pub(super) fn empty(id: ShardId, start: u64) -> ShardLog {
        ShardLog {
            id,
            start,
            end: start,
            ..ShardLog::default()
        }
    }

    /// The shard's entry in the manifest, without the table of producers, which the checkpoint encodes on its own
    /// thread.
    pub(super) fn stored(&self) -> StoredShard {
        let based = Some(self.segments.based()).filter(|based| !based.is_empty());
        let based = based.unwrap_or_default();
        StoredShard {
            id: self.id,
            start: self.start,
            end: self.end,
            segments: self.segments.range(based.len()..).cloned().collect(),
            epochs: self.epochs.clone(),
            committed: self.committed,
            producers: None,
            based_start: based.start as u64,
            based_end: based.end as u64,
            marks: self.marks.if_set(),
        }
    }

    pub(super) fn extent(&self, directory: &Path) -> Extent {
        let describe = |offsets: Range<u64>| {
            let segment = self.segments.get(self.segments.before(offsets.start))?;
            let path = segment.path(directory, self.id);
            Some(format!("{} lacks the records {offsets:?}", path.display()))
        };
        Extent {
            offsets: self.start..self.end,
            bytes: self.bytes,
            damage: self.corrupt_offsets().next().and_then(describe),
        }
    }

    pub(super) fn memory_start(&self) -> u64 {
        self.memory.front().map_or(self.end, |(offset, _)| *offset)
    }

    fn segments_end(&self) -> u64 {
        self.segments
            .back()
            .map_or(self.start, |segment| segment.end)
    }

    /// How many records in memory end at or before `offset`.
    fn memory_before(&self, offset: u64) -> usize {
        let begun = self.memory.partition_point(|(first, _)| *first <= offset);
        begun.saturating_sub(usize::from(offset < self.end))
    }

    fn memory_from(&self, offset: u64) -> impl Iterator<Item = &Record> {
        self.memory
            .range(self.memory_before(offset)..)
            .map(|(_, record)| record)
    }

    pub(super) fn last_time_ms(&self) -> u64 {
        let stored = self.segments.back().map_or(0, |last| last.last_ms);
        self.memory.back().map_or(stored, |(_, last)| last.time_ms)
    }

    pub(super) fn seek(&self, reader: &Reader, from: u64, time_ms: u64) -> u64 {
        let mut later = self.segments.range(self.segments.before(from)..);
        if let Some(segment) = later.find(|segment| segment.highest_ms() >= time_ms) {
            return reader.seek(segment, time_ms);
        }
        let mut newest = self.memory.range(self.memory_before(from)..);
        newest
            .find(|(_, record)| record.lookup_ms() >= time_ms)
            .map_or(self.end, |(offset, _)| *offset)
    }

    fn note_producer(&mut self, record: &Record) {
        if record.is_batch {
            Arc::make_mut(self.producers.get_or_insert_default()).record(record, self.committed);
        }
    }

    /// Takes a record of a lost batch of the write-ahead log.
    pub(super) fn note_found(&mut self, record: &Record) {
        self.note_producer(record);
        if let Some(table) = self.producers.as_mut().map(Arc::make_mut) {
            table.missing = table.missing.saturating_sub(record.span());
        }
    }

    pub(super) fn commit(&mut self, end: u64) {
        self.committed = end;
        if let Some(table) = self
            .producers
            .as_mut()
            .filter(|table| table.awaits_commit(end))
        {
            Arc::make_mut(table).commit(end);
        }
    }

    fn recount(&mut self) {
        let unassigned = self.memory_from(self.segments_end()).map(Record::bytes);
        self.bytes = self.segments.bytes() + unassigned.sum::<u64>();
    }

    pub(super) fn corrupt_offsets(&self) -> impl Iterator<Item = Range<u64>> {
        self.corrupt_ranges
            .iter()
            .map(|range| range.offsets.start.max(self.start)..range.offsets.end)
    }

    /// The segment that has the record at `offset`, which is not in memory. The returned segment ends before the first
    /// record in memory, because the rest may not be written yet.
    pub(super) fn segment_of(&self, offset: u64) -> io::Result<Segment> {
        let segment = self
            .segments
            .get(self.segments.before(offset))
            .ok_or_else(|| corrupt("a segment is not listed"))?;
        Ok(Segment {
            end: segment.end.min(self.memory_start()),
            ..segment.clone()
        })
    }

    /// Finds the corrupt ranges of the segments whose files are missing or too short. A file that cannot be examined is
    /// left to its reads, which fail only this shard.
    pub(super) fn check_segments(&mut self, directory: &Path) {
        for index in 0..self.segments.len() {
            let segment = &self.segments[index];
            let path = segment.path(directory, self.id);
            if segment.is_cut_short(&path)
                && let Ok(stored) = self.segment_of(segment.start)
                && let Ok(examined) = examine(&path, &stored, stored.start, 0)
            {
                self.set_corrupt_ranges(index, examined);
            }
        }
    }

    /// Replaces the corrupt ranges among some offsets of the segment at `index`.
    pub(super) fn set_corrupt_ranges(&mut self, index: usize, examined: Examined) {
        // The size of a segment that stands for lost batches shows only as it is repaired.
        let listed_bytes = self.segments[index].bytes;
        if examined.intact_bytes > listed_bytes {
            self.segments
                .update(index, |listed| listed.bytes = examined.intact_bytes);
            self.recount();
        }
        // The segment may have been truncated since, and another one may have its offsets.
        let end = self.segments[index].end.min(examined.offsets.end);
        let found = examined.ranges.into_iter().filter_map(|mut range| {
            range.offsets.end = range.offsets.end.min(end);
            (range.offsets.end > range.offsets.start.max(self.start)).then_some(range)
        });
        let [first, last] = [examined.offsets.start.min(end), end].map(|offset| {
            self.corrupt_ranges
                .partition_point(|range| range.offsets.start < offset)
        });
        self.corrupt_ranges.splice(first..last, found);
        if index + 1 == self.segments.len() {
            self.close_segment();
        }
    }

    /// Drops the parts of corrupt ranges whose records were truncated or have expired.
    fn clip_corrupt_ranges(&mut self) {
        self.corrupt_ranges.retain_mut(|range| {
            range.offsets.end = range.offsets.end.min(self.end);
            range.offsets.end > range.offsets.start.max(self.start)
        });
    }

    /// Closes the last segment, so that later records go to a new file.
    pub(super) fn close_segment(&mut self) {
        self.segments.update_last(|last| last.is_closed = true);
    }

    /// The corrupt range that has `offset`. It may begin in records that have expired.
    pub(super) fn corrupt_range(&self, offset: u64) -> Option<&CorruptRange> {
        let index = self
            .corrupt_ranges
            .partition_point(|range| range.offsets.end <= offset);
        let range = self.corrupt_ranges.get(index)?;
        range.offsets.contains(&offset).then_some(range)
    }

    /// Takes the `records` that a repair has written from `offset` on to the segment at `index`. Returns the table
    /// of producers if that has changed.
    pub(super) fn note_repair(
        &mut self,
        index: usize,
        offset: u64,
        records: &[Record],
    ) -> Option<Arc<ProducerTable>> {
        self.repairs += 1;
        // A segment without a first checksum may stand for lost batches of the write-ahead log, whose records are seen
        // here for the first time.
        if self.segments[index].first_checksum.is_some() {
            return None;
        }
        let (before, end) = (self.producers.clone(), self.segments[index].end);
        // In a compacted shard, such a segment can also come from a rewrite, and then the table has seen its records.
        let is_counted =
            self.marks.if_set().is_some() && before.as_ref().is_none_or(|table| table.missing == 0);
        for (_, record) in numbered(offset, records).take_while(|(offsets, _)| offsets.end <= end) {
            self.segments
                .update(index, |listed| listed.note_times(record));
            if !is_counted {
                self.note_found(record);
            }
        }
        self.producers
            .clone()
            .filter(|after| Some(after) != before.as_ref())
    }

    pub(super) fn read_memory(&self, offset: u64, mut bytes: u64) -> Vec<Record> {
        let mut records = Vec::new();
        for record in self.memory_from(offset) {
            records.push(record.clone());
            bytes = bytes.saturating_sub(record.bytes());
            if bytes == 0 {
                break;
            }
        }
        records
    }

    pub(super) fn epoch_at(&self, offset: u64) -> u64 {
        self.epochs
            .iter()
            .rfind(|start| start.offset <= offset)
            .map_or(0, |start| start.epoch)
    }

    pub(super) fn push(&mut self, record: Record) {
        if self
            .epochs
            .last()
            .is_none_or(|last| last.epoch != record.epoch)
        {
            self.epochs.push(EpochStart {
                epoch: record.epoch,
                offset: self.end,
            });
        }
        self.note_producer(&record);
        self.bytes += record.bytes();
        let offset = self.end;
        self.end += record.span();
        self.memory.push_back((offset, record));
    }

    /// Removes the records from `end` on, and returns the segments that are no longer needed.
    pub(super) fn truncate(&mut self, end: u64) -> Vec<Segment> {
        self.memory.truncate(self.memory_before(end));
        if let Some(producers) = &mut self.producers {
            Arc::make_mut(producers).truncate(end);
        }
        self.end = end;
        self.committed = self.committed.min(end);
        self.clip_corrupt_ranges();
        self.epochs.retain(|start| start.offset < end);
        let dropped = self.cut_segments(end);
        self.recount();
        dropped
    }

    /// Ends the segments at `end`, and returns those that begin later.
    fn cut_segments(&mut self, end: u64) -> Vec<Segment> {
        let kept = self.segments.partition_point(|segment| segment.start < end);
        let dropped = self.segments.remove_from(kept);
        self.segments.update_last(|last| {
            last.is_closed |= last.end > end;
            last.end = last.end.min(end);
        });
        dropped
    }

    /// Removes the records before `start`, and returns the segments that are no longer needed.
    pub(super) fn trim(&mut self, start: u64) -> Vec<Segment> {
        self.memory.drain(..self.memory_before(start));
        self.start = start;
        self.clip_corrupt_ranges();
        // Close the last segment, or else its expired records would take their space for as long as it grows.
        if self.segments.back().is_some_and(|last| last.start < start) {
            self.close_segment();
        }
        self.epochs.drain(
            ..self
                .epochs
                .partition_point(|epoch| epoch.offset <= start)
                .saturating_sub(1),
        );
        let dropped = self.segments.remove_first(self.segments.before(start));
        self.recount();
        dropped
    }

    /// Closes the last segment once it spans its share of the records that are kept: those since `oldest_ms`, and at
    /// most `bytes_max`.
    fn close_segment_under(&mut self, oldest_ms: u64, bytes_max: u64) {
        let newest_ms = self.last_time_ms();
        self.segments.update_last(|last| {
            let newest_ms = newest_ms.max(last.last_ms);
            last.is_closed |= last.bytes > bytes_max / SEGMENTS_PER_RETENTION
                || newest_ms - last.first_ms
                    > newest_ms.saturating_sub(oldest_ms) / SEGMENTS_PER_RETENTION;
        });
    }

    /// The offset of the first record that stays, if any records have expired. The limits apply to whole segments, as
    /// far as their records are not in memory.
    pub(super) fn expired_until(&mut self, retention: Retention) -> Option<u64> {
        if retention.oldest_ms == Retention::END_OF_TIME_MS {
            return Some(retention.keep_from.min(self.end)).filter(|start| *start > self.start);
        }
        self.segment_limits = SegmentLimits::under(retention, self.last_time_ms());
        self.close_segment_under(retention.oldest_ms, retention.bytes_max);
        // The records in memory expire one by one, also those that were written to a segment at once.
        let memory_start = self.memory_start();
        let mut newer_bytes = self.bytes;
        let mut front = None;
        let older = self.segments.before(memory_start);
        if let Some(first) = self.segments.get(older) {
            let newer = self.segments.range(older..).map(|segment| segment.bytes);
            let older_bytes = self.segments.bytes() - newer.sum::<u64>();
            let memory_bytes: u64 = self.memory_from(memory_start).map(Record::bytes).sum();
            let front_bytes = self.bytes.saturating_sub(older_bytes + memory_bytes);
            if memory_start > self.start.max(first.start) {
                front = Some((memory_start, first.last_ms, front_bytes));
            } else if older == 0 {
                newer_bytes -= front_bytes;
            }
        }
        let segments = self
            .segments
            .range(..older)
            .map(|segment| (segment.end, segment.last_ms, segment.bytes))
            .chain(front);
        let records = self
            .memory
            .iter()
            .map(|(offset, record)| (offset + record.span(), record.time_ms, record.bytes()));
        let mut start = None;
        for (end, time_ms, bytes) in segments
            .chain(records)
            .take_while(|(end, ..)| *end <= retention.keep_from)
        {
            newer_bytes = newer_bytes.saturating_sub(bytes);
            if time_ms < retention.oldest_ms || newer_bytes >= retention.bytes_max {
                start = Some(end);
            } else if time_ms <= retention.newest_ms {
                break;
            }
        }
        start
    }
}
