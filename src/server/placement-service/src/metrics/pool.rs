//! The metrics by which an autoscaler sizes a pool of workers.

use super::labels;
use crate::controller::Controller;
use frontend::metrics::text::{Kind, Page};
use placement_model::entity::{Cluster, Resource};
use placement_model::unlogged::load::{Freshness, Summary};
use state_machine::placement::PlacementReader;

pub(super) fn write(
    page: &mut Page,
    placement: &PlacementReader,
    controller: &Controller,
    clusters: &[Cluster],
) {
    let name = "placement_shards_waiting";
    page.family(
        Kind::Gauge,
        name,
        "Shards of assignment groups that have no owner.",
    );
    for cluster in clusters {
        page.sample(
            name,
            &labels(cluster),
            placement.read(|state| state.ownerless(cluster.id).count()),
        );
    }
    let name = "placement_pool_utilization_ratio";
    let help = "Demand divided by the capacity of all brokers, for slots under the caps and for each measured \
                resource; absent while unknown.";
    page.family(Kind::Gauge, name, help);
    for cluster in clusters {
        let mut totals = Vec::from_iter(
            placement
                .read(|state| scheduler::slots(state, cluster.id))
                .map(|slots| ("slots", slots)),
        );
        if let Some(sample) = controller.core.last_sample(cluster.id) {
            totals.extend(
                Resource::ALL.map(|resource| (resource.name(), total(&sample.summary, resource))),
            );
        }
        for (resource, (used, capacity)) in totals {
            if capacity > 0 {
                let labels = [&labels(cluster)[..], &[("resource", resource)]].concat();
                page.sample(name, &labels, used as f64 / capacity as f64);
            }
        }
    }
}

/// The load and the capacity of the brokers for which both are known.
fn total(summary: &Summary, resource: Resource) -> (u64, u64) {
    let known = summary
        .nodes
        .iter()
        .filter(|usage| usage.reports == Freshness::Fresh && usage.capacity[resource] > 0);
    known.fold((0, 0), |(used, capacity), usage| {
        (
            used.saturating_add(usage.used[resource]),
            capacity.saturating_add(usage.capacity[resource]),
        )
    })
}
