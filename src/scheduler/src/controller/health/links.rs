//! Finds the broker at fault when live replicas are out of sync. A follower that lags behind one leader could be
//! either's fault, so each is judged by how it does with the other brokers.

use super::evidence::Evidence;
use super::timing::{LAG_RATIO, SAMPLE_MAX};
use crate::entity::*;
use std::collections::{BTreeMap, BTreeSet};

/// The replicas of one follower under one leader.
#[derive(Clone, Copy, Debug, Default)]
struct Link {
    in_sync: u32,
    behind: u32,
}

/// By leader and follower.
#[derive(Debug, Default)]
pub struct Links(BTreeMap<NodeId, BTreeMap<NodeId, Link>>);

#[derive(Debug, Default)]
pub struct Faults {
    pub lagging: BTreeSet<NodeId>,
    /// Followers that lag behind leaders that keep other followers in sync.
    pub proven: BTreeSet<NodeId>,
    /// Leaders that have no follower in sync, although these are not at fault.
    pub isolated: BTreeSet<NodeId>,
}

impl Links {
    /// `counts` says whether a shard's leader and a follower should be replicating by now.
    pub fn sample(
        Evidence { state, cluster, .. }: Evidence<'_>,
        counts: impl Fn(ShardId, NodeId, &Slot) -> bool,
    ) -> Links {
        let is_replicated = |group: &&Group| group.cluster == cluster && group.policy.replicas > 1;
        let groups = Vec::from_iter(state.groups().filter(is_replicated).map(|group| group.id));
        let total: usize = groups.iter().map(|group| state.shards(*group).len()).sum();
        let mut links = Links::default();
        for group in groups {
            let share = (state.shards(group).len() * SAMPLE_MAX).div_ceil(total.max(1));
            for (number, shard) in state.numbered(group).take(share) {
                let Some(leader) = shard.acting_leader().filter(|_| !shard.recovering) else {
                    continue;
                };
                for slot in shard.slots() {
                    let follows = slot.node != leader.node && slot.role != Role::Learner;
                    if follows && counts(ShardId { group, number }, leader.node, slot) {
                        let followers = links.0.entry(leader.node).or_default();
                        let link = followers.entry(slot.node).or_default();
                        link.in_sync += u32::from(slot.sync == InSync::Yes);
                        link.behind += u32::from(slot.sync != InSync::Yes);
                    }
                }
            }
        }
        links
    }

    /// The leaders that have no follower in sync, each with its followers.
    pub fn unfollowed(&self) -> BTreeMap<NodeId, Vec<NodeId>> {
        let leaders = self.0.iter();
        leaders
            .filter(|(_, links)| links.values().all(|link| link.in_sync == 0))
            .map(|(leader, links)| (*leader, links.keys().copied().collect()))
            .collect()
    }

    pub fn faults(&self, unreachable: &BTreeSet<NodeId>) -> Faults {
        let mut unfollowed = self.unfollowed();
        let proven = self.lagging(&unfollowed, unreachable);
        // A single follower is evidence against its leader only if it keeps up with another one.
        unfollowed.retain(|_, followers| {
            followers.retain(|follower| !proven.contains(follower));
            match followers[..] {
                [] => false,
                [only] => self.0.keys().any(|leader| self.works(*leader, only)),
                _ => true,
            }
        });
        Faults {
            lagging: self.lagging(&unfollowed, unreachable),
            proven,
            isolated: unfollowed.into_keys().collect(),
        }
    }

    /// Whether a follower is in sync on any shard of a leader.
    pub fn works(&self, leader: NodeId, follower: NodeId) -> bool {
        let link = self.0.get(&leader).and_then(|links| links.get(&follower));
        link.is_some_and(|link| link.in_sync > 0)
    }

    /// The followers that lag behind the leaders that are neither `unfollowed` nor `unreachable`.
    fn lagging(
        &self,
        unfollowed: &BTreeMap<NodeId, Vec<NodeId>>,
        unreachable: &BTreeSet<NodeId>,
    ) -> BTreeSet<NodeId> {
        let is_sound = |leader| !unfollowed.contains_key(leader) && !unreachable.contains(leader);
        let sound = self.0.iter().filter(|(leader, _)| is_sound(*leader));
        let mut totals: BTreeMap<NodeId, Link> = BTreeMap::new();
        for (follower, link) in sound.flat_map(|(_, links)| links) {
            let total = totals.entry(*follower).or_default();
            total.in_sync += link.in_sync;
            total.behind += link.behind;
        }
        totals.retain(|_, total| total.behind > LAG_RATIO * total.in_sync);
        totals.into_keys().collect()
    }
}
