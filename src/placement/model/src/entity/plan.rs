//! Plans: lists of moves that are computed together and can be reviewed before they run.

use super::{BrokerId, ClusterId, Millis, PlanId, ShardId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Moves computed together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// See [`PlanId`].
    pub id: PlanId,
    pub cluster: ClusterId,
    /// The [`Cluster::layout`](super::Cluster::layout) that it was computed on.
    pub base: u64,
    /// The remaining moves, in order.
    pub moves: Vec<Move>,
    /// Minimum number of replica copies that any plan would need.
    pub lower_bound: u64,
    /// When it was stored.
    pub created: Millis,
    pub state: PlanState,
    /// The moves started so far, in order; needed to revert the plan.
    pub started: Vec<StartedMove>,
}

/// A move that has been started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StartedMove {
    pub plan_move: Move,
    /// The shard's leader before the move.
    pub leader: Option<BrokerId>,
}

/// One move of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Move {
    /// Moves a replica between brokers.
    Replica {
        shard: ShardId,
        /// The source broker.
        from: BrokerId,
        /// The target broker.
        to: BrokerId,
    },
    /// Transfers leadership to an in-sync replica.
    Leader {
        shard: ShardId,
        /// The new leader.
        to: BrokerId,
    },
}

/// The state of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PlanState {
    /// Waiting for approval.
    Proposed,
    /// Approved; its moves run as the limits allow.
    Approved,
    /// Every move has completed or become obsolete.
    Done,
    /// Cancelled by an administrator, or because the cluster's brokers changed.
    Cancelled,
    /// Created by automatic rebalancing; its moves run as the limits allow.
    Automatic,
}

impl Plan {
    /// Whether the plan is being executed.
    pub fn is_active(&self) -> bool {
        matches!(self.state, PlanState::Approved | PlanState::Automatic)
    }
}

impl Move {
    /// The shard that the move changes.
    pub fn shard(&self) -> ShardId {
        let (Move::Replica { shard, .. } | Move::Leader { shard, .. }) = *self;
        shard
    }
}
