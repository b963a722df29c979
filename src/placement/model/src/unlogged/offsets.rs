//! The offsets that brokers report about their logs.

use crate::entity::*;
use crate::state::State;
use mutants::mutant;
use std::collections::BTreeMap;

/// The time whose offset is the end of a shard.
pub const LATEST: Millis = Millis::MAX;

/// Shards, each with a Unix time whose offset is wanted.
pub type Lookups = Vec<(ShardId, Millis)>;

/// A request for the offset of a time in the shards of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimeQuery {
    /// The topic.
    pub group: GroupId,
    /// The number of one shard; `None` means all.
    pub only: Option<u32>,
    /// A Unix time, or [`LATEST`].
    pub time: Millis,
}

impl TimeQuery {
    /// The shards that the query covers, with their numbers.
    pub fn shards(self, state: &State) -> impl Iterator<Item = (u32, &Shard)> {
        state
            .numbered_from(self.group, self.only.unwrap_or(0))
            .take_while(move |(number, _)| self.only.is_none_or(|only| only == *number))
    }
}

/// The offsets of a shard's committed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The offset of the first record that retention has left.
    pub start: u64,
    /// The offset after the last record.
    pub end: u64,
    /// The lowest offset that the shard is taken not to have, even if it has grown since the report.
    pub overrun: Option<u64>,
}

impl Extent {
    /// Whether retention has deleted the record at a committed offset.
    pub fn has_expired(self, committed: Option<u64>) -> bool {
        committed.is_some_and(|offset| offset < self.start) && !mutant!(LossesIgnored)
    }

    /// The records that a consumer has yet to read; `None` if its offset is beyond the shard.
    pub fn lag(self, committed: Option<u64>) -> Option<u64> {
        let offset = committed.unwrap_or(0).max(self.start);
        self.overrun
            .is_none_or(|overrun| offset < overrun)
            .then(|| self.end.saturating_sub(offset))
    }
}

/// The committed offsets of each shard.
pub type Extents = BTreeMap<ShardId, Extent>;

/// The leader's records that each follower lacks, by shard.
pub type FollowerLags = BTreeMap<ShardId, BTreeMap<BrokerId, u64>>;

/// A broker's report of its offsets, or the part of that report about one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offsets {
    /// The committed offsets of the shards that the broker leads.
    pub extents: Extents,
    /// The lags of the followers of the shards that the broker leads, as far as the broker knows them.
    pub lags: FollowerLags,
    /// The offsets that the broker has found for its [`Lookups`], by shard and time.
    pub found: BTreeMap<(ShardId, Millis), u64>,
}

/// The end of a replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    pub shard: ShardId,
    /// Leader epoch in which the shard is leaderless.
    pub leader_epoch: u64,
    /// Leader epoch of the last record.
    pub last_epoch: u64,
    /// Offset after the last record.
    pub end: u64,
}
