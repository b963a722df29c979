//! Finds the shards that violate their group's rules.

use placement_model::entity::*;
use placement_model::{State, Violation};

/// Most shards that one call examines, because it blocks the apply thread. Successive calls cover the rest.
const SCAN_MAX: usize = 4_096;

/// The number of shards in a cluster that violate the rules of their group.
pub fn rule_violations(state: &State, cluster: ClusterId) -> usize {
    let violations = state.groups_with_options(cluster).flat_map(|(group, _)| {
        let shards = state.shards(group.id).iter();
        shards.filter_map(|shard| state.violation(group, shard))
    });
    violations.count()
}

/// Whether it repairs a [`Violation::Leader`] if a broker that passes the filters takes over.
pub(crate) fn repairs_leader(state: &State, group: &Group, shard: &Shard, to: BrokerId) -> bool {
    let options = state.options(group.id);
    let cluster = group.cluster;
    let labels = |node| {
        state
            .broker(BrokerKey { cluster, node })
            .map(|broker| &broker.labels)
    };
    let leader = shard.leader.and_then(|leader| labels(leader.node));
    leader.is_some_and(|labels| !options.rules.allows(labels))
        || labels(to).is_some_and(|labels| options.rules.prefers(labels))
}

/// The violations among at most [`SCAN_MAX`] shards of a cluster. Each `turn` selects the next shards.
pub(super) fn some_violations(
    state: &State,
    cluster: ClusterId,
    turn: usize,
) -> Vec<(ShardId, Violation)> {
    let groups = state.groups_with_options(cluster);
    let groups = groups.filter(|(_, options)| options.rules != Rules::default());
    let groups: Vec<&Group> = groups.map(|(group, _)| group).collect();
    let total: usize = groups.iter().map(|it| state.shards(it.id).len()).sum();
    let mut skipped = turn % total.div_ceil(SCAN_MAX).max(1) * SCAN_MAX;
    let shards = groups.into_iter().flat_map(|group| {
        let shards = state.shards(group.id);
        let first = skipped.min(shards.len());
        skipped -= first;
        let numbered = state.numbered_after(group.id, first);
        numbered.map(move |(number, shard)| (group, number, shard))
    });
    let violations = shards.take(SCAN_MAX).filter_map(|(group, number, shard)| {
        let id = ShardId {
            group: group.id,
            number,
        };
        Some((id, state.violation(group, shard)?))
    });
    violations.collect()
}
