//! Sizes, which are disk and memory: which watermark each broker is above, and how many bytes it can take or must give
//! away. Only the crossings of disks are replicated.

use super::reports::{Reading, Reports};
use super::smoothing::ReportCursors;
use super::snapshot::{BrokerLoad, Snapshot};
use super::{START_INTERVALS, percent_of};
use mutants::mutant;
use placement_model::Command;
use placement_model::entity::*;
use placement_model::unlogged::load::Freshness;
use std::collections::BTreeMap;

/// A cluster that is balanced by counts may have stopped reporting for good. A watermark of such a cluster is forgotten
/// after this many intervals without a report, or it would close the broker for ever.
const FORGET_INTERVALS: u64 = 120;

/// Report intervals in which a new leader of the center hears from every broker that reports.
const FIRST_REPORT_INTERVALS: u64 = 2;

/// The resources that have watermarks.
pub(crate) const SIZES: [Resource; 2] = [Resource::Disk, Resource::Memory];

/// A broker's disk or memory, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Space {
    /// 0 if it is not measured.
    capacity: u64,
    pub(super) room: Room,
    /// According to its last report.
    pub(super) used: u64,
    /// The least of its last reports, which one wrong report cannot raise.
    confirmed: u64,
    /// The part of that which no replica accounts for, and which no move can free.
    pub(super) other: u64,
    /// The bytes that the broker's replicas use now.
    replicas: u64,
    /// The bytes that the replicas will add once they have caught up or grown back, as far as that is known.
    incoming: u64,
    /// The size of the replicas that stay. The broker may not have deleted the others yet.
    assigned: u64,
}

/// What a broker can take before it reaches the low watermark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Room {
    Bytes(u64),
    /// The size is not measured, and is not expected to be.
    #[default]
    Unlimited,
    Unknown(Unknown),
}

/// Why it is not known whether a replica fits on a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unknown {
    /// The broker, the shard or the center's leader is new.
    #[error("waits for the first load reports")]
    Awaited,
    #[error("is receiving a replica of unknown size")]
    Incoming,
    /// The replica is out of sync, so not even the broker's own reports will tell.
    #[error("has a replica of unknown size, whose in-sync replicas send no load reports")]
    Unsized,
    #[error("sends no load reports")]
    Silent,
    #[error("reports no {} capacity", .0.name())]
    NoCapacity(Resource),
    #[error(
        "may have no space, since no in-sync replica sends a load report with the shard's size"
    )]
    Size,
}

impl Unknown {
    /// Whether it ends without an administrator.
    pub(crate) fn passes(self) -> bool {
        matches!(self, Unknown::Awaited | Unknown::Incoming)
    }
}

impl Space {
    pub(super) fn of(size: Resource, capacity: Resources, readings: &[Reading]) -> Space {
        let last = readings.last();
        Space {
            capacity: capacity[size],
            used: last.map_or(0, |reading| reading.used[size]),
            confirmed: readings
                .iter()
                .map(|reading| reading.used[size])
                .min()
                .unwrap_or(0),
            other: readings
                .iter()
                .map(|reading| reading.other[size])
                .min()
                .unwrap_or(0),
            replicas: last.map_or(0, |reading| reading.used[size] - reading.other[size]),
            ..Space::default()
        }
    }

    pub(super) fn empty(capacity: u64, settings: &LoadSettings) -> Space {
        let mut space = Space {
            capacity,
            ..Space::default()
        };
        if capacity > 0 {
            space.room = Room::Bytes(space.low(settings));
        }
        space
    }

    pub(super) fn low(&self, settings: &LoadSettings) -> u64 {
        percent_of(self.capacity, settings.low_watermark_percent)
    }

    fn high(&self, settings: &LoadSettings) -> u64 {
        percent_of(self.capacity, settings.high_watermark_percent)
    }

    /// The usage at which a broker that crossed the high watermark is relieved: halfway between the watermarks.
    fn relieved(&self, settings: &LoadSettings) -> u64 {
        self.low(settings).midpoint(self.high(settings))
    }

    /// The broker's usage once the moves under way are complete.
    fn remaining(&self) -> u64 {
        self.other.saturating_add(self.assigned)
    }

    /// Adds a replica that will have `size`, and has `reported` now.
    fn assign(&mut self, size: u64, reported: u64) {
        self.incoming = self.incoming.saturating_add(size.saturating_sub(reported));
        self.assigned = self.assigned.saturating_add(size);
    }

    /// The bytes that the broker must give away to be relieved.
    pub(super) fn excess(&self, settings: &LoadSettings) -> u64 {
        self.remaining().saturating_sub(self.relieved(settings))
    }

