//! Shard leader election and the resulting ISR changes.
//!
//! A leader comes from the ISR or, if no member of the ISR can lead, from the eligible leader replicas (ELR). Without
//! either the shard stays leaderless until one returns or an unclean election runs (`apply::recovery`).
//!
//! The `State` methods return the shard as it would be and change nothing: `apply` stores the result, and the checkers
//! use it to see whether a command is needed.

use super::{NodeEntry, State};
use crate::entity::*;
use crate::mutation::mutant;
use std::cmp::Ordering;

impl State {
    fn node_entry(&self, cluster: ClusterId, node: NodeId) -> Option<&NodeEntry> {
        self.nodes.get(&NodeKey { cluster, node })
    }

    /// The best live candidate among the replicas with status `sync`. Prefers one that may take on leaderships and is
    /// below its cap, then one in a preferred zone, then the fewest leaderships for its weight, then the shard's
    /// preference order.
    pub(crate) fn best_candidate(
        &self,
        group: &Group,
        shard: &Shard,
        sync: InSync,
        except: Option<NodeId>,
    ) -> Option<Candidate> {
        let rules = &self.options(group.id).rules;
        let slots = shard.slots().iter();
        let fitting = slots.filter(|slot| slot.sync == sync && Some(slot.node) != except);
        let candidates = fitting.filter_map(|slot| {
            let entry = self.node_entry(group.cluster, slot.node)?;
            let alive = entry.node.liveness == Liveness::Serving && !entry.node.stopping;
            (alive || mutant!(SuccessorUnchecked))
                .then(|| Candidate::new(entry, rules, slot.role != Role::Removing))
        });
        candidates.min_by(Candidate::compare)
    }

    /// Returns the shard after `leader` is replaced. A dead leader is always removed, even if that leaves the shard
    /// leaderless. A live one that may no longer lead stays until there is a suitable candidate, unless it is stopping
    /// and no replica can catch up. `None` if there is nothing to do yet.
    pub(crate) fn after_leader_leaves(
        &self,
        id: ShardId,
        shard: &Shard,
        leader: NodeId,
    ) -> Option<Shard> {
        let current = shard.leader.filter(|current| current.node == leader)?;
        let group = self.group(id.group)?;
        let node = &self.node_entry(group.cluster, leader)?.node;
        let alive = node.liveness == Liveness::Serving && node.epoch == current.epoch;
        if alive && node.may_lead() {
            return None;
        }
        if self.options(id.group).is_assignment() {
            return self.after_owner_leaves(group, shard, node, alive);
        }
        let candidate = self.best_candidate(group, shard, InSync::Yes, Some(leader));
        let mut after = shard.clone();
        if alive {
            match candidate.filter(|candidate| candidate.suitable) {
                Some(candidate) => after.set_leader(candidate.leader, &group.policy),
                None if node.stopping && !self.may_catch_up(group.cluster, shard) => {
                    self.make_leaderless(group.cluster, &mut after);
                }
                None => return None,
            }
            return Some(after);
        }
        after.leader = None;
        after.remove_from_isr(leader, !node.unclean);
        let candidate = candidate.or_else(|| {
            self.make_leaderless(group.cluster, &mut after);
            self.best_candidate(group, &after, InSync::Eligible, Some(leader))
        });
        if let Some(candidate) = candidate {
            after.set_leader(candidate.leader, &group.policy);
        }
        Some(after)
    }

    /// Returns the shard after `follower` leaves the ISR because it is down or stopping, or leaves the ELR because it
    /// lost data. `None` if there is nothing to do yet.
    pub(crate) fn after_follower_leaves(
        &self,
        id: ShardId,
        shard: &Shard,
        follower: NodeId,
    ) -> Option<Shard> {
        let slot = shard
            .slot(follower)
            .filter(|_| !shard.is_led_by(follower))?;
        let group = self.group(id.group)?;
        let node = &self.node_entry(group.cluster, follower)?.node;
        if slot.sync == InSync::Eligible && node.unclean {
            let mut after = shard.clone();
            after.remove_from_isr(follower, false);
            return Some(after);
        }
        // Keep the ISR intact until a dead leader is replaced: its members are the candidates.
        let leader = self.node_entry(group.cluster, shard.leader?.node)?;
        if slot.sync != InSync::Yes || leader.node.liveness != Liveness::Serving {
            return None;
        }
        let rest = shard.isr().count() - 1;
        let enough = rest >= usize::from(group.policy.min_isr);
        let stops = node.stopping && (enough || !self.may_catch_up(group.cluster, shard));
        if node.liveness == Liveness::Serving && !stops {
            return None;
        }
        let mut after = shard.clone();
        after.remove_from_isr(follower, !node.unclean);
        after.prune_elr(&group.policy);
        Some(after)
    }

