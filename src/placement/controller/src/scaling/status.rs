//! Why an open shard is neither split nor merged, with the texts that `shard explain` shows.

use super::{MERGE_PERCENT, SPLIT_PERCENT};
use placement_model::Rejection;
use std::fmt;

/// What the last sample has decided about an open shard. Each `percent` is the shard's load, relative to the target.
#[derive(Clone, Debug, Default)]
pub(crate) enum ScalingStatus {
    /// The shard's leader has not sent enough reports yet.
    #[default]
    LoadUnknown,
    /// The group has no target rate.
    NoTarget,
    /// The shard is hot, but its siblings' load must first show whether the last split has helped.
    AwaitsSiblings {
        percent: u64,
    },
    /// The shard's load is known, and nothing holds up a change.
    Measured {
        percent: u64,
    },
    NotSplit(Blocker),
    NotMerged(Blocker),
}

/// What holds up a split or a merge that the load or the limits call for.
#[derive(Clone, Debug)]
pub(crate) enum Blocker {
    /// The pause after a failed change has not ended.
    RetryNotDue,
    /// The state machine would reject the change.
    Rejected(Rejection),
    /// One child of the last split has nearly all of the load.
    HotKey,
    /// The group has this many shards, which is its maximum.
    MaxShards(usize),
    /// The group has this many shards, which is its minimum.
    MinShards(usize),
    /// The load has not been low for the group's merge delay, which was doubled `doublings` times.
    MergeNotDue { seconds_left: u64, doublings: u32 },
    /// The text of an earlier blocker, as the replicated state stores it.
    Stored(String),
}

impl fmt::Display for ScalingStatus {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ScalingStatus::LoadUnknown => {
                formatter.write_str("its leader has yet to report enough of its load")
            }
            ScalingStatus::NoTarget => formatter
                .write_str("the group has no target rate, so load neither splits nor merges it"),
            ScalingStatus::AwaitsSiblings { percent } => write!(
                formatter,
                "its load is {percent} % of the target; a split waits for the load of its siblings"
            ),
            ScalingStatus::Measured { percent } => write!(
                formatter,
                "its load is {percent} % of the target; it is split above {SPLIT_PERCENT} %, and merged if it stays \
                 below {MERGE_PERCENT} % together with a neighbor"
            ),
            ScalingStatus::NotSplit(blocker) => write!(formatter, "it is not split: {blocker}"),
            ScalingStatus::NotMerged(blocker) => write!(formatter, "it is not merged: {blocker}"),
        }
    }
}

impl fmt::Display for Blocker {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Blocker::RetryNotDue => {
                formatter.write_str("the last attempt has failed, and the next one is not due yet")
            }
            Blocker::Rejected(rejection) => rejection.fmt(formatter),
            Blocker::HotKey => formatter.write_str(
                "the last split did not divide its load, which probably comes from one hot key",
            ),
            Blocker::MaxShards(count) => write!(
                formatter,
                "the group has its maximum number of shards, {count}"
            ),
            Blocker::MinShards(count) => write!(
                formatter,
                "the group has its minimum number of shards, {count}"
            ),
            Blocker::MergeNotDue {
                seconds_left,
                doublings,
            } => {
                write!(
                    formatter,
                    "the load must stay low for another {seconds_left} s"
                )?;
                if *doublings > 0 {
                    formatter.write_str(", longer than usual because a merge was soon undone")?;
                }
                Ok(())
            }
            Blocker::Stored(text) => formatter.write_str(text),
        }
    }
}
