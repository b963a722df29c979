//! Finds a place for the records of a repair whose corrupt range begins in records that have expired.
//!
//! A record is found by a walk over the earlier ones, and no replica has those any more. So empty *fillers* take their
//! offsets. Fillers never take more room than the records that they replace, and no read returns them.

use std::io;
use std::ops::Range;
use std::path::Path;

use bytes::{Buf, BufMut};

use super::chunk::Chunk;
use super::segment::{CorruptRange, RecordHeader, Segment, walk};
use crate::storage::{HEADER_BYTES, numbered};
use crate::{Appended, NewBatch, Record};

/// What a shard's segments may contain.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Filler {
    Records,
    /// Batches too, so that one filler can take many offsets.
    Batches,
}

impl Filler {
    /// The segment as it is where a repair begins to write, and the fillers that precede the record at `offset`.
    pub(super) fn lead_up_to(
        self,
        offset: u64,
        range: &CorruptRange,
        segment: &Segment,
        path: &Path,
    ) -> io::Result<(Segment, Vec<Record>)> {
        let before = |end, bytes| Segment {
            end,
            bytes,
            ..segment.clone()
        };
        let expired = range.offsets.start..offset;
        if !expired.is_empty() {
            // If the walk still reaches an intact record, all lengths are right, and every record stays in its place.
            let mut later = walk(path, expired.start..segment.end, range.position)?
                .skip_while(|step| step.offsets.start < offset);
            if let Some(own) = later.next().filter(|own| own.offsets.start == offset)
                && (own.is_intact() || later.any(|step| step.is_intact()))
            {
                return Ok((before(offset, own.positions.start), Vec::new()));
            }
        }
        Ok((before(expired.start, range.position), self.fill(expired)))
    }

    fn fill(self, mut offsets: Range<u64>) -> Vec<Record> {
        let mut fillers = Vec::new();
        while !offsets.is_empty() {
            let span = u32::try_from(offsets.end - offsets.start).unwrap_or(u32::MAX);
            let at = Appended {
                offset: offsets.start,
                time_ms: 0,
            };
            let batch = (self == Filler::Batches)
                .then(|| NewBatch::opaque([], span).into_record(0, 0, at))
                .filter(|batch| batch.bytes() < u64::from(span) * HEADER_BYTES as u64);
            let filler = batch.unwrap_or_else(|| Record::new(0, 0, ""));
            offsets.start += filler.span();
            fillers.push(filler);
        }
        fillers
    }
}

/// The headers of a repair's chunk, whose real records begin at `offset`. Each filler gets a wrong checksum, since a
/// crash may undo the expiry of its offsets. At the start of the file, that is the checksum of the segment's first
/// record, or else the file would pass for another segment's.
pub(super) fn headers(chunk: &Chunk, offset: u64) -> impl Iterator<Item = RecordHeader> {
    let segment = &chunk.segment;
    let records = numbered(segment.end, &chunk.records);
    records
        .zip(chunk.headers())
        .map(move |((own, _), mut header)| {
            if own.start < offset {
                let first = segment
                    .first_checksum
                    .filter(|_| own.start == segment.start);
                let wrong = first.unwrap_or(!(&header[..]).get_u32());
                (&mut header[..]).put_u32(wrong);
            }
            header
        })
}
