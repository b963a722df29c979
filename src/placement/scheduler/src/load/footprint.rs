//! The memory that each shard needs, as leader and as follower. A rise counts at once. A fall does not while the shard
//! may still be growing back after a move, or its new broker would seem to have room for more.

use super::layout::{Layout, ShardLayout};
use super::per_shard::PerShard;
use super::smoothing::{Measured, ReportCursors};
use mutants::mutant;
use placement_model::entity::*;
use std::collections::BTreeMap;

/// A shard has the cooldown to grow back, and at least this many report intervals.
const GROWTH_INTERVALS: u64 = 12;
/// Report intervals after a change in which a report may still describe the roles before it.
const SETTLING_INTERVALS: u64 = 2;

/// The footprints of a cluster's shards, by group and number.
#[derive(Debug, Default)]
pub(super) struct Footprints {
    shards: PerShard<Footprint>,
    /// Whether a broker has reported memory. Nothing is sampled before.
    is_active: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Footprint {
    leader: Need,
    follower: Need,
    shard_epoch: u64,
    /// When a sample last found the shard changed.
    changed: Option<Millis>,
    /// When the shard appeared, while its first figure is awaited.
    created: Option<Millis>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Need {
    /// `None` if it was never measured.
    bytes: Option<u64>,
    is_growing: bool,
}

impl Footprints {
    /// Takes one sample of every shard, and forgets deleted groups.
    pub(super) fn sample(&mut self, layout: &Layout, mut cursors: ReportCursors<'_>, now: Millis) {
        if !self.is_active && !cursors.has_memory.contains(&true) {
            return;
        }
        let was_active = std::mem::replace(&mut self.is_active, true);
        let new = Footprint {
            created: was_active.then_some(now),
            ..Footprint::default()
        };
        for (shard, footprint) in self.shards.aligned(layout, new) {
            footprint.sample(shard, &mut cursors, &layout.load.settings, now);
        }
    }

    /// Marks the new shards of a layout that have not started to use memory.
    pub(super) fn mark_new(&self, layout: &Layout, measured: &mut [Measured]) {
        if !self.is_active {
            return;
        }
        for ((_, own), measured) in self.shards.of(layout).zip(measured) {
            measured.awaits_memory = own.is_none_or(|own| own.created.is_some());
        }
    }

    /// Sets the memory in the `loads` of a layout. A shard that was never measured gets the average of its group, or
    /// else of the cluster.
    pub(super) fn fill_in(&self, layout: &Layout, loads: &mut [ShardLoad]) {
        let Some(overall) = average(&self.shards.0) else {
            return;
        };
        let groups = self
            .shards
            .0
            .chunk_by(|(one, _), (next, _)| one.group == next.group);
        let averages = BTreeMap::from_iter(groups.map(|group| (group[0].0.group, average(group))));
        for ((shard, own), load) in self.shards.of(layout).zip(loads) {
            let own = own.and_then(Footprint::bytes);
            let typical = || *averages.get(&shard.id.group)?;
            [load.leader.memory, load.follower.memory] = own.or_else(typical).unwrap_or(overall);
        }
    }
}

fn average(footprints: &[(ShardId, Footprint)]) -> Option<[u64; 2]> {
    let mut count = 0;
    let mut sums = [0_u64; 2];
    for bytes in footprints
        .iter()
        .filter_map(|(_, footprint)| footprint.bytes())
    {
        count += 1;
        sums = [0, 1].map(|role| sums[role].saturating_add(bytes[role]));
    }
    (count > 0).then(|| sums.map(|sum| sum / count))
}

impl Footprint {
    /// As leader and as follower. A role that was never measured needs as much as the other, and a leader never less.
    fn bytes(&self) -> Option<[u64; 2]> {
        let leader = self.leader.bytes.max(self.follower.bytes)?;
        Some([leader, self.follower.bytes.unwrap_or(leader)])
    }

    fn sample(
        &mut self,
        shard: &ShardLayout,
        cursors: &mut ReportCursors<'_>,
        settings: &LoadSettings,
        now: Millis,
    ) {
        let known_epoch = std::mem::replace(&mut self.shard_epoch, shard.shard_epoch);
        if known_epoch != 0 && known_epoch != shard.shard_epoch {
            self.changed = Some(now);
        }
        let age = self
            .changed
            .map_or(Millis::MAX, |changed| now.saturating_sub(changed));
        let is_settling = age < SETTLING_INTERVALS * settings.report_interval_ms;
        let may_grow = age
            < settings
                .cooldown_ms
                .max(GROWTH_INTERVALS * settings.report_interval_ms);
        let mut leader = None;
        let mut follower = None;
        for broker in shard.isr() {
            let load = cursors
                .load(broker, shard.id)
                .filter(|_| cursors.has_memory[broker as usize]);
            let bytes = load.map(|load| load.memory);
            if shard.current_leader == Some(broker) {
                leader = bytes;
            } else if !is_settling {
                follower = follower.max(bytes);
            }
        }
        let start_time = GROWTH_INTERVALS * settings.report_interval_ms;
        self.created
            .take_if(|created| leader > Some(0) || now.saturating_sub(*created) >= start_time);
        if self.created.is_some() {
            return;
        }
        for (need, bytes) in [(&mut self.leader, leader), (&mut self.follower, follower)] {
            need.is_growing = is_settling || need.is_growing && may_grow && bytes < need.bytes;
            need.bytes = if need.is_growing && !mutant!(MovedShardStaysSmall) {
                // A broker that has not started the shard yet has not measured it.
                need.bytes.max(bytes.filter(|bytes| *bytes > 0))
            } else {
                bytes.or(need.bytes)
            };
        }
    }
}
