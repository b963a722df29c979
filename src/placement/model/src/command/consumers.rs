//! The arguments of the commands for consumer groups.

use crate::Rejection;
use crate::entity::*;
use std::collections::BTreeMap;

const TIME_MIN: Millis = 1_000;

/// A process that joins a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewConsumer {
    /// The group that it reads.
    pub topic: GroupId,
    /// The name of the consumer group.
    pub name: String,
    /// Random, so that a retry adds no second member.
    pub incarnation: u128,
    /// The member's human-readable name.
    pub alias: String,
    /// Where the consumer group starts if it is new, by shard number.
    pub offsets: BTreeMap<u32, u64>,
}

/// What is absent stays as it is.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    serde::Serialize,
    serde::Deserialize,
    utoipa::ToSchema,
)]
#[serde(deny_unknown_fields)]
pub struct ConsumptionChange {
    /// A member that does not poll for this long is evicted, if another can take over.
    pub poll_limit_ms: Option<u64>,
    /// The consumer group is deleted after this long without members. 0 means never.
    pub expiry_ms: Option<u64>,
}

impl ConsumptionChange {
    /// # Errors
    /// If a time is so short that it was probably given in another unit.
    pub fn check(self) -> Result<(), Rejection> {
        if matches!(self.poll_limit_ms, Some(..TIME_MIN))
            || matches!(self.expiry_ms, Some(1..TIME_MIN))
        {
            return Err(Rejection::Invalid(
                "a poll limit and an expiry must be at least one second".to_owned(),
            ));
        }
        Ok(())
    }
}

/// A member's progress in one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetCommit {
    /// The shard of the consumer group.
    pub shard: ShardId,
    /// See [`NewConsumer::incarnation`].
    pub incarnation: u128,
    /// The epoch in which it holds the shard.
    pub epoch: u64,
    /// The offset of the next record to read.
    pub offset: u64,
}

/// Offsets of the consumer groups of one name, from a broker that runs its own group protocol.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetBatch {
    /// The name of the consumer groups.
    pub name: String,
    /// The offset of the next record to read, by topic and shard number.
    pub offsets: BTreeMap<GroupId, BTreeMap<u32, u64>>,
    /// See [`ConsumptionChange::expiry_ms`].
    pub expiry_ms: Option<u64>,
}
