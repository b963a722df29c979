//! The result of `cluster health` as metrics.

use crate::monitoring::history::History;
use frontend::metrics::text::{Kind, Page};
use placement_model::entity::Cluster;
use placement_service::names::full_name;
use state_machine::placement::PlacementReader;
use std::collections::BTreeSet;

/// The problems that have a series while they are absent.
const PROBLEMS: [&str; 23] = [
    "unavailable",
    "under_min_isr",
    "stalled",
    "fencing_frozen",
    "brokers_down",
    "suspect",
    "under_replicated",
    "blocked",
    "address_clash",
    "overloaded",
    "too_hot",
    "load_unknown",
    "failing",
    "broker_warning",
    "brokers_unheard",
    "starting",
    "spread_broken",
    "no_capacity",
    "paused",
    "not_split",
    "group_lost",
    "restarting",
    "avoided",
];

pub(super) fn write(page: &mut Page, placement: &PlacementReader, history: &History) {
    let sampled = history.health();
    let clusters: Vec<Cluster> = placement.read(|state| state.clusters().cloned().collect());
    let all = clusters.iter().map(|cluster| {
        (
            [
                ("kind", cluster.kind.as_str()),
                ("cluster", cluster.name.as_str()),
            ],
            sampled.get(&full_name(cluster)),
        )
    });
    let known = all
        .clone()
        .filter_map(|(labels, health)| Some((labels, health?)));

    let name = "placement_cluster_health_known";
    page.family(
        Kind::Gauge,
        name,
        "1 if the last sample of the cluster's health succeeded.",
    );
    for (labels, health) in all {
        page.sample(name, &labels, u8::from(health.is_some()));
    }
    let name = "placement_cluster_problem";
    page.family(
        Kind::Gauge,
        name,
        "1 while the cluster's health has this problem.",
    );
    for ([kind, cluster], health) in known.clone() {
        let present: BTreeSet<&str> = health.problems.iter().map(String::as_str).collect();
        for problem in present.union(&PROBLEMS.into()) {
            page.sample(
                name,
                &[kind, cluster, ("problem", problem)],
                u8::from(present.contains(problem)),
            );
        }
    }
    let name = "placement_cluster_shards";
    page.family(
        Kind::Gauge,
        name,
        "The cluster's shards, by whether they accept writes.",
    );
    for ([kind, cluster], health) in known {
        for (writable, count) in [
            ("true", health.writable),
            ("false", health.shards - health.writable),
        ] {
            page.sample(name, &[kind, cluster, ("writable", writable)], count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::PROBLEMS;
    use utoipa::PartialSchema;

    #[test]
    fn every_problem_has_a_series_and_a_remedy_in_the_manual() {
        let schema = serde_json::to_value(rest_types::health::Problem::schema()).unwrap();
        let codes = schema["properties"]["code"]["description"]
            .as_str()
            .unwrap();
        assert_eq!(
            codes.split('`').skip(1).step_by(2).collect::<Vec<_>>(),
            PROBLEMS
        );
        let manual = std::fs::read_to_string(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../../docs/guides/monitoring.md"
        ))
        .unwrap();
        for problem in PROBLEMS {
            assert!(manual.contains(&format!("\n| `{problem}` | ")), "{problem}");
        }
    }
}
