//! Operators: multi-step changes to the replicas of one shard.

use super::{BrokerId, Millis, OperatorId, PlanId, ShardId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A running or finished replica change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operator {
    /// See [`OperatorId`].
    pub id: OperatorId,
    /// The shard. It has at most one running operator.
    pub shard: ShardId,
    /// Why the operator was created.
    pub kind: Kind,
    /// The plan that it belongs to.
    pub plan: Option<PlanId>,
    /// The replica to remove, if any.
    pub from: Option<BrokerId>,
    /// The replica to add, if any.
    pub to: Option<BrokerId>,
    /// The remaining steps, in order.
    pub steps: Vec<Step>,
    /// When it was created.
    pub created: Millis,
    /// When it expires.
    pub deadline: Millis,
    /// Whether it is running, or how it ended.
    pub progress: Progress,
}

/// Why an operator was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// Replaces a lost replica, or corrects the replica count.
    Repair,
    /// Restores the spread over failure domains.
    Spread,
    /// Moves a replica off a draining broker.
    Drain,
    /// Rebalances the load.
    Balance,
    /// Requested by an administrator.
    Manual,
    /// Moves a replica off a broker that the group's rules do not allow.
    Rule,
    /// Moves a replica off a broker above the high disk watermark.
    Disk,
    /// Moves a replica off a broker above the high memory watermark.
    Memory,
}

/// A step of an operator, validated against the shard epoch when it is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Wait until the new replica is in sync.
    CatchUp,
    /// Move leadership off the old replica.
    TransferLeader,
    /// Remove the old replica.
    RemoveReplica,
}

/// The state of an operator. All but `Running` are final.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// Steps are left.
    Running,
    /// All steps are done.
    Done,
    /// Cancelled, for this reason.
    Cancelled(String),
    /// The deadline passed.
    Expired,
    /// No longer possible or needed, for this reason.
    Obsolete(String),
}
