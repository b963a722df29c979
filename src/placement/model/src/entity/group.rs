//! A group of shards with one policy: a topic, a queue, a namespace.

use super::{ClusterId, GroupId, GroupOptions, Millis};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A set of shards that share a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// See [`GroupId`].
    pub id: GroupId,
    /// Its cluster.
    pub cluster: ClusterId,
    /// Unique in its cluster.
    pub name: String,
    /// Its replication policy.
    pub policy: Policy,
    /// Its mode and rules.
    pub options: GroupOptions,
    /// Opaque to the center, and sent to the brokers.
    pub settings: super::Config,
    /// The first and the end of the shard numbers that an elastic group may have used after a restored backup was
    /// taken.
    pub lost_numbers: (u32, u32),
    /// Only a consumer group has it, from data format 5 on. Without it, commands apply as in version 0.5.0.
    pub consumption: Option<Consumption>,
}

/// The settings of a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Consumption {
    /// A member that does not poll for this long is evicted, if another can take over.
    pub poll_limit: Millis,
    /// It is deleted after this long without members.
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

/// The replication and placement policy of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// Replicas per shard. At least 1.
    pub replicas: u8,
    /// Minimum in-sync replicas needed to commit a record. From 1 to `replicas`.
    pub min_isr: u8,
    /// The failure domain that a shard's replicas are spread over.
    pub spread: Domain,
    /// Whether the spread is required or only preferred.
    pub strictness: Strictness,
    /// Whether an unclean election is allowed when no in-sync or eligible replica is left.
    pub unclean: Unclean,
    /// Groups with a higher priority fail over first.
    pub priority: u8,
}

impl Default for Policy {
    fn default() -> Policy {
        Policy {
            replicas: 3,
            min_isr: 2,
            spread: Domain::Rack,
            strictness: Strictness::Preferred,
            unclean: Unclean::Ask,
            priority: 0,
        }
    }
}

/// A kind of failure domain. A shard with r replicas over R domains has at most ceil(r / R) in each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Domain {
    /// Machines.
    Host,
    /// Racks.
    Rack,
    /// Zones.
    Zone,
}

impl Domain {
    /// The words before a domain's name in a sentence, such as "in rack".
    pub fn place(self) -> &'static str {
        match self {
            Domain::Host => "on host",
            Domain::Rack => "in rack",
            Domain::Zone => "in zone",
        }
    }
}

/// Whether the spread over failure domains is required or only preferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Strictness {
    /// Placements that violate the spread are rejected.
    Strict,
    /// Placements may violate the spread, and are repaired when possible.
    Preferred,
}

/// Unclean election policy: whether a replica that may lack acknowledged records can become leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Unclean {
    /// Never: the shard waits for a complete replica.
    Never,
    /// Only with an administrator's approval.
    Ask,
    /// Automatically, once the replicas have reported their logs or the wait has timed out.
    Allow,
}
