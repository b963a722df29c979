//! Consumer groups.

use placement_model::entity::{BrokerId, GroupId};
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
    /// A broker has stored its offsets without a membership, within the poll limit. Absent otherwise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub external: bool,
    /// The records that it has yet to read; null unless the leaders of all shards report their ends.
    pub lag: Option<u64>,
    /// The first of `warnings`.
    #[schema(value_type = Option<LagWarning>)]
    pub warning: Option<crate::Open<LagWarning>>,
    /// Every warning that applies. Absent if there is none, and before version 0.8.0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<LagWarning>)]
    pub warnings: Vec<crate::Open<LagWarning>>,
    /// An estimate of the records that were deleted before it had committed them, since the center's last election.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired_records: Option<u64>,
    /// A member that does not poll for this long is evicted, if another can take over.
    pub poll_limit_ms: Option<u64>,
    /// The consumer group is deleted after this long without members and without a store of offsets; null means never.
    pub expiry_ms: Option<u64>,
    /// The lag every five seconds, oldest first, for up to 15 minutes under one leader of the center. Absent in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lag_history: Vec<Option<u64>>,
    /// Absent in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shards: Vec<ConsumedShardView>,
}

impl ConsumerGroupView {
    /// Every warning that the center has named, whichever its version.
    pub fn all_warnings(&self) -> &[crate::Open<LagWarning>] {
        if self.warnings.is_empty() {
            self.warning.as_slice()
        } else {
            &self.warnings
        }
    }
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Consumer)]
pub struct ConsumerView {
    pub id: BrokerId,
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
    /// The consumer group is more than 30 seconds behind, and the lag has grown for a minute, or from one burst of
    /// writes to the next.
    Growing,
    /// The consumer group has lag and no members, and no broker has lately stored its offsets.
    Abandoned,
    /// A member with lag has exceeded the poll limit, and is not evicted.
    Stalled,
    /// An offset is beyond the end of its shard, so the next records will be skipped.
    BeyondEnd,
    /// Retention has deleted the record at an offset, so its consumer stands still or is about to skip records.
    Expired,
    /// In the last five minutes, records were deleted before it had committed them.
    Skipped,
    /// A shard with unread records has had no commit for a minute or more, although a member holds it.
    Stuck,
}

impl LagWarning {
    /// The warning's name in JSON and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            LagWarning::Growing => "growing",
            LagWarning::Abandoned => "abandoned",
            LagWarning::Stalled => "stalled",
            LagWarning::BeyondEnd => "beyond_end",
            LagWarning::Expired => "expired",
            LagWarning::Skipped => "skipped",
            LagWarning::Stuck => "stuck",
        }
    }
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Eviction {
    pub member: BrokerId,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ConsumerGroupIds {
    /// The id of the consumer group in each group in which it is to be deleted, as the list shows it.
    pub ids: Vec<GroupId>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ConsumedShard)]
pub struct ConsumedShardView {
    pub number: u32,
    /// Only in an elastic group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<placement_model::Reading>)]
    pub state: Option<crate::Open<placement_model::Reading>>,
    /// The member that holds it.
    pub member: Option<BrokerId>,
    /// The member that gets it once the holder has stopped.
    pub next_member: Option<BrokerId>,
    /// Of the next record to read; null if nothing is committed.
    pub offset: Option<u64>,
    /// The offset of its first record; absent unless its leader reports that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<u64>,
    /// The offset after its last record; null unless its leader reports that.
    pub end: Option<u64>,
    /// Null without `end`, or if `offset` stays beyond it.
    pub lag: Option<u64>,
    /// The shard causes the warning `stuck`. Absent otherwise, and before version 0.8.0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stuck: bool,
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
    /// Only shows where the offsets would move.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// The offsets that the dry run of a reset has shown.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ExactReset {
    /// Precondition: the id of the consumer group.
    pub id: GroupId,
    /// Other shards keep their offsets.
    pub offsets: Vec<NewOffset>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewOffset {
    pub shard: u32,
    /// The offset of the next record to read; null for the first one that retention has left.
    pub offset: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct MovedOffsets {
    /// The revision of the change; in a dry run, that of the old offsets.
    pub revision: u64,
    #[serde(default)]
    #[schema(required)]
    pub offsets: Vec<MovedOffset>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct MovedOffset {
    pub shard: u32,
    /// As it was just before the reset; null if nothing was committed.
    pub old: Option<u64>,
    /// Null for `earliest` while the shard's leader does not report its first offset.
    pub new: Option<u64>,
    /// The new offset was given as a number, and may lie outside the shard, because no leader reports its offsets.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unchecked: bool,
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
    /// Skips this many unread records, or all if there are fewer.
    Skip(u64),
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CommittedOffset {
    /// The group that the consumer group reads.
    pub group: String,
    /// The number of the shard in that group.
    pub shard: u32,
    /// Of the next record to read.
    pub offset: u64,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct CommittedOffsets {
    /// By group and shard. A shard without a committed offset is left out.
    pub offsets: Vec<CommittedOffset>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OffsetStore {
    /// 1 to 10,000, in up to 1,000 groups, with each shard once. Other shards keep their offsets.
    pub offsets: Vec<CommittedOffset>,
    /// Has the consumer group deleted in these groups after this long without a store or a member. 0 means never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expiry_ms: Option<u64>,
}
