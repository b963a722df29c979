//! The load that brokers report, and the Raft leader's summaries of it.

use crate::entity::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// A broker's load report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// What the broker can sustain; 0 for a resource that it does not measure.
    pub capacity: Resources,
    /// The total usage of each size, whatever causes it; 0 for the rates.
    pub used: Resources,
    /// The load that each replica puts on it.
    pub shards: Vec<(ShardId, Resources)>,
    /// Whether the shards that are not listed have the load that was last reported, or none.
    pub is_partial: bool,
}

/// The state of a broker's reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Freshness {
    /// Decisions can be based on them.
    Fresh,
    /// There are too few yet.
    WarmingUp,
    /// The last plausible one is too old.
    Stale,
    /// This process of the broker has sent none to this leader of the center.
    Missing,
}

impl Freshness {
    /// The name of this freshness in the APIs and in metric labels.
    pub fn name(self) -> &'static str {
        match self {
            Freshness::Fresh => "fresh",
            Freshness::WarmingUp => "warming_up",
            Freshness::Stale => "stale",
            Freshness::Missing => "missing",
        }
    }
}

/// The load of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// Why no load decision can be made now.
    pub waiting: Option<String>,
    /// The highest utilization of any resource on any broker, in thousandths.
    pub peak_permille: u64,
    /// A highest utilization that no placement can beat; 0 while `waiting`.
    pub lower_bound_permille: u64,
    /// The serving brokers, by id.
    pub nodes: Vec<BrokerUsage>,
    /// The shards that use most of their leader, hottest first.
    pub hottest: Vec<HotShard>,
    /// The number of shards that are too hot for any broker.
    pub too_hot: u64,
}

/// The load of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerUsage {
    pub node: BrokerId,
    /// The state of its reports.
    pub reports: Freshness,
    /// The highest watermark that its disk or its memory is above.
    pub watermark: Watermark,
    /// What the broker can sustain; 0 if it did not say.
    pub capacity: Resources,
    /// The sizes that it reported, and the smoothed rates of its shards.
    pub used: Resources,
}

/// A shard with its load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotShard {
    pub shard: ShardId,
    pub leader: BrokerId,
    /// The shard's load on its leader.
    pub load: Resources,
    /// The resource of the leader that it uses most.
    pub resource: Resource,
    /// How much of that it uses, in thousandths.
    pub permille: u64,
    /// Whether it exceeds the capacity of every broker that may hold it.
    pub too_hot: bool,
}

/// The part that load plays in a shard's placement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadExplanation {
    pub load: ShardLoad,
    /// Whether it exceeds the capacity of every broker that may hold it.
    pub too_hot: bool,
    /// Whether it stays where it is because a plan has moved it recently.
    pub cooling: bool,
    /// For each broker with reports: its utilization, and what the shard adds or would add.
    pub nodes: BTreeMap<BrokerId, String>,
}
