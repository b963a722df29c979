//! Which of a shard's segments a [rewrite](crate::file_log::rewrite) may take, and how it changes their list.

use super::{SEGMENTS_PER_RETENTION, ShardLog};
use crate::file_log::segment::{CorruptRange, Segment};
use crate::{Extent, Record, Retention};

/// A rewrite merges records into segments of up to this size.
const MERGED_BYTES_MAX: u64 = 32 << 20;

/// How much one segment of a rewrite may span. Retention deletes only whole segments.
#[derive(Clone, Copy)]
pub(in crate::file_log) struct SegmentLimits {
    bytes: u64,
    time_ms: u64,
}

impl Default for SegmentLimits {
    fn default() -> SegmentLimits {
        SegmentLimits {
            bytes: MERGED_BYTES_MAX,
            time_ms: u64::MAX,
        }
    }
}

impl SegmentLimits {
    /// The limits under a `retention`, for a shard whose last record has the time `newest_ms`.
    pub(super) fn under(retention: Retention, newest_ms: u64) -> SegmentLimits {
        let time_ms = match retention.oldest_ms {
            0 => u64::MAX,
            oldest_ms => newest_ms.saturating_sub(oldest_ms) / SEGMENTS_PER_RETENTION,
        };
        SegmentLimits {
            bytes: MERGED_BYTES_MAX.min(retention.bytes_max / SEGMENTS_PER_RETENTION),
            time_ms,
        }
    }

    /// Whether `record` has to begin a new segment after this one.
    pub(in crate::file_log) fn is_exceeded(self, segment: &Segment, record: &Record) -> bool {
        segment.bytes >= self.bytes
            || record.time_ms.saturating_sub(segment.first_ms) > self.time_ms
    }
}

impl ShardLog {
    /// See [`Log::recent`](crate::Log::recent). The limits apply to whole segments, and to each record that is in none.
    pub(in crate::file_log) fn recent(&mut self, oldest_ms: u64, bytes_max: u64) -> Extent {
        self.close_segment_under(oldest_ms, bytes_max);
        let segments = self.segments.iter();
        let segments = segments.map(|segment| (segment.start, segment.last_ms, segment.bytes));
        let records = self.memory.range(self.memory_before(self.segments_end())..);
        let records = records.map(|(offset, record)| (*offset, record.time_ms, record.bytes()));
        let mut recent = Extent::new(self.end..self.end, 0);
        for (start, time_ms, bytes) in segments.chain(records).rev() {
            if time_ms < oldest_ms || recent.bytes + bytes > bytes_max {
                break;
            }
            recent.offsets.start = start.max(self.start);
            recent.bytes += bytes;
        }
        recent
    }

    /// Closes the segment that has `offset`, and returns it if it is complete on disk.
    pub(in crate::file_log) fn settle_segment_of(&mut self, offset: u64) -> Option<Segment> {
        let index = self.segments.before(offset);
        if index + 1 == self.segments.len() {
            self.close_segment();
        }
        let segment = self.segments.get(index)?.clone();
        (segment.end <= self.written_end()).then_some(segment)
    }

    /// Closes the segment that has the record before `end`, and returns the end of the segments that are complete on
    /// disk.
    pub(in crate::file_log) fn settle_before(&mut self, end: u64) -> u64 {
        if end > self.start {
            self.settle_segment_of(end - 1);
        }
        let written_end = self.written_end();
        let last = self.segments.before(written_end).checked_sub(1);
        last.map_or(self.start, |index| self.segments[index].end)
    }

    /// Lists the consecutive `segments` in place of all that they overlap. Returns those that are no longer needed.
    pub(in crate::file_log) fn replace(&mut self, segments: Vec<Segment>) -> Vec<Segment> {
        let (Some(first), Some(last)) = (segments.first(), segments.last()) else {
            return Vec::new();
        };
        let offsets = first.start..last.end;
        self.memory.drain(..self.memory_before(offsets.end));
        let [from, to] = [offsets.start, offsets.end].map(|offset| {
            self.corrupt_ranges
                .partition_point(|range| range.offsets.end <= offset)
        });
        let unreadable = segments.iter().filter(|segment| segment.bytes == 0);
        let unreadable = unreadable.map(|segment| CorruptRange {
            offsets: segment.start..segment.end,
            position: 0,
        });
        self.corrupt_ranges.splice(from..to, unreadable);
        self.clip_corrupt_ranges();

        let later = self
            .segments
            .partition_point(|segment| segment.start < offsets.end);
        let replaced = self.segments.before(offsets.start)..later;
        let mut dropped = self.segments.splice(replaced, segments);
        dropped.extend(self.segments.remove_first(self.segments.before(self.start)));
        self.recount();
        dropped
    }
}
