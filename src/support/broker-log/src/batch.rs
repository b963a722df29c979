//! Batches of records. A batch is stored as one [`Record`] that takes many offsets, so no crash, message or commit can
//! tear it.
//!
//! The value of that record is a [`Header`], followed by `(length: u32, value)*`, all in big-endian. In place of
//! the values that compaction has removed stands their count, with the highest bit set.
//!
//! A command that needs a version of the application is stored as a malformed chunk of a snapshot, whose
//! timestamp is that version. Release 0.7.0 then stops applying the log, whereas it would apply an unknown kind of
//! batch.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};

use crate::Record;

/// Encodes a missing timestamp or sequence number in a [`Header`].
const ABSENT: u64 = u64::MAX;
/// Marks the count of removed values, where a length would be.
pub(crate) const SKIP_BIT: u32 = 1 << 31;
/// Precedes the values of a command that needs a version. No chunk of a snapshot can begin with these bytes.
const VERSION_GUARD: [u8; 5] = [0; 5];

/// Identifies a batch, so that a repeat is not appended again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Sequence {
    /// The producer's id, which is unique for each run of a producer. Later runs should have higher ids, like a counter
    /// or a UUID of version 7.
    pub producer: u128,
    /// The sequence number: how many offsets the producer's earlier batches have taken in this shard.
    pub number: u64,
    /// The rules by which the leader checks the sequence. They are not stored with the batch.
    #[doc(hidden)]
    pub numbering: Numbering,
}

/// How a producer counts its sequence numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, prost::Enumeration)]
pub enum Numbering {
    /// See [`Sequence::new`].
    Plain = 0,
    /// See [`Sequence::kafka`].
    Kafka = 1,
}

impl Sequence {
    /// A producer begins with the `number` 0 in each shard.
    pub fn new(producer: u128, number: u64) -> Sequence {
        Sequence {
            producer,
            number,
            numbering: Numbering::Plain,
        }
    }

    /// The sequence of a producer that counts as Kafka's do. Its numbers begin again at 0 after 2^31 - 1, and with each
    /// `epoch`. Once an epoch has written to a shard, earlier ones get `Error::StaleEpoch` there. A used number with
    /// another count of offsets gets `Error::OutOfSequence`.
    pub fn kafka(producer: u64, epoch: u16, number: u32) -> Sequence {
        Sequence {
            producer: u128::from(epoch) << u64::BITS | u128::from(producer),
            number: number.into(),
            numbering: Numbering::Kafka,
        }
    }
}

/// Where and when a batch was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Appended {
    /// The batch's first offset.
    pub offset: u64,
    /// The leader's Unix time at the append, which never decreases within a shard.
    pub time_ms: u64,
}

/// What the values of a batch are. The discriminant is stored in the batch's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Content {
    /// An application's records.
    Records = 0,
    /// A command for the shard's state machine.
    Command = 1,
    /// A chunk of a state machine's snapshot.
    Snapshot = 2,
}

/// The fixed-size prefix of a batch's record. The leader sets `offset` and `time_ms` when it appends the batch.
#[derive(Clone, Copy, Debug, Default)]
pub struct Header {
    /// What the values are.
    pub content: Content,
    /// The number of offsets that the batch takes.
    pub span: u32,
    /// The batch's first offset.
    pub offset: u64,
    /// The leader's Unix time at the append.
    pub time_ms: u64,
    /// The time given to [`NewBatch::timestamp`], which replaces `time_ms` in lookups by time.
    timestamp_ms: Option<u64>,
    /// The sequence, if the append is idempotent.
    pub sequence: Option<Sequence>,
    /// The version of the application that a command needs; 0 if any will do.
    pub version: u32,
}

impl Header {
    /// The size of the encoding.
    pub const BYTES: usize = 53;

    fn encode(self, mut bytes: &mut [u8]) {
        let sequence = self.sequence.unwrap_or(Sequence::new(0, ABSENT));
        let (content, timestamp_ms) = match self.version {
            0 => (self.content, self.timestamp_ms),
            version => (Content::Snapshot, Some(version.into())),
        };
        bytes.put_u8(content as u8);
        bytes.put_u32(self.span);
        bytes.put_u64(self.offset);
        bytes.put_u64(self.time_ms);
        bytes.put_u64(timestamp_ms.unwrap_or(ABSENT));
        bytes.put_u128(sequence.producer);
        bytes.put_u64(sequence.number);
    }

