//! The load of a cluster as it is shown to people.

use super::bound::Bound;
use super::model::Model;
use super::permille;
use super::reports::unknown_load;
use super::scale::Scale;
use super::sizes::{Room, SIZES};
use super::snapshot::Snapshot;
use placement_model::entity::*;
use placement_model::unlogged::load::{BrokerUsage, Freshness, HotShard, LoadExplanation, Summary};
use std::cmp::Reverse;

/// Most shards that a summary lists.
pub const HOTTEST_MAX: usize = 1_000;
/// A CPU cannot be used beyond its capacity, so it counts as overloaded above this utilization.
const CPU_SATURATED_PERCENT: u64 = 90;

/// The resources for which any broker states a capacity.
pub(crate) fn measured_resources(summary: &Summary) -> Vec<Resource> {
    let is_measured = |it: &Resource| summary.nodes.iter().any(|usage| usage.capacity[*it] > 0);
    Resource::ALL.into_iter().filter(is_measured).collect()
}

/// The brokers whose load is not fully known although others report theirs, each with a sentence that says why.
pub fn left_out(summary: &Summary) -> Vec<(&BrokerUsage, String)> {
    let measured = measured_resources(summary);
    let problems = summary.nodes.iter().filter_map(|usage| {
        let problem = unknown_load(usage.reports, usage.node).or_else(|| {
            let lacking = measured.iter().filter(|it| usage.capacity[**it] == 0);
            let names: Vec<&str> = lacking.map(|it| it.name()).collect();
            let (node, names) = (usage.node, names.join(" and "));
            (!names.is_empty()).then(|| format!("broker {node} reports no capacity for {names}"))
        });
        Some((usage, problem?))
    });
    problems.collect()
}

/// The most utilized of the resources that a broker has too little of, and that utilization in percent.
pub fn overload(usage: &BrokerUsage, settings: &LoadSettings) -> Option<(Resource, u64)> {
    let permille = usage_permille(usage);
    let percent = Resources::from_fn(|resource| permille[resource].div_ceil(10));
    let excessive = percent.only(|resource| {
        percent[resource]
            > match resource {
                Resource::Cpu => CPU_SATURATED_PERCENT,
                Resource::Memory => settings.high_watermark_percent.into(),
                _ => 100,
            }
    });
    (excessive.peak() > 0).then(|| (excessive.dominant(), excessive.peak()))
}

/// The utilization of each resource, in thousandths; 0 where the capacity is unknown.
pub fn usage_permille(usage: &BrokerUsage) -> Resources {
    let utilization = Scale::new(usage.capacity).utilization(usage.used);
    // Rounded, so that an exact share does not show as one thousandth less.
    Resources::from_fn(|it| permille(utilization[it] + 500))
}

impl Snapshot {
    /// Summarizes the load.
    pub fn summary(&self) -> Summary {
        let model = Model::new(self);
        let waiting = self.waiting();
        // Without every capacity, the bound would be wrong.
        let bound = waiting.is_none().then(|| Bound::of(&model));
        let too_hot = bound.as_ref().map_or(&[][..], |bound| &bound.too_hot);
        let nodes = self.layout.nodes.iter().enumerate();
        let serving = nodes.filter(|(_, node)| node.liveness == Liveness::Serving);
        let nodes = serving.map(|(at, node)| BrokerUsage {
            node: node.id,
            reports: self.brokers[at].reports,
            watermark: self.highest_watermark(at),
            capacity: self.brokers[at].capacity,
            used: Resources::from_fn(|resource| {
                if resource.is_size() {
                    self.brokers[at].space(resource).used
                } else {
                    model.brokers[at].used[resource]
                }
            }),
        });
        let nodes: Vec<BrokerUsage> = nodes.collect();
        Summary {
            waiting,
            peak_permille: nodes
                .iter()
                .map(|it| usage_permille(it).peak())
                .max()
                .unwrap_or(0),
            lower_bound_permille: bound.as_ref().map_or(0, |bound| permille(bound.lowest)),
            nodes,
            hottest: self.hottest(too_hot),
            too_hot: too_hot.len() as u64,
        }
    }

