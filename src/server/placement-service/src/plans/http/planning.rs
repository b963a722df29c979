//! Routes that run the planner: to create a minimal rebalancing plan, which waits for approval, or to simulate the loss
//! or addition of brokers.

use crate::http::names::{Named, cluster};
use crate::http::shared::Shared;
use crate::load::http::effect_view;
use crate::names::shard_name;
use crate::plans::planning::{EVENTS_MAX, PlanResult, Simulation};
use axum::Json;
use axum::extract::{Request, State};
use frontend::server::http::ApiError;
use frontend::server::http::reference::{Api, about};
use http::StatusCode;
use placement_model::entity::{Domain, LoadEffect};
use placement_model::unlogged::what_if::WhatIf;
use planner::{Score, Solution};
use rest_types::health::WorstLoss;
use rest_types::planning::{
    Blocked, BrokerLoad, CreatedPlan, Outcome, PlacementQuality, PlanRequest, SimulationRequest,
    SimulationResult,
};
use scheduler::PlannerInput;

const HINT_PLAN: &str = "send {\"spread\": \"zone\"} to plan for the groups that are spread over zones, or no body for racks";
const HINT_SIMULATE: &str = "send {\"events\": [{\"lose_node\": 3}, {\"lose_domain\": \"rack-b\"}, {\"add_node\": \
     {\"label\": \"rack-a\"}}]}, and \"spread\" if the labels are not those of racks";

pub(crate) fn routes() -> Api<Shared> {
    Api::section("moves")
        .post(
            "/v1/clusters/{cluster}/plans",
            make,
            about(
                "make_plan",
                "Plans the fewest moves that repair and rebalance a cluster. The plan waits \
                 for approval; none is created if nothing has to move.",
            )
            .may_take::<PlanRequest>(HINT_PLAN)
            .returns::<CreatedPlan>(201)
            .returns::<CreatedPlan>(200),
        )
        .post(
            "/v1/clusters/{cluster}/simulate",
            simulate,
            about(
                "simulate",
                "Simulates the loss or addition of brokers without changing anything.",
            )
            .may_take::<SimulationRequest>(HINT_SIMULATE)
            .returns::<SimulationResult>(200),
        )
}

async fn make(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<(StatusCode, Json<CreatedPlan>), ApiError> {
    let cluster = cluster(name)?;
    let PlanRequest { spread } = shared.optional_body(request, HINT_PLAN).await?;
    let view = |state: &placement_model::State, made: PlanResult| CreatedPlan {
        outcome: outcome(state, &made.outline, &made.plan, made.load),
        id: made.stored.as_ref().map(|plan| plan.id),
        moves: made.stored.map_or(0, |plan| plan.moves.len()),
        left: scheduler::omitted_moves(&made.plan),
    };
    let (response, _) = shared
        .services()
        .planner()
        .plan(&cluster, spread, view)
        .await?;
    let status = match response.id {
        Some(_) => StatusCode::CREATED,
        None => StatusCode::OK,
    };
    Ok((status, Json(response)))
}

async fn simulate(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<Json<SimulationResult>, ApiError> {
    let cluster = cluster(name)?;
    let SimulationRequest { spread, events } = shared.optional_body(request, HINT_SIMULATE).await?;
    if events.len() > EVENTS_MAX {
        let many = format!("{} events, more than {EVENTS_MAX}", events.len());
        return Err(ApiError::bad_request(many, "send fewer events"));
    }
    let events = (
        spread.unwrap_or(Domain::Rack),
        events.into_iter().map(WhatIf::from).collect(),
    );
    let view = |state: &placement_model::State, simulation: Simulation| {
        let (outline, forecast) = (simulation.outline, simulation.forecast);
        let nodes = forecast
            .loads
            .iter()
            .enumerate()
            .map(|(at, load)| BrokerLoad {
                node: outline.nodes.get(at).copied(),
                replicas: load.replicas,
                leaders: load.leaders,
            });
        SimulationResult {
            outcome: outcome(state, &outline, &forecast.plan, simulation.load),
            nodes: nodes.collect(),
            unwritable: Some(simulation.unwritable),
            one_more_lost: WorstLoss::of(&forecast.failover_load, &outline.nodes),
        }
    };
    let planner = shared.services().planner();
    Ok(Json(planner.simulate(&cluster, events, true, view).await?))
}

fn outcome(
    state: &placement_model::State,
    outline: &PlannerInput,
    plan: &Solution,
    load: Option<LoadEffect>,
) -> Outcome {
    let blocked = plan.blocked.iter().map(|blocked| {
        let example = usize::try_from(blocked.example).ok();
        let example = example.and_then(|at| outline.shards.get(at));
        Blocked {
            reason: blocked.constraint.to_string(),
            replicated: blocked.is_replicated,
            shards: blocked.shards,
            example: example.map(|id| shard_name(state, *id)),
        }
    });
    Outcome {
        copies: plan.copies(),
        lower_bound: plan.lower_bound,
        transfers: plan.transfers(),
        before: quality(&plan.before),
        after: quality(&plan.after),
        blocked: blocked.collect(),
        load: load.map(|effect| effect_view(state, &effect)),
    }
}

fn quality(score: &Score) -> PlacementQuality {
    PlacementQuality {
        leaderless: score.leaderless,
        missing: score.missing,
        crowded: score.crowded,
        leaving: score.leaving,
        emptiest_permille: score.replicas.emptiest,
        fullest_permille: score.replicas.fullest,
    }
}
