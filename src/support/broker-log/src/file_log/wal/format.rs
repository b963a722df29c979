//! The encoding of the write-ahead log's batches and changes.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use crc32c::crc32c;
use prost::Message;

use crate::batch::Header;
use crate::file_log::gaps::Anchor;
use crate::file_log::segment::Segment;
use crate::file_log::write_once::Pointer;
use crate::{CompactionMarks, ProducerTable, Record, ShardId};

const MARK_BYTES: usize = size_of::<u64>();
/// The size of a batch's mark and checksum, which precede the part that the checksum covers.
const UNCOVERED_BYTES: usize = MARK_BYTES + size_of::<u32>();
pub(super) const HEADER_BYTES: usize = UNCOVERED_BYTES + size_of::<u32>();

/// A pseudo shard. Commit offsets and anchors are stored as its records, and the same batch deletes it again. Version
/// 0.5.0 replays that without effect, while it would reject a new kind of change.
const NOTES: ShardId = ShardId {
    group: u32::MAX,
    number: u32::MAX,
};
/// The epoch that marks a record of [`NOTES`] with commit offsets: `(group: u32, number: u32, end: u64)*`.
const COMMITS: u64 = 0;
/// The epoch that marks a record of [`NOTES`] with anchors: `(group: u32, number: u32, length-delimited anchor)*`.
const ANCHORS: u64 = 1;

const APPEND: u8 = 1;
const TRUNCATE: u8 = 2;
const TRIM: u8 = 3;
const RESET: u8 = 4;
/// The kind of change that ends a generation.
pub(super) const LAST: u8 = 5;
/// The kind of change that appends a batch.
const APPEND_BATCH: u8 = 6;
const PRODUCERS: u8 = 7;
/// The kind of change that is a [`Pointer`].
const POINTER: u8 = 8;
/// The kinds of change of a compacted shard.
const MARKS: u8 = 9;
const REPLACE: u8 = 10;
/// The kind of change that appends a command which needs a version.
const APPEND_VERSIONED: u8 = 11;
/// The size of a change's kind, shard and number.
const CHANGE_BYTES: usize = size_of::<u8>() + 2 * size_of::<u32>() + size_of::<u64>();
/// The size of an append's time and length.
const APPEND_BYTES: usize = size_of::<u64>() + size_of::<u32>();

/// A change of one shard, as the write-ahead log records it.
#[derive(Clone)]
pub(in crate::file_log) enum Change {
    Append(Record),
    /// Removes the records from this offset on.
    Truncate(u64),
    /// Removes the records before this offset.
    Trim(u64),
    /// Removes all records, and continues at this offset.
    Reset(u64),
    Producers(Arc<ProducerTable>),
    Pointer(Box<Pointer>),
    Marks(Box<CompactionMarks>),
    Replace(Replacement),
}

/// The decoded content of a batch.
#[derive(Default)]
pub(in crate::file_log) struct Content {
    pub(in crate::file_log) changes: Vec<(ShardId, Change)>,
    pub(in crate::file_log) commits: Vec<(ShardId, u64)>,
    pub(in crate::file_log) anchors: Vec<(ShardId, Anchor)>,
    pub(in crate::file_log) ends_generation: bool,
}

impl Content {
    /// The inverse of [`decode`].
    pub(super) fn encode(&self) -> Bytes {
        let notes = notes(self.commits.iter().copied(), self.anchors.iter().cloned());
        let mut bytes = Vec::new();
        for (shard, change) in self.changes.iter().chain(&notes) {
            change.encode(*shard, Values::Whole, &mut bytes);
        }
        bytes.extend(self.ends_generation.then_some(LAST));
        bytes.into()
    }
}

/// How much of its record's value an append has.
#[derive(Clone, Copy)]
pub(super) enum Values {
    Whole,
    /// Only the header of a batch, for the offsets and the table of producers. A [`Pointer`] names the rest.
    Elided,
}

impl Values {
    fn of(self, record: &Record) -> &[u8] {
        match self {
            Values::Whole => &record.value,
            Values::Elided if record.is_batch => {
                &record.value[..Header::BYTES.min(record.value.len())]
            }
            Values::Elided => &[],
        }
    }
}

impl Change {
    /// The size of the encoded change, without the body of one that is no append.
    pub(super) fn bytes(&self, values: Values) -> u64 {
        match self {
            Change::Append(record) => {
                (CHANGE_BYTES + APPEND_BYTES + values.of(record).len()) as u64
            }
            _ => CHANGE_BYTES as u64,
        }
    }

