//! Whether a broker has the disk space and the memory for a move, counting what has moved since the sample. A departure
//! makes no room until the broker reports it.

use super::{Booked, Figures, Ledger};
use crate::load::sizes::{Room, SIZES, Unknown};
use crate::load::snapshot::{BrokerLoad, Snapshot};
use crate::targets::Obstacle;
use mutants::mutant;
use placement_model::entity::*;
use std::collections::{BTreeMap, BTreeSet};

impl Ledger<'_> {
    /// Whether any broker reports its memory.
    pub(crate) fn has_memory(&self) -> bool {
        self.snapshot()
            .is_some_and(|snapshot| snapshot.capacity.memory > 0)
    }

    fn awaits_memory(&self) -> bool {
        let lacks_reports = matches!(self.figures, Figures::Awaited)
            || self.snapshot().is_some_and(Snapshot::awaits_memory);
        lacks_reports
            && self
                .state
                .cluster_load(self.cluster)
                .is_some_and(|load| load.has_memory)
    }

    /// Whether a leadership may need room, so that `apply` must not choose a successor by itself unless it has to.
    pub(crate) fn guards_leaders(&self) -> bool {
        self.has_memory() || self.awaits_memory()
    }

    /// Why a broker has no room for a replica that replaces the one on `from`.
    pub(crate) fn replica_obstacle(
        &self,
        shard: ShardId,
        from: Option<BrokerId>,
        to: BrokerId,
    ) -> Option<Obstacle> {
        let memory = self
            .has_memory()
            .then(|| self.memory_obstacle(shard, to, self.memory_of_replacement(shard, from)));
        let obstacles = [self.disk_obstacle(shard, to), memory.flatten()];
        obstacles
            .into_iter()
            .flatten()
            .min_by_key(|obstacle| !obstacle.is_lack_of_room())
    }

    /// Why a broker has no room to lead or own a shard.
    pub(crate) fn lead_obstacle(&self, shard: ShardId, to: BrokerId) -> Option<Obstacle> {
        if !self.guards_leaders() || mutant!(LeadsWithoutMemory) {
            return None;
        }
        let needed = self.sizes(shard).leader.memory;
        self.memory_obstacle(
            shard,
            to,
            needed.saturating_sub(self.held(shard, to, Resource::Memory)),
        )
    }

    /// Why a broker cannot relieve the memory of another one, whatever the shard.
    pub(crate) fn relief_obstacle(&self, to: BrokerId) -> Option<Obstacle> {
        let is_unknown = self
            .broker(to)
            .is_none_or(|(broker, _)| broker.capacity.memory == 0);
        is_unknown.then_some(Obstacle::Unknown(Unknown::NoCapacity(Resource::Memory)))
    }

    fn memory_obstacle(&self, shard: ShardId, to: BrokerId, bytes: u64) -> Option<Obstacle> {
        let is_new = self.snapshot().is_some_and(|snapshot| {
            snapshot
                .layout
                .position(shard)
                .is_none_or(|at| snapshot.measured[at].awaits_memory)
        });
        match self.room(to, Resource::Memory) {
            _ if self.awaits_memory() => Some(Obstacle::Unknown(Unknown::Awaited)),
            // There is not even an average to go by.
            Room::Bytes(_) if bytes == 0 && is_new => Some(Obstacle::Unknown(Unknown::Awaited)),
            _ if bytes == 0 => None,
            Room::Unlimited => None,
            Room::Unknown(unknown) => Some(Obstacle::Unknown(unknown)),
            Room::Bytes(room) => self.exceeds(to, Resource::Memory, bytes, room),
        }
    }

    fn disk_obstacle(&self, shard: ShardId, to: BrokerId) -> Option<Obstacle> {
        let mut in_sync = self.state.shard(shard).into_iter().flat_map(Shard::isr);
        Some(Obstacle::Unknown(
            match (self.room(to, Resource::Disk), self.size(shard)) {
                (Room::Unlimited, _) => return None,
                (_, Some(0)) if self.broker(to).is_some() => return None,
                (Room::Unknown(Unknown::Silent), _) if !self.is_silent(to) => Unknown::Awaited,
                (Room::Unknown(unknown), _) => unknown,
                (Room::Bytes(0), _) => return Some(Obstacle::NoRoom(Resource::Disk)),
                _ if self.booked(to).is_size_unknown => Unknown::Incoming,
                (Room::Bytes(room), Some(bytes)) => {
                    let obstacle = self.exceeds(to, Resource::Disk, bytes, room)?;
                    let is_estimate = bytes > self.load(shard).leader.disk
                        && in_sync.all(|broker| self.is_silent(broker));
                    if !is_estimate {
                        return Some(obstacle);
                    }
                    Unknown::Size
                }
                _ if in_sync.all(|broker| self.is_silent(broker)) => Unknown::Size,
                _ => Unknown::Awaited,
            },
        ))
    }

    /// The room of a broker at the time of the sample.
    fn room(&self, broker: BrokerId, size: Resource) -> Room {
        match self.broker(broker) {
            Some((broker, _)) => broker.space(size).room,
            None if matches!(self.figures, Figures::Unmeasured) => Room::Unlimited,
            None => Room::Unknown(Unknown::Awaited),
        }
    }

    fn exceeds(&self, to: BrokerId, size: Resource, bytes: u64, room: u64) -> Option<Obstacle> {
        (self.booked(to).arriving[size].saturating_add(bytes) > room)
            .then_some(Obstacle::NoRoom(size))
    }

    /// Whether the last figures, however old, say that a broker's disk has no room for a replica.
    pub(crate) fn had_no_room(&self, to: BrokerId, shard: ShardId) -> bool {
        let bytes = self
            .booked(to)
            .arriving
            .disk
            .saturating_add(self.last_size(shard));
        self.broker(to).is_some_and(|(broker, settings)| {
            broker
                .space(Resource::Disk)
                .was_too_full_for(bytes, settings)
        })
    }

    fn last_size(&self, shard: ShardId) -> u64 {
        self.size(shard)
            .unwrap_or_else(|| self.load(shard).leader.disk)
    }

    /// Whether a broker sends no reports, although it has served long enough before the sample.
    fn is_silent(&self, node: BrokerId) -> bool {
        let cluster = self.cluster;
        let since = self
            .state
            .broker(BrokerKey { cluster, node })
            .map(|broker| broker.since);
        let sampled = self.snapshot().and_then(|snapshot| {
            let at = snapshot.layout.broker(node)?;
            (Some(snapshot.layout.nodes[at].since) == since).then(|| &snapshot.brokers[at])
        });
        sampled.is_some_and(BrokerLoad::is_silent)
    }

    /// The sizes that are above the high watermark, each with its broker and the time at which it crossed.
    pub(crate) fn full(&self) -> impl Iterator<Item = (BrokerId, Resource, Millis)> {
        let disks = self
            .state
            .full_disks(self.cluster)
            .map(|(broker, since)| (broker, Resource::Disk, since));
        let memories = self
            .snapshot()
            .into_iter()
            .flat_map(|snapshot| &snapshot.full_memories);
        disks.chain(memories.map(|(broker, since)| (*broker, Resource::Memory, *since)))
    }

    /// Bytes that a broker must give away to be relieved; `None` if that is not known.
    pub(crate) fn excess(&self, from: BrokerId, size: Resource) -> Option<u64> {
        let (broker, settings) = self.broker(from)?;
        Some(
            broker
                .measured(size)?
                .excess(settings)
                .saturating_sub(self.booked(from).leaving[size]),
        )
    }

    /// The size of an operator's target that has since filled, so that it would end above the high watermark.
    pub(crate) fn overflow(&self, operator: &Operator) -> Option<Resource> {
        self.snapshot()
            .filter(|snapshot| operator.id <= snapshot.layout.last_operator)?;
        let to = operator.to?;
        let (broker, settings) = self.broker(to)?;
        let is_needed = |size: &Resource| match size {
            Resource::Disk => self.size(operator.shard) != Some(0),
            _ => self.held(operator.shard, to, *size) > 0,
        };
        SIZES.into_iter().filter(is_needed).find(|size| {
            broker
                .measured(*size)
                .is_some_and(|space| space.overflows(settings))
        })
    }

    /// Unlike [`Ledger::load`], it has a shard's own memory even if its rates are unknown.
    fn sizes(&self, shard: ShardId) -> ShardLoad {
        let sampled = self
            .snapshot()
            .and_then(|snapshot| Some(snapshot.loads[snapshot.layout.position(shard)?]));
        sampled.unwrap_or_else(|| self.load(shard))
    }

    /// The bytes that a shard's replica takes on a broker, as far as they are known.
    pub(crate) fn held(&self, shard: ShardId, broker: BrokerId, size: Resource) -> u64 {
        match (size, self.promised.get(&(shard, broker))) {
            (Resource::Disk, _) => self.size(shard).unwrap_or(0),
            (_, Some(promised)) => *promised,
            (_, None) => self.assigned_memory(shard, broker),
        }
    }

    /// The memory of a shard on a broker once its running move is complete. The lead may follow a replica.
    fn assigned_memory(&self, id: ShardId, broker: BrokerId) -> u64 {
        let Some(shard) = self.state.shard(id) else {
            return 0;
        };
        let leads = match shard.slot(broker).map(|slot| slot.role) {
            None | Some(Role::Removing) => return 0,
            Some(Role::Member) => false,
            Some(Role::Learner | Role::Adding) => {
                shard.removing().any(|source| shard.is_led_by(source))
            }
        };
        let load = self.sizes(id);
        if leads || shard.is_led_by(broker) {
            load.leader.memory
        } else {
            load.follower.memory
        }
    }

    pub(super) fn memory_of_replacement(&self, shard: ShardId, from: Option<BrokerId>) -> u64 {
        if !self.has_memory() {
            return 0;
        }
        let replaced = from.map_or(0, |from| self.held(shard, from, Resource::Memory));
        replaced.max(self.sizes(shard).follower.memory)
    }

    fn booked(&self, broker: BrokerId) -> Booked {
        let mut booked = self.booked.get(&broker).copied().unwrap_or_default();
        if let Some(shifted) = self
            .shifted
            .get_or_init(|| self.shifted_memory())
            .get(&broker)
        {
            booked.arriving = booked.arriving + shifted.arriving;
            booked.leaving = booked.leaving + shifted.leaving;
        }
        booked
    }

    /// Compares the shards with the sample, because a change of leader leaves no operator behind.
    fn shifted_memory(&self) -> BTreeMap<BrokerId, Booked> {
        let mut shifted: BTreeMap<BrokerId, Booked> = BTreeMap::new();
        let Some(Snapshot { layout, loads, .. }) = self.snapshot().filter(|_| self.has_memory())
        else {
            return shifted;
        };
        for (cursor, shard) in self.state.walk(self.cluster, None) {
            let mut before = BTreeMap::new();
            if let Some(at) = layout.position(cursor.shard) {
                let row = &layout.shards[at];
                if row.shard_epoch == shard.shard_epoch {
                    continue;
                }
                let memory = |broker: &u32| {
                    (
                        layout.nodes[*broker as usize].id,
                        row.load_on(*broker, &loads[at]).memory,
                    )
                };
                before.extend(row.replicas.iter().map(memory));
            }
            let brokers = shard
                .slots()
                .iter()
                .map(|slot| slot.node)
                .chain(before.keys().copied());
            for broker in brokers.collect::<BTreeSet<_>>() {
                let old = before.get(&broker).copied().unwrap_or(0);
                shifted.entry(broker).or_default().change(
                    Resource::Memory,
                    old,
                    self.assigned_memory(cursor.shard, broker),
                );
            }
        }
        shifted
    }

    /// Accounts for the disk space of a replica move.
    pub(super) fn book_copy(
        &mut self,
        shard: ShardId,
        from: Option<BrokerId>,
        to: Option<BrokerId>,
    ) {
        let size = self.size(shard);
        if let Some(from) = from {
            self.booked
                .entry(from)
                .or_default()
                .change(Resource::Disk, size.unwrap_or(0), 0);
        }
        if let Some(to) = to {
            let bytes = self.last_size(shard);
            let target = self.booked.entry(to).or_default();
            target.change(Resource::Disk, 0, bytes);
            target.is_size_unknown |= size.is_none();
        }
    }

    /// Accounts for the memory that a shard is about to take on a broker.
    pub(super) fn promise(&mut self, shard: ShardId, broker: Option<BrokerId>, bytes: u64) {
        if let Some(broker) = broker.filter(|_| self.has_memory()) {
            let old = self.held(shard, broker, Resource::Memory);
            self.booked
                .entry(broker)
                .or_default()
                .change(Resource::Memory, old, bytes);
            self.promised.insert((shard, broker), bytes);
        }
    }

    /// Accounts for the memory of a change of leader or owner.
    pub(crate) fn promise_lead(&mut self, id: ShardId, to: BrokerId) {
        if !self.has_memory() {
            return;
        }
        let load = self.sizes(id);
        if let Some(old) = self.state.shard(id).and_then(|shard| shard.leader) {
            let kept = if self.state.options(id.group).is_assignment() {
                0
            } else {
                load.follower.memory
            };
            self.promise(
                id,
                Some(old.node),
                kept.min(self.held(id, old.node, Resource::Memory)),
            );
        }
        self.promise(id, Some(to), load.leader.memory);
    }
}

impl Booked {
    fn change(&mut self, size: Resource, old: u64, new: u64) {
        self.arriving[size] = self.arriving[size].saturating_add(new.saturating_sub(old));
        self.leaving[size] = self.leaving[size].saturating_add(old.saturating_sub(new));
    }
}
