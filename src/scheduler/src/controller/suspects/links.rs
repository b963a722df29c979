//! Finds the broker at fault when live replicas are out of sync. A follower that lags behind one leader could be
//! either's fault, so each is judged by how it does with the other brokers.

use crate::State;
use crate::entity::*;
use std::collections::{BTreeMap, BTreeSet};

/// About this many shards of a cluster are examined, because commands wait meanwhile.
const SAMPLE_MAX: usize = 20_000;
/// A follower lags if it is behind on more than this many shards for each one on which it is in sync.
const LAG_RATIO: u32 = 3;

/// The replicas of one follower under one leader.
#[derive(Clone, Copy, Debug, Default)]
struct Link {
    in_sync: u32,
    behind: u32,
}

/// By leader and follower.
#[derive(Debug, Default)]
pub(super) struct Links(BTreeMap<(NodeId, NodeId), Link>);

#[derive(Debug, Default)]
pub(super) struct Blame {
    pub(super) lagging: BTreeSet<NodeId>,
    /// Followers that lag behind leaders that keep other followers in sync.
    pub(super) proven: BTreeSet<NodeId>,
    /// Leaders that have no follower in sync, although these are not at fault.
    pub(super) deserted: BTreeSet<NodeId>,
}

impl Links {
    /// `counts` says whether a shard's leader and a follower should be replicating by now.
    pub(super) fn sample(
        state: &State,
        cluster: ClusterId,
        counts: impl Fn(ShardId, NodeId, &Slot) -> bool,
    ) -> Links {
        let groups = || {
            state
                .groups()
                .filter(|group| group.cluster == cluster && group.policy.replicas > 1)
        };
        let total: usize = groups().map(|group| state.shards(group.id).len()).sum();
        let mut links = Links::default();
        for group in groups().map(|group| group.id) {
            let shards = state.shards(group);
            for (number, shard) in state
                .numbered(group)
                .take((shards.len() * SAMPLE_MAX).div_ceil(total.max(1)))
            {
                let Some(leader) = shard.acting_leader().filter(|_| !shard.recovering) else {
                    continue;
                };
                for slot in shard
                    .slots()
                    .iter()
                    .filter(|slot| slot.node != leader.node && slot.role != Role::Learner)
                {
                    if counts(ShardId { group, number }, leader.node, slot) {
                        let link = links.0.entry((leader.node, slot.node)).or_default();
                        link.in_sync += u32::from(slot.sync == InSync::Yes);
                        link.behind += u32::from(slot.sync != InSync::Yes);
                    }
                }
            }
        }
        links
    }

    /// The leaders that have no follower in sync, each with its followers.
    pub(super) fn unfollowed(&self) -> BTreeMap<NodeId, Vec<NodeId>> {
        let followed: BTreeSet<NodeId> = self.working().map(|(leader, _)| leader).collect();
        let mut unfollowed: BTreeMap<NodeId, Vec<NodeId>> = BTreeMap::new();
        for (leader, follower) in self
            .0
            .keys()
            .filter(|(leader, _)| !followed.contains(leader))
        {
            unfollowed.entry(*leader).or_default().push(*follower);
        }
        unfollowed
    }

    pub(super) fn blame(&self, unreachable: &BTreeSet<NodeId>) -> Blame {
        let mut deserted = self.unfollowed();
        let proven = self
            .lagging(|leader| !deserted.contains_key(&leader) && !unreachable.contains(&leader));
        let following: BTreeSet<NodeId> = self.working().map(|(_, follower)| follower).collect();
        deserted.retain(|_, followers| {
            followers.retain(|follower| !proven.contains(follower));
            followers.len() > 1
                || followers
                    .iter()
                    .any(|follower| following.contains(follower))
        });
        Blame {
            lagging: self.lagging(|leader| {
                !deserted.contains_key(&leader) && !unreachable.contains(&leader)
            }),
            proven,
            deserted: deserted.into_keys().collect(),
        }
    }

    /// Whether a follower is in sync on any shard of a leader.
    pub(super) fn works(&self, leader: NodeId, follower: NodeId) -> bool {
        self.0
            .get(&(leader, follower))
            .is_some_and(|link| link.in_sync > 0)
    }

    fn working(&self) -> impl Iterator<Item = (NodeId, NodeId)> {
        self.0
            .iter()
            .filter(|(_, link)| link.in_sync > 0)
            .map(|(ends, _)| *ends)
    }

    /// The followers that lag behind the leaders that are `trusted`.
    fn lagging(&self, trusted: impl Fn(NodeId) -> bool) -> BTreeSet<NodeId> {
        let mut totals: BTreeMap<NodeId, Link> = BTreeMap::new();
        for ((_, follower), link) in self.0.iter().filter(|((leader, _), _)| trusted(*leader)) {
            let total = totals.entry(*follower).or_default();
            total.in_sync += link.in_sync;
            total.behind += link.behind;
        }
        totals.retain(|_, total| total.behind > LAG_RATIO * total.in_sync);
        totals.into_keys().collect()
    }
}
