//! Placement metrics.

use super::controller::Brokers;
use super::service::expired::ExpiredLeases;
use crate::metrics::count;
use crate::metrics::text::{Kind, Page};
use scheduler::entity::{Cluster, NodeState};
use state::placement::{PlacementReader, Scan, count_shards};

const STATES: [(NodeState, &str); 5] = [
    (NodeState::Registered, "registered"),
    (NodeState::Serving, "serving"),
    (NodeState::Draining, "draining"),
    (NodeState::Fenced, "fenced"),
    (NodeState::Removed, "removed"),
];

/// Writes the broker counts of each cluster, shard availability and the controller's counters.
pub fn brokers(page: &mut Page, published: &PlacementReader, brokers: &Brokers) {
    let clusters = published.read(|state| {
        let clusters = state.clusters().map(|cluster| {
            let nodes: Vec<_> = state.nodes(cluster.id).map(|node| node.state()).collect();
            let counts = STATES
                .map(|(state, name)| (name, nodes.iter().filter(|found| **found == state).count()));
            (cluster.clone(), counts)
        });
        clusters.collect::<Vec<_>>()
    });
    let frozen = brokers.frozen();
    page.family(
        Kind::Gauge,
        "placement_brokers",
        "Brokers, by cluster and state.",
    );
    for (cluster, counts) in &clusters {
        for (state, count) in counts {
            let labels = [&labels(cluster)[..], &[("state", *state)]].concat();
            page.sample("placement_brokers", &labels, count);
        }
    }
    let name = "placement_brokers_frozen";
    let help = "Unresponsive brokers that are not fenced because too many were fenced recently; reported by the leader.";
    page.family(Kind::Gauge, name, help);
    for (cluster, _) in &clusters {
        let count = frozen.get(&cluster.id).copied().unwrap_or_default();
        page.sample(name, &labels(cluster), count);
    }
    let clusters: Vec<_> = clusters.into_iter().map(|(cluster, _)| cluster).collect();
    availability(page, published, brokers, &clusters);
    counters(page, published, brokers);
}

/// Only the leader counts leases that have expired and are not fenced.
fn availability(
    page: &mut Page,
    published: &PlacementReader,
    brokers: &Brokers,
    clusters: &[Cluster],
) {
    let name = "placement_brokers_unresponsive";
    let help =
        "Brokers whose lease has expired and that are not fenced yet; reported by the leader.";
    page.family(Kind::Gauge, name, help);
    let (mut unavailable, mut under_min_isr, mut stalled, mut under_replicated) = (0, 0, 0, 0);
    for cluster in clusters {
        let expired = brokers.lapses(cluster.id).unwrap_or_default();
        page.sample(name, &labels(cluster), expired.len());
        let down = published.read(|state| ExpiredLeases::new(cluster.id, expired).down(state));
        let counts = count_shards(published, Scan::new(cluster.id, None, None), &down);
        unavailable += counts.unavailable;
        under_min_isr += counts.under_min_isr;
        stalled += counts.stalled;
        under_replicated += counts.under_replicated;
    }
    let ailing = published.read(|state| state.unhealthy_shards().len()) as u64;
    let help = "Shards that differ from their policy (ailing), and among them those that accept no writes, by cause.";
    page.family(Kind::Gauge, "placement_shards", help);
    for (state, count) in [
        ("ailing", ailing.max(under_replicated)),
        ("unavailable", unavailable),
        ("under_min_isr", under_min_isr),
        ("stalled", stalled),
    ] {
        page.sample("placement_shards", &[("state", state)], count);
    }
}

fn counters(page: &mut Page, published: &PlacementReader, brokers: &Brokers) {
    page.value(
        Kind::Gauge,
        "placement_revision",
        "Latest revision of the placement state.",
        published.revision(),
    );
    let counters = &brokers.counters;
    let counted = [
        (
            "placement_heartbeats_total",
            "Broker heartbeats handled; counted on the leader.",
            &counters.heartbeats,
        ),
        (
            "placement_fenced_total",
            "Brokers fenced for missed heartbeats; counted on the leader.",
            &counters.fenced,
        ),
        (
            "placement_steps_total",
            "Commands issued by the placement controller; counted on the leader.",
            &counters.commands,
        ),
        (
            "placement_looks_total",
            "Reconcile passes of the placement controller.",
            &counters.passes,
        ),
    ];
    for (name, help, counter) in counted {
        page.value(Kind::Counter, name, help, count(counter));
    }
    page.value(
        Kind::Counter,
        "placement_look_seconds_total",
        "Time spent in reconcile passes, during which no placement command can be applied.",
        count(&counters.pass_micros) as f64 / 1e6,
    );
}

fn labels(cluster: &Cluster) -> [(&str, &str); 2] {
    [("kind", &cluster.kind), ("cluster", &cluster.name)]
}
