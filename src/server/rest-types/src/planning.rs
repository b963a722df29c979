//! Requests to the planner, and its results.

use crate::brokers::WEIGHT;
use crate::health::WorstLoss;
use crate::load::EffectView;
use placement_model::entity::{BrokerId, Domain, PlanId};
use placement_model::unlogged::what_if::WhatIf;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = PlanWish)]
#[serde(deny_unknown_fields)]
pub struct PlanRequest {
    /// Plan for the groups that are spread over this failure domain.
    pub spread: Domain,
}

impl Default for PlanRequest {
    fn default() -> PlanRequest {
        let spread = Domain::Rack;
        PlanRequest { spread }
    }
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = MadePlan)]
pub struct CreatedPlan {
    #[serde(flatten)]
    pub outcome: Outcome,
    /// The plan that waits for approval; null if nothing has to move.
    pub id: Option<PlanId>,
    /// Number of moves in the plan.
    pub moves: usize,
    /// Moves that did not fit in the plan; create another plan when this one is done.
    pub left: usize,
}

#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = WhatIf)]
#[serde(default, deny_unknown_fields)]
pub struct SimulationRequest {
    /// The failure domain that the labels refer to. Default: rack.
    pub spread: Option<Domain>,
    /// Events to simulate, in order.
    #[schema(max_items = 1_000)]
    pub events: Vec<Event>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = WhatIfEvent)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Event {
    LoseNode(BrokerId),
    LoseDomain(String),
    AddNode(AddedBroker),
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

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = NewNode)]
#[serde(default, deny_unknown_fields)]
pub struct AddedBroker {
    /// Its rack, zone or host.
    pub label: String,
    /// Its relative share of the load.
    pub weight: u32,
}

impl Default for AddedBroker {
    fn default() -> AddedBroker {
        let (label, weight) = (String::new(), WEIGHT);
        AddedBroker { label, weight }
    }
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Foreseen)]
pub struct SimulationResult {
    #[serde(flatten)]
    pub outcome: Outcome,
    pub nodes: Vec<BrokerLoad>,
    /// The shards that take writes now, and would have fewer than min ISR replicas until they are repaired.
    pub unwritable: Option<u64>,
    pub one_more_lost: WorstLoss,
}

/// A broker's resulting load. Added brokers are numbered after the last existing one.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Share)]
pub struct BrokerLoad {
    pub node: Option<BrokerId>,
    pub replicas: u32,
    pub leaders: u32,
}

/// The planner's result.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Outcome {
    /// Replicas that would be moved.
    pub copies: u64,
    /// Lower bound on the replica moves of any plan.
    pub lower_bound: u64,
    /// Shards that would get another leader.
    pub transfers: u64,
    pub before: PlacementQuality,
    pub after: PlacementQuality,
    /// Problems that the plan cannot fix, and why.
    pub blocked: Vec<Blocked>,
    /// The effect on the measured load. Null for a plan that balances counts, and for a simulation without fresh load
    /// reports.
    pub load: Option<EffectView>,
}

/// Placement quality of a cluster.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Standing)]
pub struct PlacementQuality {
    /// Shards without a leader.
    pub leaderless: u64,
    /// Missing replicas.
    pub missing: u64,
    /// Excess replicas in one rack, zone or host.
    pub crowded: u64,
    /// Replicas on brokers that are leaving.
    pub leaving: u64,
    /// Load of the least loaded broker, in thousandths of its fair share.
    pub emptiest_permille: u64,
    /// Load of the most loaded broker, in thousandths of its fair share.
    pub fullest_permille: u64,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Blocked {
    pub reason: String,
    /// The shards have a leader and all their replicas, and lack only a better spread.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replicated: bool,
    /// Number of affected shards.
    pub shards: u64,
    /// One affected shard.
    pub example: Option<String>,
}
