//! One shard of the file log in memory: its segments, its epochs and its newest records.

use std::collections::VecDeque;
use std::path::Path;

use super::segment::{Chunk, Segment};
use crate::{Extent, Record, Retention, ShardId};

const SEGMENT_BYTES: u64 = 16 << 20;
/// A segment is closed at this part of the retention, which bounds how long expired records stay.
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
    /// Including what the running checkpoint writes.
    pub(super) segments: Vec<Segment>,
    epochs: Vec<EpochStart>,
    /// The last records: those that no finished checkpoint has written.
    memory: VecDeque<Record>,
    bytes: u64,
    damage: Option<String>,
}

impl From<StoredShard> for ShardLog {
    fn from(
        StoredShard {
            id,
            start,
            end,
            segments,
            epochs,
        }: StoredShard,
    ) -> ShardLog {
        let mut log = ShardLog {
            id,
            start,
            end,
            segments,
            epochs,
            ..ShardLog::default()
        };
        log.recount();
        log
    }
}

impl ShardLog {
    pub(super) fn empty(id: ShardId, start: u64) -> ShardLog {
        ShardLog {
            id,
            start,
            end: start,
            ..ShardLog::default()
        }
    }

    pub(super) fn stored(&self) -> StoredShard {
        StoredShard {
            id: self.id,
            start: self.start,
            end: self.end,
            segments: self.segments.clone(),
            epochs: self.epochs.clone(),
        }
    }

    pub(super) fn extent(&self) -> Extent {
        Extent {
            offsets: self.start..self.end,
            bytes: self.bytes,
            damage: self.damage.clone(),
        }
    }

    pub(super) fn memory_start(&self) -> u64 {
        self.end - self.memory.len() as u64
    }

    fn segments_end(&self) -> u64 {
        self.segments
            .last()
            .map_or(self.start, |segment| segment.end)
    }

    fn memory_from(&self, offset: u64) -> impl Iterator<Item = &Record> {
        self.memory.range((offset - self.memory_start()) as usize..)
    }

    fn recount(&mut self) {
        let segments = self.segments.iter().map(|segment| segment.bytes);
        self.bytes = segments
            .chain(self.memory_from(self.segments_end()).map(Record::bytes))
            .sum();
    }

    pub(super) fn check_segments(&mut self, directory: &Path) {
        for segment in &mut self.segments {
            let path = segment.path(directory, self.id);
            if !path
                .metadata()
                .is_ok_and(|file| file.len() >= segment.bytes)
            {
                segment.is_closed = true;
                self.damage = Some(format!("{} is missing or too short", path.display()));
            }
        }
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
        self.end += 1;
        self.bytes += record.bytes();
        self.memory.push_back(record);
    }

    pub(super) fn truncate(&mut self, end: u64) -> Vec<Segment> {
        self.memory
            .truncate(end.saturating_sub(self.memory_start()) as usize);
        self.end = end;
        self.epochs.retain(|start| start.offset < end);
        let dropped = self
            .segments
            .split_off(self.segments.partition_point(|segment| segment.start < end));
        if let Some(last) = self.segments.last_mut().filter(|last| last.end > end) {
            last.end = end;
            last.is_closed = true;
        }
        self.recount();
        dropped
    }

    pub(super) fn trim(&mut self, start: u64) -> Vec<Segment> {
        self.memory
            .drain(..start.saturating_sub(self.memory_start()) as usize);
        self.start = start;
        self.epochs.drain(
            ..self
                .epochs
                .partition_point(|epoch| epoch.offset <= start)
                .saturating_sub(1),
        );
        let dropped = self
            .segments
            .drain(
                ..self
                    .segments
                    .partition_point(|segment| segment.end <= start),
            )
            .collect();
        self.recount();
        dropped
    }

    /// The offset of the first record that stays, if any go. Segments go as a whole.
    pub(super) fn expired_until(&mut self, retention: Retention) -> Option<u64> {
        let newest_ms = self.memory.back().map_or(0, |record| record.time_ms);
        if let Some(last) = self.segments.last_mut() {
            let newest_ms = newest_ms.max(last.last_ms);
            last.is_closed |= last.bytes > retention.bytes_max / SEGMENTS_PER_RETENTION
                || newest_ms - last.first_ms
                    > newest_ms.saturating_sub(retention.oldest_ms) / SEGMENTS_PER_RETENTION;
        }
        let segments = self
            .segments
            .iter()
            .map(|segment| (segment.end, segment.last_ms, segment.bytes));
        let records = (self.segments_end() + 1..)
            .zip(self.memory_from(self.segments_end()))
            .map(|(end, record)| (end, record.time_ms, record.bytes()));
        let mut newer_bytes = self.bytes;
        let expired = segments.chain(records).take_while(|(end, time_ms, bytes)| {
            newer_bytes -= bytes;
            *end <= retention.keep_from
                && (*time_ms < retention.oldest_ms || newer_bytes >= retention.bytes_max)
        });
        expired.last().map(|(end, ..)| end)
    }

    /// Adds the records that no segment has to the last one, or to a new one. Returns what has to be written for that.
    pub(super) fn plan(&mut self, last_number: &mut u64) -> Option<Chunk> {
        let start = self.segments_end();
        let records: Vec<Record> = self.memory_from(start).cloned().collect();
        let first_ms = records.first()?.time_ms;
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
                first_ms,
                ..Segment::default()
            });
        }
        let segment = self.segments.last_mut()?;
        let before = segment.clone();
        segment.end = self.end;
        for record in &records {
            segment.bytes += record.bytes();
            segment.last_ms = segment.last_ms.max(record.time_ms);
        }
        Some(Chunk {
            shard: self.id,
            segment: before,
            records,
        })
    }

    /// After a checkpoint, forgets the records that it has written.
    pub(super) fn release_memory(&mut self) {
        self.memory
            .drain(..(self.segments_end() - self.memory_start()) as usize);
        self.memory.shrink_to_fit();
    }
}
