//! Layouts reach the core as the runtime passes them: without the unchanged shards, where that is possible.

use std::collections::BTreeSet;

use placement_client::cluster::Layout;

use crate::ShardId;
use crate::core::replica::Replica;
use crate::core::{Core, key};

fn differs_only_in_shards(old: &Layout, new: &Layout) -> bool {
    (&old.nodes, &old.groups) == (&new.nodes, &new.groups)
        && (&old.settings, &old.configs) == (&new.settings, &new.configs)
}

pub(super) fn apply_difference(core: &mut Core, old: &Layout, new: &Layout) {
    if !differs_only_in_shards(old, new) {
        return core.apply(new);
    }
    let has_changed = |id: &ShardId| {
        old.shards.get(id) != new.shards.get(id) || old.lineages.get(id) != new.lineages.get(id)
    };
    let ids = old.shards.keys().chain(new.shards.keys()).copied();
    let mut changed = Vec::from_iter(ids.filter(has_changed));
    changed.sort_by_key(|id| key(*id));
    changed.dedup();
    let mut excerpt = new.clone();
    excerpt.shards.retain(|id, _| has_changed(id));
    excerpt.lineages.retain(|id, _| has_changed(id));
    core.apply_excerpt(&excerpt, Some(&changed));

    assert_eq!(core.followed, core.leaders());
    let followers = core
        .replicas
        .values()
        .filter_map(Replica::leader)
        .flat_map(|leader| leader.followers());
    let followers = followers.map(|progress| progress.node());
    let live = BTreeSet::from_iter(followers.filter(|node| core.context.peer(*node).is_live));
    assert_eq!(core.context.contacts.followers(), live);
    for (key, replica) in &core.replicas {
        let is_copied = replica.is_assigned() && !replica.assignment.shard.learners.is_empty();
        assert_eq!(core.context.copy_rate.shards.contains(key), is_copied);
    }
}