    /// Returns a leaderless shard after electing its best eligible replica, or any broker in an assignment group;
    /// `None` if none is alive.
    pub(crate) fn after_elr_election(&self, id: ShardId, shard: &Shard) -> Option<Shard> {
        let group = self.group(id.group).filter(|_| shard.leader.is_none())?;
        if self.options(id.group).is_assignment() {
            let owner = self.best_owner(group, None)?;
            let mut after = shard.clone();
            after.set_owner(owner.leader);
            return Some(after);
        }
        let candidate = self.best_candidate(group, shard, InSync::Eligible, None)?;
        let mut after = shard.clone();
        after.set_leader(candidate.leader, &group.policy);
        Some(after)
    }

    /// Whether the shard has a live out-of-sync replica that could join the ISR.
    fn may_catch_up(&self, cluster: ClusterId, shard: &Shard) -> bool {
        let mut behind = shard.slots().iter().filter(|slot| slot.sync != InSync::Yes);
        behind.any(|slot| {
            self.node_entry(cluster, slot.node)
                .is_some_and(|at| at.node.may_follow())
        })
    }

    /// Makes a shard leaderless and moves its ISR to the ELR, except for replicas that may have lost data.
    fn make_leaderless(&self, cluster: ClusterId, shard: &mut Shard) {
        shard.leader = None;
        for slot in &mut shard.slots {
            let lost = self
                .node_entry(cluster, slot.node)
                .is_none_or(|at| at.node.unclean);
            slot.sync = match slot.sync {
                InSync::No => InSync::No,
                InSync::Formerly | InSync::Unverified => slot.sync,
                InSync::Yes | InSync::Eligible if mutant!(LastCopiesForgotten) => InSync::No,
                InSync::Yes | InSync::Eligible if lost => InSync::Formerly,
                InSync::Yes | InSync::Eligible => InSync::Eligible,
            };
        }
    }
}

impl Shard {
    /// Makes a replica the leader, and clears the last known ISR.
    pub(crate) fn set_leader(&mut self, leader: Leader, policy: &Policy) {
        self.leader = Some(leader);
        for slot in &mut self.slots {
            if slot.node == leader.node {
                slot.sync = InSync::Yes;
            } else if matches!(slot.sync, InSync::Formerly | InSync::Unverified) {
                slot.sync = InSync::No;
            }
        }
        self.prune_elr(policy);
    }

    /// Removes a replica from the ISR or ELR. An `intact` one becomes or stays eligible, because it may be the only
    /// replica with all committed records.
    pub(crate) fn remove_from_isr(&mut self, node: NodeId, intact: bool) {
        let leaderless = self.leader.is_none();
        for slot in self.slots.iter_mut().filter(|slot| slot.node == node) {
            slot.sync = match slot.sync {
                InSync::Yes | InSync::Eligible if intact => InSync::Eligible,
                // A replica that lost data matters only while there is no leader.
                InSync::Yes | InSync::Eligible if leaderless => InSync::Formerly,
                InSync::Yes | InSync::Eligible => InSync::No,
                other => other,
            };
        }
    }

    /// Clears the ELR once the ISR has `min_isr` members, because records then commit without the eligible replicas.
    pub(crate) fn prune_elr(&mut self, policy: &Policy) {
        if self.isr().count() < usize::from(policy.min_isr) || mutant!(EligibleForEver) {
            return;
        }
        for slot in self
            .slots
            .iter_mut()
            .filter(|slot| slot.sync == InSync::Eligible)
        {
            slot.sync = InSync::No;
        }
    }
}

/// A candidate in a leader election.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub(crate) leader: Leader,
    /// Whether it may take on leaderships, is below its cap and is not being removed.
    pub(crate) suitable: bool,
    /// Whether it is in one of the group's preferred zones, or the group has none.
    pub(crate) is_preferred: bool,
    leaders: u64,
    weight: u64,
}

impl Candidate {
    /// `may_hold`: the broker can keep or receive the shard's replica.
    #[inline]
    pub(super) fn new(entry: &NodeEntry, rules: &Rules, may_hold: bool) -> Candidate {
        let NodeEntry { node, node_load } = entry;
        let below = node.caps.leaders.is_none_or(|cap| node_load.leaders < cap);
        Candidate {
            leader: Leader {
                node: node.id,
                epoch: node.epoch,
            },
            suitable: node.may_lead() && below && may_hold,
            is_preferred: rules.prefers(&node.labels),
            leaders: u64::from(node_load.leaders),
            weight: u64::from(node.weight),
        }
    }

    /// Orders better candidates first.
    pub(super) fn compare(&self, other: &Candidate) -> Ordering {
        let load = (self.leaders * other.weight).cmp(&(other.leaders * self.weight));
        let zone = other.is_preferred.cmp(&self.is_preferred);
        other.suitable.cmp(&self.suitable).then(zone).then(load)
    }
}
