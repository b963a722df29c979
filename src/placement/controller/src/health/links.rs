//! Finds the broker at fault when live replicas are out of sync. If a follower lags behind one leader, either broker
//! could be at fault, so each is evaluated by how it replicates with the other brokers.

use super::evidence::Evidence;
use super::timing::{LAG_RATIO, SAMPLE_MAX};
use placement_model::entity::*;
use std::collections::{BTreeMap, BTreeSet};

/// How many replicas of one follower are in sync with one leader, and how many are not.
#[derive(Clone, Copy, Debug, Default)]
struct Link {
    in_sync: u32,
    behind: u32,
}

/// The state of replication between the brokers of a cluster, by leader and then by follower.
#[derive(Debug, Default)]
pub struct Links(BTreeMap<BrokerId, BTreeMap<BrokerId, Link>>);

/// The brokers that the [`Links`] show to be at fault.
#[derive(Debug, Default)]
pub struct Faults {
    /// Followers that lag, not counting their replicas under isolated or unreachable leaders.
    pub lagging: BTreeSet<BrokerId>,
    /// Followers that lag behind leaders that keep other followers in sync.
    pub confirmed_lagging: BTreeSet<BrokerId>,
    /// Leaders that have no follower in sync, although the followers are not at fault.
    pub isolated: BTreeSet<BrokerId>,
}

impl Links {
    /// Counts the replicas of about [`SAMPLE_MAX`] shards, to which each replicated group contributes by its size.
    /// `should_be_in_sync` says whether a follower should be in sync with a shard's leader by now; other followers do
    /// not count.
    pub fn sample(
        Evidence { state, cluster, .. }: Evidence<'_>,
        should_be_in_sync: impl Fn(ShardId, BrokerId, &Slot) -> bool,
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
                    if follows && should_be_in_sync(ShardId { group, number }, leader.node, slot) {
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
    pub fn unfollowed(&self) -> BTreeMap<BrokerId, Vec<BrokerId>> {
        self.0
            .iter()
            .filter(|(_, links)| links.values().all(|link| link.in_sync == 0))
            .map(|(leader, links)| (*leader, links.keys().copied().collect()))
            .collect()
    }

    /// Attributes the replicas that are out of sync to followers or to leaders. No follower is at fault for lagging
    /// behind an `unreachable` leader.
    pub fn faults(&self, unreachable: &BTreeSet<BrokerId>) -> Faults {
        let mut unfollowed = self.unfollowed();
        let confirmed_lagging = self.lagging(&unfollowed, unreachable);
        // A single follower is evidence against its leader only if it keeps up with another leader.
        unfollowed.retain(|_, followers| {
            followers.retain(|follower| !confirmed_lagging.contains(follower));
            match followers[..] {
                [] => false,
                [only] => self.0.keys().any(|leader| self.works(*leader, only)),
                _ => true,
            }
        });
        Faults {
            lagging: self.lagging(&unfollowed, unreachable),
            confirmed_lagging,
            isolated: unfollowed.into_keys().collect(),
        }
    }

    /// Whether a follower is in sync on any shard of a leader.
    pub fn works(&self, leader: BrokerId, follower: BrokerId) -> bool {
        let link = self.0.get(&leader).and_then(|links| links.get(&follower));
        link.is_some_and(|link| link.in_sync > 0)
    }

    /// The followers that lag behind the leaders that are neither `unfollowed` nor `unreachable`.
    fn lagging(
        &self,
        unfollowed: &BTreeMap<BrokerId, Vec<BrokerId>>,
        unreachable: &BTreeSet<BrokerId>,
    ) -> BTreeSet<BrokerId> {
        let is_working = |leader| !unfollowed.contains_key(leader) && !unreachable.contains(leader);
        let working = self.0.iter().filter(|(leader, _)| is_working(*leader));
        let mut totals: BTreeMap<BrokerId, Link> = BTreeMap::new();
        for (follower, link) in working.flat_map(|(_, links)| links) {
            let total = totals.entry(*follower).or_default();
            total.in_sync += link.in_sync;
            total.behind += link.behind;
        }
        totals.retain(|_, total| total.behind > LAG_RATIO * total.in_sync);
        totals.into_keys().collect()
    }
}
