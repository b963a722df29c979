//! The brokers that serve a key.

use placement_model::entity::BrokerId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Location {
    /// Shard name: `group/number`.
    pub shard: String,
    #[serde(flatten)]
    pub leader: Leader,
    pub replicas: Vec<ReplicaAddress>,
    /// The number of shards in the group; 0 if it is elastic.
    pub shards: u32,
    pub revision: u64,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ShardLeader)]
pub struct Leader {
    /// The shard's number in its group.
    pub number: u32,
    /// The broker that may serve the shard now.
    pub leader: Option<BrokerId>,
    /// Where clients reach it, as `host:port`.
    pub address: Option<String>,
    /// Increases with each change of leader.
    pub leader_epoch: u64,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ReplicaAddress {
    pub node: BrokerId,
    pub address: Option<String>,
    /// It is in the ISR, and its broker serves.
    pub in_sync: bool,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ShardLeaders)]
pub struct Leaders {
    /// A new table begins. It replaces the old one once it is complete.
    pub reset: bool,
    /// False while more leaders of this table or change follow.
    pub complete: bool,
    /// The number of shards in the group; 0 if it is elastic.
    pub shards: u32,
    /// May repeat leaders that have not changed.
    pub leaders: Vec<Leader>,
    /// With `reset`, the ranges of an elastic group. Its table lacks the sealed shards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ranges: Vec<crate::elastic::RangeView>,
    pub revision: u64,
    /// URL of the next leaders. Absent in a stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct ManyLeaders {
    /// By name. A deleted group has a new table of 0 shards and no ranges.
    pub groups: BTreeMap<String, Leaders>,
    /// False while more events are ready.
    pub complete: bool,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct KeyOwners {
    /// In order of preference. Empty if no broker serves.
    pub owners: Vec<KeyOwner>,
    /// The key's partition, if `partitions` was given.
    pub partition: Option<u32>,
    /// Revision of the state from which the owners were computed.
    pub revision: u64,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct KeyOwner {
    pub node: BrokerId,
    pub alias: String,
    /// The broker's addresses.
    pub addresses: Vec<String>,
    /// Its named addresses. Absent if there are none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub listeners: BTreeMap<String, String>,
}
