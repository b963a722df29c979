//! The placement and the smoothed load of a cluster at one moment: the only input of every load decision.

use super::START_INTERVALS;
use super::layout::Layout;
use super::reports::{Reports, unknown_load};
use super::sizes::Space;
use super::smoothing::Measured;
use placement_model::entity::*;
use placement_model::unlogged::load::Freshness;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// A cluster's placement with its load.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub(super) layout: Layout,
    /// One per broker of the layout.
    pub(super) brokers: Vec<BrokerLoad>,
    /// One per shard of the layout: the last known load. Only [`Snapshot::measured`] says whether there is one.
    pub(super) loads: Vec<ShardLoad>,
    pub(super) measured: Vec<Measured>,
    /// The average capacity of the brokers that state one; 0 for a resource that none of them measures.
    pub(super) capacity: Resources,
    /// How long this leader of the center has collected reports.
    pub(super) tenure: Millis,
    /// The brokers whose memory is above the high watermark, each with the log time at which it crossed.
    pub(super) full_memories: BTreeMap<BrokerId, Millis>,
}

/// What a broker's reports say about the broker itself.
#[derive(Clone, Copy, Debug)]
pub(super) struct BrokerLoad {
    pub(super) reports: Freshness,
    /// Time since its last report.
    pub(super) silence: Option<Millis>,
    /// Whether it serves, and has not had the time to send enough reports.
    pub(super) is_starting: bool,
    /// 0 for a resource that it does not measure.
    pub(super) capacity: Resources,
    /// By resource; empty for a rate.
    pub(super) spaces: [Space; Resource::COUNT],
}

impl Snapshot {
    /// The snapshot in which these jobs take only their slots and their room.
    pub fn without(&self, jobs: &BTreeSet<ShardId>) -> Cow<'_, Snapshot> {
        let mut snapshot = Cow::Borrowed(self);
        for at in jobs.iter().filter_map(|id| self.layout.position(*id)) {
            let layout = &mut snapshot.to_mut().layout;
            let job = &mut layout.shards[at];
            job.is_steady = false;
            job.leader = None;
            for owner in job.replicas.drain(..) {
                let caps = &mut layout.nodes[owner as usize].caps;
                for cap in caps.replicas.iter_mut().chain(&mut caps.leaders) {
                    *cap = cap.saturating_sub(1);
                }
            }
        }
        snapshot
    }

    pub(super) fn new(
        layout: Layout,
        (loads, measured): (Vec<ShardLoad>, Vec<Measured>),
        reports: &Reports,
        (now, tenure): (Millis, Millis),
    ) -> Snapshot {
        let interval = layout.load.settings.report_interval_ms;
        let brokers = layout.nodes.iter().map(|node| {
            let reported = reports.of(node);
            let reports = reported.map_or(Freshness::Missing, |it| it.freshness(interval, now));
            let time = tenure.min(layout.time.saturating_sub(node.since));
            BrokerLoad {
                reports,
                silence: reported.map(|it| it.age(now)),
                is_starting: node.liveness == Liveness::Serving
                    && reports != Freshness::Fresh
                    && time < START_INTERVALS * interval,
                capacity: reported.map(|it| it.capacity).unwrap_or_default(),
                spaces: Resource::ALL.map(|size| {
                    let space = reported
                        .map(|reported| Space::of(size, reported.capacity, &reported.readings));
                    space.unwrap_or_default()
                }),
            }
        });
        let brokers: Vec<BrokerLoad> = brokers.collect();
        let capacity = Resources::from_fn(|resource| {
            let stated = brokers.iter().map(|broker| broker.capacity[resource]);
            let (sum, count) = stated.fold((0_u64, 0), |(sum, count), capacity| {
                (
                    sum.saturating_add(capacity),
                    count + u64::from(capacity > 0),
                )
            });
            sum.checked_div(count).unwrap_or(0)
        });
        let mut snapshot = Snapshot {
            layout,
            brokers,
            loads,
            measured,
            capacity,
            tenure,
            full_memories: BTreeMap::new(),
        };
        snapshot.measure_sizes(reports, now);
        snapshot
    }

    pub(super) fn settings(&self) -> &LoadSettings {
        &self.layout.load.settings
    }

    /// Whether an amount includes a resource that other brokers measure and this one does not.
    pub(super) fn is_blind(&self, broker: usize, amount: Resources) -> bool {
        let own = self.brokers[broker].capacity;
        let mut resources = Resource::ALL.into_iter();
        resources.any(|it| own[it] == 0 && self.capacity[it] > 0 && amount[it] > 0)
    }

    /// Whether a broker does not measure a part of a shard's load. Memory that its leader does not measure either is
    /// only an estimate.
    pub(super) fn is_blind_to(&self, broker: usize, shard: usize, amount: Resources) -> bool {
        let is_measured = || {
            self.layout.shards[shard]
                .leader
                .is_some_and(|leader| self.brokers[leader as usize].capacity.memory > 0)
        };
        self.is_blind(broker, amount)
            && (is_measured()
                || self.is_blind(
                    broker,
                    Resources {
                        memory: 0,
                        ..amount
                    },
                ))
    }

    /// Why no load decision can be made. Balancing by load begins only with fresh reports from most serving brokers. It
    /// then goes on without those that have none, except right after the center's leader has changed.
    pub(super) fn waiting(&self) -> Option<String> {
        let brokers = self.layout.nodes.iter().zip(&self.brokers);
        let mut serving = brokers.filter(|(node, _)| node.liveness == Liveness::Serving);
        if serving.clone().next().is_none() {
            return Some("no broker is serving".to_owned());
        }
        let fresh = serving
            .clone()
            .filter(|(_, it)| it.reports == Freshness::Fresh)
            .count();
        let too_few = if self.layout.load.by_load {
            0
        } else {
            serving.clone().count() / 2
        };
        let goes_on =
            fresh > too_few && self.tenure >= START_INTERVALS * self.settings().report_interval_ms;
        let problem = serving.find_map(|(node, broker)| unknown_load(broker.reports, node.id));
        problem.filter(|_| !goes_on)
    }

    /// Why the result of a plan would be outdated in a moment.
    pub(super) fn starting(&self) -> Option<String> {
        let mut brokers = self.layout.nodes.iter().zip(&self.brokers);
        let (node, broker) = brokers.find(|(_, broker)| broker.is_starting)?;
        unknown_load(broker.reports, node.id)
    }
}
