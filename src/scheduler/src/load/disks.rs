//! Disks: which watermark each broker is above, and how many bytes it can take or must give away.

use super::percent_of;
use super::reports::{DiskReading, Freshness, Reports};
use super::smoothing::ReportCursors;
use super::snapshot::{BrokerLoad, Snapshot};
use crate::command::Command;
use crate::entity::*;
use crate::mutation::mutant;

/// A cluster that is balanced by counts may have stopped reporting for good. A watermark of such a cluster is forgotten
/// after this many intervals without a report, or it would close the broker for ever.
const FORGET_INTERVALS: u64 = 120;

/// A broker's disk, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Disk {
    /// According to its last report.
    pub(super) used: u64,
    /// The least of its last reports, which one wrong report cannot raise.
    confirmed: u64,
    /// The part of that which no replica accounts for, and which no move can free.
    pub(super) other: u64,
    /// What its replicas use now.
    replicas: u64,
    /// What they will add once they have caught up, as far as that is known.
    incoming: u64,
    /// The size of the replicas that stay. The broker may not have deleted the others yet.
    assigned: u64,
}

/// What a broker can take before it reaches the low watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Room {
    Bytes(u64),
    /// Its disk is not measured, and is not expected to be.
    Unlimited,
    Unknown(Unknown),
}

/// Why it is not known whether a replica fits on a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unknown {
    /// The broker, the shard or the center's leader is new.
    #[error("waits for the first load reports")]
    Awaited,
    #[error("is receiving a replica of unknown size")]
    Incoming,
    #[error("sends no load reports")]
    Silent,
    #[error("reports no disk capacity")]
    NoCapacity,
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

impl Disk {
    pub(super) fn of(readings: &[DiskReading]) -> Disk {
        let last = readings.last();
        Disk {
            used: last.map_or(0, |it| it.used),
            confirmed: readings.iter().map(|it| it.used).min().unwrap_or(0),
            other: readings.iter().map(|it| it.other).min().unwrap_or(0),
            replicas: last.map_or(0, |it| it.used - it.other),
            ..Disk::default()
        }
    }
}

impl BrokerLoad {
    pub(super) fn low(&self, settings: &LoadSettings) -> u64 {
        percent_of(self.capacity.disk, settings.low_watermark_percent)
    }

    fn high(&self, settings: &LoadSettings) -> u64 {
        percent_of(self.capacity.disk, settings.high_watermark_percent)
    }

    /// The usage at which a broker that crossed the high watermark is relieved: halfway between the watermarks.
    fn relieved(&self, settings: &LoadSettings) -> u64 {
        self.low(settings).midpoint(self.high(settings))
    }

    fn measures_disk(&self) -> bool {
        self.reports == Freshness::Fresh && self.capacity.disk > 0
    }

    /// What it must give away to be relieved; `None` if that is not known.
    pub(super) fn excess(&self, settings: &LoadSettings) -> Option<u64> {
        let remaining = self.disk.other.saturating_add(self.disk.assigned);
        (self.measures_disk()).then(|| remaining.saturating_sub(self.relieved(settings)))
    }

    /// Whether `bytes` more would take it above the low watermark, by its last report however old.
    pub(super) fn was_too_full_for(&self, bytes: u64, settings: &LoadSettings) -> bool {
        let used = self.disk.other.saturating_add(self.disk.assigned);
        self.capacity.disk > 0 && used.saturating_add(bytes) > self.low(settings)
    }

    /// Whether the copies under way would leave it above the high watermark.
    pub(super) fn overflows(&self, settings: &LoadSettings) -> bool {
        let disk = self.disk;
        let copied = (disk.other + disk.replicas).saturating_add(disk.incoming);
        self.measures_disk() && copied > self.high(settings)
    }