    fn highest_watermark(&self, broker: usize) -> Watermark {
        let memory = self.brokers[broker].measured(Resource::Memory);
        let memory = memory.map(|space| space.watermark(Watermark::None, self.settings()));
        self.layout.watermarks[broker].max(memory.unwrap_or_default())
    }

    fn hottest(&self, too_hot: &[u32]) -> Vec<HotShard> {
        let scales: Vec<Scale> = self
            .brokers
            .iter()
            .map(|it| Scale::new(it.capacity))
            .collect();
        let utilization =
            |at: usize, leader: u32| scales[leader as usize].utilization(self.loads[at].leader);
        let ranked = self
            .layout
            .shards
            .iter()
            .enumerate()
            .filter_map(|(at, shard)| {
                let leader = shard.leader?;
                let peak = utilization(at, leader).peak();
                (peak > 0).then_some((Reverse(peak), at, leader))
            });
        let mut ranked: Vec<_> = ranked.collect();
        if ranked.len() > HOTTEST_MAX {
            ranked.select_nth_unstable(HOTTEST_MAX);
            ranked.truncate(HOTTEST_MAX);
        }
        ranked.sort_unstable();
        let hottest = ranked
            .into_iter()
            .map(|(Reverse(peak), at, leader)| HotShard {
                shard: self.layout.shards[at].id,
                leader: self.layout.nodes[leader as usize].id,
                load: self.loads[at].leader,
                resource: utilization(at, leader).dominant(),
                permille: permille(peak),
                too_hot: too_hot.contains(&(at as u32)),
            });
        hottest.collect()
    }

    /// The load of a shard on its leader; `None` if the snapshot does not have it.
    pub fn leader_load(&self, id: ShardId) -> Option<Resources> {
        Some(self.loads[self.layout.position(id)?].leader)
    }

    /// Explains a shard in terms of load; `None` if the snapshot does not have it.
    pub fn explain(&self, id: ShardId) -> Option<LoadExplanation> {
        let at = self.layout.position(id)?;
        let model = Model::new(self);
        let reporting = (0..)
            .zip(&self.brokers)
            .filter(|(_, it)| it.silence.is_some());
        let nodes = reporting.map(|(node, _)| {
            let id = self.layout.nodes[node as usize].id;
            (id, self.explain_broker(&model, at as u32, node))
        });
        Some(LoadExplanation {
            load: self.loads[at],
            too_hot: self.waiting().is_none() && Bound::of(&model).too_hot.contains(&(at as u32)),
            cooling: self.layout.shards[at].is_cooling,
            nodes: nodes.collect(),
        })
    }

    fn explain_broker(&self, model: &Model<'_>, shard: u32, node: u32) -> String {
        let (broker, load) = (model.broker(node), model.load(shard));
        let peak = |used: Resources| {
            let utilization = broker.scale.utilization(used);
            let percent = (permille(utilization.peak()) + 5) / 10;
            format!("{percent} % ({})", utilization.dominant().name())
        };
        let now = match self.brokers[node as usize].reports {
            Freshness::Stale => format!("{} when last reported", peak(broker.used)),
            _ => peak(broker.used),
        };
        let room = |size| self.brokers[node as usize].space(size).room;
        let (what, added) = match model.holds(shard, node) {
            true => ("the lead", load.leader - load.follower),
            false if model.class(shard).is_assignment => ("the shard", load.leader),
            false => ("a replica", load.follower),
        };
        let full = SIZES
            .into_iter()
            .find(|size| matches!(room(*size), Room::Bytes(room) if added[*size] > room));
        if model.leads(shard, node) {
            format!("load {now}, of which this shard {}", peak(load.leader))
        } else if let Some(size) = full {
            format!(
                "load {now}; {what} would take it above the low {} watermark",
                size.name()
            )
        } else if model.holds(shard, node) {
            let as_leader = peak(broker.used + load.leader - load.follower);
            format!("load {now}, as leader {as_leader}")
        } else if model.class(shard).is_assignment {
            format!("load {now}, as owner {}", peak(broker.used + load.leader))
        } else if let Room::Unknown(unknown) = room(Resource::Disk) {
            format!("load {now}, but gets no copy while it {unknown}")
        } else {
            format!(
                "load {now}, with a replica {}",
                peak(broker.used + load.follower)
            )
        }
    }
}
