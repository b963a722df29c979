//! Requests that create and change groups. gRPC, REST and `placement-ctl` all build these, and their serde form is the
//! body of the REST request. A field that some release lacks is left out unless it is set.

use crate::entity::{BrokerId, GroupId, GroupMode, PolicyPatch, Rules, is_default};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = NewGroup)]
#[serde(deny_unknown_fields)]
pub struct Creation {
    pub name: String,
    pub shards: u32,
    /// Whether the group's shards can be split and merged.
    #[serde(default, skip_serializing_if = "is_default")]
    pub elastic: bool,
    pub policy: Option<PolicyPatch>,
    /// Default: replicated. The policy of an assignment group has one replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<GroupMode>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rules: Option<Rules>,
    /// The brokers of each shard, preferred leader first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub assignment: Option<Vec<Vec<BrokerId>>>,
    /// After a restore: the id under which brokers still store the group. Its shards, or those that an existing group
    /// with this id lacks, get leaders once the brokers have reported their logs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recover_id: Option<GroupId>,
    /// The broker that already has the group's data. It leads every shard, and the other replicas are copied from it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub adopt_from: Option<BrokerId>,
    /// Opaque to the center, and sent to the brokers. At most 64, of 4,096 bytes in all.
    #[serde(default, skip_serializing_if = "is_default")]
    pub settings: BTreeMap<String, String>,
}

/// Most groups that one request creates or deletes.
pub const BATCH_GROUPS_MAX: usize = 1_000;

/// Most shards that one request creates.
pub const BATCH_SHARDS_MAX: usize = 100_000;

#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = GroupChange)]
#[serde(deny_unknown_fields)]
pub struct Update {
    /// New number of shards; it cannot decrease.
    pub shards: Option<u32>,
    /// Adds shards even to a group that has a state machine or is compacted. No data moves, so the keys that then map
    /// to other shards lose their state.
    #[serde(default, skip_serializing_if = "is_default")]
    pub remap_keys: bool,
    /// Without a `min_isr`, the min ISR rises to a majority of three or more replicas once added ones are in sync.
    pub policy: Option<PolicyPatch>,
    /// Replaces the rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rules: Option<Rules>,
    /// Precondition: values that the current policy must have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected: Option<PolicyPatch>,
    /// Null removes a setting; omitted ones are unchanged.
    #[serde(default, skip_serializing_if = "is_default")]
    pub settings: BTreeMap<String, Option<String>>,
    /// Precondition: the version that the settings must have.
    #[serde(default, skip_serializing_if = "is_default")]
    pub expected_settings_version: Option<u64>,
    /// The min ISR for a `policy` that names none and adds no replicas; else the current one. gRPC replaces the whole
    /// policy, so it gives the default.
    #[serde(skip)]
    pub default_min_isr: Option<u8>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Resharding {
    /// The numbers of 1 to 64 open shards with adjacent ranges.
    pub parents: Vec<u32>,
    /// How many shards share their keys evenly afterwards: 1 to 64.
    pub children: u32,
}
