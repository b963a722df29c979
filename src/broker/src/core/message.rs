//! The messages between brokers, in protobuf. Brokers of different versions exchange them, so tags are never reused.

use bytes::Bytes;
use placement_client::cluster::{IsrMember, Shard};
use prost::Message as _;

use crate::cause::OutdatedPeer;
use crate::storage::HEADER_BYTES;
use crate::{CompactionMarks, Error, Record, ShardId};

/// The version of this protocol, which release 0.8.0 has too. A broker refuses the messages of a lower one.
pub(super) const LEVEL: u32 = 4;
/// A message is full at this size, so that a copy delays the records behind it only briefly.
pub(super) const MESSAGE_BYTES: u64 = 512 << 10;
/// The part of a message that patches may take.
pub(super) const PATCH_BYTES: u64 = MESSAGE_BYTES / 2;

/// What one broker sends to another about any number of shards.
#[derive(Clone, Debug)]
pub struct Message(pub(crate) Envelope);

impl Message {
    /// The message's bytes, which can be a few MiB more than [`APPEND_BYTES_MAX`](crate::APPEND_BYTES_MAX).
    pub fn encode(&self) -> Bytes {
        self.0.encode_to_vec().into()
    }

    /// The inverse of [`Message::encode`].
    pub fn decode(bytes: Bytes) -> Result<Message, Error> {
        Envelope::decode(bytes)
            .map(Message)
            .map_err(|error| Error::Invalid(error.to_string()))
    }

    /// Fails if the sender, broker `node`, is too old to run beside this one.
    pub(crate) fn check_level(&self, node: u32) -> Result<(), OutdatedPeer> {
        (self.0.level >= LEVEL)
            .then_some(())
            .ok_or(OutdatedPeer { node })
    }
}

/// The content of a [`Message`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Envelope {
    /// The registration that the message is for. Any other registration of that broker ignores the message.
    #[prost(message, required, tag = "1")]
    pub(super) to: IsrMember,
    #[prost(message, repeated, tag = "2")]
    pub(super) positions: Vec<Position>,
    #[prost(message, repeated, tag = "3")]
    pub(super) updates: Vec<Update>,
    #[prost(message, repeated, tag = "4")]
    pub(super) patches: Vec<Patch>,
    /// The sender's wall clock. An application's own driver leaves it out.
    #[prost(uint64, optional, tag = "5")]
    pub(super) wall_ms: Option<u64>,
    /// The sender's [`LEVEL`].
    #[prost(uint32, tag = "6")]
    pub(super) level: u32,
    /// Whether the sender's log can keep batches. Any other log would take a batch for a single record.
    #[prost(bool, tag = "7")]
    pub(super) keeps_batches: bool,
    #[prost(message, repeated, tag = "8")]
    pub(super) departures: Vec<Departure>,
    /// Whether the sender is known to hold its lease.
    #[prost(bool, tag = "9")]
    pub(super) has_lease: bool,
    /// Whether the sender has its ISR confirm each answer about the end of a log, even under its lease.
    #[prost(bool, tag = "10")]
    pub(super) always_confirms: bool,
    /// As in a [`Beat`].
    #[prost(bool, tag = "11")]
    pub(super) is_deaf: bool,
    #[prost(enumeration = "GapSupport", tag = "12")]
    pub(super) gap_support: i32,
    /// Whether the sender's disk is full, so that all its compacted logs need a pass.
    #[prost(bool, tag = "13")]
    pub(super) is_disk_full: bool,
    /// The most that a default lag may keep of each shard on the sender's disk, if that disk sets a limit.
    #[prost(uint64, optional, tag = "14")]
    pub(super) share_bytes: Option<u64>,
}

/// How far a broker takes part in compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
pub(crate) enum GapSupport {
    /// The broker's log supports no compaction.
    Absent = 0,
    /// The broker's log can store cleaned records, but the broker has no compactor.
    Stores = 1,
    Compacts = 2,
}

/// Tells a neighbor that the sender's process runs. Beats have a connection of their own.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Beat {
    /// The registration that the beat is for.
    #[prost(message, required, tag = "1")]
    pub(crate) to: IsrMember,
    /// The silence that the sender wants to be allowed, from which the interval of its beats follows.
    #[prost(uint64, tag = "2")]
    pub(super) limit_ms: u64,
    /// The sender misses the receiver's beats, and all its other messages.
    #[prost(bool, tag = "3")]
    pub(super) is_deaf: bool,
}

