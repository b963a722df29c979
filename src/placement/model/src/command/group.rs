//! The commands that create and change groups.

use std::collections::BTreeMap;

use crate::entity::*;

/// A group to create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewGroup {
    pub cluster: ClusterId,
    /// Unique within the cluster.
    pub name: String,
    /// The group's replication policy.
    pub policy: Policy,
    /// Number of shards, from 1 to [`SHARDS_MAX`](super::SHARDS_MAX).
    pub shards: u32,
    /// The replicas of each shard, leader first; `None` lets the planner choose.
    pub assignment: Option<Vec<Vec<BrokerId>>>,
    /// The group's mode and rules.
    pub options: GroupOptions,
    /// Where its data comes from.
    pub origin: Origin,
    /// See [`Group::settings`].
    pub settings: BTreeMap<String, String>,
    /// If the serving brokers do not suffice, replicas go to brokers that are expected back, and assignment shards
    /// wait.
    pub completes_later: bool,
}

/// Where the data of a new group comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// The group's shards start empty.
    #[default]
    Empty,
    /// This broker has the data. It leads every shard, and the other replicas are copied from it.
    Adopted(BrokerId),
    /// Brokers store the group under this id, and a restored center does not know it, or its later shards.
    Recovered(GroupId),
}

/// An update of a group. Fields that are `None` stay unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupChange {
    pub group: GroupId,
    /// The complete new policy.
    pub policy: Option<Policy>,
    /// The complete new rules.
    pub rules: Option<Rules>,
    /// The new shard count: no fewer than before and at most [`SHARDS_MAX`](super::SHARDS_MAX) more.
    pub shards: Option<u32>,
    /// The replicas of each added shard, leader first; `None` lets the planner choose.
    pub assignment: Option<Vec<Vec<BrokerId>>>,
    /// Required current policy; `None` matches any.
    pub expected: Option<Policy>,
    /// Required current shard count; `None` matches any.
    pub expected_shards: Option<u32>,
    /// Names of settings and their new values; `None` removes one.
    pub settings: BTreeMap<String, Option<String>>,
    /// Required version of the settings; `None` matches any.
    pub expected_settings: Option<u64>,
    /// See [`NewGroup::completes_later`].
    pub completes_later: bool,
}

impl GroupChange {
    /// The change that only replaces the rules.
    pub fn of_rules(group: GroupId, rules: Rules) -> GroupChange {
        GroupChange {
            group,
            rules: Some(rules),
            ..GroupChange::default()
        }
    }
}

/// A leader has stopped appending, and every replica that could succeed it has exactly its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealReport {
    pub leader: super::Session,
    pub shard: ShardId,
    /// The epoch in which it leads.
    pub leader_epoch: u64,
    /// Voids a report that arrives after the shard was reopened.
    pub shard_epoch: u64,
    /// The offset after the last record.
    pub end: u64,
}
