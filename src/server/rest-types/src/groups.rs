//! Shard groups and their policies.

use crate::Open;
use crate::fields::known_fields;
use placement_model::entity::{
    Domain, GroupId, GroupMode, Policy, Rules, Strictness, Unclean, is_default,
};
use placement_model::unlogged::health::ShardCounts;
use placement_model::unlogged::requests::Creation;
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

/// What a change of a group would do, in sentences.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct GroupPreview {
    /// How the new values are read.
    pub meanings: Vec<String>,
    /// The data, safety or availability that would be lost. A person should confirm these.
    pub harms: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct CreatedGroup {
    pub name: String,
    pub id: GroupId,
    pub revision: u64,
}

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
