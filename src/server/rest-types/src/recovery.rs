//! Unclean leader elections, for one shard or many.

use placement_model::entity::BrokerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A request for an unclean leader election.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ShardRecovery)]
#[serde(deny_unknown_fields)]
pub struct RecoveryRequest {
    /// The candidate replicas; by default all that have reported their log end. The one with the latest epoch, then the
    /// most records, becomes leader.
    #[serde(default)]
    pub copies: Vec<CandidateLog>,
    /// Accepts the loss of records that only other replicas have, including acknowledged ones.
    #[serde(default)]
    pub accept_loss: bool,
    /// Precondition: the current shard epoch.
    pub expected_shard_epoch: Option<u64>,
}

/// A replica and its log end.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = CopyLog)]
#[serde(deny_unknown_fields)]
pub struct CandidateLog {
    pub node: BrokerId,
    pub last_epoch: Option<u64>,
    pub end: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = RecoveryPreviews)]
pub struct Previews {
    pub shards: Vec<Preview>,
    /// URL of the next page.
    pub next: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = RecoveryPreview)]
pub struct Preview {
    /// Shard name: `group/number`.
    pub shard: String,
    pub shard_epoch: u64,
    /// The broker that would become leader; if null, see `obstacle`.
    pub chosen: Option<BrokerId>,
    /// All replicas reported the same log end, so no choice among them loses records.
    pub replicas_agree: bool,
    /// The logs that brokers have reported.
    pub logs: Vec<ReplicaLog>,
    /// Brokers of the last known ISR that have not reported, and after a restore all that are down if the logs are
    /// empty. They may have more records than the chosen one.
    pub missing: Vec<BrokerId>,
    /// Why the shard cannot be recovered now.
    pub obstacle: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ReplicaLog {
    pub node: BrokerId,
    /// Leader epoch of the last record.
    pub last_epoch: u64,
    /// Offset after the last record.
    pub end: u64,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = RecoveryApproval)]
#[serde(deny_unknown_fields)]
pub struct Approval {
    #[schema(max_items = 1000)]
    pub shards: Vec<Previewed>,
    /// Accepts the loss of records that only other replicas have, including acknowledged ones.
    #[serde(default)]
    pub accept_loss: bool,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = PreviewedShard)]
#[serde(deny_unknown_fields)]
pub struct Previewed {
    /// Shard name: `group/number`.
    pub shard: String,
    /// From the preview. A shard that has changed since is not recovered.
    pub shard_epoch: u64,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = RecoveryOutcomes)]
pub struct Outcomes {
    /// In the order of the request.
    pub shards: Vec<Outcome>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = RecoveryOutcome)]
pub struct Outcome {
    pub shard: String,
    /// Why recovery failed; null if the shard now has a leader.
    pub error: Option<String>,
}
