//! Queries about the options of groups, and the records of load balancing.

use super::State;
use crate::entity::*;
use crate::record::Record;
use std::collections::BTreeMap;

static DEFAULT_OPTIONS: GroupOptions = GroupOptions {
    mode: GroupMode::Replicated,
    is_elastic: false,
    rules: Rules {
        require: Vec::new(),
        forbid: Vec::new(),
        leader_zones: Vec::new(),
    },
};

/// The records of `entity::load`.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub(crate) struct Scheduling {
    pub(crate) clusters: BTreeMap<ClusterId, ClusterLoad>,
    pub(crate) disks: BTreeMap<BrokerKey, DiskPressure>,
    pub(crate) plans: BTreeMap<PlanId, LoadEffect>,
}

impl Scheduling {
    /// The records, in key order.
    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        let clusters = self.clusters.iter();
        let clusters = clusters.map(|(id, load)| Record::ClusterLoad(*id, *load));
        let disks = self.disks.iter();
        let disks = disks.map(|(key, pressure)| Record::DiskPressure(*key, *pressure));
        let plans = self.plans.iter();
        let plans = plans.map(|(id, effect)| Record::PlanLoad(*id, effect.clone()));
        clusters.chain(disks).chain(plans)
    }
}

impl State {
    /// The mode and rules of a group; the defaults if it is unknown.
    #[inline]
    pub fn options(&self, group: GroupId) -> &GroupOptions {
        self.group(group)
            .map_or(&DEFAULT_OPTIONS, |group| &group.options)
    }

    /// The groups of a cluster that have rules or are assignment groups.
    pub fn groups_with_options(
        &self,
        cluster: ClusterId,
    ) -> impl Iterator<Item = (&Group, &GroupOptions)> {
        self.groups()
            .filter(move |group| group.cluster == cluster && group.options != DEFAULT_OPTIONS)
            .map(|group| (group, &group.options))
    }

    /// The load balancing state of a cluster; `None` until a broker reports load or a setting is changed.
    pub fn cluster_load(&self, cluster: ClusterId) -> Option<&ClusterLoad> {
        self.scheduling.clusters.get(&cluster)
    }

    /// The load settings of a cluster.
    pub fn load_settings(&self, cluster: ClusterId) -> LoadSettings {
        let load = self.cluster_load(cluster);
        load.map(|load| load.settings).unwrap_or_default()
    }

    /// Whether a cluster is balanced by load and not by replica counts.
    pub fn is_balanced_by_load(&self, cluster: ClusterId) -> bool {
        self.cluster_load(cluster).is_some_and(|load| load.by_load)
    }

    /// The highest disk watermark that a broker is above.
    pub fn watermark(&self, key: BrokerKey) -> Watermark {
        let pressure = self.scheduling.disks.get(&key);
        pressure.map_or(Watermark::None, |pressure| pressure.watermark)
    }

    /// The brokers above the high watermark, each with the time at which it crossed.
    pub fn full_disks(&self, cluster: ClusterId) -> impl Iterator<Item = (BrokerId, Millis)> {
        let disks = self.scheduling.disks.iter();
        let full = disks
            .filter(move |(key, it)| key.cluster == cluster && it.watermark == Watermark::High);
        full.map(|(key, pressure)| (key.node, pressure.since))
    }

    /// The load on which a plan was decided; `None` if it balances counts.
    pub fn plan_load(&self, plan: PlanId) -> Option<&LoadEffect> {
        self.scheduling.plans.get(&plan)
    }

    /// The size that a plan assumed for a replica of a shard, in bytes.
    pub fn planned_bytes(&self, plan: PlanId, shard: ShardId) -> Option<u64> {
        Some(self.plan_load(plan)?.shards.get(&shard)?.leader.disk)
    }
}
