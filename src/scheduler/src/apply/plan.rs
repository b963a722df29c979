//! Plan commands. A manual plan is stored until it is approved; an automatic rebalance starts at once. A cluster has at
//! most one active plan, so plans cannot conflict.

use super::{ApplyResult, Edit};
use crate::command::{MOVES_MAX, NewPlan};
use crate::entity::*;
use crate::record::Key;
use crate::reply::{Missing, Rejection, Reply};

/// Plans retained, in any state.
const PLANS_MAX: usize = 64;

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
        self.check_base(cluster, base)?;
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

    /// Rejects a plan that was computed on an older layout.
    fn check_base(&self, cluster: ClusterId, base: u64) -> Result<(), Rejection> {
        let layout = self.cluster(cluster)?.layout;
        if base == layout {
            Ok(())
        } else {
            Err(Rejection::StalePlan { base, layout })
        }
    }

    pub(super) fn approve_plan(&mut self, id: PlanId) -> ApplyResult {
        let plan = self.plan(id)?.clone();
        match plan.state {
            PlanState::Approved | PlanState::Automatic => return Ok(Reply::Done),
            PlanState::Done | PlanState::Cancelled => return Err(Rejection::Ended),
            PlanState::Proposed => {
                self.check_no_active_plan(plan.cluster)?;
                self.check_base(plan.cluster, plan.base)?;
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
