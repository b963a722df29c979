//! The replicated side of load balancing: settings, watermark crossings, and the load on which a plan was decided. The
//! reports themselves are never replicated.

use super::{BrokerId, Millis, Resources, ShardId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The smoothed load that a shard puts on its brokers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardLoad {
    /// On its leader.
    pub leader: Resources,
    /// On each of its followers.
    pub follower: Resources,
}

/// The load balancing state of a cluster. It exists only once every member of the center can decode it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterLoad {
    /// Set by administrators.
    pub settings: LoadSettings,
    /// Whether the cluster is balanced by load. Replicated, so that a new Raft leader, which has no reports yet, does
    /// not undo the placement by balancing counts.
    pub by_load: bool,
    /// Whether a broker has ever reported its memory. A new Raft leader then waits for reports before it moves leaders.
    pub has_memory: bool,
}

/// How a cluster is balanced by load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoadSettings {
    /// If false, replica counts are balanced whatever the load. The watermarks still apply.
    pub enabled: bool,
    /// Disk usage above which a broker gets no new replicas.
    pub low_watermark_percent: u32,
    /// Disk usage above which replicas move away from a broker.
    pub high_watermark_percent: u32,
    /// How far a broker may exceed its achievable utilization, as a percentage of that, before a rebalance.
    pub tolerance_percent: u32,
    /// Utilization below which a broker causes no rebalancing.
    pub idle_percent: u32,
    /// How long a shard that was moved stays where it is.
    pub cooldown_ms: Millis,
    /// How often brokers report their load.
    pub report_interval_ms: Millis,
    /// Maximum total size of the replicas that are being copied to one broker. A larger replica moves alone.
    pub node_in_bytes: u64,
    /// Maximum total size of the replicas that are being copied in the whole cluster.
    pub cluster_bytes: u64,
}

impl Default for LoadSettings {
    fn default() -> LoadSettings {
        LoadSettings {
            enabled: true,
            low_watermark_percent: 80,
            high_watermark_percent: 90,
            tolerance_percent: 10,
            idle_percent: 10,
            cooldown_ms: 10 * 60 * 1000,
            report_interval_ms: 5_000,
            node_in_bytes: 32 << 30,
            cluster_bytes: 512 << 30,
        }
    }
}

/// A change of the load settings; omitted fields are unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LoadSettingsChange {
    pub enabled: Option<bool>,
    pub low_watermark_percent: Option<u32>,
    pub high_watermark_percent: Option<u32>,
    pub tolerance_percent: Option<u32>,
    pub idle_percent: Option<u32>,
    pub cooldown_ms: Option<Millis>,
    pub report_interval_ms: Option<Millis>,
    pub node_in_bytes: Option<u64>,
    pub cluster_bytes: Option<u64>,
}

impl LoadSettingsChange {
    /// The settings after the change.
    pub fn applied_to(&self, old: &LoadSettings) -> LoadSettings {
        let (low, high) = (self.low_watermark_percent, self.high_watermark_percent);
        LoadSettings {
            enabled: self.enabled.unwrap_or(old.enabled),
            low_watermark_percent: low.unwrap_or(old.low_watermark_percent),
            high_watermark_percent: high.unwrap_or(old.high_watermark_percent),
            tolerance_percent: self.tolerance_percent.unwrap_or(old.tolerance_percent),
            idle_percent: self.idle_percent.unwrap_or(old.idle_percent),
            cooldown_ms: self.cooldown_ms.unwrap_or(old.cooldown_ms),
            report_interval_ms: self.report_interval_ms.unwrap_or(old.report_interval_ms),
            node_in_bytes: self.node_in_bytes.unwrap_or(old.node_in_bytes),
            cluster_bytes: self.cluster_bytes.unwrap_or(old.cluster_bytes),
        }
    }
}

/// The highest disk watermark that a broker is above.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Watermark {
    /// It is below both.
    #[default]
    None,
    /// It gets no new replicas.
    Low,
    /// Replicas move away from it.
    High,
}

impl Watermark {
    /// The watermark's name in the APIs and in metric labels.
    pub fn name(self) -> &'static str {
        match self {
            Watermark::None => "none",
            Watermark::Low => "low",
            Watermark::High => "high",
        }
    }
}

/// A broker whose disk is above a watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskPressure {
    /// Never [`Watermark::None`].
    pub watermark: Watermark,
    /// When it was crossed.
    pub since: Millis,
}

/// The load on which moves were decided, and their predicted effect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoadEffect {
    /// The highest utilization of any resource on any broker before the moves, in thousandths.
    pub before_permille: u64,
    /// The highest utilization after the moves, in thousandths.
    pub after_permille: u64,
    /// A highest utilization that no placement can beat.
    pub lower_bound_permille: u64,
    /// Total size of the replicas that are copied.
    pub bytes_moved: u64,
    /// The serving brokers, by id, followed by those that a simulation adds.
    pub nodes: Vec<BrokerEffect>,
    /// The load of each shard that the plan moves.
    pub shards: BTreeMap<ShardId, ShardLoad>,
    /// The hottest of the shards that exceed the capacity of every broker that may hold them.
    pub too_hot: Vec<ShardId>,
}

/// The load of a broker before and after some moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = NodeEffect)]
pub struct BrokerEffect {
    /// Null for a broker that a simulation adds.
    pub node: Option<BrokerId>,
    /// What it can sustain; 0 if it did not say.
    pub capacity: Resources,
    /// Its load before the moves.
    pub before: Resources,
    /// Its predicted load after the moves.
    pub after: Resources,
}
