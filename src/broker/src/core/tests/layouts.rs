//! Layouts reach the core as the runtime passes them: without the unchanged shards, where that is possible.

use std::collections::BTreeSet;

use placement_client::cluster::{Group, Layout};

use super::center::GROUP;
use super::cleaner::core_of;
use super::world::{SHARDS, World};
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
    core.apply_excerpt(&excerpt, Some(&changed), &[]);

    assert_eq!(core.followed, core.leaders());
    let followers = core
        .replicas
        .values()
        .filter_map(Replica::leader)
        .flat_map(|leader| leader.followers());
    let followers = followers.map(|progress| progress.node());
    let live = BTreeSet::from_iter(followers.filter(|node| core.context.peer(*node).is_live));
    assert_eq!(core.context.contacts.followers(), live);
    for (key, replica) in core.replicas.iter() {
        let is_copied = replica.is_assigned() && !replica.assignment.shard.learners.is_empty();
        assert_eq!(core.context.copy_rate.shards.contains(key), is_copied);
    }
}

#[test]
fn settings_and_names_of_changed_groups_are_taken_without_any_shard() {
    const NEW: u32 = 77;
    let mut world = World::new(0);
    world.begin(2, Some("1h")).unwrap();
    world.run(1_000).unwrap();
    world.change_setting("retention", Some("2h"));
    let mut excerpt = world.center.layout(1);
    excerpt.shards.clear();
    let new = Group {
        id: NEW,
        name: "new".to_owned(),
        shards: 1,
        ..Group::default()
    };
    excerpt.groups.insert(NEW, new);

    let core = core_of(&mut world, 1);
    let version = core.settings_version;
    core.apply_excerpt(&excerpt, Some(&[]), &[GROUP.0, NEW]);
    assert!(core.settings_version > version);
    assert_eq!(core.settings.known_groups.name(NEW), Some("new"));
    for number in 0..SHARDS {
        let replica = &core.replicas[&(GROUP.0, number)];
        let age_ms = replica.log.retention().and_then(|limit| limit.age_ms);
        assert!(replica.is_assigned() && age_ms == Some(7_200_000));
    }

    excerpt.groups.remove(&NEW);
    core.apply_excerpt(&excerpt, Some(&[]), &[NEW]);
    assert_eq!(core.settings.known_groups.name(NEW), None);
}
