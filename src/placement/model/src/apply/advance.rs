//! Executes active plans a few moves at a time, as the cluster's limits, the shards and earlier moves allow.

use super::{ApplyResult, Edit};
use crate::command::MoveRequest;
use crate::constraints::{Spread, Usage};
use crate::entity::*;
use crate::reply::{Constraint, Rejection, Reply};
use crate::state::State;
use std::collections::BTreeSet;

/// Moves of a plan that one command considers.
pub const PLAN_WINDOW: usize = 256;

impl State {
    /// Whether an active plan has a move that can start, or is ready to be marked done.
    pub fn can_advance(&self, plan: &Plan) -> bool {
        let moving = self.has_running_moves(plan.id);
        if plan.moves.is_empty() {
            return !moving;
        }
        let usage = Usage::of(self, plan.cluster);
        let mut seen = BTreeSet::new();
        let mut window = plan.moves.iter().take(PLAN_WINDOW);
        window.any(|plan_move| {
            seen.insert(plan_move.shard()) && !self.must_wait(plan.id, plan_move, &usage, moving)
        })
    }

    fn has_running_moves(&self, plan: PlanId) -> bool {
        self.running().any(|operator| operator.plan == Some(plan))
    }

    /// Whether a move must wait for its shard or for the cluster's limits. While other moves of its plan are running
    /// (`moving`), it also waits for the capacity that they may free.
    pub fn must_wait(&self, plan: PlanId, plan_move: &Move, usage: &Usage, moving: bool) -> bool {
        let id = plan_move.shard();
        let Some((group, shard)) = self.group(id.group).zip(self.shard(id)) else {
            return false;
        };
        let cluster = group.cluster;
        if self.operator_of(id).is_some() || shard.leader.is_none() {
            return true;
        }
        let constraint = match *plan_move {
            Move::Replica { from, to, .. } => {
                let limit = usage.exceeded(self, cluster, Some(from), Some(to));
                let bytes = self.planned_bytes(plan, id).unwrap_or_default();
                if limit.is_some() || !usage.has_budget(self, cluster, to, bytes) {
                    return true;
                }
                self.replica_constraint(id, Some(from), to)
            }
            Move::Leader { .. } if self.is_at_handover_limit(cluster) => return true,
            Move::Leader { to: node, .. } => {
                self.leader_constraint(id.group, shard, BrokerKey { cluster, node })
            }
        };
        let passes = |constraint| {
            matches!(
                constraint,
                Constraint::ReplicaCap | Constraint::LeaderCap | Constraint::NotInSync
            )
        };
        moving && constraint.is_some_and(passes)
    }

    /// Classifies a replica move by the reason that the replica leaves `from`.
    pub fn kind_of_move(&self, id: ShardId, from: BrokerId) -> Kind {
        let Some((group, shard)) = self.group(id.group).zip(self.shard(id)) else {
            return Kind::Balance;
        };
        let key = BrokerKey {
            cluster: group.cluster,
            node: from,
        };
        if self.broker(key).is_some_and(|node| node.draining) {
            Kind::Drain
        } else if Spread::of(self, group).is_crowded(shard) {
            Kind::Spread
        } else {
            Kind::Balance
        }
    }
}

impl Edit<'_> {
    /// Starts the moves that can start. Moves that must wait keep their position; impossible ones are dropped.
    pub(super) fn advance_plan(&mut self, id: PlanId) -> ApplyResult {
        let mut plan = self.plan(id)?.clone();
        if !plan.is_active() {
            return Err(Rejection::Ended);
        }
        let mut moving = self.state.has_running_moves(id);
        let mut usage = Usage::of(self.state, plan.cluster);
        let later = plan.moves.split_off(plan.moves.len().min(PLAN_WINDOW));
        let before = plan.moves.len();
        // One change per shard at a time, in plan order.
        let mut shards = BTreeSet::new();
        plan.moves.retain(|plan_move| {
            if !shards.insert(plan_move.shard())
                || self.state.must_wait(id, plan_move, &usage, moving)
            {
                return true;
            }
            let shard = self.state.shard(plan_move.shard());
            let leader = shard
                .and_then(|shard| shard.leader)
                .map(|leader| leader.node);
            if self.start_plan_move(*plan_move, id).is_err() {
                return false;
            }
            let plan_move = *plan_move;
            plan.started.push(StartedMove { plan_move, leader });
            if let Move::Replica { shard, from, to } = plan_move {
                usage.add_bytes(to, self.state.planned_bytes(id, shard).unwrap_or_default());
                usage.add(self.state, plan.cluster, Some(from), Some(to));
                moving = true;
            }
            false
        });
        let started = before - plan.moves.len();
        plan.moves.extend(later);
        if plan.moves.is_empty() && !moving {
            plan.state = PlanState::Done;
        } else if started == 0 {
            return Err(Rejection::Waiting("moves are in progress".to_owned()));
        }
        self.put_plan(plan);
        Ok(Reply::Done)
    }

    /// Starts a move. A rejection means that the move is obsolete.
    fn start_plan_move(&mut self, plan_move: Move, plan: PlanId) -> Result<(), Rejection> {
        let expected = self.shard(plan_move.shard())?.shard_epoch;
        let cluster = self.plan(plan)?.cluster;
        let (Move::Replica { to: node, .. } | Move::Leader { to: node, .. }) = plan_move;
        if self
            .broker(BrokerKey { cluster, node })?
            .suspicion
            .is_some()
        {
            return Err(Rejection::Broker {
                node,
                constraint: Constraint::Suspect,
            });
        }
        match plan_move {
            Move::Replica { shard, from, to } => {
                let request = MoveRequest {
                    shard,
                    expected,
                    kind: self.state.kind_of_move(shard, from),
                    from: Some(from),
                    to: Some(to),
                    plan: Some(plan),
                };
                self.start(&request).map(drop)
            }
            Move::Leader { shard, .. }
                if self
                    .state
                    .needs_lagging_leader(self.group(shard.group)?, self.shard(shard)?) =>
            {
                Err(Rejection::Waiting(
                    "the shard would refuse writes".to_owned(),
                ))
            }
            Move::Leader { shard, to } => self.transfer(shard, Some(to), Some(expected)).map(drop),
        }
    }
}
