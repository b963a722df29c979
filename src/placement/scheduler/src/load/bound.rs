//! A lower bound on the highest utilization, and the goals that follow from it. No placement can beat any of these:
//!
//! - the total load divided by the total capacity, for each resource;
//! - the same for the brokers that a rule allows, and for a failure domain that must hold a replica of every shard;
//! - the utilization that the hottest shard causes by itself on the brokers that suit it best;
//! - the disk space or memory that belongs to no replica.
//!
//! Only the balanced brokers and the replicas on them count. For example, three disks of 100 hold 90 of replicas, and
//! one of them also 70 of other data. Spread evenly, that is 160 / 300 = 53 %, but the other data cannot leave. So the
//! replicas go to the two other disks, whose level is 90 / 200 = 45 %, and the bound is 70 %.

use super::eligibility::Eligibility;
use super::model::Model;
use super::scale::Scale;
use super::{BUSY, FULL, SIZES, percent_of};
use mutants::mutant;
use placement_model::entity::*;
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// How far above the bound a plan stops, in percent of it. The last percent would cost many moves.
const SLACK_PERCENT: u32 = 1;

/// The bounds on the utilization that the brokers can achieve.
pub(super) struct Bound {
    /// The lower bound on the highest utilization.
    pub(super) lowest: u64,
    /// The lower bound on the highest utilization that the shards cause.
    pub(super) peak: u64,
    /// The highest utilization that a single large shard must cause.
    hottest: u64,
    /// The highest utilization now, which no goal exceeds.
    current: u64,
    /// For each broker, the highest utilization if shards could be divided freely.
    pub(super) levels: Vec<u64>,
    /// For each broker, its level if only rates counted, and no sizes.
    rate_levels: Vec<u64>,
    /// The shards that exceed the capacity of every broker that may hold them, hottest first.
    pub(super) too_hot: Vec<u32>,
}

impl Bound {
    pub(super) fn of(model: &Model<'_>) -> Bound {
        let by_resource = levels(model).into_iter();
        let (levels, rate_levels): (Vec<u64>, Vec<u64>) = by_resource
            .map(|level| {
                (
                    level.peak(),
                    level.only(|resource| !resource.is_size()).peak(),
                )
            })
            .unzip();
        let (mut hottest, mut too_hot) = (0, Vec::new());
        for (shard, row) in (0..).zip(&model.shards) {
            // The best broker is no worse than the current one, which rules out almost every shard.
            let is_small = |node: &u32| {
                let broker = model.broker(*node);
                let utilization = broker.scale.utilization(model.load_on(shard, *node));
                !broker.is_member || utilization.peak() <= levels[*node as usize].min(FULL)
            };
            if row.leader.is_some() && !row.replicas.iter().all(is_small) {
                let alone = least_utilization(model, shard);
                hottest = hottest.max(alone);
                too_hot.extend((alone > FULL).then_some((alone, shard)));
            }
        }
        too_hot.sort_unstable_by(|a, b| b.cmp(a));
        let peak = levels.iter().copied().fold(hottest, u64::max);
        let other_data = model.members().map(|node| other_data(model, node).peak());
        Bound {
            lowest: other_data.fold(peak, u64::max),
            peak,
            hottest,
            current: model.peak(),
            levels,
            rate_levels,
            too_hot: too_hot.into_iter().map(|(_, shard)| shard).collect(),
        }
    }

    /// The utilization to aim for on a broker whose largest replica causes `largest` by itself.
    pub(super) fn goal(&self, node: u32, largest: Resources) -> Resources {
        Resources::from_fn(|it| self.aim(self.levels[node as usize], largest[it]))
    }

    fn aim(&self, level: u64, largest: u64) -> u64 {
        percent_of(level.max(largest.min(self.hottest)), 100 + SLACK_PERCENT).min(self.current)
    }

    /// While a single shard sets the bound, evening out the other brokers could copy much and would not lower the
    /// highest utilization. Below the returned utilization, they cause no plan, and a plan relieves them only by
    /// leader transfers.
    pub(super) fn harmless(&self) -> u64 {
        if self.levels.iter().all(|level| *level < self.peak) {
            percent_of(self.peak.min(BUSY), 100 + SLACK_PERCENT)
        } else {
            0
        }
    }

