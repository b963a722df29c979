//! The latest load report of each broker in a cluster.

use placement_model::Rejection;
use placement_model::entity::*;
use placement_model::unlogged::load::{Freshness, Report};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Most shards in one report.
pub const REPORT_SHARDS_MAX: usize = 65_536;
/// Most shards that the partial reports of one broker may add up to.
const BROKER_SHARDS_MAX: usize = 1 << 20;
/// Largest plausible amount of any resource: 1 PiB, or as much per second.
const AMOUNT_MAX: u64 = 1 << 50;
/// A broker whose rates or memory exceed its capacity this many times is taken to report nonsense.
const OVERLOAD_MAX: u64 = 10;
/// Consecutive reports before a broker's load is trusted. A single odd report cannot outweigh the others.
const WARM_UP_REPORTS: usize = 3;
/// A report is stale after this many intervals.
const STALE_INTERVALS: u64 = 3;

/// The latest reports of one cluster. A clone shares the shards, so it is cheap.
#[derive(Clone, Debug, Default)]
pub struct Reports(BTreeMap<BrokerId, Reported>);

/// What is known from one broker's reports.
#[derive(Clone, Debug)]
pub(super) struct Reported {
    epoch: BrokerEpoch,
    received: Millis,
    pub(super) capacity: Resources,
    /// Sorted by shard.
    pub(super) shards: Arc<Vec<(ShardId, Resources)>>,
    /// The last [`WARM_UP_REPORTS`] consecutive readings, oldest first.
    pub(super) readings: Vec<Reading>,
}

/// The usage of each size according to one report.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub(super) used: Resources,
    /// The part that no reported replica accounts for.
    pub(super) other: Resources,
}

impl Reports {
    /// What the leader of a shard has lately reported about it.
    pub fn of_leader(
        &self,
        state: &placement_model::State,
        id: ShardId,
        now: Millis,
    ) -> Option<Resources> {
        let cluster = state.group(id.group)?.cluster;
        let node = state.shard(id)?.acting_leader()?.node;
        let interval = state.load_settings(cluster).report_interval_ms;
        let reported = self
            .of(state.broker(BrokerKey { cluster, node })?)
            .filter(|reported| !reported.is_stale(interval, now))?;
        let index = reported
            .shards
            .binary_search_by_key(&id, |(shard, _)| *shard);
        Some(index.map_or(Resources::ZERO, |index| reported.shards[index].1))
    }

    /// Records a report that arrived at `now`, on a monotonic clock. Returns false, and ignores it, if it is partial
    /// and there is no recent report of the same process to apply it to.
    ///
    /// # Errors
    /// [`Rejection::Invalid`] if the report is implausible. It is ignored.
    pub fn record(
        &mut self,
        node: BrokerId,
        epoch: BrokerEpoch,
        mut report: Report,
        interval: Millis,
        now: Millis,
    ) -> Result<bool, Rejection> {
        report.shards.sort_unstable_by_key(|(id, _)| *id);
        if let Some(pair) = report.shards.windows(2).find(|it| it[0].0 == it[1].0) {
            let id = pair[0].0;
            return Err(Rejection::Invalid(format!("shard {id} is listed twice")));
        }
        let known = self.0.get(&node);
        let known = known.filter(|known| known.epoch == epoch && !known.is_stale(interval, now));
        let shards = match (report.is_partial, known) {
            (true, None) => return Ok(false),
            (true, Some(known)) => merged(&known.shards, &report.shards),
            (false, _) => std::mem::take(&mut report.shards),
        };
        let loads = shards.iter().map(|(_, load)| *load);
        let total = loads.fold(Resources::default(), |total, load| total + load);
        check_plausible(&report, total, shards.len()).map_err(Rejection::Invalid)?;
        // A changed capacity has to be confirmed like a first one.
        let continued = known.filter(|known| is_similar(known.capacity, report.capacity));
        let mut readings = continued.map_or(Vec::new(), |known| known.readings.clone());
        readings.drain(..readings.len().saturating_sub(WARM_UP_REPORTS - 1));
        let mut used = report.used.only(Resource::is_size);
        // A broker may know the memory of its shards, and not that of its machine.
        if used.memory == 0 {
            used.memory = total.memory;
        }
        readings.push(Reading {
            used,
            other: used - total,
        });
        let reported = Reported {
            epoch,
            received: now,
            capacity: report.capacity,
            shards: Arc::new(shards),
            readings,
        };
        self.0.insert(node, reported);
        Ok(true)
    }