    /// Whether `bytes` more would take it above the low watermark, by its last report however old.
    pub(super) fn was_too_full_for(&self, bytes: u64, settings: &LoadSettings) -> bool {
        self.capacity > 0 && self.remaining().saturating_add(bytes) > self.low(settings)
    }

    /// Whether the copies under way would leave it above the high watermark.
    pub(super) fn overflows(&self, settings: &LoadSettings) -> bool {
        (self.other + self.replicas).saturating_add(self.incoming) > self.high(settings)
    }

    /// The watermark that it is above. It has to fall clearly below `current` to leave it.
    pub(super) fn watermark(&self, current: Watermark, settings: &LoadSettings) -> Watermark {
        let low = self.low(settings);
        let stays_high = current == Watermark::High && self.used > self.relieved(settings);
        let stays_low = current != Watermark::None && self.used > clearly_below(low);
        if self.confirmed > self.high(settings) || stays_high {
            Watermark::High
        } else if self.used > low || stays_low {
            Watermark::Low
        } else {
            Watermark::None
        }
    }
}

/// The usage at which a broker leaves the low watermark: one percent below it, so that noise causes no crossings.
pub(super) fn clearly_below(low: u64) -> u64 {
    low - percent_of(low, 1)
}

impl BrokerLoad {
    pub(super) fn space(&self, size: Resource) -> &Space {
        &self.spaces[size as usize]
    }

    /// The space for a size, if it has fresh figures.
    pub(super) fn measured(&self, size: Resource) -> Option<&Space> {
        (self.reports == Freshness::Fresh && self.capacity[size] > 0).then(|| self.space(size))
    }

    /// Whether it sends no reports, although it has served long enough.
    pub(super) fn is_silent(&self) -> bool {
        matches!(self.reports, Freshness::Missing | Freshness::Stale) && !self.is_starting
    }

    /// The usage that no replica accounts for.
    pub(super) fn other(&self) -> Resources {
        Resources::from_fn(|resource| self.space(resource).other)
    }
}

impl Snapshot {
    /// Whether the first report of a broker is on its way.
    fn awaits_reports(&self) -> bool {
        let mut brokers = self.brokers.iter();
        brokers.any(|broker| broker.is_starting && broker.reports == Freshness::Missing)
    }

    /// Whether this leader of the center is too new to know the memory of the shards, or that none is reported.
    pub(super) fn awaits_memory(&self) -> bool {
        let intervals = if self.capacity.memory > 0 {
            START_INTERVALS
        } else {
            FIRST_REPORT_INTERVALS
        };
        self.tenure < intervals * self.settings().report_interval_ms && self.awaits_reports()
    }

    /// `before` are the [`Snapshot::full_memories`] of the last sample.
    pub(super) fn find_full_memories(&mut self, before: &BTreeMap<BrokerId, Millis>) {
        let full = self
            .layout
            .nodes
            .iter()
            .zip(&self.brokers)
            .filter_map(|(broker, load)| {
                let since = before.get(&broker.id).copied();
                let current = since.map_or(Watermark::None, |_| Watermark::High);
                let watermark = load
                    .measured(Resource::Memory)?
                    .watermark(current, self.settings());
                (watermark == Watermark::High && broker.may_follow())
                    .then_some((broker.id, since.unwrap_or(self.layout.time)))
            });
        self.full_memories = full.collect();
    }