    /// Decodes the start of a batch's record; `None` if that is too short, or has an unknown content.
    pub fn decode(bytes: &[u8]) -> Option<Header> {
        let mut bytes = bytes.get(..Header::BYTES)?;
        let mut header = Header {
            content: i32::from(bytes.get_u8()).try_into().ok()?,
            span: bytes.get_u32().max(1),
            offset: bytes.get_u64(),
            time_ms: bytes.get_u64(),
            timestamp_ms: Some(bytes.get_u64()).filter(|time_ms| *time_ms != ABSENT),
            sequence: Some(Sequence::new(bytes.get_u128(), bytes.get_u64()))
                .filter(|found| found.number != ABSENT),
            version: 0,
        };
        if header.content == Content::Snapshot
            && let Some(version) = header.timestamp_ms.take()
        {
            (header.content, header.version) = (Content::Command, version as u32);
        }
        Some(header)
    }

    /// The position of the batch's first value in its record.
    fn values_start(self) -> usize {
        match self.version {
            0 => Header::BYTES,
            _ => Header::BYTES + VERSION_GUARD.len(),
        }
    }

    /// The offset after the batch.
    pub fn end(self) -> u64 {
        self.offset + u64::from(self.span)
    }

    /// The time by which lookups find the batch.
    pub fn lookup_ms(self) -> u64 {
        self.timestamp_ms.unwrap_or(self.time_ms)
    }
}

/// Records that are committed together or not at all. See `Broker::append_batch`.
#[derive(Clone, Debug)]
#[must_use]
#[non_exhaustive]
pub struct NewBatch {
    #[doc(hidden)]
    pub header: Header,
    /// The value of the batch's record. The first [`Header::BYTES`] bytes stay zero until the batch is appended.
    #[doc(hidden)]
    pub bytes: Vec<u8>,
}

impl NewBatch {
    /// A batch that another broker has relayed. Its `bytes` begin with room for the header.
    #[doc(hidden)]
    pub fn from_parts(header: Header, bytes: Vec<u8>) -> NewBatch {
        NewBatch { header, bytes }
    }

    /// A batch in which each of the `values` takes one offset.
    pub fn new(values: &[impl AsRef<[u8]>]) -> NewBatch {
        let sizes = values
            .iter()
            .map(|value| size_of::<u32>() + value.as_ref().len());
        let mut bytes = Vec::with_capacity(Header::BYTES + sizes.sum::<usize>());
        bytes.resize(Header::BYTES, 0);
        for value in values {
            bytes.put_u32(value.as_ref().len() as u32);
            bytes.put_slice(value.as_ref());
        }
        let header = Header {
            span: values.len() as u32,
            ..Header::default()
        };
        NewBatch { header, bytes }
    }

    /// A batch of one value that takes `offsets` offsets, such as compressed records. Only
    /// `Broker::read_batches` returns such a batch.
    pub fn opaque(value: impl AsRef<[u8]>, offsets: u32) -> NewBatch {
        let mut batch = NewBatch::new(&[value]);
        batch.header.span = offsets;
        batch
    }

    #[doc(hidden)]
    pub fn of(content: Content, value: &[u8]) -> NewBatch {
        let mut batch = NewBatch::new(&[value]);
        batch.header.content = content;
        batch
    }

    /// The value of a batch that has only one, such as a command.
    #[doc(hidden)]
    pub fn single_value(&self) -> &[u8] {
        let start = self.header.values_start() + size_of::<u32>();
        self.bytes.get(start..).unwrap_or_default()
    }

    /// Marks a command as needing at least this version of the application.
    #[doc(hidden)]
    pub fn needing(mut self, version: u32) -> NewBatch {
        if self.header.version == 0 && version > 0 {
            self.bytes
                .splice(Header::BYTES..Header::BYTES, VERSION_GUARD);
        }
        self.header.version = self.header.version.max(version);
        self
    }

    /// Whether the batch is no more than its values, each of which takes one offset.
    #[doc(hidden)]
    pub fn is_plain(&self) -> bool {
        let mut rest = &self.bytes[Header::BYTES..];
        let values = std::iter::from_fn(|| {
            let length = rest.try_get_u32().ok()?;
            rest = rest.get(length as usize..)?;
            Some(())
        });
        let header = self.header;
        header.content == Content::Records
            && header.sequence.is_none()
            && header.timestamp_ms.is_none()
            && header.span > 0
            && values.count() == header.span as usize
    }

    /// Adds the values of a `later` batch. Both must be [plain](NewBatch::is_plain).
    #[doc(hidden)]
    pub fn extend(&mut self, later: &NewBatch) {
        self.bytes.extend_from_slice(&later.bytes[Header::BYTES..]);
        self.header.span += later.header.span;
    }