    /// Forgets the brokers for which `exists` is false.
    pub fn retain(&mut self, exists: impl Fn(BrokerId) -> bool) {
        self.0.retain(|node, _| exists(*node));
    }

    /// The reports of a broker's current process.
    pub(super) fn of(&self, node: &Broker) -> Option<&Reported> {
        self.0.get(&node.id).filter(|it| it.epoch == node.epoch)
    }
}

impl Reported {
    pub(super) fn freshness(&self, interval: Millis, now: Millis) -> Freshness {
        if self.is_stale(interval, now) {
            Freshness::Stale
        } else if self.readings.len() < WARM_UP_REPORTS {
            Freshness::WarmingUp
        } else {
            Freshness::Fresh
        }
    }

    /// How much of its CPU its shards use; `None` if it does not measure that.
    pub(super) fn cpu_percent(&self) -> Option<u64> {
        let used = || self.shards.iter().map(|(_, load)| load.cpu).sum::<u64>();
        (self.capacity.cpu > 0).then(|| used() * 100 / self.capacity.cpu)
    }

    pub(super) fn age(&self, now: Millis) -> Millis {
        now.saturating_sub(self.received)
    }

    pub(super) fn is_stale(&self, interval: Millis, now: Millis) -> bool {
        self.age(now) > STALE_INTERVALS * interval
    }
}

/// Applies sorted changes to sorted loads, and drops the shards without load.
fn merged(
    old: &[(ShardId, Resources)],
    changes: &[(ShardId, Resources)],
) -> Vec<(ShardId, Resources)> {
    let mut all = [changes, old].concat();
    // Stable, so a change comes before the load that it replaces. Two sorted runs are merged in linear time.
    all.sort_by_key(|(id, _)| *id);
    all.dedup_by_key(|(id, _)| *id);
    all.retain(|(_, load)| *load != Resources::default());
    all
}

/// Whether no capacity has changed by more than a tenth.
fn is_similar(old: Resources, new: Resources) -> bool {
    let mut resources = Resource::ALL.into_iter();
    resources.all(|it| old[it].abs_diff(new[it]) <= old[it] / 10)
}

/// `total` is the load of all the broker's `shards`, including those of earlier reports.
fn check_plausible(report: &Report, total: Resources, shards: usize) -> Result<(), String> {
    if shards > BROKER_SHARDS_MAX {
        return Err(format!("a broker may report {BROKER_SHARDS_MAX} shards"));
    }
    // A disk can be used beyond its capacity, which may be a quota. It is then full, and that must not be ignored.
    let (used, disk) = (report.used.disk, report.capacity.disk);
    if used > AMOUNT_MAX {
        return Err(format!("{used} bytes cannot be used on a disk of {disk}"));
    }
    for resource in Resource::ALL {
        let (name, total, capacity) = (resource.name(), total[resource], report.capacity[resource]);
        if total.max(capacity).max(report.used[resource]) > AMOUNT_MAX {
            return Err(format!("{name}: loads and capacities must be at most 2^50"));
        }
        let total = total.max(report.used[resource]);
        if resource != Resource::Disk && capacity > 0 && total > capacity * OVERLOAD_MAX {
            return Err(format!(
                "{name}: the load of {total} is more than {OVERLOAD_MAX} times the capacity of {capacity}"
            ));
        }
    }
    Ok(())
}

/// Why the load of a broker with such reports is not known.
pub(super) fn unknown_load(reports: Freshness, node: BrokerId) -> Option<String> {
    let problem = match reports {
        Freshness::Fresh => return None,
        Freshness::WarmingUp => "has sent too few load reports yet",
        Freshness::Stale => "has stopped sending plausible load reports",
        Freshness::Missing => "has not reported its load",
    };
    Some(format!("broker {node} {problem}"))
}
