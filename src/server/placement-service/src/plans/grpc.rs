//! The RPCs for moves, operators, plans and simulations.

use super::planning::{EVENTS_MAX, PlanResult, Simulation};
use crate::grpc::translate::{self, cluster_from, domain_from};
use crate::load::grpc::effect;
use crate::names::broker_id;
use crate::{Result, Services, WEIGHT};
use frontend::error::ServiceError;
use placement_model::State;
use placement_model::entity::{self, OperatorId, PlanId, PlanState};
use placement_model::unlogged::what_if::WhatIf as Event;
use planner::{self, Score};
use protocol::placement::v1::*;
use scheduler::PlannerInput;

pub(crate) async fn move_replica(
    services: Services<'_>,
    request: MoveReplicaRequest,
) -> Result<MoveReplicaResponse> {
    let brokers = (broker_id(request.from)?, broker_id(request.to)?);
    let name = translate::shard_from(request.cluster, request.group, request.number)?;
    let starting = (services.moves()).start(&name, brokers, request.expected_shard_epoch);
    let (OperatorId(operator), revision) = starting.await?;
    Ok(MoveReplicaResponse { operator, revision })
}

pub(crate) async fn list_operators(
    services: Services<'_>,
    request: ListOperatorsRequest,
) -> Result<ListOperatorsResponse> {
    let limit = translate::limit_from(request.limit)?;
    let cluster = cluster_from(request.cluster)?;
    let view = |_: &State, operator: &_| translate::operator(operator);
    let listing = (services.moves()).list(&cluster, request.running_only, (None, limit), view);
    let (page, revision) = listing.await?;
    Ok(ListOperatorsResponse {
        operators: page.items,
        revision,
    })
}

pub(crate) async fn cancel_operator(
    services: Services<'_>,
    request: CancelOperatorRequest,
) -> Result<CancelOperatorResponse> {
    let id = OperatorId(request.id);
    let revision = services.moves().cancel(None, id, request.reason).await?;
    Ok(CancelOperatorResponse { revision })
}

pub(crate) async fn make_plan(
    services: Services<'_>,
    request: MakePlanRequest,
) -> Result<MakePlanResponse> {
    let (spread, cluster) = (domain_from(request.spread)?, cluster_from(request.cluster)?);
    let view = |_: &State, made: PlanResult| made;
    let (made, revision) = services.planner().plan(&cluster, spread, view).await?;
    Ok(MakePlanResponse {
        plan: made.stored.map(|stored| Plan {
            load: made.load.as_ref().map(effect),
            ..plan(&stored, false)
        }),
        outcome: Some(outcome(&made.outline, &made.plan)),
        revision,
        left: scheduler::omitted_moves(&made.plan) as u64,
    })
}

pub(crate) async fn list_plans(
    services: Services<'_>,
    request: ListPlansRequest,
) -> Result<ListPlansResponse> {
    let cluster = cluster_from(request.cluster)?;
    let view = |_: &State, stored: &_| plan(stored, false);
    let (page, revision) = services
        .plans()
        .list(&cluster, (None, usize::MAX), view)
        .await?;
    Ok(ListPlansResponse {
        plans: page.items,
        revision,
    })
}

pub(crate) async fn get_plan(
    services: Services<'_>,
    request: GetPlanRequest,
) -> Result<GetPlanResponse> {
    let (cluster, id) = (cluster_from(request.cluster)?, PlanId(request.id));
    let view = |state: &State, stored: &_| {
        Some(Plan {
            load: state.plan_load(id).map(effect),
            ..plan(stored, true)
        })
    };
    let (plan, revision) = services.plans().get(&cluster, id, view).await?;
    Ok(GetPlanResponse { plan, revision })
}

pub(crate) async fn approve_plan(
    services: Services<'_>,
    request: ApprovePlanRequest,
) -> Result<ApprovePlanResponse> {
    let (cluster, id) = (cluster_from(request.cluster)?, PlanId(request.id));
    let revision = services.plans().approve(&cluster, id).await?;
    Ok(ApprovePlanResponse { revision })
}

pub(crate) async fn cancel_plan(
    services: Services<'_>,
    request: CancelPlanRequest,
) -> Result<CancelPlanResponse> {
    let (cluster, id) = (cluster_from(request.cluster)?, PlanId(request.id));
    let revision = services.plans().cancel(&cluster, id).await?;
    Ok(CancelPlanResponse { revision })
}

