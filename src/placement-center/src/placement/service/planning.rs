//! Planning and simulation for all APIs. The planner takes seconds for a million shards, so it runs on a snapshot of
//! the cluster, on a blocking thread, for one request at a time.

use super::PlacementService;
use crate::error::ServiceError;
use crate::raft::Deadline;
use crate::raft::not_applied;
use scheduler::entity::{ClusterId, Domain, PlanId};
use scheduler::planner::{self, Forecast, Plan};
use scheduler::{Command, Missing, NewPlan, PlannerInput, Rejection, Reply, State, WhatIf};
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
        let planning = self.run_planner(cluster, spread, deadline, |outline| {
            let plan = planner::plan(&outline.problem)
                .map_err(|invalid| Rejection::Invalid(invalid.to_string()))?;
            let proposal = outline.proposal(&plan);
            Ok((outline, plan, proposal))
        });
        let (outline, plan, proposal) = planning.await?;
        let moves = proposal.as_ref().map_or(0, |proposal| proposal.moves.len());
        let (id, revision) = match proposal {
            Some(proposal) => {
                let (id, revision) = self.store_plan(proposal, deadline).await?;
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
        self.store_plan(reverse.await??, deadline).await
    }

    async fn store_plan(
        &self,
        plan: NewPlan,
        deadline: Deadline,
    ) -> Result<(PlanId, u64), ServiceError> {
        let placed = self
            .propose_placement(&Command::StorePlan(plan), deadline)
            .await?;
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
        self.run_planner(cluster, spread, deadline, move |outline| {
            let forecast = outline.simulate(&events)?;
            Ok(Simulation { outline, forecast })
        })
        .await
    }

    /// Takes a snapshot of a cluster and runs `work` on it, on a blocking thread.
    async fn run_planner<T: Send + 'static>(
        &self,
        cluster: ClusterId,
        spread: Domain,
        deadline: Deadline,
        work: impl FnOnce(PlannerInput) -> Result<T, Rejection> + Send + 'static,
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
                let outline =
                    placement.read(|state| PlannerInput::new(state, cluster, spread, now));
                let unknown = || Rejection::Unknown(Missing::Cluster(cluster));
                work(outline.ok_or_else(unknown)?)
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

/// Checks that a plan exists and belongs to `cluster`.
pub(super) fn check_plan(state: &State, cluster: ClusterId, id: PlanId) -> Result<(), Rejection> {
    let plan = state.plan(id).filter(|plan| plan.cluster == cluster);
    match plan {
        Some(_) => Ok(()),
        None => Err(Rejection::Unknown(Missing::Plan(id))),
    }
}
