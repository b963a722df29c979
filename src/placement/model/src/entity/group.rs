//! A group of shards with one policy: a topic, a queue, a namespace.

use super::policy::Policy;
use super::{ClusterId, GroupId, GroupOptions, Millis};

/// A set of shards that share a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// See [`GroupId`].
    pub id: GroupId,
    pub cluster: ClusterId,
    /// Unique in its cluster.
    pub name: String,
    /// The group's replication policy.
    pub policy: Policy,
    /// The group's mode and rules.
    pub options: GroupOptions,
    /// Opaque to the center, and sent to the brokers.
    pub settings: super::Config,
    /// The first and the end of the shard numbers that an elastic group may have used after a restored backup was
    /// taken.
    pub lost_numbers: (u32, u32),
    /// The settings of a consumer group, from data format 5 on. Without them, commands apply as in version 0.5.0.
    pub consumption: Option<Consumption>,
}

/// The settings of a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Consumption {
    /// A member that does not poll for this long is evicted, if another can take over.
    pub poll_limit: Millis,
    /// The consumer group is deleted after this long without members.
    pub expiry: Option<Millis>,
    /// When it last lost all members, or had its settings changed.
    pub used: Millis,
    /// A sealed shard that was deleted before it was finished. A reset clears it.
    pub missed: Option<u32>,
}

impl Default for Consumption {
    fn default() -> Consumption {
        Consumption {
            poll_limit: 300_000,
            expiry: None,
            used: 0,
            missed: None,
        }
    }
}
