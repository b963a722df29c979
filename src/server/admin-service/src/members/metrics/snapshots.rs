//! Metrics of snapshots sent to lagging members and installed on this one.

use consensus::{Counters, SnapshotCounters, Status};
use frontend::metrics::count;
use frontend::metrics::text::{Kind, Page};
use replica::peer::LinkStatus;

/// Writes the outcomes of snapshots and the progress of current transfers.
pub fn snapshots(page: &mut Page, status: &Status, counters: &Counters, links: &[LinkStatus]) {
    type Getter = fn(&SnapshotCounters) -> f64;
    let families: [(&str, &str, Getter); 4] = [
        (
            "placement_snapshots_installed_total",
            "Snapshots that replaced the receiver's log and state.",
            |counters| count(&counters.installed) as f64,
        ),
        (
            "placement_snapshots_failed_total",
            "Snapshots that were not installed: lost in transit, rejected or no longer needed.",
            |counters| count(&counters.failed) as f64,
        ),
        (
            "placement_snapshot_bytes_total",
            "Bytes of the snapshots that were installed.",
            |counters| count(&counters.bytes) as f64,
        ),
        (
            "placement_snapshot_seconds_total",
            "Time spent on installed snapshots: from the first byte for the sender, the installation only for the receiver.",
            |counters| count(&counters.micros) as f64 / 1e6,
        ),
    ];
    for (name, help, value) in families {
        page.family(Kind::Counter, name, help);
        for (direction, counters) in [
            ("sent", &counters.snapshots_sent),
            ("received", &counters.snapshots_received),
        ] {
            page.sample(name, &[("direction", direction)], value(counters));
        }
    }
    let name = "placement_snapshots_in_progress";
    let help = "Snapshots being sent, or being installed here.";
    page.family(Kind::Gauge, name, help);
    page.sample(name, &[("direction", "sent")], status.snapshots_to.len());
    let installing = u8::from(status.installing_snapshot);
    page.sample(name, &[("direction", "received")], installing);
    let name = "placement_snapshot_failures";
    let help = "Consecutive failed snapshots to a member; each increases the backoff, up to 32 election timeouts.";
    page.family(Kind::Gauge, name, help);
    for (peer, failures) in &status.snapshots_failing {
        page.sample(name, &[("peer", &peer.to_string())], *failures);
    }
    transfers(page, links);
}

/// Writes the progress of the snapshots being sent.
fn transfers(page: &mut Page, links: &[LinkStatus]) {
    let sending = || {
        let links = links.iter();
        links.filter_map(|link| Some((link.node_id.to_string(), link.snapshot?)))
    };
    let name = "placement_snapshot_sent_bytes";
    let help = "Bytes sent so far of the snapshot in transit to a member.";
    page.family(Kind::Gauge, name, help);
    for (peer, (sent, _)) in sending() {
        page.sample(name, &[("peer", &peer)], sent);
    }
    let name = "placement_snapshot_size_bytes";
    let help = "Estimated size of the snapshot in transit to a member, in bytes.";
    page.family(Kind::Gauge, name, help);
    for (peer, (_, bytes)) in sending() {
        page.sample(name, &[("peer", &peer)], bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use replica::peer::LinkState;
    use std::sync::atomic::Ordering;

    #[test]
    fn both_ends_of_a_snapshot_are_shown() {
        let counters = Counters::default();
        let sent = &counters.snapshots_sent;
        sent.installed.store(2, Ordering::Relaxed);
        sent.bytes.store(1 << 40, Ordering::Relaxed);
        sent.micros.store(2_500_000, Ordering::Relaxed);
        let received = &counters.snapshots_received;
        received.failed.store(1, Ordering::Relaxed);
        let status = Status {
            snapshots_to: vec![3],
            snapshots_failing: vec![(4, 7)],
            ..Status::default()
        };
        let link = |node_id, snapshot| LinkStatus {
            node_id,
            address: "h:1".to_owned(),
            state: LinkState::Connected,
            dropped: 0,
            snapshot,
        };
        let mut page = Page::default();
        let links = [link(2, None), link(3, Some((5, 10)))];
        snapshots(&mut page, &status, &counters, &links);
        let text = page.finish();
        for line in [
            "placement_snapshots_installed_total{direction=\"sent\"} 2",
            "placement_snapshots_installed_total{direction=\"received\"} 0",
            "placement_snapshots_failed_total{direction=\"received\"} 1",
            "placement_snapshot_bytes_total{direction=\"sent\"} 1099511627776",
            "placement_snapshot_seconds_total{direction=\"sent\"} 2.5",
            "placement_snapshots_in_progress{direction=\"sent\"} 1",
            "placement_snapshots_in_progress{direction=\"received\"} 0",
            "placement_snapshot_sent_bytes{peer=\"3\"} 5",
            "placement_snapshot_size_bytes{peer=\"3\"} 10",
            "placement_snapshot_failures{peer=\"4\"} 7",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in\n{text}");
        }
        assert!(!text.contains("{peer=\"2\"}"), "{text}");
    }
}
