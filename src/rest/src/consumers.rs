//! Consumer groups.

use scheduler::entity::{GroupId, NodeId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ConsumerGroup)]
pub struct ConsumerGroupView {
    pub id: GroupId,
    /// The group that it reads.
    pub group: String,
    pub name: String,
    pub members: Vec<ConsumerView>,
    /// The records that it has yet to read; null unless the leaders of all shards report their ends.
    pub lag: Option<u64>,
    #[schema(value_type = Option<LagWarning>)]
    pub warning: Option<crate::Open<LagWarning>>,
    /// A member that does not poll for this long is evicted, if another can take over.
    pub poll_limit_ms: Option<u64>,
    /// It is deleted after this long without members; null means never.
    pub expiry_ms: Option<u64>,
    /// The lag every five seconds, oldest first, for up to 15 minutes under one leader of the center. Absent in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lag_history: Vec<Option<u64>>,
    /// Absent in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shards: Vec<ConsumedShardView>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Consumer)]
pub struct ConsumerView {
    pub id: NodeId,
    /// Usually its host and its process id.
    pub alias: String,
    /// The number of shards that are assigned to it.
    pub shards: u32,
    /// The time since its last poll; null unless it reports that.
    pub last_poll_ms: Option<u64>,
    /// Of the shards that it holds; null if one is unknown.
    pub lag: Option<u64>,
    /// It goes when its lease has expired.
    #[serde(default)]
    pub evicted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LagWarning {
    /// The lag has grown for a minute.
    Growing,
    /// It has lag and no members.
    Abandoned,
    /// A member with lag has exceeded the poll limit, and is not evicted.
    Stalled,
    /// An offset is beyond the end of its shard, so the next records will be skipped.
    BeyondEnd,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Eviction {
    pub member: NodeId,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ConsumedShard)]
pub struct ConsumedShardView {
    pub number: u32,
    /// Only in an elastic group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<scheduler::Reading>)]
    pub state: Option<crate::Open<scheduler::Reading>>,
    /// The member that holds it.
    pub member: Option<NodeId>,
    /// The member that gets it once the holder has stopped.
    pub next_member: Option<NodeId>,
    /// Of the next record to read; null if nothing is committed.
    pub offset: Option<u64>,
    /// The offset after its last record; null unless its leader reports that.
    pub end: Option<u64>,
    /// Null without `end`, or if `offset` stays beyond it.
    pub lag: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ConsumerGroups {
    pub consumers: Vec<ConsumerGroupView>,
    /// The path of the next page.
    pub next: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OffsetReset {
    pub to: ResetTarget,
    /// The number of one shard; by default all are reset.
    pub shard: Option<u32>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ResetTarget {
    /// The first record that retention has left.
    Earliest,
    /// The end that each shard's leader has last reported.
    Latest,
    Offset(u64),
    /// The first record at or after this Unix time, if the brokers can look that up.
    TimeMs(u64),
}
