//! Continues a shard after lost batches of the write-ahead log. Their records become a missing segment, which is
//! repaired like any other.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::segment::{Cache, Reader, Segment};
use super::shard::{EpochStart, ShardLog};
use crate::clock;
use crate::storage::end_of;

/// The state of a shard's log just before a batch of the write-ahead log. Recovery continues from it if earlier batches
/// are lost.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Anchor {
    #[prost(uint64, tag = "1")]
    start: u64,
    #[prost(uint64, tag = "2")]
    end: u64,
    #[prost(message, optional, tag = "3")]
    last_epoch: Option<EpochStart>,
    #[prost(uint64, optional, tag = "4")]
    previous_epoch: Option<u64>,
    #[prost(bool, tag = "5")]
    has_batches: bool,
    #[prost(bool, tag = "6")]
    is_compacted: bool,
}

impl ShardLog {
    pub(super) fn anchor(&self) -> Anchor {
        Anchor {
            start: self.start,
            end: self.end,
            last_epoch: self.epochs.last().cloned(),
            previous_epoch: self.epochs.iter().nth_back(1).map(|start| start.epoch),
            has_batches: self.producers.is_some(),
            is_compacted: self.marks.if_set().is_some(),
        }
    }

    /// Whether this log is a prefix of the anchor's, and the epochs of the records between them are known. A
    /// compacted log is never continued, because a lost rewrite would make its later marks untrue.
    pub(super) fn leads_to(&self, anchor: &Anchor) -> bool {
        let has_same_history = match (self.epochs.last(), &anchor.last_epoch) {
            (own, None) => own.is_none() && self.end == anchor.end,
            (None, Some(last)) => self.end == last.offset,
            (Some(own), Some(last)) => {
                own == last || anchor.previous_epoch == Some(own.epoch) && self.end <= last.offset
            }
        };
        has_same_history
            && !anchor.is_compacted
            && self.marks.if_set().is_none()
            && self.start <= anchor.start
            && self.end <= anchor.end
    }

    /// Extends the log to an anchor that it [leads to](ShardLog::leads_to). A segment without a file stands for the
    /// lost records.
    pub(super) fn bridge(
        &mut self,
        anchor: Anchor,
        directory: &Path,
        last_number: &mut u64,
    ) -> io::Result<()> {
        if self.end < anchor.end {
            // Nothing has checked the last segment's file yet.
            self.close_segment();
            if let Some(chunk) = self.plan(last_number) {
                chunk.sync(&chunk.append(directory)?, directory)?;
                chunk.set_durable();
            }
            self.release_memory();
            let earlier_ms = self.segments.back().map_or(0, |last| last.last_ms);
            let time_ms = earlier_ms.max(clock::unix_ms());
            *last_number += 1;
            self.segments.push(Segment {
                number: *last_number,
                start: self.end,
                end: anchor.end,
                bytes: 0,
                first_ms: time_ms,
                last_ms: time_ms,
                is_closed: true,
                ..Segment::default()
            });
            if anchor.has_batches {
                Arc::make_mut(self.producers.get_or_insert_default()).missing +=
                    anchor.end - self.end;
            }
            self.end = anchor.end;
            self.epochs.extend(anchor.last_epoch);
            self.epochs.dedup();
        }
        self.trim(anchor.start);
        Ok(())
    }

    /// The offsets of lost batches that `segment` has, which a pointer is about to list.
    pub(super) fn gaps_within(&self, segment: &Segment) -> Vec<Range<u64>> {
        let later = self.segments.iter().rev();
        later
            .take_while(|listed| listed.end > segment.start)
            .filter(|listed| listed.number != segment.number && listed.first_checksum.is_none())
            .map(|gap| gap.start.max(segment.start)..gap.end.min(segment.end))
            .collect()
    }

    /// Adds the records of a gap to the table of producers, as far as `segment` has them intact.
    pub(super) fn fill_gap(&mut self, mut gap: Range<u64>, segment: &Segment, directory: &Path) {
        let (reader, path) = (Reader::default(), segment.path(directory, self.id));
        while !gap.is_empty()
            && let Ok(records) = reader.read(&path, segment, gap.start, 0, Cache::Use)
            && let Some(record) = records.first()
        {
            self.note_found(record);
            gap.start = end_of(gap.start, &records[..1]);
        }
    }
}
