//! What is possible in a fleet, by its true figures and without the scheduler's code.

use crate::tests::fleet::{CLUSTER, Fleet};
use placement_model::entity::*;
use std::collections::{BTreeMap, BTreeSet};

/// A watermark is left only 1 % below the default of 80 %, so a disk has room for certain up to here.
const ROOM_PERMILLE: u64 = 790;
const STEPS_MAX: usize = 200;

impl Fleet {
    /// The bytes on a broker's disk once its copies are complete.
    pub(super) fn disk_when_copied(&self, node: BrokerId) -> u64 {
        let holds = |id: &ShardId| {
            self.state
                .shard(*id)
                .is_some_and(|it| it.slot(node).is_some())
        };
        let held = self.loads.iter().filter(|(id, _)| holds(id));
        let size: u64 = held.map(|(_, load)| load.leader.disk).sum();
        size + self.machines[&node].other_disk
    }

    pub(super) fn has_room(&self, node: BrokerId, used: u64) -> bool {
        used <= self.machines[&node].capacity.disk * ROOM_PERMILLE / 1_000
    }

    pub(super) fn has_memory_for(&self, broker: BrokerId, used: u64) -> bool {
        used <= self.machines[&broker].capacity.memory * ROOM_PERMILLE / 1_000
    }

    /// Whether the broker takes new work, and the center can know all of its load.
    pub(super) fn is_open(&self, node: BrokerId) -> bool {
        let machine = &self.machines[&node];
        let is_known = machine.sends_reports && machine.unmeasured.is_none();
        self.serves(node) && !self.broker(node).draining && is_known
    }

    /// Whether a replica may go from `from` to `to` without sharing a rack with more of `replicas` than necessary.
    pub(super) fn keeps_spread(
        &self,
        id: ShardId,
        replicas: &[BrokerId],
        (from, to): (BrokerId, BrokerId),
    ) -> bool {
        let rules = &self.state.options(id.group).rules;
        let usable = self.state.brokers(CLUSTER);
        let usable = usable.filter(|it| !it.draining && rules.allows(&it.labels));
        let racks: BTreeSet<&String> = usable.map(|it| &it.labels.rack).collect();
        let rack = |node: BrokerId| &self.broker(node).labels.rack;
        let mates = replicas
            .iter()
            .filter(|it| **it != from && rack(**it) == rack(to));
        mates.count() < replicas.len().div_ceil(racks.len().max(1))
    }
}

/// A greedy search: as long as one leader transfer or one replica move relieves the busiest open broker without making
/// another one as busy, it makes the best one. Returns the peak of the open brokers before and after, in thousandths.
pub(super) fn greedy_peaks(fleet: &Fleet) -> (u64, u64) {
    let placed = fleet.loads.keys().filter_map(|id| {
        let shard = fleet.state.shard(*id)?;
        Some((*id, (shard.leader?.node, shard.replicas().collect())))
    });
    let mut search = Search {
        fleet,
        shards: placed.collect(),
        used: fleet.used(),
    };
    search.used.retain(|node, _| fleet.is_open(*node));
    let before = search.busiest().map_or(0, |(peak, _)| peak);
    (0..STEPS_MAX).all(|_| search.step().is_some());
    (before, search.busiest().map_or(0, |(peak, _)| peak))
}

/// The utilization if each resource were spread evenly over the brokers that report it, in thousandths. The search
/// leaves out brokers that do not report every resource, and gets below this only if those are the busier ones.
pub(super) fn fair_share(fleet: &Fleet) -> u64 {
    let used = fleet.used();
    let share = |resource| {
        let reporting = fleet.machines.iter().filter(|(node, it)| {
            fleet.serves(**node)
                && !fleet.broker(**node).draining
                && it.sends_reports
                && it.unmeasured != Some(resource)
        });
        let load: u64 = reporting
            .clone()
            .map(|(node, _)| used[node][resource])
            .sum();
        load * 1_000
            / reporting
                .map(|(_, it)| it.capacity[resource])
                .sum::<u64>()
                .max(1)
    };
    Resources::from_fn(share).peak()
}

struct Search<'a> {
    fleet: &'a Fleet,
    /// The leader and the replicas of each shard.
    shards: BTreeMap<ShardId, (BrokerId, Vec<BrokerId>)>,
    /// The load of each open broker.
    used: BTreeMap<BrokerId, Resources>,
}

impl Search<'_> {
    fn peak(&self, node: BrokerId, used: Resources) -> u64 {
        let capacity = self.fleet.machines[&node].capacity;
        Resources::from_fn(|it| used[it] * 1_000 / capacity[it].max(1)).peak()
    }

    fn busiest(&self) -> Option<(u64, BrokerId)> {
        let peaks = self.used.iter();
        peaks
            .map(|(node, used)| (self.peak(*node, *used), *node))
            .max()
    }

    fn step(&mut self) -> Option<()> {
        let (peak, from) = self.busiest()?;
        let pairs = (self.shards.keys()).flat_map(|id| self.used.keys().map(|to| (*id, *to)));
        let options = pairs.filter_map(|(id, to)| Some((id, to, self.shifted(id, from, to)?)));
        let options = options.filter(|(_, to, load)| {
            load.memory == 0
                || self
                    .fleet
                    .has_memory_for(*to, self.used[to].memory + load.memory)
        });
        let highest = |(_, to, load): &(ShardId, BrokerId, Resources)| {
            let source = self.peak(from, self.used[&from] - *load);
            source.max(self.peak(*to, self.used[to] + *load))
        };
        let (id, to, load) = options
            .min_by_key(highest)
            .filter(|it| highest(it) < peak)?;
        self.used.insert(from, self.used[&from] - load);
        self.used.insert(to, self.used[&to] + load);
        let (leader, replicas) = self.shards.get_mut(&id)?;
        if !replicas.contains(&to) {
            replicas.retain(|it| *it != from);
            replicas.push(to);
        }
        *leader = if *leader == from { to } else { *leader };
        Some(())
    }

    /// The load that would go from one broker to another with a shard's leadership or replica, if that is allowed.
    fn shifted(&self, id: ShardId, from: BrokerId, to: BrokerId) -> Option<Resources> {
        let (fleet, (leader, replicas)) = (self.fleet, &self.shards[&id]);
        let (load, options) = (fleet.loads[&id], fleet.state.options(id.group));
        let (rules, labels) = (&options.rules, |node| &fleet.broker(node).labels);
        let leaves_zone = rules.prefers(labels(from)) && !rules.prefers(labels(to));
        let works = |node: &BrokerId| fleet.serves(*node) && !fleet.broken.contains(&(id, *node));
        let is_allowed = rules.allows(labels(to))
            && works(&to)
            && fleet.broker(to).suspicion.is_none()
            && !(*leader == from && leaves_zone);
        if !is_allowed || from == to || !replicas.contains(&from) || !fleet.is_open(*leader) {
            return None;
        }
        if replicas.contains(&to) {
            return (*leader == from).then_some(load.leader - load.follower);
        }
        let may_copy = replicas.iter().all(works)
            && fleet.has_room(to, self.used[&to].disk + load.leader.disk)
            && fleet.keeps_spread(id, replicas, (from, to));
        let moved = if *leader == from {
            load.leader
        } else {
            load.follower
        };
        (may_copy || options.is_assignment()).then_some(moved)
    }
}
