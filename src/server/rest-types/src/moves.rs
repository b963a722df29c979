//! Plans, and the operators that move replicas.

use crate::Open;
use crate::load::EffectView;
use placement_model::entity::{BrokerId, Kind, Millis, OperatorId, PlanId, PlanState, Step};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Plans {
    pub plans: Vec<PlanSummary>,
    /// URL of the next page.
    pub next: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Plan)]
pub struct PlanView {
    #[serde(flatten)]
    pub plan: PlanSummary,
    pub moves: Vec<MoveView>,
    /// Null unless the plan balances load.
    pub load: Option<EffectView>,
    /// The brokers whose counts the moves change, including the moves that are under way. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub brokers: Vec<BrokerChange>,
}

/// A broker's counts now, and once the moves are done.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = PlannedBrokerChange)]
pub struct BrokerChange {
    pub node: BrokerId,
    /// Includes the replicas that are being copied.
    pub replicas: u32,
    pub replicas_after: u32,
    pub leaders: u32,
    pub leaders_after: u32,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct PlanSummary {
    pub id: PlanId,
    #[schema(value_type = PlanState)]
    pub state: Open<PlanState>,
    /// Remaining moves.
    pub moves_left: usize,
    /// Lower bound on the replica moves of any plan.
    pub lower_bound: u64,
    /// Revision of the brokers and groups from which it was computed.
    pub base: u64,
    pub created_ms: Millis,
    /// Whether it balances load and not replica counts.
    #[serde(default)]
    #[schema(required)]
    pub by_load: bool,
}

/// A replica move, or a leadership transfer if `from` is null.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Move)]
pub struct MoveView {
    /// Shard name: `group/number`.
    pub shard: String,
    pub from: Option<BrokerId>,
    pub to: BrokerId,
    /// The size of the replica that is copied, in a plan that balances load.
    pub bytes: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = RevertedPlan)]
pub struct Reverted {
    /// The new plan that reverts the original.
    pub id: PlanId,
    pub revision: u64,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Operators {
    pub operators: Vec<OperatorView>,
    /// URL of the next page.
    pub next: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Operator)]
pub struct OperatorView {
    pub id: OperatorId,
    /// Shard name: `group/number`.
    pub shard: String,
    #[schema(value_type = Kind)]
    pub kind: Open<Kind>,
    /// Source broker.
    pub from: Option<BrokerId>,
    /// Target broker.
    pub to: Option<BrokerId>,
    /// `running`, `done`, `cancelled`, `expired` or `obsolete`.
    pub state: String,
    /// Why it ended.
    pub reason: Option<String>,
    /// Remaining steps.
    #[schema(value_type = Vec<Step>)]
    pub steps: Vec<Open<Step>>,
    pub created_ms: Millis,
    pub deadline_ms: Millis,
    pub plan: Option<PlanId>,
}

#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Cancellation {
    pub reason: String,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = CopyMove)]
#[serde(deny_unknown_fields)]
pub struct MoveRequest {
    /// Source broker.
    pub from: BrokerId,
    /// Target broker.
    pub to: BrokerId,
    /// Precondition: the current shard epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_shard_epoch: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = BegunMove)]
pub struct StartedMove {
    /// The operator that performs the move and reports its progress.
    pub operator: OperatorId,
    pub revision: u64,
}
