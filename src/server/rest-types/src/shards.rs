//! Shards, and the explanation of their placement.

use crate::Open;
use placement_model::entity::{BrokerId, InSync, OperatorId, Resources, Role, ShardId};
use placement_model::unlogged::health::ShardState;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Shard)]
pub struct ShardView {
    /// Shard name: `group/number`.
    pub shard: String,
    pub leader: Option<BrokerId>,
    /// Where clients reach the leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The preferred leader.
    pub preferred: BrokerId,
    /// Brokers with a replica.
    pub replicas: Vec<BrokerId>,
    /// Brokers that are building a new replica.
    pub learners: Vec<BrokerId>,
    /// In-sync replicas.
    pub isr: Vec<BrokerId>,
    /// Eligible leader replicas, which may be elected when no in-sync replica is available.
    pub elr: Vec<BrokerId>,
    /// Increases with each change of leader.
    pub leader_epoch: u64,
    /// Increases with each change.
    pub shard_epoch: u64,
    /// The leader does not serve yet.
    pub recovering: bool,
    /// Only in an elastic group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lineage: Option<crate::elastic::LineageView>,
    /// The worst state that a broker reports. Absent if the leader does not report.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<ShardState>)]
    pub state: Option<Open<ShardState>>,
    /// The broker on which it is starting or failing, with the progress or the cause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// How often it was restarted after a crash or a failure; absent if the center's leader knows of none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarts: Option<u32>,
    /// Its worst problem, if one is known. Only in sorted lists and explanations.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<WorstProblem>)]
    pub problem: Option<Open<WorstProblem>>,
    /// The offset of the first record. This and the end are absent unless the shard's leader reports them, and in
    /// a list without the parameter `offsets`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start_offset: Option<u64>,
    /// The offset after the last committed record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end_offset: Option<u64>,
    /// The leader's records that each follower lacks, by broker id. One whose log is unknown is absent. Only in a
    /// single shard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follower_lag: Option<std::collections::BTreeMap<String, u64>>,
    #[serde(skip)]
    pub id: Option<ShardId>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Shards {
    pub shards: Vec<ShardView>,
    /// URL of the next page.
    pub next: Option<String>,
    /// The number of matching shards. Only in sorted lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total: Option<usize>,
}

#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = ShardTransfer)]
#[serde(default, deny_unknown_fields)]
pub struct Transfer {
    /// The new leader; by default the preferred leader.
    pub to: Option<BrokerId>,
    /// Precondition: the current shard epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_shard_epoch: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = TransferredShard)]
pub struct Transferred {
    /// The leader now. It is null, or another broker, if the new leader has failed meanwhile or still waits.
    pub leader: Option<BrokerId>,
    /// The previous leader, if the new one still waits for it to stop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<BrokerId>,
    pub leader_epoch: u64,
    pub shard_epoch: u64,
    pub revision: u64,
}

/// What keeps a shard from working or reduces its redundancy, worst first.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum WorstProblem {
    Unavailable,
    UnderMinIsr,
    Stalled,
    Failing,
    UnderReplicated,
    Starting,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Explanation)]
pub struct ExplanationView {
    pub shard: ShardView,
    pub nodes: Vec<ReasonView>,
    /// The operator running on the shard, if any. `waits_for` says what blocks its next step.
    pub operator: Option<OperatorId>,
    pub waits_for: Option<String>,
    /// The limit that keeps the cluster from starting more moves.
    pub limit: Option<String>,
    /// Why a shard of an elastic group is, or is not, split or merged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scaling: Option<String>,
    /// Null without load reports.
    pub load: Option<ShardLoadView>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ShardLoad)]
pub struct ShardLoadView {
    /// The smoothed load on the leader.
    pub leader: Resources,
    /// The smoothed load on each follower.
    pub follower: Resources,
    /// Whether it exceeds the capacity of every broker that may hold it.
    pub too_hot: bool,
    /// Whether it stays where it is because a plan has moved it recently.
    pub cooling: bool,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Reason)]
pub struct ReasonView {
    pub node: BrokerId,
    #[schema(value_type = Option<Role>)]
    pub role: Option<Open<Role>>,
    #[schema(value_type = Option<InSync>)]
    pub sync: Option<Open<InSync>>,
    pub reason: String,
    pub replicas: u32,
    pub leaders: u32,
    /// The log end that the broker reported. Present only while the shard has no leader.
    pub log: Option<LogView>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = LogEnd)]
pub struct LogView {
    /// Leader epoch of the last record.
    pub last_epoch: u64,
    /// Offset after the last record.
    pub end: u64,
}
