//! A lower bound on the highest utilization, and the goals that follow from it. No placement can beat any of these:
//!
//! - the total load divided by the total capacity, for each resource;
//! - the same for the brokers that a rule allows, and for a failure domain that must hold a replica of every shard;
//! - the utilization that the hottest shard causes by itself on the brokers that suit it best.

use super::model::{Eligibility, Model, Scale};
use super::{FULL, PERCENT, percent_of};
use crate::entity::*;
use std::collections::BTreeMap;

/// How far above the bound a plan stops, in percent of it. The last percent would cost many moves.
const SLACK_PERCENT: u32 = 1;

/// A broker is busy enough to justify copies from this utilization on, even if a hot shard keeps another one higher.
const BUSY: u64 = 80 * PERCENT;

/// What the brokers can achieve.
pub(super) struct Bound {
    /// The lower bound on the highest utilization.
    pub(super) peak: u64,
    /// For each broker, the utilization if shards could be divided freely.
    pub(super) levels: Vec<u64>,
    /// The shards that exceed the capacity of every broker that may hold them, hottest first.
    pub(super) too_hot: Vec<u32>,
}

/// The load of one class of shards.
#[derive(Clone, Copy, Default)]
struct Demand {
    /// Of all replicas.
    total: Resources,
    /// Of one replica per shard, in the role that needs less.
    least: Resources,
}

impl Bound {
    pub(super) fn of(model: &Model<'_>) -> Bound {
        let levels = levels(model);
        let level = levels.iter().copied().max().unwrap_or(0);
        let (mut peak, mut too_hot) = (level, Vec::new());
        for (shard, row) in (0..).zip(&model.shards) {
            // The best broker is no worse than the current one, which rules out almost every shard.
            let is_small = |node: &u32| {
                let broker = model.broker(*node);
                let utilization = broker.scale.utilization(model.load_on(shard, *node));
                broker.is_member && utilization.peak() <= level.min(FULL)
            };
            if row.leader.is_some() && !row.replicas.iter().all(is_small) {
                let alone = least_utilization(model, shard);
                peak = peak.max(alone);
                too_hot.extend((alone > FULL).then_some((alone, shard)));
            }
        }
        too_hot.sort_unstable_by(|a, b| b.cmp(a));
        Bound {
            peak,
            levels,
            too_hot: too_hot.into_iter().map(|(_, shard)| shard).collect(),
        }
    }

    /// The utilization to aim for on a broker whose largest replica causes `largest` by itself.
    pub(super) fn goal(&self, node: u32, largest: Resources) -> Resources {
        Resources::from_fn(|it| {
            let achievable = self.levels[node as usize].max(largest[it].min(self.peak));
            percent_of(achievable, 100 + SLACK_PERCENT)
        })
    }

    /// While a single shard sets the bound, evening out the other brokers could copy much and would not lower the
    /// highest utilization. Below the returned utilization, they cause no plan, and a plan relieves them only by
    /// leader transfers.
    pub(super) fn harmless(&self) -> u64 {
        match self.levels.iter().all(|level| *level < self.peak) {
            true => percent_of(self.peak.min(BUSY), 100 + SLACK_PERCENT),
            false => 0,
        }
    }

    /// Whether a broker is below half of its share and could take more.
    pub(super) fn is_underused(&self, model: &Model<'_>, node: u32) -> bool {
        let broker = model.broker(node);
        broker.may_receive && broker.utilization().peak() < self.levels[node as usize] / 2
    }

    /// The [`goal`](Bound::goal) of each broker.
    pub(super) fn goals(&self, model: &Model<'_>) -> Vec<Resources> {
        let goals = (0..).zip(&model.brokers).map(|(node, broker)| {
            let held = broker.hosted.iter().filter(|it| model.holds(**it, node));
            let largest = held.fold(Resources::default(), |largest, shard| {
                let load = model.load_on(*shard, node);
                Resources::from_fn(|it| largest[it].max(load[it]))
            });
            self.goal(node, broker.scale.utilization(largest))
        });
        goals.collect()
    }
}

