//! Executes active plans a few moves at a time, as the cluster's limits, the shards and earlier moves allow.

use super::{Answer, Edit};
use crate::command::MoveRequest;
use crate::entity::*;
use crate::placement::{Spread, Usage};
use crate::reply::{Obstacle, Refusal, Reply};
use crate::state::State;
use std::collections::BTreeSet;

/// Moves of a plan that one command considers.
const WINDOW: usize = 256;

impl State {
    /// Whether an active plan has a move that can start, or is ready to be marked done.
    pub(crate) fn is_ripe(&self, plan: &Plan) -> bool {
        let moving = self.has_running_moves(plan.id);
        if plan.moves.is_empty() {
            return !moving;
        }
        let usage = Usage::of(self, plan.cluster);
        let mut seen = BTreeSet::new();
        let mut window = plan.moves.iter().take(WINDOW);
        window.any(|part| seen.insert(part.shard()) && !self.must_wait(part, &usage, moving))
    }

    fn has_running_moves(&self, plan: PlanId) -> bool {
        self.running().any(|operator| operator.plan == Some(plan))
    }

    /// Whether a move must wait for its shard or for the cluster's limits. While other moves of its plan are running
    /// (`moving`), it also waits for the capacity that they may free.
    fn must_wait(&self, part: &Move, usage: &Usage, moving: bool) -> bool {
        let id = part.shard();
        let Some((group, shard)) = self.group(id.group).zip(self.shard(id)) else {
            return false;
        };
        let cluster = group.cluster;
        if self.operator_of(id).is_some() || shard.leader.is_none() {
            return true;
        }
        let obstacle = match *part {
            Move::Replica { from, to, .. } => {
                let limit = usage.exceeded(self, cluster, Some(from), Some(to));
                if limit.is_some() {
                    return true;
                }
                self.copy_obstacle(id, Some(from), to)
            }
            Move::Leader { .. } if self.hands_over_many(cluster) => return true,
            Move::Leader { to: node, .. } => self.lead_obstacle(shard, NodeKey { cluster, node }),
        };
        let passes = |obstacle| {
            matches!(
                obstacle,
                Obstacle::ReplicaCap | Obstacle::LeaderCap | Obstacle::NotInSync
            )
        };
        moving && obstacle.is_some_and(passes)
    }

    /// Classifies a replica move by the reason that the replica leaves `from`.
    fn kind_of_move(&self, id: ShardId, from: NodeId) -> Kind {
        let Some((group, shard)) = self.group(id.group).zip(self.shard(id)) else {
            return Kind::Balance;
        };
        let key = NodeKey {
            cluster: group.cluster,
            node: from,
        };
        if self.node(key).is_some_and(|node| node.draining) {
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
    pub(super) fn advance_plan(&mut self, id: PlanId) -> Answer {
        let mut plan = self.plan(id)?.clone();
        if !plan.is_under_way() {
            return Err(Refusal::Ended);
        }
        let mut moving = self.state.has_running_moves(id);
        let mut usage = Usage::of(self.state, plan.cluster);
        let later = plan.moves.split_off(plan.moves.len().min(WINDOW));
        let before = plan.moves.len();
        // One change per shard at a time, in plan order.
        let mut shards = BTreeSet::new();
        plan.moves.retain(|part| {
            if !shards.insert(part.shard()) || self.state.must_wait(part, &usage, moving) {
                return true;
            }
            let shard = self.state.shard(part.shard());
            let leader = shard
                .and_then(|shard| shard.leader)
                .map(|leader| leader.node);
            if self.start_plan_move(*part, id).is_err() {
                return false;
            }
            let part = *part;
            plan.begun.push(Begun { part, leader });
            if let Move::Replica { from, to, .. } = part {
                usage.add(self.state, plan.cluster, Some(from), Some(to));
                moving = true;
            }
            false
        });
        let begun = before - plan.moves.len();
        plan.moves.extend(later);
        if plan.moves.is_empty() && !moving {
            plan.state = PlanState::Done;
        } else if begun == 0 {
            return Err(Refusal::Waiting("moves are under way".to_owned()));
        }
        self.keep_plan(plan);
        Ok(Reply::Done)
    }

    /// Starts a move. A rejection means that the move is obsolete.
    fn start_plan_move(&mut self, part: Move, plan: PlanId) -> Result<(), Refusal> {
        let expected = self.shard(part.shard())?.shard_epoch;
        match part {
            Move::Replica { shard, from, to } => {
                let wish = MoveRequest {
                    shard,
                    expected,
                    kind: self.state.kind_of_move(shard, from),
                    from: Some(from),
                    to: Some(to),
                    plan: Some(plan),
                };
                self.start(&wish).map(drop)
            }
            Move::Leader { shard, to } => self.transfer(shard, Some(to), Some(expected)).map(drop),
        }
    }
}
