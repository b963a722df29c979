//! Shard groups and their policies.

use crate::Open;
use crate::fields::known_fields;
use placement_model::entity::{
    Domain, GroupId, GroupMode, NodeId, Policy, Rules, Strictness, Unclean, is_default,
};
use placement_model::unlogged::health::ShardCounts;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Group)]
pub struct GroupView {
    pub name: String,
    pub id: GroupId,
    /// Number of shards; 0 for an elastic group, whose keys do not follow from a count.
    pub shards: usize,
    /// Only for an elastic group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub elastic: Option<crate::elastic::ElasticShards>,
    pub policy: PolicyView,
    /// Absent for replicated logs.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(required = false, value_type = GroupMode)]
    pub mode: Open<GroupMode>,
    /// Absent if there are none.
    #[serde(
        default,
        skip_serializing_if = "is_default",
        deserialize_with = "known_fields"
    )]
    #[schema(required = false)]
    pub rules: Rules,
    /// Absent if there are none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub settings: BTreeMap<String, String>,
    /// Increases with each change of the settings. Absent, which counts as 0, if there never were any.
    #[serde(default, skip_serializing_if = "is_default")]
    pub settings_version: u64,
    /// Shard counts by condition; only in the list of groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health: Option<ShardCounts>,
    /// Only with the parameter `data`, and not for an assignment group. The ETag does not cover it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<GroupData>,
    /// The size of one replica of each shard. Only with the parameter `size`, and not for an assignment group. The ETag
    /// does not cover it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<ShardSum>,
    /// A sentence for each setting that is probably a mistake. Only with the parameter `warnings`, and absent if there
    /// is none. The ETag does not cover it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub setting_warnings: Vec<String>,
}

impl GroupView {
    /// Including those of an elastic group.
    pub fn all_shards(&self) -> usize {
        self.elastic
            .as_ref()
            .map_or(self.shards, |shards| shards.open.len() + shards.sealed)
    }
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Groups {
    pub groups: Vec<GroupView>,
    /// URL of the next page.
    pub next: Option<String>,
}

/// What the leaders of a group's shards have lately reported about their data.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct GroupData {
    /// The number of shards, including the sealed ones. A sum over fewer shards is a lower bound.
    pub shards: usize,
    /// The offsets from the first record to the end. A compacted log has fewer records than that.
    pub records: ShardSum,
    /// The end offsets. Their sum grows with each record, and retention does not lower it.
    pub end_offsets: ShardSum,
    /// The size of one replica of each shard.
    pub size_bytes: ShardSum,
    /// The leaders' smoothed inbound traffic.
    pub bytes_in_per_second: ShardSum,
    /// The leaders' smoothed outbound traffic, with replication.
    pub bytes_out_per_second: ShardSum,
    /// The first 10,000 shards whose load is known, by number.
    pub loads: Vec<ShardData>,
}

/// A sum over the shards for which a figure is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardSum {
    /// Null if the figure is known for no shard.
    pub value: Option<u64>,
    /// The number of shards in the sum.
    pub shards: usize,
}

impl FromIterator<u64> for ShardSum {
    fn from_iter<T: IntoIterator<Item = u64>>(known: T) -> ShardSum {
        let add = |sum: ShardSum, value: u64| ShardSum {
            value: Some(value.saturating_add(sum.value.unwrap_or(0))),
            shards: sum.shards + 1,
        };
        known.into_iter().fold(ShardSum::default(), add)
    }
}

/// The size and the traffic of a shard. A figure that the brokers do not report is null.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardData {
    pub number: u32,
    pub size_bytes: Option<u64>,
    pub bytes_in_per_second: Option<u64>,
    pub bytes_out_per_second: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct CreatedGroup {
    pub name: String,
    pub id: GroupId,
    pub revision: u64,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = NewGroup)]
