//! Metrics of membership, replication progress and peer connections.

pub(crate) mod snapshots;

use super::{ProgressView, ReplicationState};
use frontend::metrics::text::{Kind, Page};
use replica::peer::{LinkState, LinkStatus};
use std::collections::BTreeMap;

/// Each replication state with its label.
const STATES: [(ReplicationState, &str); 3] = [
    (ReplicationState::Probe, "probe"),
    (ReplicationState::Replicate, "replicate"),
    (ReplicationState::Snapshot, "snapshot"),
];

/// Writes the member counts.
pub fn members(page: &mut Page, voters: usize, learners: usize, change_pending: bool) {
    let name = "placement_members";
    page.family(Kind::Gauge, name, "Members by Raft role.");
    page.sample(name, &[("role", "voter")], voters);
    page.sample(name, &[("role", "learner")], learners);
    let name = "placement_membership_change_pending";
    let help = "Whether a joint membership change is in progress.";
    page.gauge(name, help, u8::from(change_pending));
}

/// Writes the replication progress of the other members; only the leader has samples.
pub fn peers(page: &mut Page, peers: &BTreeMap<u64, ProgressView>) {
    let peers: Vec<(String, &ProgressView)> = peers
        .iter()
        .map(|(id, progress)| (id.to_string(), progress))
        .collect();
    let name = "placement_peer_lag_entries";
    let help = "Log entries by which a member lags; reported by the leader.";
    page.family(Kind::Gauge, name, help);
    for (id, progress) in &peers {
        page.sample(name, &[("peer", id)], progress.lag_entries);
    }
    let name = "placement_peer_silent_seconds";
    let help = "Seconds since a member's last message; reported by the leader.";
    page.family(Kind::Gauge, name, help);
    for (id, progress) in &peers {
        if let Some(ms) = progress.last_contact_ms {
            page.sample(name, &[("peer", id)], ms as f64 / 1000.0);
        }
    }
    let name = "placement_peer_state";
    let help = "1 for a member's current replication state; reported by the leader.";
    page.family(Kind::Gauge, name, help);
    for (id, progress) in &peers {
        for (state, label) in STATES {
            let value = u8::from(progress.state == state);
            page.sample(name, &[("peer", id), ("state", label)], value);
        }
    }
}

/// Writes the state of the peer connections.
pub fn links(page: &mut Page, links: &[LinkStatus]) {
    let name = "placement_peer_link_up";
    let help = "Whether this member is connected to a peer.";
    page.family(Kind::Gauge, name, help);
    for link in links {
        let up = u8::from(link.state == LinkState::Connected);
        page.sample(name, &[("peer", &link.node_id.to_string())], up);
    }
    let name = "placement_peer_messages_dropped_total";
    let help = "Messages to a member that were dropped: no connection, or a full queue.";
    page.family(Kind::Counter, name, help);
    for link in links {
        page.sample(name, &[("peer", &link.node_id.to_string())], link.dropped);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress(state: ReplicationState, last_contact_ms: Option<u64>) -> ProgressView {
        ProgressView {
            matched: 93,
            lag_entries: 7,
            last_contact_ms,
            state: state.into(),
            snapshot: None,
        }
    }

    #[test]
    fn the_leader_shows_every_other_member() {
        let mut page = Page::default();
        members(&mut page, 2, 1, true);
        let others = BTreeMap::from([
            (2, progress(ReplicationState::Replicate, Some(300))),
            (3, progress(ReplicationState::Snapshot, None)),
        ]);
        peers(&mut page, &others);
        let text = page.finish();
        for line in [
            "placement_members{role=\"voter\"} 2",
            "placement_members{role=\"learner\"} 1",
            "placement_membership_change_pending 1",
            "placement_peer_lag_entries{peer=\"2\"} 7",
            "placement_peer_silent_seconds{peer=\"2\"} 0.3",
            "placement_peer_state{peer=\"2\",state=\"replicate\"} 1",
            "placement_peer_state{peer=\"2\",state=\"snapshot\"} 0",
            "placement_peer_state{peer=\"3\",state=\"snapshot\"} 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in\n{text}");
        }
        let no_contact = "placement_peer_silent_seconds{peer=\"3\"}";
        assert!(!text.contains(no_contact), "{text}");
    }

    #[test]
    fn links_report_state_and_dropped_messages() {
        let link = |node_id, state, dropped| LinkStatus {
            node_id,
            address: "h:1".to_owned(),
            state,
            dropped,
            snapshot: None,
        };
        let mut page = Page::default();
        let shown = [
            link(2, LinkState::Connected, 0),
            link(3, LinkState::Failed("refused".to_owned()), 7),
            link(4, LinkState::Connecting, 0),
        ];
        links(&mut page, &shown);
        let text = page.finish();
        for line in [
            "placement_peer_link_up{peer=\"2\"} 1",
            "placement_peer_link_up{peer=\"3\"} 0",
            "placement_peer_link_up{peer=\"4\"} 0",
            "placement_peer_messages_dropped_total{peer=\"3\"} 7",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in\n{text}");
        }
    }

    #[test]
    fn follower_reports_no_peers() {
        let mut page = Page::default();
        peers(&mut page, &BTreeMap::new());
        let text = page.finish();
        assert!(!text.contains("{peer="), "{text}");
    }
}