pub(crate) async fn revert_plan(
    services: Services<'_>,
    request: RevertPlanRequest,
) -> Result<RevertPlanResponse> {
    let (cluster, id) = (cluster_from(request.cluster)?, PlanId(request.id));
    let (reverse, revision) = services.plans().revert(&cluster, id).await?;
    let plan = Some(plan(&reverse, false));
    Ok(RevertPlanResponse { plan, revision })
}

pub(crate) async fn simulate(
    services: Services<'_>,
    request: SimulateRequest,
) -> Result<SimulateResponse> {
    let events = simulation_from(request.spread, request.events)?;
    let cluster = cluster_from(request.cluster)?;
    let view = |state: &State,
                Simulation {
                    outline,
                    forecast,
                    load,
                    ..
                }| {
        let known = outline.nodes.iter().map(|broker| broker.0);
        let nodes = forecast.loads.iter().zip(known.chain(std::iter::repeat(0)));
        let nodes = nodes.map(|(load, node)| NodeForecast {
            node,
            replicas: load.replicas,
            leaders: load.leaders,
        });
        let failover = forecast.failover_load;
        SimulateResponse {
            nodes: nodes.collect(),
            outcome: Some(outcome(&outline, &forecast.plan)),
            lost: failover.lost,
            survivor: failover.survivor,
            survivor_leaders: failover.leaders,
            survivor_permille: failover.thousandths,
            leaderless: failover.leaderless,
            revision: state.revision(),
            load: load.as_ref().map(effect),
        }
    };
    services
        .planner()
        .simulate(&cluster, events, request.with_load, view)
        .await
}

/// Validates the failure domain and the events of a simulation.
pub(crate) fn simulation_from(
    spread: i32,
    events: Vec<WhatIf>,
) -> Result<(entity::Domain, Vec<Event>)> {
    let spread = domain_from(spread)?;
    if events.len() > EVENTS_MAX {
        return Err(ServiceError::Invalid(
            "a simulation has at most 1000 events",
        ));
    }
    let events = events.into_iter().map(event);
    Ok((spread, events.collect::<Result<_>>()?))
}

fn event(event: WhatIf) -> Result<Event> {
    let event = event
        .event
        .ok_or(ServiceError::Invalid("an event is empty"))?;
    Ok(match event {
        what_if::Event::LoseNode(node) => Event::LoseNode(broker_id(node)?),
        what_if::Event::LoseDomain(label) => Event::LoseDomain(label),
        what_if::Event::AddNode(NewNode { label, weight }) => Event::AddNode {
            label,
            weight: if weight == 0 { WEIGHT } else { weight },
        },
    })
}

/// Converts the expected outcome of a plan that was computed from `outline`.
fn outcome(outline: &PlannerInput, plan: &planner::Solution) -> PlanOutcome {
    let obstacles = plan.blocked.iter().map(|blocked| {
        let example = usize::try_from(blocked.example).ok();
        let example = example.and_then(|at| outline.shards.get(at));
        PlanObstacle {
            reason: blocked.constraint.to_string(),
            shards: blocked.shards,
            example: example.map(|id| translate::shard_id(*id)),
        }
    });
    PlanOutcome {
        copies: plan.copies(),
        lower_bound: plan.lower_bound,
        transfers: plan.transfers(),
        before: Some(score(&plan.before)),
        after: Some(score(&plan.after)),
        obstacles: obstacles.collect(),
    }
}

fn score(score: &Score) -> ClusterScore {
    ClusterScore {
        leaderless: score.leaderless,
        missing: score.missing,
        crowded: score.crowded,
        leaving: score.leaving,
        emptiest_permille: score.replicas.emptiest,
        fullest_permille: score.replicas.fullest,
    }
}

/// Converts a stored plan, optionally with its moves.
fn plan(plan: &entity::Plan, with_moves: bool) -> Plan {
    let state = match plan.state {
        PlanState::Proposed => "proposed",
        PlanState::Approved => "approved",
        PlanState::Automatic => "automatic",
        PlanState::Done => "done",
        PlanState::Cancelled => "cancelled",
    };
    let moves = plan.moves.iter().filter(|_| with_moves);
    let moves = moves.map(|part| {
        let (from, to) = match *part {
            entity::Move::Replica { from, to, .. } => (from.0, to.0),
            entity::Move::Leader { to, .. } => (0, to.0),
        };
        Move {
            shard: Some(translate::shard_id(part.shard())),
            from,
            to,
        }
    });
    Plan {
        id: plan.id.0,
        state: state.to_owned(),
        moves: moves.collect(),
        moves_left: plan.moves.len() as u64,
        lower_bound: plan.lower_bound,
        base: plan.base,
        created_ms: plan.created,
        load: None,
    }
}