    /// Whether a broker is below half of its share and could take more.
    pub(super) fn is_underused(&self, model: &Model<'_>, node: u32) -> bool {
        let broker = model.broker(node);
        broker.may_receive && broker.utilization().peak() < self.levels[node as usize] / 2
    }

    /// The goals of each broker. Full disks do not excuse uneven rates above `idle`.
    pub(super) fn goals(&self, model: &Model<'_>, idle: u64) -> Vec<Goals> {
        // By shard and not by broker, which would miss the CPU cache for every replica.
        let mut largest = vec![Resources::default(); model.brokers.len()];
        for (shard, row) in (0..).zip(&model.shards) {
            for node in &row.replicas {
                let (load, largest) = (model.load_on(shard, *node), &mut largest[*node as usize]);
                *largest = Resources::from_fn(|it| largest[it].max(load[it]));
            }
        }
        let goals = (0..).zip(largest).map(|(node, largest)| {
            let largest = model.broker(node).scale.utilization(largest);
            let (copies, level) = (self.goal(node, largest), self.rate_levels[node as usize]);
            let transfers = Resources::from_fn(|resource| {
                if resource.is_size() {
                    copies[resource]
                } else {
                    self.aim(level, largest[resource])
                        .max(idle)
                        .min(copies[resource])
                }
            });
            Goals { copies, transfers }
        });
        goals.collect()
    }
}

/// The utilization of a broker that is worth aiming for.
#[derive(Clone, Copy)]
pub(super) struct Goals {
    /// The goal for replica moves.
    pub(super) copies: Resources,
    /// The goal for changes that copy nothing. It is never higher than `copies`.
    pub(super) transfers: Resources,
}

/// The utilization of a broker by what belongs to no replica.
fn other_data(model: &Model<'_>, broker: u32) -> Resources {
    let other = model.snapshot.brokers[broker as usize].other();
    model.broker(broker).scale.utilization(other)
}

/// The highest utilization that a shard causes by itself, on the brokers that suit it best.
fn least_utilization(model: &Model<'_>, shard: u32) -> u64 {
    let (class, load, row) = (
        model.class(shard),
        model.load(shard),
        &model.shards[shard as usize],
    );
    let ascending = |load: Resources| {
        let may_hold = |node: &u32| class.is_allowed[*node as usize] || model.holds(shard, *node);
        let scales = model
            .members()
            .filter(may_hold)
            .map(|it| model.broker(it).scale);
        let mut peaks: Vec<u64> = scales.map(|it| it.utilization(load).peak()).collect();
        peaks.sort_unstable();
        peaks
    };
    let is_member = |node: &u32| model.broker(*node).is_member;
    let replicas = row.replicas.iter().copied().filter(is_member).count();
    let leader =
        (row.leader.filter(is_member)).and_then(|_| ascending(load.leader).first().copied());
    let last_replica =
        (replicas.checked_sub(1)).and_then(|at| ascending(least(load)).get(at).copied());
    leader.max(last_replica).unwrap_or(0)
}

/// The load of a replica in the role that needs less.
fn least(load: &ShardLoad) -> Resources {
    Resources::from_fn(|it| load.leader[it].min(load.follower[it]))
}

/// The load of one class of shards that cannot leave a set of brokers.
struct Demand {
    /// On the balanced brokers that the rules do not allow.
    misplaced: Resources,
    /// On those that they allow.
    allowed: (Vec<u32>, Resources),
    domains: Vec<ForcedDomain>,
}

/// A failure domain that must hold replicas of every shard, because the others cannot hold all.
struct ForcedDomain {
    number: u32,
    nodes: Vec<u32>,
    /// The replicas of a shard that the other domains can hold.
    elsewhere: usize,
    load: Resources,
}

impl Demand {
    fn new(model: &Model<'_>, class: &Eligibility, replicas: usize) -> Demand {
        let allowed = model.members().filter(|it| class.is_allowed[*it as usize]);
        let allowed: Vec<u32> = allowed.collect();
        Demand {
            misplaced: Resources::default(),
            domains: forced_domains(class, &allowed, replicas),
            allowed: (allowed, Resources::default()),
        }
    }