    /// The watermark that the broker is above. It has to fall clearly below `current` to leave it.
    fn watermark(&self, current: Watermark, settings: &LoadSettings) -> Watermark {
        let (
            Disk {
                used, confirmed, ..
            },
            low,
        ) = (self.disk, self.low(settings));
        let stays_high = current == Watermark::High && used > self.relieved(settings);
        let stays_low = current != Watermark::None && used > low - low / 100;
        if confirmed > self.high(settings) || stays_high {
            Watermark::High
        } else if used > low || stays_low {
            Watermark::Low
        } else {
            Watermark::None
        }
    }
}

impl Snapshot {
    /// Whether the first report of a broker is on its way.
    fn awaits_reports(&self) -> bool {
        let mut brokers = self.brokers.iter();
        brokers.any(|it| it.is_starting && it.reports == Freshness::Missing)
    }

    /// Adds up the replicas of each broker, and derives its room.
    pub(super) fn measure_disks(&mut self, reports: &Reports, now: Millis) {
        let is_awaited = self.awaits_reports();
        // In a cluster that is balanced by counts, some brokers may never report. It goes by the last figures, if any.
        if !self.layout.load.by_load && !is_awaited {
            let largest = self.loads.iter().map(|it| it.leader.disk).max();
            for (measured, last) in self.measured.iter_mut().zip(&self.loads) {
                let last = Some(last.leader.disk).filter(|size| *size > 0 || measured.has_rates);
                measured.size = measured.size.or(last).or(largest);
            }
        }
        let mut receives_unknown = vec![false; self.brokers.len()];
        let mut cursors = ReportCursors::new(&self.layout, reports, now);
        for ((shard, measured), last) in self
            .layout
            .shards
            .iter()
            .zip(&self.measured)
            .zip(&self.loads)
        {
            for node in &shard.replicas {
                let stored = cursors.load(*node, shard.id).unwrap_or_default().disk;
                let (size, at) = (
                    measured.size.unwrap_or(stored.max(last.leader.disk)),
                    *node as usize,
                );
                receives_unknown[at] |= measured.size.is_none() && shard.leader.is_some();
                let disk = &mut self.brokers[at].disk;
                disk.incoming = disk.incoming.saturating_add(size.saturating_sub(stored));
                disk.assigned = disk.assigned.saturating_add(size);
            }
        }
        for (at, receives_unknown) in receives_unknown.into_iter().enumerate() {
            self.brokers[at].room = self.room(&self.brokers[at], receives_unknown, is_awaited);
        }
    }

    fn room(&self, broker: &BrokerLoad, receives_unknown: bool, is_awaited: bool) -> Room {
        let (disk, by_load) = (broker.disk, self.layout.load.by_load);
        let when_copied = match broker.reports {
            Freshness::Stale => disk.other.saturating_add(disk.assigned),
            _ => disk.used.saturating_add(disk.incoming),
        };
        Room::Unknown(match broker.reports {
            Freshness::Missing | Freshness::Stale if mutant!(UnknownIsEmpty) => {
                return Room::Unlimited;
            }
            Freshness::Missing | Freshness::Stale if broker.is_starting => Unknown::Awaited,
            Freshness::Missing if !by_load => return Room::Unlimited,
            Freshness::Missing | Freshness::Stale if by_load => Unknown::Silent,
            _ if broker.capacity.disk > 0 && receives_unknown => Unknown::Incoming,
            _ if broker.capacity.disk > 0 => {
                return Room::Bytes(broker.low(self.settings()).saturating_sub(when_copied));
            }
            _ if by_load && self.capacity.disk > 0 => Unknown::NoCapacity,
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
            let watermark = match broker.room {
                _ if broker.measures_disk() => broker.watermark(*current, settings),
                Room::Unlimited if broker.reports == Freshness::Fresh => Watermark::None,
                _ if self.is_forgotten(broker) => Watermark::None,
                _ => *current,
            };
            let (cluster, node) = (layout.cluster, node.id);
            let command = Command::SetWatermark(NodeKey { cluster, node }, watermark);
            (watermark != *current).then_some(command)
        });
        changes.collect()
    }
}
