//! The arguments of the commands for consumer groups.

use crate::entity::*;

/// A process that joins a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewConsumer {
    /// The group that it reads.
    pub topic: GroupId,
    /// The name of the consumer group.
    pub name: String,
    /// Random, so that a retry adds no second member.
    pub incarnation: u128,
    /// For people.
    pub alias: String,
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
    /// Of the next record to read.
    pub offset: u64,
}