#[serde(deny_unknown_fields)]
pub struct Creation {
    pub name: String,
    pub shards: u32,
    /// Its shards can be split and merged.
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
    pub assignment: Option<Vec<Vec<NodeId>>>,
    /// After a restore: the id under which brokers still store the group. Its shards, or those that an existing group
    /// with this id lacks, get leaders once the brokers have reported their logs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recover_id: Option<GroupId>,
    /// The broker that already has the group's data. It leads every shard, and the other replicas are copied from it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub adopt_from: Option<NodeId>,
    /// Opaque to the center, and sent to the brokers. At most 64, of 4,096 bytes in all.
    #[serde(default, skip_serializing_if = "is_default")]
    pub settings: BTreeMap<String, String>,
}

/// Most groups that one request creates or deletes.
pub const BATCH_GROUPS_MAX: usize = 1_000;
/// Most shards that one request creates.
pub const BATCH_SHARDS_MAX: usize = 100_000;

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewGroups {
    /// At most 1,000, with 100,000 shards in all.
    pub groups: Vec<Creation>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupNames {
    /// At most 1,000.
    pub names: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct GroupResults {
    /// In the order of the request.
    pub results: Vec<GroupResult>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct GroupResult {
    pub name: String,
    /// `applied`, `not-applied` or `unknown`.
    pub outcome: String,
    /// Absent on success.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<crate::ErrorBody>,
}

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

/// A partial policy; omitted fields are unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = PolicyChange)]
#[serde(default, deny_unknown_fields)]
pub struct PolicyPatch {
    #[schema(minimum = 1)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u8>,
    #[schema(minimum = 1)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_isr: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spread: Option<Domain>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strictness: Option<Strictness>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unclean: Option<Unclean>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u8>,
}

impl PolicyPatch {
    /// The policy of a new group. `min_isr` defaults to a majority of the replicas.
    pub fn new_policy(&self, mode: GroupMode) -> Policy {
        let replicas = self.replicas.unwrap_or(match mode {
            GroupMode::Replicated => Policy::default().replicas,
            GroupMode::Assignment => 1,
        });
        self.applied_to(&Policy {
            replicas,
            min_isr: replicas / 2 + 1,
            ..Policy::default()
        })
    }

    /// The patch that replaces a whole policy, with the defaults of a new group.
    pub fn completed(self) -> PolicyPatch {
        let policy = self.new_policy(GroupMode::Replicated);
        PolicyPatch {
            replicas: Some(policy.replicas),
            min_isr: Some(policy.min_isr),
            ..self
        }
    }

    pub fn applied_to(&self, policy: &Policy) -> Policy {
        Policy {
            replicas: self.replicas.unwrap_or(policy.replicas),
            min_isr: self.min_isr.unwrap_or(policy.min_isr),
            spread: self.spread.unwrap_or(policy.spread),
            strictness: self.strictness.unwrap_or(policy.strictness),
            unclean: self.unclean.unwrap_or(policy.unclean),
            priority: self.priority.unwrap_or(policy.priority),
        }
    }
}

/// The replication and placement policy of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Policy)]
pub struct PolicyView {
    /// Replicas per shard. At least 1.
    pub replicas: u8,
    /// Minimum in-sync replicas needed to commit a record. From 1 to `replicas`.
    pub min_isr: u8,
    /// The failure domain that a shard's replicas are spread over.
    #[schema(value_type = Domain)]
    pub spread: Open<Domain>,
    /// Whether the spread is required or only preferred.
    #[schema(value_type = Strictness)]
    pub strictness: Open<Strictness>,
    /// Whether an unclean election is allowed when no in-sync or eligible replica is left.
    #[schema(value_type = Unclean)]
    pub unclean: Open<Unclean>,
    /// Groups with a higher priority fail over first.
    pub priority: u8,
}

impl From<Policy> for PolicyView {
    fn from(policy: Policy) -> Self {
        PolicyView {
            replicas: policy.replicas,
            min_isr: policy.min_isr,
            spread: policy.spread.into(),
            strictness: policy.strictness.into(),
            unclean: policy.unclean.into(),
            priority: policy.priority,
        }
    }
}
