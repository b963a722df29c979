//! The placement and the smoothed load of a cluster at one moment: the only input of every load decision.

use super::layout::Layout;
use super::reports::{Freshness, Reports};
use super::smoothing::ReportCursors;
use crate::entity::*;

/// A cluster's placement with its load.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub(super) layout: Layout,
    /// One per broker of the layout.
    pub(super) brokers: Vec<BrokerLoad>,
    /// One per shard of the layout.
    pub(super) loads: Vec<ShardLoad>,
}

/// What a broker's reports say about the broker itself. Disk figures are in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct BrokerLoad {
    pub(super) reports: Freshness,
    /// Time since its last report.
    pub(super) silence: Option<Millis>,
    pub(super) capacity: Resources,
    /// According to its last report.
    pub(super) disk_used: u64,
    /// The least of its last reports, which one wrong report cannot raise.
    pub(super) disk_confirmed: u64,
    /// The part of that which no replica accounts for, and which no move can free.
    pub(super) disk_other: u64,
    /// What its replicas will add once they have caught up.
    pub(super) disk_incoming: u64,
}

impl Snapshot {
    pub(super) fn new(
        layout: Layout,
        loads: Vec<ShardLoad>,
        reports: &Reports,
        now: Millis,
    ) -> Snapshot {
        let interval = layout.load.settings.report_interval_ms;
        let brokers = layout.nodes.iter().map(|node| {
            let reported = reports.of(node);
            let disk = || reported.into_iter().flat_map(|it| &it.disk);
            BrokerLoad {
                reports: reported.map_or(Freshness::Missing, |it| it.freshness(interval, now)),
                silence: reported.map(|it| it.age(now)),
                capacity: reported.map(|it| it.capacity).unwrap_or_default(),
                disk_used: disk().next_back().map_or(0, |it| it.used),
                disk_confirmed: disk().map(|it| it.used).min().unwrap_or(0),
                disk_other: disk().map(|it| it.other).min().unwrap_or(0),
                disk_incoming: 0,
            }
        });
        let mut brokers: Vec<BrokerLoad> = brokers.collect();
        let mut cursors = ReportCursors::new(&layout, reports, now);
        for (shard, load) in layout.shards.iter().zip(&loads) {
            for node in &shard.replicas {
                let stored = cursors.load(*node, shard.id).unwrap_or_default().disk;
                let incoming = &mut brokers[*node as usize].disk_incoming;
                *incoming = incoming.saturating_add(load.leader.disk.saturating_sub(stored));
            }
        }
        Snapshot {
            layout,
            brokers,
            loads,
        }
    }

    pub(super) fn settings(&self) -> &LoadSettings {
        &self.layout.load.settings
    }

    /// Why no load decision can be made; `None` if every serving broker has fresh reports.
    pub(super) fn waiting(&self) -> Option<String> {
        let brokers = self.layout.nodes.iter().zip(&self.brokers);
        let mut serving = brokers
            .filter(|(node, _)| node.liveness == Liveness::Serving)
            .peekable();
        if serving.peek().is_none() {
            return Some("no broker is serving".to_owned());
        }
        serving.find_map(|(node, broker)| {
            let problem = match broker.reports {
                Freshness::Fresh => return None,
                Freshness::WarmingUp => "has sent too few load reports yet",
                Freshness::Stale => "has stopped sending plausible load reports",
                Freshness::Missing => "has not reported its load",
            };
            Some(format!("broker {} {problem}", node.id))
        })
    }
}
