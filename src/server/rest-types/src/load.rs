//! Measured and predicted load.

use crate::Open;
use placement_model::entity::{
    BrokerEffect, BrokerId, LoadSettings, Resource, Resources, Watermark,
};
use placement_model::unlogged::load::Freshness;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ClusterLoad)]
pub struct LoadView {
    /// Whether the cluster is balanced by load and not by replica counts.
    pub by_load: bool,
    /// Why no load decision can be made now.
    pub waiting: Option<String>,
    /// For each broker whose load is not fully known, why. Plans give it no more of that load.
    #[serde(default)]
    #[schema(required)]
    pub left_out: Vec<String>,
    /// The highest utilization of any resource on any broker, in thousandths.
    pub peak_permille: u64,
    /// A highest utilization that no placement can beat; 0 while `waiting`.
    pub lower_bound_permille: u64,
    /// The serving brokers.
    pub nodes: Vec<UsageView>,
    /// The shards that use most of their leader, hottest first.
    pub hottest: Vec<HotShardView>,
    pub settings: LoadSettings,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = NodeUsage)]
pub struct UsageView {
    pub node: BrokerId,
    pub rack: String,
    #[schema(value_type = Freshness)]
    pub reports: Open<Freshness>,
    #[schema(value_type = Watermark)]
    pub watermark: Open<Watermark>,
    /// What it can sustain; 0 if it did not say.
    pub capacity: Resources,
    /// The disk usage that it reported, and the smoothed rates of its shards.
    pub used: Resources,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = HotShard)]
pub struct HotShardView {
    /// Shard name: `group/number`.
    pub shard: String,
    pub leader: BrokerId,
    /// Its load on the leader.
    pub load: Resources,
    /// The resource of the leader that it uses most.
    #[schema(value_type = Resource)]
    pub resource: Open<Resource>,
    /// How much of that it uses, in thousandths.
    pub permille: u64,
    /// Whether it exceeds the capacity of every broker that may hold it.
    pub too_hot: bool,
}

/// The load on which moves were decided, and their predicted effect.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = LoadEffect)]
pub struct EffectView {
    /// The highest utilization of any resource on any broker before the moves, in thousandths.
    pub before_permille: u64,
    /// The highest utilization after the moves, in thousandths.
    pub after_permille: u64,
    /// A highest utilization that no placement can beat.
    pub lower_bound_permille: u64,
    /// Total size of the replicas that are copied.
    pub bytes_moved: u64,
    pub nodes: Vec<BrokerEffect>,
    /// Up to 20 shards that exceed the capacity of every broker that may hold them.
    pub too_hot: Vec<String>,
}
