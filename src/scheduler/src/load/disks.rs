//! Disk watermarks: which one each broker is above, and how many bytes it can take or must give away.

use super::percent_of;
use super::reports::Freshness;
use super::snapshot::{BrokerLoad, Snapshot};
use crate::command::{Command, NewPlan};
use crate::entity::*;
use crate::proposal::copies;
use crate::state::State;
use std::collections::BTreeMap;

/// A watermark is forgotten after this many intervals without a report, or it would close the broker for ever.
const FORGET_INTERVALS: u64 = 120;

/// Free space and replica sizes in a cluster, as of one snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disks {
    /// The newest operator that the figures reflect.
    last_operator: OperatorId,
    /// Only brokers with recent reports.
    space: BTreeMap<NodeId, Space>,
    /// Replica sizes by group and number.
    sizes: BTreeMap<GroupId, Vec<u64>>,
}

/// In bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Space {
    /// What the broker can take before it reaches the low watermark.
    room: u64,
    /// What it must give away to be relieved.
    excess: u64,
}

impl BrokerLoad {
    /// Bytes that the broker can take before it reaches the low watermark; unlimited if it does not report its disk.
    pub(super) fn room(&self, settings: &LoadSettings) -> u64 {
        if self.capacity.disk == 0 {
            return u64::MAX;
        }
        let low = percent_of(self.capacity.disk, settings.low_watermark_percent);
        low.saturating_sub(self.disk_used.saturating_add(self.disk_incoming))
    }

    /// The usage at which a broker that crossed the high watermark is relieved: halfway between the watermarks.
    fn relieved(&self, settings: &LoadSettings) -> u64 {
        let sum = settings.low_watermark_percent + settings.high_watermark_percent;
        percent_of(self.capacity.disk, sum) / 2
    }

    /// The watermark that the broker is above. It has to fall clearly below `current` to leave it.
    fn watermark(&self, current: Watermark, settings: &LoadSettings) -> Watermark {
        let disk = self.capacity.disk;
        let low = percent_of(disk, settings.low_watermark_percent);
        let high = percent_of(disk, settings.high_watermark_percent);
        let stays_high = current == Watermark::High && self.disk_used > self.relieved(settings);
        let stays_low = current != Watermark::None && self.disk_used > low - low / 100;
        if disk == 0 {
            Watermark::None
        } else if self.disk_confirmed > high || stays_high {
            Watermark::High
        } else if self.disk_used > low || stays_low {
            Watermark::Low
        } else {
            Watermark::None
        }
    }
}

impl Snapshot {
    /// The commands that record watermark crossings. `tenure` is how long this leader has collected reports.
    pub(super) fn watermark_changes(&self, tenure: Millis) -> Vec<Command> {
        let (layout, settings) = (&self.layout, self.settings());
        let silence_max = FORGET_INTERVALS * settings.report_interval_ms;
        let brokers = layout
            .nodes
            .iter()
            .zip(&self.brokers)
            .zip(&layout.watermarks);
        let changes = brokers.filter_map(|((node, broker), current)| {
            let watermark = match broker.reports {
                Freshness::Fresh => broker.watermark(*current, settings),
                _ if broker.silence.unwrap_or(tenure) > silence_max => Watermark::None,
                _ => *current,
            };
            let (cluster, node) = (layout.cluster, node.id);
            let command = Command::SetWatermark(NodeKey { cluster, node }, watermark);
            (watermark != *current).then_some(command)
        });
        changes.collect()
    }

