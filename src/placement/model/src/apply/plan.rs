//! Plan commands. A manual plan is stored until it is approved; an automatic rebalance starts at once. A cluster has at
//! most one active plan, so plans cannot conflict.

use super::{ApplyResult, Edit};
use crate::command::{Command, MOVES_MAX, NewPlan};
use crate::entity::*;
use crate::record::Key;
use crate::reply::{Constraint, Missing, Rejection, Reply};
use crate::state::State;
use std::collections::BTreeSet;

/// Plans retained, in any state.
const PLANS_MAX: usize = 64;

impl State {
    /// The [`Command::KeepPlans`] that should precede `command`, if that stores a plan and the cluster has had none.
    pub fn plan_preamble(&self, command: &Command) -> Option<Command> {
        let cluster = match command {
            Command::StorePlan(plan) | Command::Rebalance(plan) => plan.cluster,
            Command::StoreLoadPlan(new) => new.plan.cluster,
            _ => return None,
        };
        (self.cluster(cluster)?.plans_valid_from == 0).then_some(Command::KeepPlans(cluster))
    }
}

impl Edit<'_> {
    pub(super) fn plan(&self, id: PlanId) -> Result<&Plan, Rejection> {
        self.state
            .plan(id)
            .ok_or(Rejection::Unknown(Missing::Plan(id)))
    }

    pub(super) fn put_plan(&mut self, plan: Plan) {
        self.touched.push(Key::Plan(plan.id));
        self.state.plans.insert(plan.id, plan);
    }

    pub(super) fn store_plan(&mut self, plan: NewPlan) -> ApplyResult {
        self.add_plan(plan, PlanState::Proposed)
    }

    /// Starts an automatic rebalance.
    pub(super) fn rebalance(&mut self, plan: NewPlan) -> ApplyResult {
        if self.state.balance(plan.cluster) == Balance::Manual {
            let manual = "automatic rebalancing is off";
            return Err(Rejection::Waiting(manual.to_owned()));
        }
        self.check_no_active_plan(plan.cluster)?;
        self.add_plan(plan, PlanState::Automatic)
    }

    pub(super) fn add_plan(&mut self, plan: NewPlan, state: PlanState) -> ApplyResult {
        let NewPlan {
            cluster,
            base,
            moves,
            lower_bound,
        } = plan;
        let moves = self.current_moves(cluster, base, moves)?;
        if moves.is_empty() || moves.len() > MOVES_MAX {
            return Err(Rejection::Invalid(format!(
                "a plan must have 1 to {MOVES_MAX} moves"
            )));
        }
        for plan_move in &moves {
            let shard = plan_move.shard();
            if self.group(shard.group)?.cluster != cluster {
                return Err(Rejection::Invalid(format!(
                    "shard {shard} is in another cluster"
                )));
            }
            self.shard(shard)?;
        }
        if self.state.plans.len() >= PLANS_MAX {
            let idle = |plan: &&Plan| !plan.is_active();
            let Some(oldest) = self.state.plans().find(idle).map(|plan| plan.id) else {
                return Err(Rejection::Limit(format!("{PLANS_MAX} active plans")));
            };
            self.drop_plan(oldest);
        }
        self.state.counters.plans += 1;
        let id = PlanId(self.state.counters.plans);
        let created = self.now;
        self.put_plan(Plan {
            id,
            cluster,
            base,
            moves,
            lower_bound,
            created,
            state,
            started: Vec::new(),
        });
        Ok(Reply::Plan(id))
    }

    /// Rejects the command if the cluster already has an active plan.
    fn check_no_active_plan(&self, cluster: ClusterId) -> Result<(), Rejection> {
        match self.state.active_plan(cluster) {
            None => Ok(()),
            Some(plan) => Err(Rejection::Waiting(format!(
                "plan {} is still active in this cluster",
                plan.id.0
            ))),
        }
    }

    pub(super) fn keep_plans(&mut self, id: ClusterId) -> ApplyResult {
        let mut cluster = self.cluster(id)?.clone();
        if cluster.plans_valid_from == 0 {
            cluster.plans_valid_from = cluster.layout;
            self.state.clusters.insert(id, cluster);
            self.touched.push(Key::Cluster(id));
        }
        Ok(Reply::Done)
    }

    /// The moves of a plan without those of deleted groups. Rejects the plan if a broker has changed since its `base`,
    /// or a shard no longer allows its first move.
    fn current_moves(
        &self,
        cluster: ClusterId,
        base: u64,
        mut moves: Vec<Move>,
    ) -> Result<Vec<Move>, Rejection> {
        let Cluster {
            layout,
            plans_valid_from,
            ..
        } = *self.cluster(cluster)?;
        if base == layout {
            return Ok(moves);
        }
        moves.retain(|step| self.state.shard(step.shard()).is_some());
        let mut seen = BTreeSet::new();
        let is_outdated = |step: &Move| match *step {
            Move::Replica { shard, from, to } if seen.insert(shard) => {
                let constraint = self.state.replica_constraint(shard, Some(from), to);
                matches!(
                    constraint,
                    Some(Constraint::HasReplica | Constraint::Labels)
                ) || self
                    .state
                    .shard(shard)
                    .is_some_and(|current| current.slot(from).is_none())
            }
            _ => false,
        };
        if plans_valid_from == 0
            || !(plans_valid_from..layout).contains(&base)
            || moves.is_empty()
            || moves.iter().any(is_outdated)
        {
            return Err(Rejection::StalePlan { base, layout });
        }
        Ok(moves)
    }

    pub(super) fn approve_plan(&mut self, id: PlanId) -> ApplyResult {
        let mut plan = self.plan(id)?.clone();
        match plan.state {
            PlanState::Approved | PlanState::Automatic => return Ok(Reply::Done),
            PlanState::Done | PlanState::Cancelled => return Err(Rejection::Ended),
            PlanState::Proposed => {
                self.check_no_active_plan(plan.cluster)?;
                plan.moves = self.current_moves(plan.cluster, plan.base, plan.moves)?;
            }
        }
        self.put_plan(Plan {
            state: PlanState::Approved,
            ..plan
        });
        Ok(Reply::Done)
    }

    pub(super) fn cancel_plan(&mut self, id: PlanId) -> ApplyResult {
        let plan = self.plan(id)?.clone();
        match plan.state {
            PlanState::Done | PlanState::Cancelled => return Err(Rejection::Ended),
            // The balancer would immediately create another one.
            PlanState::Automatic => return Err(Rejection::Automatic),
            PlanState::Proposed | PlanState::Approved => {}
        }
        self.put_plan(Plan {
            state: PlanState::Cancelled,
            ..plan
        });
        Ok(Reply::Done)
    }

    /// Cancels a cluster's automatic plan. Moves that have started run to completion.
    pub(super) fn cancel_automatic_plan(&mut self, cluster: ClusterId) {
        let plan = self.state.active_plan(cluster);
        if let Some(plan) = plan.filter(|plan| plan.state == PlanState::Automatic) {
            let (state, plan) = (PlanState::Cancelled, plan.clone());
            self.put_plan(Plan { state, ..plan });
        }
    }
}