    /// Makes the append idempotent: the batch is appended only once, and only directly after its producer's previous
    /// batch.
    pub fn sequence(mut self, sequence: impl Into<Option<Sequence>>) -> NewBatch {
        self.header.sequence = sequence.into();
        self
    }

    /// Sets the Unix time that `Broker::offset_at` uses for the batch, such as the highest that its
    /// producer gave to any of its records. Retention ignores this time.
    pub fn timestamp(mut self, time_ms: u64) -> NewBatch {
        self.header.timestamp_ms = Some(time_ms);
        self
    }

    /// Encodes the batch as the record that the log stores. `retention_ms` becomes [`Record::time_ms`], by which the
    /// record expires, and may differ from the append time in the header.
    #[doc(hidden)]
    pub fn into_record(
        mut self,
        epoch: u64,
        retention_ms: u64,
        Appended { offset, time_ms }: Appended,
    ) -> Record {
        Header {
            offset,
            time_ms,
            ..self.header
        }
        .encode(&mut self.bytes);
        Record::new(epoch, retention_ms, self.bytes).batch(true)
    }
}

/// A committed batch, or one record of `Broker::append`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredBatch {
    /// All offsets that the batch takes.
    pub offsets: Range<u64>,
    /// The leader epoch in which the batch was appended.
    pub epoch: u64,
    /// When the leader appended the batch, in Unix milliseconds.
    pub time_ms: u64,
    /// One value for each offset, or the single value of an opaque batch. Empty for a chunk of a state machine's
    /// snapshot. In a compacted shard, some or [all](StoredBatch::is_gap) values may be missing, so take their offsets
    /// from [`StoredBatch::entries`].
    pub values: Vec<Bytes>,
    /// The offset of each value, if compaction has removed some.
    kept: Option<Vec<u64>>,
}

impl StoredBatch {
    /// Decodes a record of the log. `offset` is any of the record's offsets.
    #[doc(hidden)]
    pub fn of(offset: u64, record: Record) -> StoredBatch {
        let Record { epoch, time_ms, .. } = record;
        let Some(header) = record.header() else {
            return StoredBatch {
                offsets: offset..offset + 1,
                epoch,
                time_ms,
                values: vec![record.value],
                kept: None,
            };
        };
        let start = header.values_start().min(record.value.len());
        let mut rest = record.value.slice(start..);
        let mut batch = StoredBatch {
            offsets: header.offset..header.end(),
            epoch,
            time_ms: header.time_ms,
            values: Vec::new(),
            kept: None,
        };
        let mut next = header.offset;
        while header.content != Content::Snapshot
            && let Ok(length) = rest.try_get_u32()
        {
            if length >= SKIP_BIT {
                batch
                    .kept
                    .get_or_insert_with(|| (header.offset..next).collect());
                next += u64::from(length ^ SKIP_BIT);
            } else if length as usize <= rest.len() {
                batch.values.push(rest.split_to(length as usize));
                batch.kept.iter_mut().for_each(|kept| kept.push(next));
                next += 1;
            } else {
                break;
            }
        }
        batch
    }

    /// Each value with its offset. The value of an opaque batch has the batch's first offset.
    pub fn entries(&self) -> impl Iterator<Item = (u64, &Bytes)> {
        self.values.iter().enumerate().map(|(index, value)| {
            let kept = self.kept.as_ref().and_then(|kept| kept.get(index).copied());
            (kept.unwrap_or(self.offsets.start + index as u64), value)
        })
    }

    /// Whether these offsets have no value, as when compaction has removed their records. A reader goes on at their
    /// end.
    pub fn is_gap(&self) -> bool {
        self.values.is_empty()
    }

    /// Whether compaction has removed some of the values, and left others.
    #[doc(hidden)]
    pub fn is_thinned(&self) -> bool {
        self.kept.is_some()
    }

    /// Whether one value takes all of several offsets.
    #[doc(hidden)]
    pub fn is_opaque(&self) -> bool {
        !self.is_thinned() && self.values.len() == 1 && self.offsets.end - self.offsets.start > 1
    }

    #[doc(hidden)]
    pub fn records(self) -> impl Iterator<Item = Record> {
        self.values
            .into_iter()
            .map(move |value| Record::new(self.epoch, self.time_ms, value))
    }
}

/// The sequence with these parts, as a relayed request carries them.
pub fn sequence_of(producer: u128, number: u64, numbering: Numbering) -> Sequence {
    Sequence {
        producer,
        number,
        numbering,
    }
}

/// The result of appending a batch at `offset` and at the Unix time `time_ms`.
pub fn appended_at(offset: u64, time_ms: u64) -> Appended {
    Appended { offset, time_ms }
}
