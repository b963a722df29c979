//! Routes that run the planner: to create a minimal rebalancing plan, which waits for approval, or to simulate the loss
//! or addition of brokers.

use super::Shared;
use super::audited;
use super::load::EffectView;
use super::names::{Named, named, shard_name};
use crate::error::ServiceError;
use crate::server::http::ApiError;
use crate::server::http::decode::Query;
use crate::server::http::json_body;
use crate::server::http::reference::{Api, about};
use axum::Json;
use axum::extract::{Request, State};
use http::StatusCode;
use scheduler::entity::{Domain, LoadEffect, NodeId, PlanId};
use scheduler::planner::{self, Plan, Score};
use scheduler::{PlannerInput, Rejection, WhatIf};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

const HINT_PLAN: &str = "send {\"spread\": \"zone\"} to plan for the groups that are spread over zones, or no body for racks";
const HINT_SIMULATE: &str = "send {\"events\": [{\"lose_node\": 3}, {\"lose_domain\": \"rack-b\"}, {\"add_node\": {\"label\": \"rack-a\"}}]}, \
     and \"spread\" if the labels are not those of racks";

/// Maximum events in one simulation.
const EVENTS_MAX: usize = 1_000;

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

/// The worst-case effect of losing one more broker.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Strain)]
pub(super) struct WorstLoss {
    /// The broker whose loss is worst.
    node: Option<NodeId>,
    /// Most shards that one remaining broker would lead.
    most_leaders: u32,
    /// That load in thousandths of the fair share.
    permille_of_fair: u64,
    /// Shards that would have no leader.
    leaderless: u32,
}

impl WorstLoss {
    /// `nodes` maps the planner's indexes to broker ids.
    pub(super) fn of(strain: &planner::FailoverLoad, nodes: &[NodeId]) -> WorstLoss {
        WorstLoss {
            node: nodes.get(strain.lost as usize).copied(),
            most_leaders: strain.leaders,
            permille_of_fair: strain.thousandths,
            leaderless: strain.leaderless,
        }
    }
}

#[derive(Debug, Deserialize, ToSchema)]
#[schema(as = PlanWish)]
#[serde(deny_unknown_fields)]
struct PlanRequest {
    /// Plan for the groups that are spread over this failure domain.
    spread: Domain,
}

async fn make(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<(StatusCode, Json<CreatedPlan>), ApiError> {
    Query::parse(request.uri(), &[])?;
    let name = named(name)?;
    let body = json_body::read_optional(request, &shared.limits).await?;
    let wanted = body.map(|body| json_body::parse::<PlanRequest>(&body, HINT_PLAN));
    let spread = wanted
        .transpose()?
        .map_or(Domain::Rack, |wanted| wanted.spread);
    let cluster = shared.cluster(&name).await?;
    let service = &shared.service;
    let planning = service.plan(cluster, spread, shared.deadline());
    let planned = audited(&format!("plan for cluster {name:?}"), planning).await?;
    let response = CreatedPlan {
        outcome: outcome(
            &shared,
            &planned.outline,
            &planned.plan,
            planned.load.as_ref(),
        ),
        id: planned.id,
        moves: planned.moves,
        left: scheduler::omitted_moves(&planned.plan),
    };
    let status = match planned.id {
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
        let (label, weight) = (String::new(), 100);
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
    Query::parse(request.uri(), &[])?;
    let name = named(name)?;
    let body = json_body::read_optional(request, &shared.limits).await?;
    let simulation = body.map(|body| json_body::parse::<SimulationRequest>(&body, HINT_SIMULATE));
    let SimulationRequest { spread, events } = simulation.transpose()?.unwrap_or_default();
    if events.len() > EVENTS_MAX {
        let many = format!("{} events, more than {EVENTS_MAX}", events.len());
        return Err(ApiError::bad_request(many, "send fewer events"));
    }
    let (cluster, spread) = (shared.cluster(&name).await?, spread.unwrap_or(Domain::Rack));
    let events: Vec<WhatIf> = events.into_iter().map(WhatIf::from).collect();
    let service = &shared.service;
    let foreseen = service.simulate_events(cluster, spread, events.clone(), shared.deadline());
    let foreseen = foreseen.await?;
    let load = match service
        .simulate_by_load(cluster, spread, events, shared.deadline())
        .await
    {
        Err(ServiceError::Placement(Rejection::Waiting(_))) => None,
        load => Some(load?),
    };
    let (outline, forecast) = (&foreseen.outline, &foreseen.forecast);
    let name_of = |at: usize| outline.nodes.get(at).copied();
    let loads = forecast.loads.iter().enumerate();
    let nodes = loads.map(|(at, load)| BrokerLoad {
        node: name_of(at),
        replicas: load.replicas,
        leaders: load.leaders,
    });
    Ok(Json(SimulationResult {
        outcome: outcome(&shared, outline, &forecast.plan, load.as_ref()),
        nodes: nodes.collect(),
        one_more_lost: WorstLoss::of(&forecast.failover_load, &outline.nodes),
    }))
}

fn outcome(
    shared: &Shared,
    outline: &PlannerInput,
    plan: &Plan,
    load: Option<&LoadEffect>,
) -> Outcome {
    let load = shared
        .service
        .placement()
        .read(|state| load.map(|it| EffectView::of(state, it)));
    let blocked = shared.service.placement().read(|state| {
        let blocked = plan.blocked.iter().map(|blocked| {
            let example = usize::try_from(blocked.example).ok();
            let example = example.and_then(|at| outline.shards.get(at));
            Blocked {
                reason: blocked.constraint.to_string(),
                shards: blocked.shards,
                example: example.map(|id| shard_name(state, *id)),
            }
        });
        blocked.collect()
    });
    Outcome {
        copies: plan.copies(),
        lower_bound: plan.lower_bound,
        transfers: plan.transfers(),
        before: quality(&plan.before),
        after: quality(&plan.after),
        blocked,
        load,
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
