//! Metrics of load balancing, watermarks and rules.

use super::labels;
use crate::controller::Controller;
use frontend::metrics::count;
use frontend::metrics::text::{Kind, Page};
use placement_model::entity::{BrokerKey, Cluster, Resource, Watermark};
use placement_model::unlogged::load::{Freshness, Summary};
use state_machine::placement::PlacementReader;

/// A gauge that is derived from a cluster's load.
struct Gauge {
    name: &'static str,
    help: &'static str,
    value: fn(&Summary) -> f64,
}

const GAUGES: [Gauge; 4] = [
    Gauge {
        name: "placement_load_peak_ratio",
        help: "Highest utilization of any resource on any broker; reported by the leader.",
        value: |summary| ratio(summary.peak_permille),
    },
    Gauge {
        name: "placement_load_lower_bound_ratio",
        help: "A highest utilization that no placement can beat, or 0 without fresh reports; reported by the leader.",
        value: |summary| ratio(summary.lower_bound_permille),
    },
    Gauge {
        name: "placement_shards_too_hot",
        help: "Shards that exceed the capacity of every broker that may hold them; reported by the leader.",
        value: |summary| summary.too_hot as f64,
    },
    Gauge {
        name: "placement_brokers_without_load",
        help: "Serving brokers without fresh load reports, in clusters with load reports; reported by the leader.",
        value: |summary| {
            let nodes = summary.nodes.iter();
            nodes.filter(|it| it.reports != Freshness::Fresh).count() as f64
        },
    },
];

pub(super) fn write(
    page: &mut Page,
    placement: &PlacementReader,
    controller: &Controller,
    clusters: &[Cluster],
) {
    let samples = clusters
        .iter()
        .filter_map(|it| Some((it, controller.core.last_sample(it.id)?)));
    let samples: Vec<_> = samples.collect();
    for Gauge { name, help, value } in GAUGES {
        page.family(Kind::Gauge, name, help);
        for (cluster, sample) in &samples {
            page.sample(name, &labels(cluster), value(&sample.summary));
        }
    }
    let name = "placement_broker_utilization_ratio";
    let help = "Load of a broker divided by its capacity, by resource; reported by the leader.";
    page.family(Kind::Gauge, name, help);
    for (cluster, sample) in &samples {
        for usage in &sample.summary.nodes {
            let (node, permille) = (
                usage.node.to_string(),
                scheduler::load::usage_permille(usage),
            );
            for resource in Resource::ALL
                .into_iter()
                .filter(|it| usage.capacity[*it] > 0)
            {
                let own = [("node", node.as_str()), ("resource", resource.name())];
                page.sample(
                    name,
                    &[labels(cluster), own].concat(),
                    ratio(permille[resource]),
                );
            }
        }
    }
    replicated(page, placement, clusters);
    let name = "placement_load_reports_total";
    let help = "Load reports accepted; counted on the leader.";
    page.counter(name, help, count(&controller.counters.load_reports));
    let name = "placement_load_reports_rejected_total";
    let help =
        "Load reports rejected as implausible or from a replaced broker; counted on the leader.";
    page.counter(
        name,
        help,
        count(&controller.counters.load_reports_rejected),
    );
}

/// The gauges that every member can derive from the placement state.
fn replicated(page: &mut Page, placement: &PlacementReader, clusters: &[Cluster]) {
    let name = "placement_brokers_above_watermark";
    page.family(
        Kind::Gauge,
        name,
        "Brokers by the highest disk watermark that they are above.",
    );
    for cluster in clusters {
        for watermark in [Watermark::Low, Watermark::High] {
            let above = placement.read(|state| {
                let key = |node| BrokerKey {
                    cluster: cluster.id,
                    node,
                };
                let nodes = state.brokers(cluster.id);
                nodes
                    .filter(|it| state.watermark(key(it.id)) == watermark)
                    .count()
            });
            let labels = [&labels(cluster)[..], &[("watermark", watermark.name())]].concat();
            page.sample(name, &labels, above);
        }
    }
    let name = "placement_rule_violations";
    page.family(
        Kind::Gauge,
        name,
        "Shards that violate the rules of their group.",
    );
    for cluster in clusters {
        let violations = placement.read(|state| scheduler::rule_violations(state, cluster.id));
        page.sample(name, &labels(cluster), violations);
    }
}

fn ratio(permille: u64) -> f64 {
    permille as f64 / 1_000.0
}