    fn add(&mut self, model: &Model<'_>, shard: u32) {
        let class = model.class(shard);
        // The domain of each replica that cannot leave the allowed brokers.
        let mut confined = SmallVec::<u32, 8>::new();
        for broker in model.shards[shard as usize].replicas.iter().copied() {
            let is_member = model.broker(broker).is_member;
            let is_allowed = class.is_allowed[broker as usize];
            if is_member || mutant!(DeadReplicasInBound) {
                let sum = if is_allowed {
                    &mut self.allowed.1
                } else {
                    &mut self.misplaced
                };
                *sum = *sum + model.load_on(shard, broker);
            }
            if is_member && is_allowed {
                confined.push(class.domains[broker as usize]);
            }
        }
        let least = least(model.load(shard));
        for domain in &mut self.domains {
            // A shard that a repair has put elsewhere is no load of this domain.
            let held = confined
                .iter()
                .filter(|number| **number == domain.number)
                .count();
            let forced = confined
                .len()
                .saturating_sub(domain.elsewhere)
                .min(class.per_domain);
            for _ in 0..held.min(forced) {
                domain.load = domain.load + least;
            }
        }
    }
}

/// The utilization of each broker if shards could be divided freely.
fn levels(model: &Model<'_>) -> Vec<Resources> {
    let layout = &model.snapshot.layout;
    let classes = model.classes.iter().zip(&layout.classes);
    let demands = classes.map(|(class, row)| Demand::new(model, class, row.replicas.into()));
    let mut demands: Vec<Demand> = demands.collect();
    for (shard, row) in (0..).zip(&layout.shards) {
        demands[row.class as usize].add(model, shard);
    }
    // Sets of brokers, each with the load that cannot leave it.
    let mut regions: BTreeMap<Vec<u32>, Resources> = BTreeMap::new();
    let mut total = Resources::default();
    for demand in demands {
        total = total + demand.misplaced + demand.allowed.1;
        let domains = demand.domains.into_iter().map(|it| (it.nodes, it.load));
        let mut own: BTreeMap<Vec<u32>, Resources> = domains.collect();
        own.insert(demand.allowed.0, demand.allowed.1);
        for (nodes, load) in own {
            let confined = regions.entry(nodes).or_default();
            *confined = *confined + load;
        }
    }
    regions.insert(model.members().collect(), total);
    let mut levels = vec![Resources::default(); model.brokers.len()];
    for (nodes, load) in regions {
        let level = level(model, &nodes, load);
        for node in nodes.iter().map(|node| *node as usize) {
            levels[node] = Resources::from_fn(|it| levels[node][it].max(level[it]));
        }
    }
    levels
}

/// The utilization of `nodes` if `load` is spread over them as evenly as possible.
fn level(model: &Model<'_>, nodes: &[u32], mut load: Resources) -> Resources {
    let mut capacity = Resources::default();
    for broker in nodes.iter().map(|node| model.broker(*node)) {
        capacity = capacity + broker.capacity;
        // What is on a broker that does not measure it stays there.
        load =
            load - Resources::from_fn(|it| broker.used[it] * u64::from(broker.capacity[it] == 0));
    }
    // The replicas fill the brokers like water, from the one with the least other data upwards.
    for size in SIZES {
        let measuring = nodes
            .iter()
            .filter(|broker| model.broker(**broker).capacity[size] > 0);
        let mut brokers: Vec<(u64, u32)> = measuring
            .map(|broker| (other_data(model, *broker)[size], *broker))
            .collect();
        brokers.sort_unstable();
        capacity[size] = 0;
        for (other, at) in brokers {
            if capacity[size] > 0 && other >= Scale::new(capacity).utilization(load)[size] {
                break;
            }
            let broker = &model.snapshot.brokers[at as usize];
            capacity[size] = capacity[size].saturating_add(broker.capacity[size]);
            load[size] = load[size].saturating_add(broker.space(size).other);
        }
    }
    Scale::new(capacity).utilization(load)
}

fn forced_domains(class: &Eligibility, allowed: &[u32], replicas: usize) -> Vec<ForcedDomain> {
    let mut domains: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
    for node in allowed {
        let domain = class.domains[*node as usize];
        domains.entry(domain).or_default().push(*node);
    }
    let room = |nodes: &Vec<u32>| nodes.len().min(class.per_domain);
    let total: usize = domains.values().map(room).sum();
    let forced = domains.into_iter().filter_map(|(number, nodes)| {
        let (elsewhere, load) = (total - room(&nodes), Resources::default());
        (elsewhere < replicas).then_some(ForcedDomain {
            number,
            nodes,
            elsewhere,
            load,
        })
    });
    forced.collect()
}
