//! Runs the planner, to make a plan or to simulate events. It takes seconds for a million shards, so it runs on a
//! snapshot of the cluster, on a blocking thread, for one request at a time.

use super::service::store_plan;
use crate::load::service::Load;
use crate::names::ClusterName;
use crate::store::Store;
use crate::{Result, Versioned};
use frontend::audit::audit_change;
use frontend::error::ServiceError;
use frontend::raft::not_applied;
use placement_model::entity::{self, ClusterId, Domain, LoadEffect, Millis};
use placement_model::unlogged::what_if::WhatIf;
use placement_model::{Command, LoadPlan, Missing, Rejection, State};
use planner::{self, Forecast, Solution};
use scheduler::{PlannerInput, Simulator};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Retries of a plan that became stale while it was computed, which is common on a busy cluster.
const REPLANS_MAX: usize = 4;
/// Maximum events per simulation.
pub const EVENTS_MAX: usize = 1_000;

/// A computed plan and its input.
pub struct PlanResult {
    /// Maps the plan's indices to brokers and shards.
    pub outline: PlannerInput,
    /// The planner's result.
    pub plan: Solution,
    /// `None` if nothing needs to move.
    pub stored: Option<entity::Plan>,
    /// The predicted load, if the cluster is balanced by load.
    pub load: Option<LoadEffect>,
}

/// The result of a simulation.
pub struct Simulation {
    /// Maps indices to brokers and shards. Added brokers follow the existing ones.
    pub outline: PlannerInput,
    /// The predicted outcome.
    pub forecast: Forecast,
    /// See [`scheduler::unwritable_after`].
    pub unwritable: u64,
    /// The predicted load, if it was asked for and the reports are fresh.
    pub load: Option<LoadEffect>,
}

#[derive(Clone, Copy)]
pub struct Planner<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) load: Load<'a>,
    pub(crate) planning: &'a Arc<Semaphore>,
}

impl Planner<'_> {
    /// Computes the fewest moves that repair and balance a cluster, and stores the plan for approval.
    pub async fn plan<T>(
        self,
        cluster: &ClusterName,
        spread: Domain,
        view: impl FnOnce(&State, PlanResult) -> T,
    ) -> Result<Versioned<T>> {
        let planning = async {
            for _ in 0..REPLANS_MAX {
                match self.plan_once(cluster, spread).await {
                    Err(ServiceError::Placement(Rejection::StalePlan { .. })) => {}
                    planned => return planned,
                }
            }
            self.plan_once(cluster, spread).await
        };
        let (result, revision) = audit_change(&format!("plan for {cluster}"), planning).await?;
        Ok((
            self.store.local().read(|state| view(state, result)),
            revision,
        ))
    }

    async fn plan_once(
        self,
        cluster: &ClusterName,
        spread: Domain,
    ) -> Result<Versioned<PlanResult>> {
        let read = |state: &State, cluster| Ok((cluster, state.is_balanced_by_load(cluster)));
        let ((cluster, by_load), mut revision) = self.store.read_cluster(cluster, read).await?;
        let (outline, plan, command, load) = if by_load {
            let (proposal, effect) = self.load.plan(cluster).await?;
            let moves = proposal.iter().flat_map(|plan| plan.moves.clone());
            let moves: Vec<_> = moves.collect();
            let scoring = self.run(cluster, spread, move |outline, _| {
                Ok((outline.outcome_of(&moves), outline))
            });
            let (plan, outline) = scoring.await?;
            let command = proposal.map(|plan| {
                Command::StoreLoadPlan(Box::new(LoadPlan {
                    plan,
                    effect: effect.clone(),
                    is_automatic: false,
                }))
            });
            (outline, plan, command, Some(effect))
        } else {
            let (outline, plan) = self.run(cluster, spread, plan_by_count).await?;
            let proposal = match outline.proposal(&plan) {
                Some(proposal) => self.load.within_watermarks(proposal).await?,
                None => None,
            };
            (outline, plan, proposal.map(Command::StorePlan), None)
        };
        let mut result = PlanResult {
            outline,
            plan,
            stored: None,
            load,
        };
        if let Some(command) = command {
            let (stored, at) = store_plan(self.store, command).await?;
            (result.stored, revision) = (Some(stored), at);
        }
        Ok((result, revision))
    }

    /// Simulates `events`, whose labels name domains of the kind `spread`. Changes nothing.
    pub async fn simulate<T>(
        self,
        name: &ClusterName,
        (spread, events): (Domain, Vec<WhatIf>),
        with_load: bool,
        view: impl FnOnce(&State, Simulation) -> T,
    ) -> Result<T> {
        let (cluster, counted) = (self.store.cluster(name).await?, events.clone());
        let copy = move |state: &State, now| Simulator::new(state, cluster, spread, now);
        let counting = self.compute(cluster, copy, move |simulator| {
            Ok((simulator.run(&counted)?, simulator.outline))
        });
        let (forecast, outline) = counting.await?;
        let count = |state: &State| scheduler::unwritable_after(state, cluster, spread, &events);
        let mut simulation = Simulation {
            outline,
            forecast,
            unwritable: self.store.local().read(count),
            load: None,
        };
        if with_load {
            simulation.load = match self.load.simulate(name, (spread, events)).await {
                Err(ServiceError::Placement(Rejection::Waiting(_))) => None,
                load => Some(load?),
            };
        }
        Ok(self.store.local().read(|state| view(state, simulation)))
    }

    /// Runs `work` on the planner's input for the groups without options, and those for the other groups.
    async fn run<T: Send + 'static>(
        self,
        cluster: ClusterId,
        spread: Domain,
        work: impl FnOnce(PlannerInput, Vec<PlannerInput>) -> Planned<T> + Send + 'static,
    ) -> Result<T> {
        let copy = move |state: &State, now| {
            let others = scheduler::planner_inputs_with_options(state, cluster, spread, now);
            Some((PlannerInput::new(state, cluster, spread, now)?, others))
        };
        let working = self.compute(cluster, copy, |(outline, others)| work(outline, others));
        working.await
    }

    /// Takes a `copy` of a cluster and runs `work` on it, on a blocking thread.
    async fn compute<C, T: Send + 'static>(
        self,
        cluster: ClusterId,
        copy: impl FnOnce(&State, Millis) -> Option<C> + Send + 'static,
        work: impl FnOnce(C) -> Planned<T> + Send + 'static,
    ) -> Result<T> {
        let raft = self.store.raft;
        let (placement, now) = (Arc::clone(&raft.published.placement), raft.handle.time_ms());
        let working = async {
            let permit = Arc::clone(self.planning).acquire_owned().await;
            let working = tokio::task::spawn_blocking(move || {
                // Held until the work ends, even if the request was abandoned.
                let _permit = permit;
                let copy = placement.read(|state| copy(state, now));
                work(copy.ok_or(Rejection::Unknown(Missing::Cluster(cluster)))?)
            });
            working.await
        };
        let result = self.store.deadline.within(&raft.abort, working).await;
        // A panic has already been logged.
        Ok(result
            .map_err(not_applied)?
            .map_err(ServiceError::internal)??)
    }
}

type Planned<T> = std::result::Result<T, Rejection>;

/// Plans for `outline`, or if nothing has to move there, for the first of the `others` that needs it.
fn plan_by_count(
    outline: PlannerInput,
    others: Vec<PlannerInput>,
) -> Planned<(PlannerInput, Solution)> {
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