/// What the header of a message says about its sender.
#[derive(Clone, Copy)]
pub(crate) struct Sender {
    pub(crate) member: IsrMember,
    pub(crate) keeps_batches: bool,
    pub(crate) gap_support: GapSupport,
}

/// A request for the records `begin..end`, which the sender cannot read, or a response with the first of them.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Patch {
    #[prost(message, required, tag = "1")]
    pub(super) shard: ShardId,
    #[prost(uint64, tag = "2")]
    pub(super) begin: u64,
    #[prost(uint64, tag = "3")]
    pub(super) end: u64,
    /// The records from `begin` on; empty in a request.
    #[prost(message, repeated, tag = "4")]
    pub(super) records: Vec<Entry>,
    /// Takes the place of `records` if they may be cleaned.
    #[prost(message, repeated, tag = "5")]
    pub(super) cleaned_records: Vec<Entry>,
    /// The marks of the log that has supplied `cleaned_records`.
    #[prost(message, optional, boxed, tag = "6")]
    pub(super) marks: Option<Box<CompactionMarks>>,
}

/// Where a follower's synced log ends.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Position {
    #[prost(message, required, tag = "1")]
    pub(super) shard: ShardId,
    #[prost(uint64, tag = "2")]
    pub(super) leader_epoch: u64,
    /// The number that orders the positions of one registration.
    #[prost(uint64, tag = "3")]
    pub(super) sequence: u64,
    #[prost(uint64, tag = "4")]
    pub(super) end: u64,
    /// The leader epoch of the last record; 0 if the log is empty.
    #[prost(uint64, tag = "5")]
    pub(super) last_epoch: u64,
    /// The follower has received nothing from this leader yet, or has missed records.
    #[prost(bool, tag = "6")]
    pub(super) needs_response: bool,
    /// The follower cannot write now.
    #[prost(bool, tag = "7")]
    pub(super) is_failing: bool,
    /// The follower can neither read nor repair some of its records, and wants to start over.
    #[prost(bool, tag = "8")]
    pub(super) is_corrupt: bool,
    /// The bytes that a learner with a copy rate takes next.
    #[prost(uint64, optional, tag = "9")]
    pub(super) credit: Option<u64>,
    /// The leader's latest round that the follower has received; 0 before the first. It is absent if the follower does
    /// not confirm the leader: it has heard of a later epoch, or was refused by the center.
    #[prost(uint64, optional, tag = "10")]
    pub(super) confirmed_round: Option<u64>,
    /// The follower has records of which it has not heard for a while whether they are committed.
    #[prost(bool, tag = "11")]
    pub(super) awaits_commit: bool,
    /// The offset before which the follower has durably deleted the records.
    #[prost(uint64, optional, tag = "12")]
    pub(super) floor: Option<u64>,
    /// The follower's durable marks, if its log is compacted.
    #[prost(message, optional, boxed, tag = "13")]
    pub(super) marks: Option<Box<CompactionMarks>>,
}