    /// The free space and the replica sizes.
    pub fn disks(&self) -> Disks {
        let mut assigned = vec![0_u64; self.brokers.len()];
        let mut sizes: BTreeMap<GroupId, Vec<u64>> = BTreeMap::new();
        for (shard, load) in self.layout.shards.iter().zip(&self.loads) {
            sizes
                .entry(shard.id.group)
                .or_default()
                .push(load.leader.disk);
            for node in shard.replicas.iter().map(|node| *node as usize) {
                assigned[node] = assigned[node].saturating_add(load.leader.disk);
            }
        }
        let brokers = self.layout.nodes.iter().zip(&self.brokers).zip(assigned);
        let space = brokers.filter_map(|((node, broker), assigned)| {
            // Replicas that have moved away count as freed, although the broker may not have deleted them yet.
            let remaining = broker.disk_other.saturating_add(assigned);
            let excess = match broker.reports {
                Freshness::Fresh if broker.capacity.disk > 0 => {
                    remaining.saturating_sub(broker.relieved(self.settings()))
                }
                Freshness::Fresh | Freshness::WarmingUp => 0,
                Freshness::Stale | Freshness::Missing => return None,
            };
            let room = broker.room(self.settings());
            Some((node.id, Space { room, excess }))
        });
        Disks {
            last_operator: self.layout.last_operator,
            space: space.collect(),
            sizes,
        }
    }
}

impl Disks {
    /// Drops the moves of a count-based plan that would take their target above the low watermark, and the later
    /// moves of their shards. `None` if no move remains.
    pub fn within_watermarks(&self, state: &State, mut plan: NewPlan) -> Option<NewPlan> {
        let mut ledger = DiskLedger::new(state, Some(self));
        let mut dropped = std::collections::BTreeSet::new();
        plan.moves.retain(|step| match *step {
            _ if dropped.contains(&step.shard()) => false,
            Move::Replica { shard, to, .. } if !ledger.has_room(to, ledger.size(shard)) => {
                dropped.insert(shard);
                false
            }
            Move::Replica { shard, from, to } => {
                ledger.book(shard, Some(from), Some(to));
                true
            }
            Move::Leader { .. } => true,
        });
        plan.lower_bound = plan.lower_bound.min(copies(&plan.moves));
        (!plan.moves.is_empty()).then_some(plan)
    }
}

/// [`Disks`] brought up to date with the moves that have started since. Without them, every size is 0 and every broker
/// has room.
pub(crate) struct DiskLedger<'a> {
    disks: Option<&'a Disks>,
    space: BTreeMap<NodeId, Space>,
}

impl<'a> DiskLedger<'a> {
    pub(crate) fn new(state: &State, disks: Option<&'a Disks>) -> DiskLedger<'a> {
        let space = disks.map(|disks| disks.space.clone()).unwrap_or_default();
        let mut ledger = DiskLedger { disks, space };
        let is_newer = |it: &&Operator| disks.is_some_and(|disks| it.id > disks.last_operator);
        for operator in state.operators().rev().take_while(is_newer) {
            if matches!(operator.progress, Progress::Running | Progress::Done) {
                ledger.book(operator.shard, operator.from, operator.to);
            }
        }
        ledger
    }

    /// The size of a replica, in bytes; 0 if it is unknown or in another cluster.
    pub(crate) fn size(&self, shard: ShardId) -> u64 {
        let sizes = self.disks.and_then(|disks| disks.sizes.get(&shard.group));
        let size = sizes.and_then(|sizes| sizes.get(shard.number as usize));
        size.copied().unwrap_or_default()
    }

    pub(crate) fn has_room(&self, node: NodeId, bytes: u64) -> bool {
        self.space
            .get(&node)
            .is_none_or(|space| bytes <= space.room)
    }

    /// Bytes that a broker must give away to be relieved.
    pub(crate) fn excess(&self, node: NodeId) -> u64 {
        self.space.get(&node).map_or(0, |space| space.excess)
    }

    /// The brokers with an [`excess`](DiskLedger::excess).
    pub(crate) fn overfull(&self) -> impl Iterator<Item = NodeId> {
        let overfull = self.space.iter().filter(|(_, space)| space.excess > 0);
        overfull.map(|(node, _)| *node)
    }

    /// Accounts for a move. The source gains no room until it reports that the replica is deleted.
    pub(crate) fn book(&mut self, shard: ShardId, from: Option<NodeId>, to: Option<NodeId>) {
        let size = self.size(shard);
        if let Some(source) = from.and_then(|node| self.space.get_mut(&node)) {
            source.excess = source.excess.saturating_sub(size);
        }
        if let Some(target) = to.and_then(|node| self.space.get_mut(&node)) {
            target.room = target.room.saturating_sub(size);
        }
    }
}