    /// Adds up the replicas of each broker, and derives its room.
    pub(super) fn measure_sizes(&mut self, reports: &Reports, now: Millis) {
        let is_awaited = self.awaits_reports();
        // In a cluster that is balanced by counts, some brokers may never report. It goes by the last figures, if any.
        if !self.layout.load.by_load && !is_awaited {
            let largest = self.loads.iter().map(|load| load.leader.disk).max();
            for (measured, last) in self.measured.iter_mut().zip(&self.loads) {
                let last = Some(last.leader.disk).filter(|size| *size > 0 || measured.has_rates);
                measured.size = measured.size.or(last).or(largest);
            }
        }
        let mut unknowns = vec![None; self.brokers.len()];
        let mut cursors = ReportCursors::new(&self.layout, reports, now);
        for ((shard, measured), last) in self
            .layout
            .shards
            .iter()
            .zip(&self.measured)
            .zip(&self.loads)
        {
            // A replica that is being removed may still grow back before it is gone.
            if let Some(broker) = shard.leaving {
                let needed = if shard.current_leader == Some(broker) {
                    last.leader
                } else {
                    last.follower
                };
                let growth = needed - cursors.load(broker, shard.id).unwrap_or_default();
                let memory = &mut self.brokers[broker as usize].spaces[Resource::Memory as usize];
                memory.incoming = memory.incoming.saturating_add(growth.memory);
            }
            for node in &shard.replicas {
                let reported = cursors.load(*node, shard.id).unwrap_or_default();
                let size = measured
                    .size
                    .unwrap_or_else(|| reported.disk.max(last.leader.disk));
                let unknown = &mut unknowns[*node as usize];
                if measured.size.is_none() && shard.leader.is_some() {
                    let is_silent = |broker| self.brokers[broker as usize].is_silent();
                    if shard.is_steady && shard.isr().all(is_silent) {
                        unknown.get_or_insert(Unknown::Unsized);
                    } else {
                        *unknown = Some(Unknown::Incoming);
                    }
                }
                let spaces = &mut self.brokers[*node as usize].spaces;
                spaces[Resource::Disk as usize].assign(size, reported.disk);
                if self.capacity.memory > 0 {
                    spaces[Resource::Memory as usize]
                        .assign(shard.load_on(*node, last).memory, reported.memory);
                }
            }
        }
        for (at, unknown) in unknowns.into_iter().enumerate() {
            self.brokers[at].spaces[Resource::Disk as usize].room =
                self.disk_room(&self.brokers[at], unknown, is_awaited);
            self.brokers[at].spaces[Resource::Memory as usize].room = self.memory_room(at);
        }
    }

    fn known_room(&self, broker: &BrokerLoad, size: Resource) -> Room {
        let space = broker.space(size);
        let when_copied = match broker.reports {
            Freshness::Stale => space.remaining(),
            _ => space.used.saturating_add(space.incoming),
        };
        Room::Bytes(space.low(self.settings()).saturating_sub(when_copied))
    }

    /// A broker that does not measure its memory has no limit, so that a fleet can be upgraded one broker at a time.
    fn memory_room(&self, at: usize) -> Room {
        let broker = &self.brokers[at];
        let may_report_soon = broker.is_starting || !self.layout.nodes[at].may_follow();
        match broker.reports {
            _ if broker.capacity.memory > 0 => self.known_room(broker, Resource::Memory),
            Freshness::Missing if may_report_soon && self.capacity.memory > 0 => {
                Room::Unknown(Unknown::Awaited)
            }
            _ => Room::Unlimited,
        }
    }

    /// `unknown` says why the size of one of its replicas is not known.
    fn disk_room(&self, broker: &BrokerLoad, unknown: Option<Unknown>, is_awaited: bool) -> Room {
        let by_load = self.layout.load.by_load;
        Room::Unknown(match broker.reports {
            Freshness::Missing | Freshness::Stale if mutant!(UnknownIsEmpty) => {
                return Room::Unlimited;
            }
            Freshness::Missing | Freshness::Stale if broker.is_starting => Unknown::Awaited,
            Freshness::Missing if !by_load => return Room::Unlimited,
            Freshness::Missing | Freshness::Stale if by_load => Unknown::Silent,
            _ if broker.capacity.disk > 0 => match unknown {
                Some(unknown) => unknown,
                None => return self.known_room(broker, Resource::Disk),
            },
            _ if by_load && self.capacity.disk > 0 => Unknown::NoCapacity(Resource::Disk),
            // The others may turn out to measure their disks.
            _ if by_load && is_awaited => Unknown::Awaited,
            _ => return Room::Unlimited,
        })
    }

    fn is_forgotten(&self, broker: &BrokerLoad) -> bool {
        let silence_max = FORGET_INTERVALS * self.settings().report_interval_ms;
        !self.layout.load.by_load && broker.silence.unwrap_or(self.tenure) > silence_max
    }

    /// The commands that record watermark crossings.
    pub(super) fn watermark_changes(&self) -> Vec<Command> {
        let (layout, settings) = (&self.layout, self.settings());
        let brokers = layout.nodes.iter().zip(&self.brokers);
        let changes = (brokers.zip(&layout.watermarks)).filter_map(|((node, broker), current)| {
            let disk = broker.space(Resource::Disk);
            let watermark = match disk.room {
                _ if broker.measured(Resource::Disk).is_some() => {
                    disk.watermark(*current, settings)
                }
                Room::Unlimited if broker.reports == Freshness::Fresh => Watermark::None,
                _ if self.is_forgotten(broker) => Watermark::None,
                _ => *current,
            };
            let (cluster, node) = (layout.cluster, node.id);
            let command = Command::SetWatermark(BrokerKey { cluster, node }, watermark);
            (watermark != *current).then_some(command)
        });
        changes.collect()
    }
}