    pub(super) fn encode(&self, shard: ShardId, values: Values, bytes: &mut Vec<u8>) {
        let body = match self {
            Change::Producers(producers) => producers.encode(),
            Change::Pointer(pointer) => pointer.encode_to_vec(),
            Change::Marks(marks) => marks.encode_to_vec(),
            Change::Replace(replacement) => replacement.encode_to_vec(),
            _ => Vec::new(),
        };
        let (kind, number) = match self {
            Change::Producers(_) => (PRODUCERS, body.len() as u64),
            Change::Pointer(_) => (POINTER, body.len() as u64),
            Change::Marks(_) => (MARKS, body.len() as u64),
            Change::Replace(_) => (REPLACE, body.len() as u64),
            Change::Append(record) if record.header().is_some_and(|header| header.version > 0) => {
                (APPEND_VERSIONED, record.epoch)
            }
            Change::Append(record) if record.is_batch => (APPEND_BATCH, record.epoch),
            Change::Append(record) => (APPEND, record.epoch),
            Change::Truncate(end) => (TRUNCATE, *end),
            Change::Trim(start) => (TRIM, *start),
            Change::Reset(start) => (RESET, *start),
        };
        bytes.put_u8(kind);
        encode_shard(bytes, shard);
        bytes.put_u64(number);
        bytes.put_slice(&body);
        if let Change::Append(record) = self {
            let value = values.of(record);
            bytes.put_u64(record.time_ms);
            bytes.put_u32(value.len() as u32);
            bytes.put_slice(value);
        }
    }
}

/// The changes that store commit offsets and anchors, if there are any.
pub(super) fn notes(
    commits: impl Iterator<Item = (ShardId, u64)>,
    anchors: impl Iterator<Item = (ShardId, Anchor)>,
) -> Vec<(ShardId, Change)> {
    let mut ends = Vec::new();
    for (shard, end) in commits {
        encode_shard(&mut ends, shard);
        ends.put_u64(end);
    }
    let mut states = Vec::new();
    for (shard, anchor) in anchors {
        encode_shard(&mut states, shard);
        states.extend(anchor.encode_length_delimited_to_vec());
    }
    if ends.is_empty() && states.is_empty() {
        return Vec::new();
    }
    vec![
        (NOTES, Change::Append(Record::new(COMMITS, 0, ends))),
        (NOTES, Change::Append(Record::new(ANCHORS, 0, states))),
        (NOTES, Change::Reset(0)),
    ]
}

pub(super) fn fill_header(batch: &mut [u8], mark: u64) {
    let length = (batch.len() - HEADER_BYTES) as u32;
    let (mut head, covered) = batch.split_at_mut(UNCOVERED_BYTES);
    (&mut *covered).put_u32(length);
    head.put_u64(mark);
    head.put_u32(crc32c(covered));
}

/// The changes of the batch with which `bytes` begin, if it is intact.
pub(super) fn batch_at(mut bytes: Bytes, mark: u64) -> Option<Bytes> {
    bytes.try_get_u64().ok().filter(|found| *found == mark)?;
    let checksum = bytes.try_get_u32().ok()?;
    let end = size_of::<u32>() + (&bytes[..]).try_get_u32().ok()? as usize;
    (crc32c(bytes.get(..end)?) == checksum).then(|| bytes.slice(size_of::<u32>()..end))
}

fn encode_shard(bytes: &mut Vec<u8>, shard: ShardId) {
    bytes.put_u32(shard.group);
    bytes.put_u32(shard.number);
}

fn decode_shard(bytes: &mut Bytes) -> Option<ShardId> {
    Some(ShardId {
        group: bytes.try_get_u32().ok()?,
        number: bytes.try_get_u32().ok()?,
    })
}

pub(super) fn decode(mut bytes: Bytes) -> Option<Content> {
    let mut batch = Content::default();
    while let Ok(kind) = bytes.try_get_u8() {
        if kind == LAST {
            batch.ends_generation = true;
            break;
        }
        let shard = decode_shard(&mut bytes)?;
        let number = bytes.try_get_u64().ok()?;
        let mut body = || (number <= bytes.len() as u64).then(|| bytes.split_to(number as usize));
        let change = match kind {
            APPEND | APPEND_BATCH | APPEND_VERSIONED => {
                let time_ms = bytes.try_get_u64().ok()?;
                let length = bytes.try_get_u32().ok()? as usize;
                let value = (length <= bytes.len()).then(|| bytes.split_to(length))?;
                Change::Append(Record::new(number, time_ms, value).batch(kind != APPEND))
            }
            PRODUCERS => Change::Producers(ProducerTable::decode(&body()?).ok()?.into()),
            POINTER => Change::Pointer(Message::decode(body()?).ok()?),
            MARKS => Change::Marks(Message::decode(body()?).ok()?),
            REPLACE => Change::Replace(Message::decode(body()?).ok()?),
            TRUNCATE => Change::Truncate(number),
            TRIM => Change::Trim(number),
            RESET => Change::Reset(number),
            _ => return None,
        };
        if shard != NOTES {
            batch.changes.push((shard, change));
        } else if let Change::Append(Record { mut value, .. }) = change {
            while let Some(shard) = decode_shard(&mut value) {
                match number {
                    COMMITS => batch.commits.push((shard, value.try_get_u64().ok()?)),
                    ANCHORS => batch
                        .anchors
                        .push((shard, Anchor::decode_length_delimited(&mut value).ok()?)),
                    _ => break,
                }
            }
        }
    }
    Some(batch)
}

/// The segments that replace all those with their offsets.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Replacement {
    /// Consecutive segments. One without bytes has no file, and stands for records that were unreadable.
    #[prost(message, repeated, tag = "1")]
    pub(crate) segments: Vec<Segment>,
}
