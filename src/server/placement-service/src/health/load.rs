//! Finds overloaded brokers, shards that are too hot, and missing load reports.

use super::problems::{listed, warning};
use crate::names::shard_name;
use placement_model::State;
use placement_model::entity::{ClusterId, Resource};
use placement_model::unlogged::load::{Freshness, Summary};
use rest_types::health::Problem;

/// `summary` is the last sample of the cluster's load, if there is one.
pub(crate) fn problems(
    state: &State,
    cluster: ClusterId,
    summary: Option<&Summary>,
) -> Vec<Problem> {
    let by_load = state.is_balanced_by_load(cluster);
    let Some(summary) = summary else {
        let message = "the center's leader has no load reports yet".to_owned();
        return Vec::from_iter(
            by_load.then(|| warning("load_unknown", message, "wait for the next reports")),
        );
    };
    let reporting = || {
        summary
            .nodes
            .iter()
            .filter(|it| it.reports == Freshness::Fresh)
    };
    let settings = state.load_settings(cluster);
    let overloaded = |of_memory: bool| {
        let findings = reporting().filter_map(|usage| {
            let (resource, percent) = scheduler::load::overload(usage, &settings)?;
            let finding = format!(
                "broker {} is at {percent} % of its capacity for {}",
                usage.node,
                resource.name()
            );
            (of_memory == (resource == Resource::Memory)).then_some(finding)
        });
        listed(findings.collect())
    };
    let too_hot = (summary.too_hot > 0).then(|| {
        let hottest = summary.hottest.iter().find(|it| it.too_hot);
        let such_as = hottest.map(|it| format!(", such as {}", shard_name(state, it.shard)));
        let (count, such_as) = (summary.too_hot, such_as.unwrap_or_default());
        format!("shards that exceed the capacity of every broker: {count}{such_as}")
    });
    // A cluster in which no broker reports is simply balanced by counts.
    let expects_reports =
        by_load || state.load_settings(cluster).enabled && reporting().next().is_some();
    let left_out = scheduler::load::left_out(summary)
        .into_iter()
        .filter(|(it, _)| it.reports != Freshness::WarmingUp);
    let effect = match summary.waiting {
        Some(_) => "load is not balanced",
        None => "left out of load balancing",
    };
    let unknown = listed(left_out.map(|(_, why)| why).collect()).filter(|_| expects_reports);
    let unknown = unknown.map(|why| format!("{effect}: {why}"));
    let found = [
        (
            "overloaded",
            overloaded(false),
            "`placement-ctl load show` shows what placement can achieve; add brokers, or throttle the clients",
        ),
        (
            "overloaded",
            overloaded(true),
            "shards move away if other brokers have room; otherwise free memory on the broker, or add brokers",
        ),
        (
            "too_hot",
            too_hot,
            "throttle the clients, spread the keys over more shards, or add a larger broker",
        ),
        (
            "load_unknown",
            unknown,
            "check the broker's log for rejected load reports, and its configured capacities",
        ),
    ];
    let found = found.into_iter();
    (found.filter_map(|(code, message, remedy)| Some(warning(code, message?, remedy)))).collect()
}
