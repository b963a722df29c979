//! RPCs for plans, simulations and shard explanations.

use super::PlacementService;
use super::admin::Decision;
use super::outcomes::{outcome, plan};
use super::planning::check_plan;
use super::translate::{domain_from, shard};
use crate::error::ServiceError;
use crate::raft::Deadline;
use protocol::placement::v1::*;
use scheduler::entity::{Domain as Spread, PlanId};
use scheduler::planner::FailoverLoad;
use scheduler::{Missing, Rejection, WhatIf as Event};

/// Maximum events per simulation.
const EVENTS_MAX: usize = 1_000;
/// Default weight of a simulated new broker.
const WEIGHT: u32 = 100;

impl PlacementService {
    pub(crate) async fn make_plan(
        &self,
        request: MakePlanRequest,
        deadline: Deadline,
    ) -> Result<MakePlanResponse, ServiceError> {
        let spread = domain_from(request.spread)?;
        let cluster = self.cluster(request.cluster, deadline).await?;
        let made = self.plan(cluster, spread, deadline).await?;
        let stored = match made.id {
            Some(id) => {
                self.wait_for_placement(made.revision, deadline).await?;
                let stored = self
                    .placement()
                    .read(|state| Some(plan(state.plan(id)?, false)));
                Some(stored.ok_or_else(|| ServiceError::internal("the plan was not stored"))?)
            }
            None => None,
        };
        Ok(MakePlanResponse {
            plan: stored,
            outcome: Some(outcome(&made.outline, &made.plan)),
            revision: made.revision,
            left: scheduler::omitted_moves(&made.plan) as u64,
        })
    }

    pub(crate) async fn list_plans(
        &self,
        request: ListPlansRequest,
        deadline: Deadline,
    ) -> Result<ListPlansResponse, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        self.read_placement(deadline, |state| {
            let plans = state.plans().rev().filter(|plan| plan.cluster == cluster);
            ListPlansResponse {
                plans: plans.map(|known| plan(known, false)).collect(),
                revision: state.revision(),
            }
        })
        .await
    }

    pub(crate) async fn get_plan(
        &self,
        request: GetPlanRequest,
        deadline: Deadline,
    ) -> Result<GetPlanResponse, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        let id = PlanId(request.id);
        self.read_placement(deadline, |state| {
            check_plan(state, cluster, id)?;
            Ok(GetPlanResponse {
                plan: state.plan(id).map(|known| plan(known, true)),
                revision: state.revision(),
            })
        })
        .await?
    }

    pub(crate) async fn approve_plan(
        &self,
        request: ApprovePlanRequest,
        deadline: Deadline,
    ) -> Result<ApprovePlanResponse, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        let decided = self.decide_plan(cluster, PlanId(request.id), Decision::Approve, deadline);
        Ok(ApprovePlanResponse {
            revision: decided.await?,
        })
    }

    pub(crate) async fn cancel_plan(
        &self,
        request: CancelPlanRequest,
        deadline: Deadline,
    ) -> Result<CancelPlanResponse, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        let decided = self.decide_plan(cluster, PlanId(request.id), Decision::Cancel, deadline);
        Ok(CancelPlanResponse {
            revision: decided.await?,
        })
    }

    pub(crate) async fn revert(
        &self,
        request: RevertPlanRequest,
        deadline: Deadline,
    ) -> Result<RevertPlanResponse, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        let reverting = self.revert_plan(cluster, PlanId(request.id), deadline);
        let (id, revision) = reverting.await?;
        self.wait_for_placement(revision, deadline).await?;
        let stored = self
            .placement()
            .read(|state| Some(plan(state.plan(id)?, false)));
        Ok(RevertPlanResponse {
            plan: Some(stored.ok_or_else(|| ServiceError::internal("the plan was not stored"))?),
            revision,
        })
    }

    pub(crate) async fn simulate(
        &self,
        request: SimulateRequest,
        deadline: Deadline,
    ) -> Result<SimulateResponse, ServiceError> {
        let (spread, events) = simulation_from(request.spread, request.events)?;
        let cluster = self.cluster(request.cluster, deadline).await?;
        let simulation = self
            .simulate_events(cluster, spread, events, deadline)
            .await?;
        let forecast = &simulation.forecast;
        let known = simulation.outline.nodes.iter().map(|node| node.0);
        let loads = forecast.loads.iter();
        let nodes = loads.zip(known.chain(std::iter::repeat(0)));
        let FailoverLoad {
            lost,
            survivor,
            leaders,
            thousandths,
            leaderless,
        } = forecast.failover_load;
        Ok(SimulateResponse {
            nodes: nodes
                .map(|(load, node)| NodeForecast {
                    node,
                    replicas: load.replicas,
                    leaders: load.leaders,
                })
                .collect(),
            outcome: Some(outcome(&simulation.outline, &forecast.plan)),
            lost,
            survivor,
            survivor_leaders: leaders,
            survivor_permille: thousandths,
            leaderless,
            revision: self.placement().revision(),
        })
    }

    pub(crate) async fn explain_shard(
        &self,
        request: ExplainShardRequest,
        deadline: Deadline,
    ) -> Result<ExplainShardResponse, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        let id = self.shard_named(cluster, &request.group, request.number, deadline);
        let id = id.await?;
        let load = self.explain_load(id, deadline).await;
        self.read_placement(deadline, |state| {
            let known = state.explain(id).zip(state.shard(id));
            let (mut explanation, found) = known.ok_or(Rejection::Unknown(Missing::Shard(id)))?;
            load.iter().for_each(|load| explanation.add_load(load));
            let nodes = explanation.nodes.into_iter().map(|reason| NodeReason {
                node: reason.node.0,
                has_copy: reason.replica.is_some(),
                reason: reason.text,
                replicas: reason.replicas,
                leaders: reason.leaders,
            });
            let (operator, waits_for) = explanation.operator.unzip();
            let waits_for = waits_for.flatten().map(|refusal| refusal.to_string());
            Ok(ExplainShardResponse {
                shard: Some(shard(id, found)),
                nodes: nodes.collect(),
                operator: operator.map_or(0, |operator| operator.0),
                waits_for: waits_for.unwrap_or_default(),
                limit: explanation.limit.unwrap_or_default(),
                revision: state.revision(),
            })
        })
        .await?
    }
}

/// Validates the failure domain and the events of a simulation.
pub(super) fn simulation_from(
    spread: i32,
    events: Vec<WhatIf>,
) -> Result<(Spread, Vec<Event>), ServiceError> {
    let spread = domain_from(spread)?;
    if events.len() > EVENTS_MAX {
        return Err(ServiceError::Invalid(
            "a simulation has at most 1000 events",
        ));
    }
    let events = events.into_iter().map(event);
    Ok((spread, events.collect::<Result<_, _>>()?))
}

fn event(event: WhatIf) -> Result<Event, ServiceError> {
    let event = event
        .event
        .ok_or(ServiceError::Invalid("an event is empty"))?;
    Ok(match event {
        what_if::Event::LoseNode(node) => Event::LoseNode(super::names::node_id(node)?),
        what_if::Event::LoseDomain(label) => Event::LoseDomain(label),
        what_if::Event::AddNode(NewNode { label, weight }) => Event::AddNode {
            label,
            weight: if weight == 0 { WEIGHT } else { weight },
        },
    })
}