/// The highest utilization that a shard causes by itself, on the brokers that suit it best.
fn least_utilization(model: &Model<'_>, shard: u32) -> u64 {
    let (class, load) = (model.class(shard), model.load(shard));
    let ascending = |load: Resources| {
        let allowed = model.members().filter(|it| class.is_allowed[*it as usize]);
        let scales = allowed.map(|node| model.broker(node).scale);
        let mut peaks: Vec<u64> = scales.map(|it| it.utilization(load).peak()).collect();
        peaks.sort_unstable();
        peaks
    };
    let replicas = model.shards[shard as usize].replicas.len();
    let leader = ascending(load.leader).first().copied();
    let last_replica = ascending(least(load)).get(replicas - 1).copied();
    leader.max(last_replica).unwrap_or(0)
}

fn least(load: &ShardLoad) -> Resources {
    Resources::from_fn(|it| load.leader[it].min(load.follower[it]))
}

fn levels(model: &Model<'_>) -> Vec<u64> {
    let layout = &model.snapshot.layout;
    let mut demands = vec![Demand::default(); model.classes.len()];
    for ((shard, placement), row) in (0..).zip(&model.shards).zip(&layout.shards) {
        let demand = &mut demands[row.class as usize];
        for node in &placement.replicas {
            demand.total = demand.total + model.load_on(shard, *node);
        }
        if placement.replicas.len() >= usize::from(layout.classes[row.class as usize].replicas) {
            demand.least = demand.least + least(model.load(shard));
        }
    }
    // Sets of brokers, each with the load that cannot leave it.
    let mut regions: BTreeMap<Vec<u32>, Resources> = BTreeMap::new();
    let mut confine = |nodes: Vec<u32>, load: Resources| {
        let confined = regions.entry(nodes).or_default();
        *confined = *confined + load;
    };
    for ((class, demand), row) in model.classes.iter().zip(demands).zip(&layout.classes) {
        let allowed = model.members().filter(|it| class.is_allowed[*it as usize]);
        let allowed: Vec<u32> = allowed.collect();
        for (nodes, replicas) in forced_replicas(class, &allowed, row.replicas.into()) {
            confine(
                nodes,
                Resources::from_fn(|it| demand.least[it].saturating_mul(replicas)),
            );
        }
        if allowed.len() < model.members().count() {
            confine(allowed, demand.total);
        }
        confine(model.members().collect(), demand.total);
    }
    let mut levels = vec![0; model.brokers.len()];
    for (nodes, mut load) in regions {
        let mut capacity = Resources::default();
        for node in nodes.iter().map(|node| *node as usize) {
            capacity = capacity + model.brokers[node].capacity;
            load.disk = load
                .disk
                .saturating_add(model.snapshot.brokers[node].disk_other);
        }
        let level = Scale::new(capacity).utilization(load).peak();
        for node in nodes.iter().map(|node| *node as usize) {
            levels[node] = levels[node].max(level);
        }
    }
    levels
}

/// The failure domains that must hold replicas of every shard because the others cannot hold all, each with its
/// brokers and the number of those replicas.
fn forced_replicas(class: &Eligibility, allowed: &[u32], replicas: usize) -> Vec<(Vec<u32>, u64)> {
    let mut domains: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
    for node in allowed {
        let domain = class.domains[*node as usize];
        domains.entry(domain).or_default().push(*node);
    }
    let room = |nodes: &Vec<u32>| nodes.len().min(class.per_domain);
    let total: usize = domains.values().map(room).sum();
    if total < replicas || domains.len() < 2 {
        return Vec::new();
    }
    let forced = domains.into_values().filter_map(|nodes| {
        let forced = replicas.saturating_sub(total - room(&nodes)) as u64;
        (forced > 0).then_some((nodes, forced))
    });
    forced.collect()
}
