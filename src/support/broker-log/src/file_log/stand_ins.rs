//! Lets a checkpoint succeed although a segment's file is missing, too short or unwritable.
//!
//! The checkpoint ends that segment in its own manifest, and writes each later chunk of the shard to a *stand-in*: a
//! new segment that only this manifest lists. The running log, which has changed meanwhile, keeps those records in
//! memory. It withdraws their chunks as after any failed write, and deletes the stand-ins after its next checkpoint.

use std::sync::Arc;

use super::chunk::Chunk;
use super::segment::{Segment, SegmentFile, first_checksum};
use super::shard::StoredShard;
use crate::storage::{bytes_of, end_of};

/// A chunk of a checkpoint.
pub(super) struct Planned {
    pub(super) chunk: Arc<Chunk>,
    /// The segment number that is reserved for the chunk's stand-in.
    pub(super) stand_in: u64,
}

impl Planned {
    pub(super) fn stand_in_file(&self) -> SegmentFile {
        SegmentFile {
            shard: self.chunk.shard,
            number: self.stand_in,
        }
    }
}

/// Lists stand-ins in place of the `chunks` of a shard that are not durable, and returns the chunks that write them.
pub(super) fn substitute(shard: &mut StoredShard, chunks: &[Planned]) -> Vec<Arc<Chunk>> {
    let durable = chunks.iter().take_while(|own| own.chunk.is_durable());
    let chunks = &chunks[durable.count()..];
    let Some(before) = chunks.first().map(|first| &first.chunk.segment) else {
        return Vec::new();
    };
    let segments = &mut shard.segments;
    let replaced = segments.split_off(segments.partition_point(|own| own.start < before.start));
    // A truncation may have ended a segment before its chunk.
    let listed = |chunk: &Segment| replaced.iter().find(|own| own.number == chunk.number);
    let has_records = |segment: &Segment| segment.end > segment.start.max(shard.start);
    let ended = listed(before).map(|listed| Segment {
        end: listed.end.min(before.end),
        bytes: before.bytes,
        is_closed: true,
        ..listed.clone()
    });
    segments.extend(ended.filter(has_records));
    let stand_ins = chunks.iter().filter_map(|Planned { chunk, stand_in }| {
        let (start, listed) = (chunk.segment.end, listed(&chunk.segment)?);
        let segment = Some(Segment {
            number: *stand_in,
            start,
            end: listed.end.min(end_of(start, &chunk.records)),
            bytes: bytes_of(&chunk.records),
            is_closed: true,
            first_checksum: Some(first_checksum(start, chunk.records.first()?)),
            ..listed.clone()
        })
        .filter(has_records)?;
        segments.push(segment.clone());
        let empty = Segment {
            end: start,
            bytes: 0,
            ..segment
        };
        Some(Arc::new(Chunk::new(
            chunk.shard,
            empty,
            chunk.records.clone(),
        )))
    });
    stand_ins.collect()
}
