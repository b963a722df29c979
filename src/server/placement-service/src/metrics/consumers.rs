//! The members, the lag and the warnings of each consumer group.

use super::labels;
use crate::consumers::groups::views::{Observed, views};
use crate::controller::Controller;
use controller::Host;
use frontend::metrics::text::{Kind, Page};
use placement_model::entity::Cluster;
use rest_types::consumers::ConsumerGroupView;
use state_machine::placement::PlacementReader;

pub(super) fn write(
    page: &mut Page,
    placement: &PlacementReader,
    controller: &Controller,
    clusters: &[Cluster],
    shows_names: &dyn Fn(&Cluster) -> bool,
) {
    let (topics, groups): (_, Vec<_>) = placement.read(|state| {
        state
            .consumer_groups()
            .map(|group| (group.topic.id, group.id))
            .unzip()
    });
    let core = &controller.core;
    let extents = core.extents(&topics).unwrap_or_default();
    let observed = Observed {
        activity: core.consumer_activity(&groups).unwrap_or_default(),
        lag_statuses: core.lag_statuses(&groups).unwrap_or_default(),
        setbacks: core.setbacks(&groups).unwrap_or_default(),
        log_time: core.host.log_time_ms(),
    };
    let mut all = placement.read(|state| {
        let homes = state.consumer_groups().map(|group| {
            clusters
                .iter()
                .find(|cluster| cluster.id == group.topic.cluster)
        });
        Vec::from_iter(homes.zip(views(state, state.consumer_groups(), &extents, &observed)))
    });
    for (cluster, view) in &mut all {
        if !cluster.is_some_and(shows_names) {
            (view.group, view.name) = ("(hidden)".to_owned(), format!("#{}", view.id.0));
        }
    }
    let mut gauge = |name, help, value: fn(&ConsumerGroupView) -> Option<u64>| {
        page.family(Kind::Gauge, name, help);
        for (cluster, view) in &all {
            if let Some((cluster, value)) = cluster.zip(value(view)) {
                let own = [("group", view.group.as_str()), ("consumer", &view.name)];
                page.sample(name, &[&labels(cluster)[..], &own].concat(), value);
            }
        }
    };
    gauge(
        "placement_consumer_members",
        "Members of a consumer group.",
        |view| Some(view.members.len() as u64),
    );
    gauge(
        "placement_consumer_lag_records",
        "Records that a consumer group has yet to read; reported by the leader, and absent while unknown.",
        |view| view.lag,
    );
    let name = "placement_consumer_warning";
    let help = "1 if a consumer group has the warning in the label, 0 if it has none; reported by the leader.";
    page.family(Kind::Gauge, name, help);
    for (cluster, view) in &all {
        let Some(cluster) = cluster.filter(|_| observed.lag_statuses.contains_key(&view.id)) else {
            continue;
        };
        let warnings = view.warnings.iter().filter_map(|warning| warning.known());
        let samples = warnings.map(|warning| (warning.name(), 1_u64));
        for (warning, value) in samples.chain(view.warnings.is_empty().then_some(("none", 0))) {
            let own = [
                ("group", view.group.as_str()),
                ("consumer", &view.name),
                ("warning", warning),
            ];
            page.sample(name, &[&labels(cluster)[..], &own].concat(), value);
        }
    }
}
