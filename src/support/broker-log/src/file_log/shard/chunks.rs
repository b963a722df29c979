//! The way of a shard's records from memory into its segments.

use std::sync::Arc;

use super::ShardLog;
use crate::Record;
use crate::file_log::chunk::Chunk;
use crate::file_log::segment::{Segment, first_checksum};
use crate::storage::bytes_of;

const SEGMENT_BYTES: u64 = 16 << 20;

impl ShardLog {
    /// Assigns the records that are in no segment to the last segment, or to a new one. Returns the new chunk.
    pub(in crate::file_log) fn plan(&mut self, last_number: &mut u64) -> Option<Arc<Chunk>> {
        let start = self.segments_end();
        let records: Vec<Record> = self.memory_from(start).cloned().collect();
        let first = records.first()?;
        self.large_bytes = 0;
        if self
            .segments
            .back()
            .is_none_or(|last| last.is_closed || last.bytes >= SEGMENT_BYTES)
        {
            *last_number += 1;
            self.segments.push(Segment {
                number: *last_number,
                start,
                end: start,
                first_ms: first.time_ms,
                first_checksum: Some(first_checksum(start, first)),
                ..Segment::default()
            });
        }
        let before = self.segments.back()?.clone();
        self.segments.update_last(|segment| {
            segment.end = self.end;
            for record in &records {
                segment.bytes += record.bytes();
                segment.note_times(record);
            }
        });
        let chunk = Arc::new(Chunk::new(self.id, before, records));
        self.unwritten.push_back(Arc::clone(&chunk));
        Some(chunk)
    }

    /// The chunks that are not durable yet, each with its segment as that is listed now.
    pub(in crate::file_log) fn unwritten(
        &mut self,
    ) -> impl Iterator<Item = (&Arc<Chunk>, &Segment)> {
        while self
            .unwritten
            .pop_front_if(|chunk| chunk.is_durable())
            .is_some()
        {}
        let segments = &self.segments;
        let listed = |chunk: &Chunk| segments.get(segments.index_of(&chunk.segment)?);
        self.unwritten
            .iter()
            .filter_map(move |chunk| Some((chunk, listed(chunk)?)))
    }

    /// How many of the first segments are complete on disk, so that they seldom change again.
    pub(in crate::file_log) fn settled_segments(&mut self) -> usize {
        let growing = self.unwritten().next().map(|(_, listed)| listed.start);
        let last = self.segments.len().saturating_sub(1);
        growing.map_or(last, |start| self.segments.before(start))
    }

    /// The offset before which all records are durable in a segment.
    pub(super) fn written_end(&mut self) -> u64 {
        let assigned_end = self.segments_end();
        // A truncation may have ended a segment before its chunk.
        let first = self.unwritten().next();
        first.map_or(assigned_end, |(chunk, listed)| {
            chunk.segment.end.min(listed.end)
        })
    }

    /// Takes the chunks that are not durable out of their segments, so that their records go to a new file. Returns
    /// the segments that are no longer needed. Nothing may be writing those chunks.
    pub(in crate::file_log) fn withdraw_chunks(&mut self) -> Vec<Segment> {
        let Some(before) = self
            .unwritten()
            .next()
            .map(|(chunk, _)| chunk.segment.clone())
        else {
            return Vec::new();
        };
        let end = self.written_end();
        let mut dropped = self.cut_segments(end);
        if let Some(index) = self.segments.index_of(&before) {
            self.segments.update(index, |cut| cut.bytes = before.bytes);
        }
        dropped.extend(self.segments.remove_first(self.segments.before(self.start)));
        self.unwritten.clear();
        self.recount();
        dropped
    }

    /// The size of the records that are not durable in a segment.
    pub(in crate::file_log) fn unwritten_bytes(&mut self) -> u64 {
        let assigned = self.segments.bytes();
        let chunks: u64 = self
            .unwritten()
            .map(|(chunk, _)| bytes_of(&chunk.records))
            .sum();
        self.bytes - assigned + chunks
    }

    /// Lists a segment that a pointer names, in place of the records in memory and the segments that it overlaps.
    /// Returns those segments, which may include an earlier state of its own.
    pub(in crate::file_log) fn adopt(&mut self, segment: Segment) -> Vec<Segment> {
        let dropped = self.cut_segments(segment.start);
        self.corrupt_ranges.retain_mut(|range| {
            range.offsets.end = range.offsets.end.min(segment.start);
            !range.offsets.is_empty()
        });
        self.unwritten.clear();
        self.segments.push(segment);
        self.release_before(self.end);
        self.recount();
        dropped
    }

    /// Drops the records before `end` from memory, as far as they are durable in a segment.
    pub(in crate::file_log) fn release_before(&mut self, end: u64) {
        let end = end.min(self.written_end());
        self.memory.drain(..self.memory_before(end));
    }

    /// Drops all records that are durable in a segment from memory.
    pub(in crate::file_log) fn release_memory(&mut self) {
        self.release_before(self.end);
        self.memory.shrink_to_fit();
    }
}
