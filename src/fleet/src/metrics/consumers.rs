//! The members and the lag of each consumer group.

use super::labels;
use crate::controller::Controller;
use crate::service::consumer_groups::views;
use data_path::metrics::text::{Kind, Page};
use rest::consumers::ConsumerGroupView;
use scheduler::entity::Cluster;
use state::placement::PlacementReader;

pub(super) fn write(
    page: &mut Page,
    placement: &PlacementReader,
    controller: &Controller,
    clusters: &[Cluster],
) {
    let topics = placement.read(|state| {
        state
            .consumer_groups()
            .map(|group| group.topic.id)
            .collect()
    });
    let extents = controller.core.extents(&topics).unwrap_or_default();
    let all = placement.read(|state| {
        let homes = state.consumer_groups().map(|group| {
            clusters
                .iter()
                .find(|cluster| cluster.id == group.topic.cluster)
        });
        Vec::from_iter(homes.zip(views(
            state,
            state.consumer_groups(),
            &extents,
            &Default::default(),
        )))
    });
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
}
