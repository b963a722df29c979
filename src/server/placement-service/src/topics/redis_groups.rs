//! Decides which groups of Redis servers their min ISR binds: those that are created, or whose min ISR is set again.
//! [`controller::enforced_min_isr`] lets it take effect.

use controller::enforced_min_isr::{is_redis, reached};
use conventions::labels::{ENFORCED_MIN_ISR, ENFORCES_MIN_ISR};
use placement_model::entity::{
    Broker, BrokerId, BrokerKey, ClusterId, Group, GroupOptions, Liveness, PolicyPatch,
};
use placement_model::{GroupChange, NewGroup, Origin, State};
use std::collections::BTreeSet;

/// Whether a group's shards can be on Redis servers.
fn has_servers(state: &State, cluster: ClusterId, options: &GroupOptions) -> bool {
    let may_host = |broker: &Broker| is_redis(broker) && options.rules.allows(&broker.labels);
    !options.is_assignment() && state.brokers(cluster).any(may_host)
}

/// Binds a new group. Unless its min ISR `is_named`, a pair gets 1, or else the loss of either server would stop it.
pub(crate) fn bind_new(state: &State, group: &mut NewGroup, is_named: bool) {
    let is_recovered = matches!(group.origin, Origin::Recovered(_));
    if is_recovered || !has_servers(state, group.cluster, &group.options) {
        return;
    }
    if group.policy.replicas == 2 && !is_named {
        group.policy.min_isr = 1;
    }
    let settings = &mut group.settings;
    settings.insert(ENFORCED_MIN_ISR.to_owned(), 1.to_string());
}

/// Binds a group if the `patch` behind a `change` sets its min ISR.
pub(crate) fn bind_again(state: &State, change: &mut GroupChange, patch: Option<&PolicyPatch>) {
    let Some((group, patch)) = state.group(change.group).zip(patch) else {
        return;
    };
    let Some(min_isr) = patch.min_isr else { return };
    // A client of the gRPC API repeats the whole policy to change any part of it.
    let is_repeated = min_isr == group.policy.min_isr
        && [patch.replicas, patch.priority].iter().all(Option::is_some)
        && patch.applied_to(&group.policy) != group.policy;
    if !is_repeated && has_servers(state, group.cluster, &group.options) {
        let value = reached(group).unwrap_or(1).min(min_isr).to_string();
        let setting = change.settings.entry(ENFORCED_MIN_ISR.to_owned());
        setting.or_insert(Some(value));
    }
}

/// The Redis servers that have a replica of a group.
fn servers<'a>(state: &'a State, group: &Group) -> impl Iterator<Item = &'a Broker> {
    let shards = state.shards(group.id).iter();
    let nodes = BTreeSet::from_iter(shards.flat_map(|shard| shard.replicas()));
    let cluster = group.cluster;
    let brokers = nodes
        .into_iter()
        .filter_map(move |node| state.broker(BrokerKey { cluster, node }));
    brokers.filter(|broker| is_redis(broker))
}

/// Names the groups whose servers take writes below their min ISR.
pub(crate) fn unbound(state: &State, cluster: ClusterId) -> Vec<String> {
    if !state.brokers(cluster).any(is_redis) {
        return Vec::new();
    }
    let groups = state.groups_by_name(cluster, "");
    let notes = groups
        .filter(|group| group.policy.min_isr > 1)
        .filter_map(|group| {
            let (name, min_isr) = (&group.name, group.policy.min_isr);
            servers(state, group).next()?;
            let remedy = if reached(group).is_none() {
                let wanted = if group.policy.replicas == 2 {
                    1
                } else {
                    min_isr
                };
                format!("run {}", setting_min_isr(name, wanted.into()))
            } else {
                let server =
                    servers(state, group).find(|server| !server.has_label(ENFORCES_MIN_ISR))?;
                format!(
                    "upgrade the agent of broker {}, and allow it CONFIG SET",
                    server.id
                )
            };
            Some(format!(
                "the Redis servers of group {name} take writes below its min ISR of \
             {min_isr}: {remedy}"
            ))
        });
    notes.collect()
}

fn setting_min_isr(group: &str, min_isr: usize) -> String {
    conventions::remedy::command("group update", &[group], &format!("--min-isr {min_isr}"))
}

/// What to do if a forced removal leaves a shard with too few servers to take writes.
pub(crate) fn removal_caveat(state: &State, cluster: ClusterId, node: BrokerId) -> Option<String> {
    let is_removed = |node| {
        let broker = state.broker(BrokerKey { cluster, node });
        broker.is_none_or(|broker| broker.liveness == Liveness::Removed)
    };
    let mut groups = state
        .groups_by_name(cluster, "")
        .filter(|_| is_removed(node));
    groups.find_map(|group| {
        let min_isr = reached(group)?.min(group.policy.min_isr);
        let shards = state
            .shards(group.id)
            .iter()
            .filter(|shard| shard.slot(node).is_some());
        let left = shards.map(|shard| shard.replicas().filter(|node| !is_removed(*node)).count());
        let left = left
            .min()
            .filter(|left| (1..min_isr.into()).contains(left))?;
        Some(format!(
            "group {name} refuses writes until {min_isr} replicas are in sync: start another \
             agent, or run {}",
            setting_min_isr(&group.name, left),
            name = group.name
        ))
    })
}
