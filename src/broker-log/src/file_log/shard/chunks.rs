//! The way of a shard's records from memory into its segments.

use std::sync::Arc;

use bytes::Buf;

use super::ShardLog;
use crate::Record;
use crate::file_log::segment::{Chunk, Segment, header};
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
            .last()
            .is_none_or(|last| last.is_closed || last.bytes >= SEGMENT_BYTES)
        {
            *last_number += 1;
            self.segments.push(Segment {
                number: *last_number,
                start,
                end: start,
                first_ms: first.time_ms,
                first_checksum: Some((&header(start, first)[..]).get_u32()),
                ..Segment::default()
            });
        }
        let segment = self.segments.last_mut()?;
        let before = segment.clone();
        segment.end = self.end;
        for record in &records {
            segment.bytes += record.bytes();
            segment.note_times(record);
        }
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
        let listed = |chunk: &Chunk| {
            let mut segments = segments.iter().rev();
            segments.find(|listed| listed.number == chunk.segment.number)
        };
        self.unwritten
            .iter()
            .filter_map(move |chunk| Some((chunk, listed(chunk)?)))
    }

    /// The offset before which all records are durable in a segment.
    fn written_end(&mut self) -> u64 {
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
        if let Some(last) = self
            .segments
            .last_mut()
            .filter(|last| last.number == before.number)
        {
            last.bytes = before.bytes;
        }
        dropped.extend(self.segments.pop_if(|last| last.end <= self.start));
        self.unwritten.clear();
        self.recount();
        dropped
    }

    /// The size of the records that are not durable in a segment.
    pub(in crate::file_log) fn unwritten_bytes(&mut self) -> u64 {
        let assigned: u64 = self.segments.iter().map(|segment| segment.bytes).sum();
        let chunks: u64 = self
            .unwritten()
            .map(|(chunk, _)| bytes_of(&chunk.records))
            .sum();
        self.bytes - assigned + chunks
    }

    /// Lists a segment that a pointer names, in place of the records in memory and the segments that it overlaps.
    pub(in crate::file_log) fn adopt(&mut self, segment: Segment) {
        self.cut_segments(segment.start);
        self.corrupt_ranges.retain_mut(|range| {
            range.offsets.end = range.offsets.end.min(segment.start);
            !range.offsets.is_empty()
        });
        self.unwritten.clear();
        self.segments.push(segment);
        self.release_before(self.end);
        self.recount();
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
