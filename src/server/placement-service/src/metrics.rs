//! Placement metrics.

mod consumers;
mod load;
mod pool;

use super::controller::Controller;
use crate::shards::counts::count_shards;
use crate::unresponsive::UnresponsiveBrokers;
use controller::Host;
use frontend::metrics::count;
use frontend::metrics::text::{Kind, Page};
use placement_model::entity::{BrokerLifecycle, Cluster, Symptom};
use state_machine::placement::{PlacementReader, Scan};

const STATES: [(BrokerLifecycle, &str); 5] = [
    (BrokerLifecycle::Registered, "registered"),
    (BrokerLifecycle::Serving, "serving"),
    (BrokerLifecycle::Draining, "draining"),
    (BrokerLifecycle::Fenced, "fenced"),
    (BrokerLifecycle::Removed, "removed"),
];

const SYMPTOMS: [(Symptom, &str); 6] = [
    (Symptom::Slow, "slow"),
    (Symptom::Failing, "failing"),
    (Symptom::Flapping, "flapping"),
    (Symptom::Isolated, "isolated"),
    (Symptom::Lagging, "lagging"),
    (Symptom::Unreachable, "unreachable"),
];

/// Writes the broker counts of each cluster, shard availability and the controller's counters. `shows_names` says
/// whether the page may name a cluster's topics and consumer groups.
pub fn brokers(
    page: &mut Page,
    placement: &PlacementReader,
    controller: &Controller,
    shows_names: &dyn Fn(&Cluster) -> bool,
) {
    let clusters = placement.read(|state| {
        let clusters = state.clusters().map(|cluster| {
            let nodes: Vec<_> = state.brokers(cluster.id).map(|node| node.state()).collect();
            let counts = STATES
                .map(|(state, name)| (name, nodes.iter().filter(|found| **found == state).count()));
            (cluster.clone(), counts)
        });
        clusters.collect::<Vec<_>>()
    });
    let name = "placement_brokers";
    let help = "Brokers, by cluster and state.";
    page.family(Kind::Gauge, name, help);
    for (cluster, counts) in &clusters {
        for (state, count) in counts {
            let labels = [&labels(cluster)[..], &[("state", *state)]].concat();
            page.sample(name, &labels, count);
        }
    }
    let clusters: Vec<_> = clusters.into_iter().map(|(cluster, _)| cluster).collect();
    troubled(page, placement, controller, &clusters);
    availability(page, placement, controller, &clusters);
    load::write(page, placement, controller, &clusters);
    consumers::write(page, placement, controller, &clusters, shows_names);
    pool::write(page, placement, controller, &clusters);
    counters(page, placement, controller);
}

fn troubled(
    page: &mut Page,
    placement: &PlacementReader,
    controller: &Controller,
    clusters: &[Cluster],
) {
    let core = &controller.core;
    let name = "placement_brokers_frozen";
    let help = "Fenced brokers whose repair is delayed because many were fenced at once; reported by the leader.";
    page.family(Kind::Gauge, name, help);
    for cluster in clusters {
        let frozen = placement.read(|state| {
            scheduler::frozen_brokers(
                core.settings.freeze,
                state,
                cluster.id,
                core.host.log_time_ms(),
            )
        });
        page.sample(
            name,
            &labels(cluster),
            core.term().map_or(0, |_| frozen.len()),
        );
    }
    let name = "placement_brokers_suspect";
    page.family(
        Kind::Gauge,
        name,
        "Serving brokers that are suspect, by symptom.",
    );
    for cluster in clusters {
        for (symptom, label) in SYMPTOMS {
            let count = placement.read(|state| {
                scheduler::suspects(state, cluster.id)
                    .filter(|(_, suspicion)| suspicion.symptom == symptom)
                    .count()
            });
            page.sample(
                name,
                &[&labels(cluster)[..], &[("symptom", label)]].concat(),
                count,
            );
        }
    }
}

/// Writes the gauges of unresponsive brokers and unhealthy shards. Only the leader counts leases that have expired and
/// are not fenced.
fn availability(
    page: &mut Page,
    placement: &PlacementReader,
    controller: &Controller,
    clusters: &[Cluster],
) {
    let name = "placement_brokers_unresponsive";
    let help = "Brokers that have crashed or lost their lease, and are not fenced yet; reported by the leader.";
    page.family(Kind::Gauge, name, help);
    let (mut unavailable, mut under_min_isr, mut stalled, mut under_replicated) = (0, 0, 0, 0);
    for cluster in clusters {
        let unresponsive = controller
            .core
            .unresponsive_brokers(cluster.id)
            .unwrap_or_default();
        page.sample(name, &labels(cluster), unresponsive.len());
        let unresponsive = UnresponsiveBrokers::new(controller, cluster.id, unresponsive);
        let down = placement.read(|state| unresponsive.down(state));
        let readiness = controller.core.readiness(cluster.id).unwrap_or_default();
        let down = down.with(controller::health::unready_shards(&readiness));
        if placement.read(|state| down.proves_all_healthy(state, cluster.id)) {
            continue;
        }
        let counts = count_shards(placement, Scan::new(cluster.id, None, None), &down);
        unavailable += counts.unavailable;
        under_min_isr += counts.under_min_isr;
        stalled += counts.stalled;
        under_replicated += counts.under_replicated;
    }
    let unhealthy = placement.read(|state| state.unhealthy_shards().len()) as u64;
    let help = "Shards that differ from their policy (ailing), and among them those that accept no writes, by cause.";
    page.family(Kind::Gauge, "placement_shards", help);
    for (state, count) in [
        ("ailing", unhealthy.max(under_replicated)),
        ("unavailable", unavailable),
        ("under_min_isr", under_min_isr),
        ("stalled", stalled),
    ] {
        page.sample("placement_shards", &[("state", state)], count);
    }
}

fn counters(page: &mut Page, placement: &PlacementReader, controller: &Controller) {
    let name = "placement_revision";
    let help = "Latest revision of the placement state.";
    page.gauge(name, help, placement.revision());
    let counters = &controller.counters;
    let name = "placement_heartbeats_total";
    let help = "Broker heartbeats handled; counted on the leader.";
    page.counter(name, help, count(&counters.heartbeats));
    let name = "placement_fenced_total";
    let help = "Brokers fenced for missed heartbeats; counted on the leader.";
    page.counter(name, help, count(&counters.fenced));
    let name = "placement_false_signs_total";
    let help = "Brokers taken for crashed or silent that returned without a restart; counted on the leader.";
    page.counter(name, help, count(&counters.false_signs));
    let name = "placement_steps_total";
    let help = "Commands issued by the placement controller; counted on the leader.";
    page.counter(name, help, count(&counters.commands));
    let name = "placement_looks_total";
    let help = "Reconcile passes of the placement controller.";
    page.counter(name, help, count(&counters.passes));
    let name = "placement_look_seconds_total";
    let help = "Time spent in reconcile passes, during which no placement command can be applied.";
    page.counter(name, help, count(&counters.pass_micros) as f64 / 1e6);
}

fn labels(cluster: &Cluster) -> [(&str, &str); 2] {
    [("kind", &cluster.kind), ("cluster", &cluster.name)]
}
