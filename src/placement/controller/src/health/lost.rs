//! Finds the groups that a restore of the center has lost, from the brokers that still have their data.
//!
//! A broker reports the last shard of each group that it has known and that its layout lacks. Only the center can tell
//! a lost group from a deleted one.

use super::Evidence;
use crate::{Core, Host, NotLeader};
use conventions::detail::{Detail, LostGroup};
use placement_model::entity::*;
use placement_model::unlogged::health::{Readiness, ShardState, Unready};
use std::collections::BTreeMap;

/// The reports of lost shards, which count as ready because no replica of a known shard is at fault.
pub(super) fn lost_shards(evidence: Evidence<'_>) -> impl Iterator<Item = Unready> {
    let Evidence { state, cluster, .. } = evidence;
    let is_lost = move |id: ShardId| {
        state.restored_at(cluster) > 0
            && !state.was_deleted(cluster, id.group)
            && state.shard(id).is_none()
            && state
                .group(id.group)
                .is_none_or(|group| !group.options.is_elastic)
    };
    let reported = evidence
        .reporters()
        .flat_map(|(node, reported)| reported.lost.iter().map(move |id| (*id, node)));
    reported
        .filter(move |(id, _)| is_lost(*id))
        .map(move |(shard, node)| Unready {
            shard,
            node,
            leads: false,
            state: ShardState::Ready,
            detail: evidence.detail(shard, node).clone(),
        })
}

/// The groups that brokers have reported as lost, each with the most shards that any of them knows of.
pub fn lost_groups(readiness: &Readiness) -> Vec<LostGroup> {
    let mut groups = BTreeMap::new();
    for Unready { shard, detail, .. } in &readiness.unready {
        let Detail::Lost(name) = detail else {
            continue;
        };
        let id = shard.group.0;
        let group = groups.entry(id).or_insert(LostGroup {
            id,
            name: String::new(),
            shards: 0,
        });
        group.shards = group.shards.max(shard.number.saturating_add(1));
        if group.name.is_empty() {
            name.clone_into(&mut group.name);
        }
    }
    groups.into_values().collect()
}

/// The shards whose leader refuses writes although it is live: it is starting or failing, or its group has lost shards,
/// so that a key would go to the wrong one. The lost shards are among them.
pub fn unready_shards(readiness: &Readiness) -> impl Iterator<Item = ShardId> {
    let incomplete = lost_groups(readiness).into_iter().flat_map(|lost| {
        let group = GroupId(lost.id);
        (0..lost.shards).map(move |number| ShardId { group, number })
    });
    readiness.unready_leaders().chain(incomplete)
}

impl<H: Host> Core<H> {
    /// Like [`Core::readiness`], but with only the reporting brokers and the [`lost_groups`],
    /// which needs no scan of the shards.
    pub fn lost_shards(&self, cluster: ClusterId) -> Result<Readiness, NotLeader> {
        self.term().ok_or(NotLeader)?;
        Ok(self.with_health(cluster, |_, evidence| Readiness {
            reporting: evidence
                .reporters()
                .filter_map(|(node, reported)| reported.is_informed().then_some(node))
                .collect(),
            unready: lost_shards(evidence).collect(),
            ..Readiness::default()
        }))
    }
}
