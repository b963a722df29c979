//! The messages between brokers, in protobuf. Brokers of different versions exchange them, so tags are never reused.

use bytes::Bytes;
use placement_client::cluster::IsrMember;
use prost::Message as _;

use super::settings::RetentionSetting;
use crate::storage::HEADER_BYTES;
use crate::{Error, Record, ShardId};

/// Of the protocol. Version 0.5.0 has 0. From 1 on, a follower stays with its leader during a handover.
pub(super) const LEVEL: u32 = 1;

/// What one broker tells another about any number of shards.
#[derive(Clone, Debug)]
pub struct Message(pub(crate) Envelope);

impl Message {
    /// Its bytes, which can be a few MiB more than [`APPEND_BYTES_MAX`](crate::APPEND_BYTES_MAX).
    pub fn encode(&self) -> Bytes {
        self.0.encode_to_vec().into()
    }

    /// The inverse of [`Message::encode`].
    pub fn decode(bytes: Bytes) -> Result<Message, Error> {
        Envelope::decode(bytes)
            .map(Message)
            .map_err(|error| Error::Invalid(error.to_string()))
    }
}

/// The content of a [`Message`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Envelope {
    /// Another registration of that broker ignores it.
    #[prost(message, required, tag = "1")]
    pub(super) to: IsrMember,
    #[prost(message, repeated, tag = "2")]
    pub(super) positions: Vec<Position>,
    #[prost(message, repeated, tag = "3")]
    pub(super) updates: Vec<Update>,
    /// A broker of version 0.5.0 ignores them.
    #[prost(message, repeated, tag = "4")]
    pub(super) patches: Vec<Patch>,
    /// The sender's wall clock. Version 0.5.0 and a builder's own driver leave it out.
    #[prost(uint64, optional, tag = "5")]
    pub(super) wall_ms: Option<u64>,
    /// The sender's [`LEVEL`].
    #[prost(uint32, tag = "6")]
    pub(super) level: u32,
    /// Whether the sender's log does. Any other would take a batch for a single record.
    #[prost(bool, tag = "7")]
    pub(super) keeps_batches: bool,
}

/// Asks for records that the sender cannot read, or supplies the first of them.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Patch {
    #[prost(message, required, tag = "1")]
    pub(super) shard: ShardId,
    #[prost(uint64, tag = "2")]
    pub(super) begin: u64,
    #[prost(uint64, tag = "3")]
    pub(super) end: u64,
    /// Empty in a request.
    #[prost(message, repeated, tag = "4")]
    pub(super) records: Vec<Entry>,
}

/// Where a follower's synced log ends.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Position {
    #[prost(message, required, tag = "1")]
    pub(super) shard: ShardId,
    #[prost(uint64, tag = "2")]
    pub(super) leader_epoch: u64,
    /// Orders the positions of one registration.
    #[prost(uint64, tag = "3")]
    pub(super) sequence: u64,
    #[prost(uint64, tag = "4")]
    pub(super) end: u64,
    /// 0 if the log is empty.
    #[prost(uint64, tag = "5")]
    pub(super) last_epoch: u64,
    /// The follower has not heard from this leader, or has missed records.
    #[prost(bool, tag = "6")]
    pub(super) needs_answer: bool,
    /// It cannot write now.
    #[prost(bool, tag = "7")]
    pub(super) is_failing: bool,
    /// It can neither read nor repair some of its records, and wants to start over.
    #[prost(bool, tag = "8")]
    pub(super) is_damaged: bool,
    /// The bytes that a learner with a copy rate takes next.
    #[prost(uint64, optional, tag = "9")]
    pub(super) credit: Option<u64>,
}

/// A leader's records or instruction.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Update {
    #[prost(message, required, tag = "1")]
    pub(super) shard: ShardId,
    #[prost(uint64, tag = "2")]
    pub(super) leader_epoch: u64,
    #[prost(enumeration = "Kind", tag = "3")]
    pub(super) kind: i32,
    /// Where the leader believes that the follower's log ends.
    #[prost(uint64, tag = "4")]
    pub(super) begin: u64,
    #[prost(message, repeated, tag = "5")]
    pub(super) records: Vec<Entry>,
    #[prost(uint64, tag = "6")]
    pub(super) committed: u64,
    /// For `Truncate` and `Restart`: the sequence of the position that it answers.
    #[prost(uint64, tag = "7")]
    pub(super) answers: u64,
    #[prost(uint64, tag = "8")]
    pub(super) offset: u64,
    #[prost(uint64, tag = "9")]
    pub(super) epoch: u64,
    /// For a learner: the size of the leader's log.
    #[prost(uint64, tag = "10")]
    pub(super) log_bytes: u64,
    /// For a learner: what the leader has appended in this epoch.
    #[prost(uint64, tag = "11")]
    pub(super) appended_bytes: u64,
    /// The leader's first offset. A leader of version 0.5.0 leaves it out.
    #[prost(uint64, optional, tag = "12")]
    pub(super) start: Option<u64>,
    /// The leader's retention, if that is not the center's.
    #[prost(message, optional, boxed, tag = "13")]
    pub(super) retention: Option<Box<RetentionSetting>>,
    /// Of the leader's log; 0 from version 0.5.0.
    #[prost(uint64, tag = "14")]
    pub(super) end: u64,
    /// For `Restart`: the table of producers at `offset`, if the shard has had batches.
    #[prost(bytes = "bytes", optional, tag = "15")]
    pub(super) producers: Option<Bytes>,
}

/// A record.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Entry {
    #[prost(uint64, tag = "1")]
    pub(super) epoch: u64,
    #[prost(uint64, tag = "2")]
    pub(super) time_ms: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) value: Bytes,
    #[prost(bool, tag = "4")]
    is_batch: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(super) enum Kind {
    /// The follower's log is a prefix of the leader's.
    Records = 0,
    /// Like `Records`, and asks for the position, which may have been lost.
    Probe = 1,
    /// Asks for a first position.
    Ask = 2,
    /// The leader has none of the follower's records from `offset` on, and none of those after `epoch`.
    Truncate = 3,
    /// The follower is to discard its log, and go on at `offset`.
    Restart = 4,
}

impl From<Record> for Entry {
    fn from(record: Record) -> Entry {
        Entry {
            epoch: record.epoch,
            time_ms: record.time_ms,
            value: record.value,
            is_batch: record.is_batch,
        }
    }
}

impl From<Entry> for Record {
    fn from(entry: Entry) -> Record {
        Record::new(entry.epoch, entry.time_ms, entry.value).batch(entry.is_batch)
    }
}

pub(super) fn entry_bytes(entries: &[Entry]) -> u64 {
    entries
        .iter()
        .map(|entry| (HEADER_BYTES + entry.value.len()) as u64)
        .sum()
}