/// Tells a leader that a replica no longer follows it, or tells any replica of an election that it has missed.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Departure {
    #[prost(message, required, tag = "1")]
    pub(super) shard: ShardId,
    /// The last leader epoch that the replica knows. If that is the receiver's, the replica has left the shard.
    #[prost(uint64, tag = "2")]
    pub(super) leader_epoch: u64,
    /// The leader of that epoch; 0 if it has none.
    #[prost(uint32, tag = "3")]
    pub(super) leader: u32,
    /// The number that orders this message among the sender's positions.
    #[prost(uint64, tag = "4")]
    pub(super) sequence: u64,
    /// The center's state of the shard, if the sender leads it without the center.
    #[prost(message, optional, boxed, tag = "5")]
    pub(super) state: Option<Box<Shard>>,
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
    /// The leader's commit offset.
    #[prost(uint64, tag = "6")]
    pub(super) committed: u64,
    /// For `Truncate` and `Restart`: the sequence of the position that this update responds to.
    #[prost(uint64, tag = "7")]
    pub(super) responds_to: u64,
    /// For `Truncate` and `Restart`: the offset at which the follower's log is to end.
    #[prost(uint64, tag = "8")]
    pub(super) offset: u64,
    /// For `Truncate`: the epoch of the leader's record before `offset`.
    #[prost(uint64, tag = "9")]
    pub(super) epoch: u64,
    /// For a learner: the size of the leader's log.
    #[prost(uint64, tag = "10")]
    pub(super) log_bytes: u64,
    /// For a learner: the bytes that the leader has appended in this epoch.
    #[prost(uint64, tag = "11")]
    pub(super) appended_bytes: u64,
    /// The leader's first offset.
    #[prost(uint64, optional, tag = "12")]
    pub(super) start: Option<u64>,
    /// The leader's retention, if that is not the center's.
    #[prost(message, optional, boxed, tag = "13")]
    pub(super) retention: Option<Box<RetentionSetting>>,
    /// The end of the leader's log.
    #[prost(uint64, tag = "14")]
    pub(super) end: u64,
    /// For `Restart`: the table of producers at `offset`, if the shard has had batches. Otherwise: the table after
    /// the records, for a follower that has taken cleaned records.
    #[prost(bytes = "bytes", optional, tag = "15")]
    pub(super) producers: Option<Bytes>,
    /// The leader's latest round, which a follower confirms with its next position; 0 before the first.
    #[prost(uint64, tag = "16")]
    pub(super) round: u64,
    /// The offset before which an application has deleted the records.
    #[prost(uint64, tag = "17")]
    pub(super) floor: u64,
    #[prost(message, optional, boxed, tag = "18")]
    pub(super) compaction: Option<Box<CompactionOrder>>,
    /// The leader's value of the setting `compaction`, if that is not the center's.
    #[prost(message, optional, boxed, tag = "19")]
    pub(super) compaction_setting: Option<Box<RetentionSetting>>,
    /// The leader's least lag, if that is not the center's.
    #[prost(message, optional, boxed, tag = "20")]
    pub(super) least_lag: Option<Box<RetentionSetting>>,
}

/// What a leader says about the compaction of its shard.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct CompactionOrder {
    /// The marks of the leader's log, which hold for the records of the same update.
    #[prost(message, required, tag = "1")]
    pub(super) marks: CompactionMarks,
    /// The offset up to which the follower is to clean its log; absent if it is to run no pass.
    #[prost(uint64, optional, tag = "2")]
    pub(super) target: Option<u64>,
    /// The offset beyond which no pass may go; absent if a pass may take all committed records.
    #[prost(uint64, optional, tag = "3")]
    pub(super) limit: Option<u64>,
}

/// The retention of one group, the lifetime of its tombstones, or its least lag. Brokers also store this message.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RetentionSetting {
    /// The value in effect; empty if there is none.
    #[prost(string, tag = "1")]
    pub(super) value: String,
    /// The version of the group's settings in which `value` was first seen.
    #[prost(uint64, tag = "2")]
    pub(super) version: u64,
    /// The older value that a restored center offers. That value stays ignored when other settings change.
    #[prost(string, optional, tag = "3")]
    pub(super) outdated: Option<String>,
}

/// A [`Record`] on the wire.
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

/// What an [`Update`] has the follower do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(super) enum Kind {
    /// Append the records, if any. The follower's log is a prefix of the leader's.
    Records = 0,
    /// Append the records, if any, and send the position again, which may have been lost.
    Probe = 1,
    /// Send a first position.
    RequestPosition = 2,
    /// Remove the records from `offset` on, and those of epochs after `epoch`. The leader has none of them.
    Truncate = 3,
    /// Discard the log, and go on at `offset`.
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

/// The bytes that the records of `entries` take in a log.
pub(super) fn entry_bytes(entries: &[Entry]) -> u64 {
    entries
        .iter()
        .map(|entry| (HEADER_BYTES + entry.value.len()) as u64)
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lower_level_is_refused_and_names_the_upgrade_step() {
        let checked = |level| {
            let envelope = Envelope {
                level,
                ..Envelope::default()
            };
            Message(envelope).check_level(2)
        };
        assert_eq!([checked(LEVEL), checked(LEVEL + 1)], [Ok(()); 2]);
        let refusal = checked(LEVEL - 1).unwrap_err().to_string();
        assert!(
            refusal.starts_with("broker 2 ")
                && refusal.contains("upgrade every broker to 0.8.0 first")
        );
    }
}
