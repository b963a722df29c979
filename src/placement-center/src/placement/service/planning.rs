//! Planning and simulation for all APIs. The planner takes seconds for a million shards, so it runs on a snapshot of
//! the cluster, on a blocking thread, for one request at a time.

use super::PlacementService;
use crate::error::ServiceError;
use crate::raft::Deadline;
use crate::raft::not_applied;
use scheduler::entity::{ClusterId, Domain, LoadEffect, PlanId};
use scheduler::planner::{self, Forecast, Plan};
use scheduler::{
    Command, LoadPlan, Missing, NewPlan, PlannerInput, Rejection, Reply, State, WhatIf,
};
use std::sync::Arc;

/// Retries of a plan that became stale while it was computed, which is common on a busy cluster.
const REPLANS_MAX: usize = 4;

/// A computed plan and its input.
pub(crate) struct PlanResult {
    /// Maps the plan's indices to brokers and shards.
    pub(crate) outline: PlannerInput,
    /// The planner's result.
    pub(crate) plan: Plan,
    /// The stored plan; `None` if nothing needs to move.
    pub(crate) id: Option<PlanId>,
    /// The number of moves in the stored plan.
    pub(crate) moves: usize,
    /// The placement revision after the plan was stored.
    pub(crate) revision: u64,
    /// The predicted load, if the cluster is balanced by load.
    pub(crate) load: Option<LoadEffect>,
}

/// The result of a simulation.
pub(crate) struct Simulation {
    /// Maps indices to brokers and shards. Added brokers follow the existing ones.
    pub(crate) outline: PlannerInput,
    /// The predicted outcome.
    pub(crate) forecast: Forecast,
}

impl PlacementService {
    /// Computes the fewest moves that repair and balance a cluster, and stores the plan for approval.
    ///
    /// # Errors
    /// As for [`PlacementService::propose_placement`].
    pub(crate) async fn plan(
        &self,
        cluster: ClusterId,
        spread: Domain,
        deadline: Deadline,
    ) -> Result<PlanResult, ServiceError> {
        for _ in 0..REPLANS_MAX {
            match self.plan_once(cluster, spread, deadline).await {
                Err(ServiceError::Placement(Rejection::StalePlan { .. })) => {}
                planned => return planned,
            }
        }
        self.plan_once(cluster, spread, deadline).await
    }

    async fn plan_once(
        &self,
        cluster: ClusterId,
        spread: Domain,
        deadline: Deadline,
    ) -> Result<PlanResult, ServiceError> {
        let by_load = |state: &State| state.is_balanced_by_load(cluster);
        let (outline, plan, proposal, load) = match self.read_placement(deadline, by_load).await? {
            true => {
                let (proposal, effect) = self.plan_by_load(cluster, deadline).await?;
                let moves = proposal
                    .as_ref()
                    .map(|it| it.moves.clone())
                    .unwrap_or_default();
                let scoring = self.run_planner(cluster, spread, deadline, move |outline, _| {
                    Ok((outline.outcome_of(&moves), outline))
                });
                let (plan, outline) = scoring.await?;
                (outline, plan, proposal, Some(effect))
            }
            false => {
                let planning = self.run_planner(cluster, spread, deadline, plan_by_count);
                let (outline, plan) = planning.await?;
                let proposal = match outline.proposal(&plan) {
                    Some(proposal) => self.within_watermarks(proposal, deadline).await?,
                    None => None,
                };
                (outline, plan, proposal, None)
            }
        };
        let moves = proposal.as_ref().map_or(0, |proposal| proposal.moves.len());
        let (id, revision) = match proposal {
            Some(proposal) => {
                let (id, revision) = self.store_plan(proposal, load.clone(), deadline).await?;
                (Some(id), revision)
            }
            None => (None, self.placement().revision()),
        };
        Ok(PlanResult {
            outline,
            plan,
            id,
            moves,
            revision,
            load,
        })
    }

