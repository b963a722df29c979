//! Batches of records. A batch is stored as one [`Record`] that takes many offsets, so no crash, message or commit can
//! tear it.
//!
//! The value of that record is a [`Header`], followed by `(length: u32, value)*`, all in big-endian.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};

use crate::{Batch, Error, Record};

/// Encodes a missing timestamp or sequence number in a [`Header`].
const ABSENT: u64 = u64::MAX;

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
    pub(crate) numbering: Numbering,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, prost::Enumeration)]
pub(crate) enum Numbering {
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
    /// `epoch`. Once an epoch has written to a shard, earlier ones get [`Error::StaleEpoch`] there. A used number with
    /// another count of offsets gets [`Error::OutOfSequence`].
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
pub(crate) enum Content {
    Records = 0,
    /// A command for the shard's state machine.
    Command = 1,
    /// A chunk of a state machine's snapshot.
    Snapshot = 2,
}

/// The fixed-size prefix of a batch's record. The leader sets `offset` and `time_ms` when it appends the batch.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Header {
    pub(crate) content: Content,
    /// The number of offsets that the batch takes.
    pub(crate) span: u32,
    pub(crate) offset: u64,
    pub(crate) time_ms: u64,
    /// The time given to [`NewBatch::timestamp`], which replaces `time_ms` in lookups by time.
    timestamp_ms: Option<u64>,
    pub(crate) sequence: Option<Sequence>,
}

impl Header {
    pub(crate) const BYTES: usize = 53;

    fn encode(self, mut bytes: &mut [u8]) {
        let sequence = self.sequence.unwrap_or(Sequence::new(0, ABSENT));
        bytes.put_u8(self.content as u8);
        bytes.put_u32(self.span);
        bytes.put_u64(self.offset);
        bytes.put_u64(self.time_ms);
        bytes.put_u64(self.timestamp_ms.unwrap_or(ABSENT));
        bytes.put_u128(sequence.producer);
        bytes.put_u64(sequence.number);
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Header> {
        let mut bytes = bytes.get(..Header::BYTES)?;
        Some(Header {
            content: i32::from(bytes.get_u8()).try_into().ok()?,
            span: bytes.get_u32().max(1),
            offset: bytes.get_u64(),
            time_ms: bytes.get_u64(),
            timestamp_ms: Some(bytes.get_u64()).filter(|time_ms| *time_ms != ABSENT),
            sequence: Some(Sequence::new(bytes.get_u128(), bytes.get_u64()))
                .filter(|found| found.number != ABSENT),
        })
    }

    pub(crate) fn end(self) -> u64 {
        self.offset + u64::from(self.span)
    }

    pub(crate) fn lookup_ms(self) -> u64 {
        self.timestamp_ms.unwrap_or(self.time_ms)
    }
}

/// Records that are committed together or not at all. See [`Broker::append_batch`](crate::Broker::append_batch).
#[derive(Clone, Debug)]
#[must_use]
pub struct NewBatch {
    pub(crate) header: Header,
    /// The value of the batch's record. The first [`Header::BYTES`] bytes stay zero until the batch is appended.
    pub(crate) bytes: Vec<u8>,
}

impl NewBatch {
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
    /// [`read_batches`](crate::Broker::read_batches) returns such a batch.
    pub fn opaque(value: impl AsRef<[u8]>, offsets: u32) -> NewBatch {
        let mut batch = NewBatch::new(&[value]);
        batch.header.span = offsets;
        batch
    }

    pub(crate) fn of(content: Content, value: &[u8]) -> NewBatch {
        let mut batch = NewBatch::new(&[value]);
        batch.header.content = content;
        batch
    }

    /// Makes the append idempotent: the batch is appended only once, and only directly after its producer's previous
    /// batch.
    pub fn sequence(mut self, sequence: impl Into<Option<Sequence>>) -> NewBatch {
        self.header.sequence = sequence.into();
        self
    }

    /// Sets the Unix time that [lookups](crate::Broker::offset_at) use for the batch, such as the highest that its
    /// producer gave to any of its records. Retention ignores this time.
    pub fn timestamp(mut self, time_ms: u64) -> NewBatch {
        self.header.timestamp_ms = Some(time_ms);
        self
    }

    /// Encodes the batch as the record that the log stores. `retention_ms` becomes [`Record::time_ms`], by which the
    /// record expires, and may differ from the append time in the header.
    pub(crate) fn into_record(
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

/// A committed batch, or one record of [`Broker::append`](crate::Broker::append).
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
    /// snapshot.
    pub values: Vec<Bytes>,
}

impl StoredBatch {
    /// Decodes a record of the log. `offset` is any of the record's offsets.
    pub(crate) fn of(offset: u64, record: Record) -> StoredBatch {
        let Record { epoch, time_ms, .. } = record;
        let Some(header) = record.header() else {
            return StoredBatch {
                offsets: offset..offset + 1,
                epoch,
                time_ms,
                values: vec![record.value],
            };
        };
        let mut rest = record.value.slice(Header::BYTES..);
        let values = std::iter::from_fn(|| {
            let length = rest.try_get_u32().ok()? as usize;
            (length <= rest.len() && header.content != Content::Snapshot)
                .then(|| rest.split_to(length))
        });
        StoredBatch {
            offsets: header.offset..header.end(),
            epoch,
            time_ms: header.time_ms,
            values: values.collect(),
        }
    }

    pub(crate) fn records(self) -> impl Iterator<Item = Record> {
        self.values
            .into_iter()
            .map(move |value| Record::new(self.epoch, self.time_ms, value))
    }
}

impl Batch {
    /// Decodes the records that the log has returned for a read at `offset`.
    pub(crate) fn into_batches(self, mut offset: u64) -> Batch<StoredBatch> {
        let batches = self.records.into_iter().map(|record| {
            let batch = StoredBatch::of(offset, record);
            offset = batch.offsets.end;
            batch
        });
        Batch {
            records: batches.collect(),
            committed: self.committed,
            is_last: self.is_last,
        }
    }

    /// Expands the records that the log has returned for a read at `offset` to one record for each offset. Stops after
    /// about `bytes`, or before the first opaque batch.
    pub(crate) fn unpack(self, offset: u64, bytes: usize) -> Result<Batch, Error> {
        if !self.records.iter().any(|record| record.is_batch) {
            return Ok(self);
        }
        let Batch {
            records: batches,
            committed,
            is_last,
        } = self.into_batches(offset);
        let first = batches[0].offsets.clone();
        let mut taken_bytes = 0;
        let records: Vec<Record> = batches
            .into_iter()
            .take_while(|batch| {
                batch.offsets.start + batch.values.len() as u64 == batch.offsets.end
            })
            .flat_map(StoredBatch::records)
            .skip((offset - first.start) as usize)
            .take_while(|record| {
                let has_room = taken_bytes < bytes.max(1) as u64;
                taken_bytes += record.bytes();
                has_room
            })
            .collect();
        if records.is_empty() {
            return Err(Error::Invalid(format!(
                "the offsets {first:?} are an opaque batch, which needs `read_batches`"
            )));
        }
        Ok(Batch {
            is_last: is_last && offset + records.len() as u64 == committed.end,
            records,
            committed,
        })
    }
}
