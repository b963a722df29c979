//! What brokers say about their peers, for one kind of sign.

use placement_model::Session;
use placement_model::entity::{BrokerKey, Millis};
use placement_model::unlogged::crashes::{CrashReport, CrashedPeer};
use std::collections::BTreeMap;

/// How long a report counts. Brokers repeat it twice a second.
pub(super) const REPORT_VALID_MS: Millis = 2_000;

/// The brokers that report one registration, each with what it says.
pub(super) type Reporters<'a> = Vec<(&'a CrashReport, &'a CrashedPeer)>;

/// The latest report of each broker, with the time of its arrival.
#[derive(Debug, Default)]
pub(super) struct Reports(BTreeMap<BrokerKey, (CrashReport, Millis)>);

impl Reports {
    pub(super) fn record(&mut self, report: CrashReport, now: Millis) {
        self.0.insert(report.reporter.node, (report, now));
    }

    pub(super) fn expire(&mut self, now: Millis) {
        self.0
            .retain(|_, (_, received)| now < *received + REPORT_VALID_MS);
    }

    /// Every registration that is reported, with its reporters.
    pub(super) fn by_subject(&self) -> BTreeMap<(BrokerKey, u64), Reporters<'_>> {
        let mut subjects: BTreeMap<_, Reporters<'_>> = BTreeMap::new();
        for (report, _) in self.0.values() {
            for peer in &report.crashed {
                let key = BrokerKey {
                    node: peer.node,
                    ..report.reporter.node
                };
                let reporters = subjects.entry((key, peer.epoch)).or_default();
                reporters.push((report, peer));
            }
        }
        subjects
    }

    pub(super) fn about(&self, Session { node: key, epoch }: Session) -> Reporters<'_> {
        let reports = self.0.values();
        let of_cluster = reports.filter(|(report, _)| report.reporter.node.cluster == key.cluster);
        let reporters = of_cluster.filter_map(|(report, _)| {
            let mut crashed = report.crashed.iter();
            let peer = crashed.find(|peer| (peer.node, peer.epoch) == (key.node, epoch))?;
            Some((report, peer))
        });
        reporters.collect()
    }

    /// Whether one of two registrations reports the other.
    pub(super) fn are_separated(&self, one: Session, other: Session) -> bool {
        [(one, other), (other, one)]
            .into_iter()
            .any(|(reporter, subject)| {
                self.0.get(&reporter.node).is_some_and(|(report, _)| {
                    let mut peers = report.crashed.iter();
                    report.reporter == reporter
                        && peers.any(|peer| {
                            (peer.node, peer.epoch) == (subject.node.node, subject.epoch)
                        })
                })
            })
    }
}
