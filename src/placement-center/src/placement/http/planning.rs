//! Routes that run the planner: to create a minimal rebalancing plan, which waits for approval, or to simulate the loss
//! or addition of brokers.

use super::Shared;
use super::load::EffectView;
use super::names::{Named, cluster};
use crate::placement::service::WEIGHT;
use crate::placement::service::health::WorstLoss;
use crate::placement::service::names::shard_name;
use crate::placement::service::planning::{EVENTS_MAX, PlanResult, Simulation};
use crate::server::http::ApiError;
use crate::server::http::reference::{Api, about};
use axum::Json;
use axum::extract::{Request, State};
use http::StatusCode;
use scheduler::entity::{Domain, LoadEffect, NodeId, PlanId};
use scheduler::planner::{Plan, Score};
use scheduler::{PlannerInput, WhatIf};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

const HINT_PLAN: &str = "send {\"spread\": \"zone\"} to plan for the groups that are spread over zones, or no body for racks";
const HINT_SIMULATE: &str = "send {\"events\": [{\"lose_node\": 3}, {\"lose_domain\": \"rack-b\"}, {\"add_node\": {\"label\": \"rack-a\"}}]}, \
     and \"spread\" if the labels are not those of racks";

pub(super) fn routes() -> Api<Shared> {
    Api::section("moves")
        .post(
            "/v1/clusters/{cluster}/plans",
            make,
            about("make_plan", "Plans the fewest moves that repair and rebalance a cluster. The plan waits for approval; none is created if nothing has to move.")
                .may_take::<PlanRequest>(HINT_PLAN)
                .returns::<CreatedPlan>(201)
                .returns::<CreatedPlan>(200),
        )
        .post(
            "/v1/clusters/{cluster}/simulate",
            simulate,
            about("simulate", "Simulates the loss or addition of brokers without changing anything.")
                .may_take::<SimulationRequest>(HINT_SIMULATE)
                .returns::<SimulationResult>(200),
        )
}

/// The planner's result.
#[derive(Debug, Serialize, ToSchema)]
struct Outcome {
    /// Replicas that would be moved.
    copies: u64,
    /// Lower bound on the replica moves of any plan.
    lower_bound: u64,
    /// Shards that would get another leader.
    transfers: u64,
    before: PlacementQuality,
    after: PlacementQuality,
    /// Problems that the plan cannot fix, and why.
    blocked: Vec<Blocked>,
    /// The effect on the measured load. Null for a plan that balances counts, and for a simulation without fresh load
    /// reports.
    load: Option<EffectView>,
}

/// Placement quality of a cluster.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Standing)]
struct PlacementQuality {
    /// Shards without a leader.
    leaderless: u64,
    /// Missing replicas.
    missing: u64,
    /// Excess replicas in one rack, zone or host.
    crowded: u64,
    /// Replicas on brokers that are leaving.
    leaving: u64,
    /// Load of the least loaded broker, in thousandths of its fair share.
    emptiest_permille: u64,
    /// Load of the most loaded broker, in thousandths of its fair share.
    fullest_permille: u64,
}

#[derive(Debug, Serialize, ToSchema)]
struct Blocked {
    reason: String,
    /// Number of affected shards.
    shards: u64,
    /// One affected shard.
    example: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = MadePlan)]
struct CreatedPlan {
    #[serde(flatten)]
    outcome: Outcome,
    /// The plan that waits for approval; null if nothing has to move.
    id: Option<PlanId>,
    /// Number of moves in the plan.
    moves: usize,
    /// Moves that did not fit in the plan; create another plan when this one is done.
    left: usize,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Foreseen)]
struct SimulationResult {
    #[serde(flatten)]
    outcome: Outcome,
    nodes: Vec<BrokerLoad>,
    one_more_lost: WorstLoss,
}

/// A broker's resulting load. Added brokers are numbered after the last existing one.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Share)]
struct BrokerLoad {
    node: Option<NodeId>,
    replicas: u32,
    leaders: u32,
}

#[derive(Debug, Deserialize, ToSchema)]
#[schema(as = PlanWish)]
#[serde(deny_unknown_fields)]
struct PlanRequest {
    /// Plan for the groups that are spread over this failure domain.
    spread: Domain,
}

impl Default for PlanRequest {
    fn default() -> PlanRequest {
        let spread = Domain::Rack;
        PlanRequest { spread }
    }
}

async fn make(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<(StatusCode, Json<CreatedPlan>), ApiError> {
    let cluster = cluster(name)?;
    let PlanRequest { spread } = shared.optional_body(request, HINT_PLAN).await?;
    let view = |state: &scheduler::State, made: PlanResult| CreatedPlan {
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

#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(as = WhatIf)]
#[serde(default, deny_unknown_fields)]
struct SimulationRequest {
    /// The failure domain that the labels refer to. Default: rack.
    spread: Option<Domain>,
    /// Events to simulate, in order.
    #[schema(max_items = 1_000)]
    events: Vec<Event>,
}

#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[schema(as = WhatIfEvent)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Event {
    LoseNode(NodeId),
    LoseDomain(String),
    AddNode(AddedBroker),
}

#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[schema(as = NewNode)]
#[serde(default, deny_unknown_fields)]
struct AddedBroker {
    /// Its rack, zone or host.
    label: String,
    /// Its relative share of the load.
    weight: u32,
}

impl Default for AddedBroker {
    fn default() -> AddedBroker {
        let (label, weight) = (String::new(), WEIGHT);
        AddedBroker { label, weight }
    }
}

impl From<Event> for WhatIf {
    fn from(event: Event) -> WhatIf {
        match event {
            Event::LoseNode(node) => WhatIf::LoseNode(node),
            Event::LoseDomain(label) => WhatIf::LoseDomain(label),
            Event::AddNode(AddedBroker { label, weight }) => WhatIf::AddNode { label, weight },
        }
    }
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
    let view = |state: &scheduler::State, simulation: Simulation| {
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
            one_more_lost: WorstLoss::of(&forecast.failover_load, &outline.nodes),
        }
    };
    let planner = shared.services().planner();
    Ok(Json(planner.simulate(&cluster, events, true, view).await?))
}

fn outcome(
    state: &scheduler::State,
    outline: &PlannerInput,
    plan: &Plan,
    load: Option<LoadEffect>,
) -> Outcome {
    let blocked = plan.blocked.iter().map(|blocked| {
        let example = usize::try_from(blocked.example).ok();
        let example = example.and_then(|at| outline.shards.get(at));
        Blocked {
            reason: blocked.constraint.to_string(),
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
        load: load.map(|effect| EffectView::of(state, &effect)),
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
