//! What compaction leaves in a log: *gaps*, batches that lack some values, and the marks that say how far it has come.
//!
//! Offsets never change. A gap is a batch without values that takes the offsets of removed records, so a log stays
//! dense, and each of its records begins and ends where some appended record did.

use std::io;
use std::ops::Range;

use bytes::{BufMut, Bytes};

use crate::batch::{Header, SKIP_BIT};
use crate::{Appended, NewBatch, Record};

/// The most offsets of one gap.
pub const GAP_OFFSETS_MAX: u64 = 1 << 31;

/// How far one replica of a shard is compacted. A [`Log`](crate::Log) only stores this value; see
/// [`Log::compaction`](crate::Log::compaction). The default stands for a log that was never compacted.
// The offsets keep the order `expired <= horizon <= clean <= basis`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct CompactionMarks {
    /// Every record that the log lacks has been replaced by a record below this offset, or was a tombstone below
    /// `expired`. A log that ends before this offset therefore lacks the values of some keys.
    #[doc(hidden)]
    #[prost(uint64, tag = "1")]
    pub basis: u64,
    /// The leader epoch of the record before `basis`. It tells that history from the one after an unclean election.
    #[doc(hidden)]
    #[prost(uint64, tag = "2")]
    pub basis_epoch: u64,
    /// If a key's last record is below this offset, the log has no earlier record of that key.
    #[doc(hidden)]
    #[prost(uint64, tag = "3")]
    pub clean: u64,
    /// All replicas have been clean up to this offset since `horizon_ms`.
    #[doc(hidden)]
    #[prost(uint64, tag = "4")]
    pub horizon: u64,
    #[doc(hidden)]
    #[prost(uint64, tag = "5")]
    pub horizon_ms: u64,
    /// The tombstones below this offset have outlived their lifetime, and may be gone.
    #[doc(hidden)]
    #[prost(uint64, tag = "6")]
    pub expired: u64,
    /// The log has no tombstone below this offset.
    #[doc(hidden)]
    #[prost(uint64, tag = "7")]
    pub purged: u64,
    /// The size of the records below `clean`, as of the last pass.
    #[doc(hidden)]
    #[prost(uint64, tag = "8")]
    pub clean_bytes: u64,
    /// The log has received gaps in place of batches, which its table of producers has therefore not seen.
    #[doc(hidden)]
    #[prost(bool, tag = "9")]
    pub lacks_producers: bool,
}

impl CompactionMarks {
    /// Encodes the marks for storage. Every later version decodes these bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        prost::Message::encode_to_vec(self)
    }

    /// The inverse of [`CompactionMarks::to_bytes`].
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn from_bytes(bytes: &[u8]) -> io::Result<CompactionMarks> {
        Ok(prost::Message::decode(bytes)?)
    }

    /// The marks, unless they are those of a log that was never compacted.
    #[doc(hidden)]
    pub fn if_set(self) -> Option<CompactionMarks> {
        (self != CompactionMarks::default()).then_some(self)
    }
}

/// The gap with these `offsets`. `time_ms` is the latest time of the records that it replaces, by which it expires.
pub fn gap(offsets: Range<u64>, epoch: u64, time_ms: u64) -> Record {
    let mut batch = NewBatch::new(&[[0; 0]; 0]);
    batch.header.span = (offsets.end - offsets.start) as u32;
    let at = Appended {
        offset: offsets.start,
        time_ms: 0,
    };
    batch.into_record(epoch, time_ms, at)
}

/// Whether a record is a gap.
pub fn is_gap(record: &Record) -> bool {
    record.is_batch && record.value.len() == Header::BYTES
}

/// Cuts the gaps at both ends of the consecutive `records` to `offsets`, if they overlap those. Replicas merge
/// their gaps differently, so an offset between two records of one may lie within a gap of another.
pub fn clip_gaps(records: &mut [Record], offsets: Range<u64>) {
    for index in [0, records.len().saturating_sub(1)] {
        if let Some(record) = records.get_mut(index).filter(|record| is_gap(record))
            && let Some(header) = record.header()
            && let kept = (header.offset.max(offsets.start)..header.end().min(offsets.end))
            && (1..header.span.into()).contains(&kept.end.saturating_sub(kept.start))
        {
            *record = gap(kept, record.epoch, record.time_ms);
        }
    }
}

/// The `batch` with only these values, which are in the order of their offsets.
pub fn thinned<'a>(batch: &Record, values: impl Iterator<Item = (u64, &'a Bytes)>) -> Record {
    let header = batch.header().unwrap_or_default();
    let mut bytes = batch.value[..Header::BYTES].to_vec();
    let skip = |bytes: &mut Vec<u8>, offsets: Range<u64>| {
        if !offsets.is_empty() {
            bytes.put_u32(SKIP_BIT | (offsets.end - offsets.start) as u32);
        }
    };
    let mut next = header.offset;
    for (offset, value) in values {
        skip(&mut bytes, next..offset);
        bytes.put_u32(value.len() as u32);
        bytes.put_slice(value);
        next = offset + 1;
    }
    skip(&mut bytes, next..header.end());
    Record::new(batch.epoch, batch.time_ms, bytes).batch(true)
}

/// The opaque `batch` with another value.
pub fn with_value(batch: &Record, value: &[u8]) -> Record {
    let length = (value.len() as u32).to_be_bytes();
    let bytes = [&batch.value[..Header::BYTES], &length, value].concat();
    Record::new(batch.epoch, batch.time_ms, bytes).batch(true)
}
