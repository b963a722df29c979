//! The relayed requests in protobuf. Brokers of different versions exchange them, so tags are never reused.

use bytes::Bytes;

use crate::batch::{Content, Header, Numbering, appended_at, sequence_of};
use crate::cause::{NO_ANSWER, NO_MACHINE};
use crate::core::Entry;
use crate::{Batch, Error, NewBatch, Record, Sequence, ShardId};

/// What a [`Request`] asks for. Most are the call of [`Anywhere`](crate::Anywhere) with that name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(crate) enum Operation {
    Committed = 0,
    /// Appends the batch in `payload`, and returns its result if it is a command.
    Write = 1,
    Read = 2,
    /// The time is in `offset`.
    OffsetAt = 3,
    WaitFor = 4,
    DeleteBefore = 5,
    /// A query with the question in `payload`.
    Ask = 6,
    /// The application's own request, which is for no shard.
    Call = 7,
    /// A write of a command that needs a version of the application.
    WriteVersioned = 8,
    /// The version is returned as the offset.
    CommonVersion = 9,
    /// A wait with the question in `payload`.
    WaitUntil = 10,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Request {
    #[prost(enumeration = "Operation", tag = "1")]
    pub(crate) operation: i32,
    /// The broker that the request is for. Another one may have its address by now.
    #[prost(uint32, tag = "2")]
    pub(crate) to: u32,
    #[prost(message, required, tag = "3")]
    pub(crate) shard: ShardId,
    #[prost(uint64, tag = "4")]
    pub(crate) offset: u64,
    /// About how many bytes a read returns.
    #[prost(uint32, tag = "5")]
    pub(crate) bytes: u32,
    #[prost(bytes = "bytes", tag = "6")]
    pub(crate) payload: Bytes,
    /// The sequence of a write, which replaces the one in its batch.
    #[prost(message, optional, tag = "7")]
    sequence: Option<EncodedSequence>,
    /// Whether the sender decodes batches that compaction has thinned, and commands that need a version. A read without
    /// it is refused.
    #[prost(bool, tag = "8")]
    pub(crate) reads_new_batches: bool,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct EncodedSequence {
    #[prost(fixed64, tag = "1")]
    producer_high: u64,
    #[prost(fixed64, tag = "2")]
    producer_low: u64,
    #[prost(uint64, tag = "3")]
    number: u64,
    #[prost(enumeration = "Numbering", tag = "4")]
    numbering: i32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Response {
    #[prost(message, optional, tag = "1")]
    failure: Option<Failure>,
    /// The offset that a call returns, or the first committed one.
    #[prost(uint64, tag = "2")]
    pub(crate) offset: u64,
    /// The end of the committed offsets.
    #[prost(uint64, tag = "3")]
    pub(crate) end: u64,
    /// The time of an append.
    #[prost(uint64, tag = "4")]
    pub(crate) time_ms: u64,
    /// The result of a command, a question or a call.
    #[prost(bytes = "bytes", tag = "5")]
    pub(crate) payload: Bytes,
    /// The records of a read, as the log stores them.
    #[prost(message, repeated, tag = "6")]
    records: Vec<Entry>,
    #[prost(bool, tag = "7")]
    is_last: bool,
    /// The version of the responding broker's program, if the response is a failure.
    #[prost(uint32, tag = "8")]
    pub(crate) version: u32,
    /// The fields of a read with these names.
    #[prost(uint64, tag = "9")]
    clean_end: u64,
    #[prost(uint64, tag = "10")]
    expired_end: u64,
}

/// An [`Error`] on the wire. One of a later version has its message as its text.
#[derive(Clone, PartialEq, prost::Message)]
struct Failure {
    #[prost(enumeration = "FailureKind", tag = "1")]
    kind: i32,
    #[prost(string, tag = "2")]
    text: String,
    #[prost(uint64, tag = "3")]
    number: u64,
    #[prost(uint64, tag = "4")]
    end: u64,
}

/// The variants of [`Error`]. The first stands for the kinds that this version does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
enum FailureKind {
    OutcomeUnknown = 0,
    NotLeader = 1,
    Unavailable = 2,
    NotFound = 3,
    Sealed = 4,
    Invalid = 5,
    OutOfRange = 6,
    Fatal = 7,
    OutOfSequence = 8,
    Forgotten = 9,
    StaleEpoch = 10,
    Outdated = 11,
}

impl Operation {
    /// Whether the request waits on the leader without a limit.
    pub(crate) fn is_long_poll(self) -> bool {
        matches!(self, Operation::WaitFor | Operation::WaitUntil)
    }
}

impl Request {
    pub(crate) fn new(operation: Operation, shard: ShardId, offset: u64) -> Request {
        Request {
            operation: operation.into(),
            shard,
            offset,
            reads_new_batches: operation == Operation::Read,
            ..Request::default()
        }
    }

    pub(crate) fn with_payload(self, payload: Bytes) -> Request {
        Request { payload, ..self }
    }

    /// The request that appends a batch.
    pub(crate) fn write(shard: ShardId, batch: NewBatch) -> Request {
        let sequence = batch.header.sequence;
        let operation = match batch.header.version {
            0 => Operation::Write,
            _ => Operation::WriteVersioned,
        };
        let unplaced = appended_at(0, 0);
        let encoded = batch.into_record(0, 0, unplaced).value;
        let mut request = Request::new(operation, shard, 0).with_payload(encoded);
        request.set_sequence(sequence);
        request
    }

    pub(crate) fn set_sequence(&mut self, sequence: Option<Sequence>) {
        self.sequence = sequence.map(|sequence| EncodedSequence {
            producer_high: (sequence.producer >> u64::BITS) as u64,
            producer_low: sequence.producer as u64,
            number: sequence.number,
            numbering: sequence.numbering.into(),
        });
    }

    /// The inverse of [`Request::write`].
    pub(crate) fn batch(&self) -> Result<NewBatch, Error> {
        let header = Header::decode(&self.payload)
            .filter(|header| header.content != Content::Snapshot)
            .ok_or_else(|| Error::Invalid("a relayed batch is malformed".to_owned()))?;
        let sequence = self.sequence.map(|encoded| {
            let producer =
                u128::from(encoded.producer_high) << u64::BITS | u128::from(encoded.producer_low);
            sequence_of(producer, encoded.number, encoded.numbering())
        });
        let bytes = self.payload.to_vec();
        Ok(NewBatch::from_parts(header, bytes).sequence(sequence))
    }
}

impl Response {
    pub(crate) fn at(offset: u64) -> Response {
        Response {
            offset,
            ..Response::default()
        }
    }

    pub(crate) fn of_payload(payload: Bytes) -> Response {
        Response {
            payload,
            ..Response::default()
        }
    }

    pub(crate) fn of_read(batch: Batch) -> Response {
        Response {
            end: batch.committed.end,
            records: batch.records.into_iter().map(Entry::from).collect(),
            is_last: batch.is_last,
            clean_end: batch.clean_end,
            expired_end: batch.expired_end,
            ..Response::at(batch.committed.start)
        }
    }

    /// The inverse of [`Response::of_read`].
    pub(crate) fn into_read(self) -> Batch {
        Batch {
            records: self.records.into_iter().map(Record::from).collect(),
            committed: self.offset..self.end,
            is_last: self.is_last,
            clean_end: self.clean_end,
            expired_end: self.expired_end,
        }
    }

    pub(crate) fn of_error(error: Error) -> Response {
        let mut failure = Failure::default();
        let (kind, text) = match error {
            Error::OutcomeUnknown(text) => (FailureKind::OutcomeUnknown, Some(text)),
            Error::NotLeader(address) => (FailureKind::NotLeader, address),
            Error::Unavailable(text) => (FailureKind::Unavailable, Some(text)),
            Error::NotFound(text) => (FailureKind::NotFound, Some(text)),
            Error::Sealed => (FailureKind::Sealed, None),
            Error::Invalid(text) => (FailureKind::Invalid, Some(text)),
            Error::OutOfRange(offsets) => {
                (failure.number, failure.end) = (offsets.start, offsets.end);
                (FailureKind::OutOfRange, None)
            }
            Error::Fatal(text) => (FailureKind::Fatal, Some(text)),
            Error::OutOfSequence(number) => {
                failure.number = number;
                (FailureKind::OutOfSequence, None)
            }
            Error::Forgotten => (FailureKind::Forgotten, None),
            Error::StaleEpoch => (FailureKind::StaleEpoch, None),
            Error::Outdated(node) => {
                failure.number = node.into();
                (FailureKind::Outdated, None)
            }
        };
        failure.set_kind(kind);
        failure.text = text.unwrap_or_default();
        Response {
            failure: Some(failure),
            ..Response::default()
        }
    }

    /// Like [`Response::into_result`], for the response of broker `node` to one whose program has `own_version`. An
    /// older program may merely lack the state machine, or not know the question yet.
    pub(crate) fn into_result_from(self, node: u32, own_version: u32) -> Result<Response, Error> {
        let is_older = self.version < own_version;
        self.into_result().map_err(|error| match error {
            Error::Invalid(text)
                if is_older
                    && [NO_MACHINE, NO_ANSWER]
                        .iter()
                        .any(|start| text.starts_with(start)) =>
            {
                Error::Outdated(node)
            }
            error => error,
        })
    }

    /// The inverse of [`Response::of_error`].
    pub(crate) fn into_result(mut self) -> Result<Response, Error> {
        let Some(failure) = self.failure.take() else {
            return Ok(self);
        };
        let (kind, text) = (failure.kind(), failure.text);
        Err(match kind {
            FailureKind::OutcomeUnknown => Error::OutcomeUnknown(text),
            FailureKind::NotLeader => Error::NotLeader((!text.is_empty()).then_some(text)),
            FailureKind::Unavailable => Error::Unavailable(text),
            FailureKind::NotFound => Error::NotFound(text),
            FailureKind::Sealed => Error::Sealed,
            FailureKind::Invalid => Error::Invalid(text),
            FailureKind::OutOfRange => Error::OutOfRange(failure.number..failure.end),
            FailureKind::Fatal => Error::Fatal(text),
            FailureKind::OutOfSequence => Error::OutOfSequence(failure.number),
            FailureKind::Forgotten => Error::Forgotten,
            FailureKind::StaleEpoch => Error::StaleEpoch,
            FailureKind::Outdated => Error::Outdated(failure.number as u32),
        })
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn every_error_arrives_as_it_was_sent() {
        let text = || "a cause".to_owned();
        for error in [
            Error::OutcomeUnknown(text()),
            Error::NotLeader(None),
            Error::NotLeader(Some(text())),
            Error::Unavailable(text()),
            Error::NotFound(text()),
            Error::Sealed,
            Error::Invalid(text()),
            Error::OutOfRange(3..7),
            Error::Fatal(text()),
            Error::OutOfSequence(5),
            Error::Forgotten,
            Error::StaleEpoch,
            Error::Outdated(2),
        ] {
            let bytes = Response::of_error(error.clone()).encode_to_vec();
            let received = Response::decode(&bytes[..]).unwrap().into_result();
            assert_eq!(received, Err(error));
        }
    }

    #[test]
    fn read_arrives_as_it_was_sent() {
        let read = Batch {
            records: vec![Record::new(1, 2, "value")],
            committed: 3..9,
            is_last: true,
            clean_end: 7,
            expired_end: 5,
        };
        let bytes = Response::of_read(read.clone()).encode_to_vec();
        assert_eq!(Response::decode(&bytes[..]).unwrap().into_read(), read);
    }

    #[test]
    fn batch_keeps_its_offsets_timestamp_and_sequence() {
        let sequence = Sequence::kafka(7, 2, 9);
        let batch = NewBatch::opaque("zipped", 4)
            .timestamp(5)
            .sequence(sequence);
        let bytes = Request::write(ShardId::default(), batch).encode_to_vec();
        let header = Request::decode(&bytes[..]).unwrap().batch().unwrap().header;
        assert_eq!(
            (header.span, header.lookup_ms(), header.sequence),
            (4, 5, Some(sequence))
        );
    }
}