    /// Computes the reverse of a finished plan, and stores it for approval.
    ///
    /// # Errors
    /// As for [`PlacementService::propose_placement`], and if no move can be reversed or would stay reversed.
    pub(crate) async fn revert_plan(
        &self,
        cluster: ClusterId,
        plan: PlanId,
        deadline: Deadline,
    ) -> Result<(PlanId, u64), ServiceError> {
        let reverse = self.read_placement(deadline, |state| {
            check_plan(state, cluster, plan)?;
            state.revert(plan)
        });
        self.store_plan(reverse.await??, None, deadline).await
    }

    async fn store_plan(
        &self,
        plan: NewPlan,
        load: Option<LoadEffect>,
        deadline: Deadline,
    ) -> Result<(PlanId, u64), ServiceError> {
        let command = match load {
            Some(effect) => Command::StoreLoadPlan(Box::new(LoadPlan {
                plan,
                effect,
                is_automatic: false,
            })),
            None => Command::StorePlan(plan),
        };
        let placed = self.propose_placement(&command, deadline).await?;
        match placed.reply {
            Reply::Plan(id) => Ok((id, placed.revision)),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }

    /// Simulates `events` on a cluster. Changes nothing.
    ///
    /// # Errors
    /// An event names something that does not exist, or the deadline passes.
    pub(crate) async fn simulate_events(
        &self,
        cluster: ClusterId,
        spread: Domain,
        events: Vec<WhatIf>,
        deadline: Deadline,
    ) -> Result<Simulation, ServiceError> {
        self.run_planner(cluster, spread, deadline, move |outline, _| {
            let forecast = outline.simulate(&events)?;
            Ok(Simulation { outline, forecast })
        })
        .await
    }

    /// Takes a snapshot of a cluster and runs `work` on it, on a blocking thread. `work` gets the input for the
    /// groups without options, and those for the other groups.
    async fn run_planner<T: Send + 'static>(
        &self,
        cluster: ClusterId,
        spread: Domain,
        deadline: Deadline,
        work: impl FnOnce(PlannerInput, Vec<PlannerInput>) -> Result<T, Rejection> + Send + 'static,
    ) -> Result<T, ServiceError> {
        self.raft.read_barrier(deadline).await?;
        let now = self.raft.handle.time_ms();
        let (placement, planner_slot) = (
            Arc::clone(&self.raft.published.placement),
            Arc::clone(&self.planning),
        );
        let working = async {
            let permit = planner_slot.acquire_owned().await;
            let working = tokio::task::spawn_blocking(move || {
                // Held until the work ends, even if the request was abandoned.
                let _permit = permit;
                let (outline, others) = placement.read(|state| {
                    let outline = PlannerInput::new(state, cluster, spread, now);
                    (
                        outline,
                        state.planner_inputs_with_options(cluster, spread, now),
                    )
                });
                let unknown = || Rejection::Unknown(Missing::Cluster(cluster));
                work(outline.ok_or_else(unknown)?, others)
            });
            working.await
        };
        let result = deadline.within(&self.raft.abort, working).await;
        // A panic has already been logged.
        let result = result
            .map_err(not_applied)?
            .map_err(|error| ServiceError::internal(error))?;
        Ok(result?)
    }
}

/// Plans for `outline`, or if nothing has to move there, for the first of the `others` that needs it.
fn plan_by_count(
    outline: PlannerInput,
    others: Vec<PlannerInput>,
) -> Result<(PlannerInput, Plan), Rejection> {
    let compute = |input: &PlannerInput| {
        planner::plan(&input.problem).map_err(|invalid| Rejection::Invalid(invalid.to_string()))
    };
    let plan = compute(&outline)?;
    if outline.proposal(&plan).is_none() {
        for other in others {
            let plan = compute(&other)?;
            if other.proposal(&plan).is_some() {
                return Ok((other, plan));
            }
        }
    }
    Ok((outline, plan))
}

/// Checks that a plan exists and belongs to `cluster`.
pub(super) fn check_plan(state: &State, cluster: ClusterId, id: PlanId) -> Result<(), Rejection> {
    let plan = state.plan(id).filter(|plan| plan.cluster == cluster);
    match plan {
        Some(_) => Ok(()),
        None => Err(Rejection::Unknown(Missing::Plan(id))),
    }
}
