//! Keeps the shards of a new assignment group from starting while those of a deleted group of that name may still run.
//!
//! A deletion leaves no handover behind. So the new group is created with a rule that no broker meets, which names the
//! revision of the deletion. The controller removes the rule once every broker has acted on that revision or is fenced.

use placement_model::entity::{BrokerId, BrokerKey, ClusterId, Group, Liveness, Rules};
use placement_model::{Command, GroupChange, State};
use std::collections::BTreeSet;

/// The start of that rule, before the revision.
const RULE: &str = "placement.stopped_before=";

/// Adds the rule for a deletion at `revision`.
pub fn hold(rules: &mut Rules, revision: u64) {
    rules.require.retain(|rule| !rule.starts_with(RULE));
    rules.require.push(format!("{RULE}{revision}"));
}

/// The revision of the deletion for which a group waits, if it does.
pub fn awaited_deletion(group: &Group) -> Option<u64> {
    let mut rules = group.options.rules.require.iter();
    rules.find_map(|rule| rule.strip_prefix(RULE)?.parse().ok())
}

/// The brokers that may still run the shards of a group that was deleted at `revision`. A broker reports a revision as
/// applied only once it has stopped what that revision took from it.
pub fn may_still_run(
    state: &State,
    cluster: ClusterId,
    revision: u64,
    applied_revision: impl Fn(BrokerKey) -> u64,
) -> Vec<BrokerId> {
    let running = state.brokers(cluster).filter(|broker| {
        let node = broker.id;
        broker.liveness == Liveness::Serving
            && broker.epoch < revision
            && applied_revision(BrokerKey { cluster, node }) < revision
    });
    running.map(|broker| broker.id).collect()
}

/// The commands that remove the rules whose wait is over.
pub(super) fn decide(state: &State, applied_revision: impl Fn(BrokerKey) -> u64) -> Vec<Command> {
    let waiting = BTreeSet::from_iter(state.leaderless().map(|id| id.group));
    let due = waiting.into_iter().filter_map(|id| {
        let group = state.group(id)?;
        let revision = awaited_deletion(group)?;
        may_still_run(state, group.cluster, revision, &applied_revision)
            .is_empty()
            .then(|| {
                let mut rules = group.options.rules.clone();
                rules.require.retain(|rule| !rule.starts_with(RULE));
                Command::UpdateGroup(GroupChange::of_rules(id, rules))
            })
    });
    due.collect()
}
