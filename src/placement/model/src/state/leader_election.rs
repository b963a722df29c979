//! Shard leader election and the resulting ISR changes.
//!
//! A leader comes from the ISR or, if no member of the ISR can lead, from the eligible leader replicas (ELR). Without
//! either the shard stays leaderless until one returns or an unclean election runs (`apply::recovery`).
//!
//! The `State` methods return the shard as it would be and change nothing: `apply` stores the result, and the checkers
//! use it to see whether a command is needed.

use super::{BrokerEntry, State};
use crate::command::LeaderChoice;
use crate::constraints::{Candidate, Duty, Rank};
use crate::entity::*;
use mutants::mutant;

impl State {
    fn broker_entry(&self, cluster: ClusterId, node: BrokerId) -> Option<&BrokerEntry> {
        self.nodes.get(&BrokerKey { cluster, node })
    }

    /// The replica with status `sync` that has the best [`Rank`]; among equals, the first in the shard's order.
    pub(crate) fn best_candidate(
        &self,
        group: &Group,
        shard: &Shard,
        sync: InSync,
        except: Option<BrokerId>,
    ) -> Option<Successor> {
        let rules = &self.options(group.id).rules;
        let slots = shard.slots().iter();
        let fitting = slots.filter(|slot| slot.sync == sync && Some(slot.node) != except);
        let candidates = fitting.filter_map(|slot| {
            let entry = self.broker_entry(group.cluster, slot.node)?;
            Some((entry, slot.role == Role::Removing))
        });
        Successor::best(candidates, rules, Duty::Leader)
    }

    /// Returns the shard after `leader` is replaced. A dead leader is always removed, even if that leaves the shard
    /// leaderless. A live one that may no longer lead stays until there is a suitable candidate, unless it is stopping
    /// and no replica can catch up. `None` if there is nothing to do yet.
    pub fn after_leader_leaves(
        &self,
        id: ShardId,
        shard: &Shard,
        leader: BrokerId,
    ) -> Option<Shard> {
        let current = shard.leader.filter(|current| current.node == leader)?;
        let group = self.group(id.group)?;
        let node = &self.broker_entry(group.cluster, leader)?.node;
        let alive = node.liveness == Liveness::Serving && node.epoch == current.epoch;
        if alive && node.keeps_leaders() {
            return None;
        }
        if self.options(id.group).is_assignment() {
            return self.after_owner_leaves(group, shard, node, alive);
        }
        let candidate = self.best_candidate(group, shard, InSync::Yes, Some(leader));
        let mut after = shard.clone();
        if alive {
            if !node.stopping && self.needs_lagging_leader(group, shard) {
                return None;
            }
            // Without a leader in between, asynchronous followers go on to catch up.
            let suffices = |Successor { leader, rank }: &Successor| {
                let is_asynchronous = self
                    .broker_entry(group.cluster, leader.node)
                    .is_some_and(|entry| entry.node.is_asynchronous);
                !rank.is_last_resort || node.stopping && (rank.symptom.is_some() || is_asynchronous)
            };
            match candidate.filter(suffices) {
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
        follower: BrokerId,
    ) -> Option<Shard> {
        let slot = shard
            .slot(follower)
            .filter(|_| !shard.is_led_by(follower))?;
        let group = self.group(id.group)?;
        let node = &self.broker_entry(group.cluster, follower)?.node;
        if slot.sync == InSync::Eligible && node.unclean {
            let mut after = shard.clone();
            after.remove_from_isr(follower, false);
            return Some(after);
        }
        // Keep the ISR intact until a dead leader is replaced: its members are the candidates.
        let leader = self.broker_entry(group.cluster, shard.leader?.node)?;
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
    pub fn after_elr_election(&self, id: ShardId, shard: &Shard) -> Option<Shard> {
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

    /// Returns the shard after a choice of the Raft leader; `None` if that is outdated.
    pub(crate) fn after_choice(&self, choice: &LeaderChoice) -> Option<Shard> {
        let LeaderChoice {
            shard: id,
            expected,
            to,
            ends_handover,
        } = *choice;
        let group = self.group(id.group)?;
        let shard = self
            .shard(id)
            .filter(|shard| shard.shard_epoch == expected && shard.is_complete_on(to))?;
        let broker = &self
            .broker_entry(group.cluster, to)
            .filter(|entry| entry.node.may_follow())?
            .node;
        let mut after = shard.clone();
        // Otherwise the ISR could reach `min_isr` with a replica that does not follow, and the ELR would be forgotten.
        if let Some(old) = shard.leader.filter(|_| shard.elr().any(|node| node == to)) {
            let is_intact = self
                .broker_entry(group.cluster, old.node)
                .is_some_and(|entry| !entry.node.unclean);
            after.remove_from_isr(old.node, is_intact);
        }
        after.set_leader(
            Leader {
                node: to,
                epoch: broker.epoch,
            },
            &group.policy,
        );
        after.handover.take_if(|_| ends_handover);
        Some(after)
    }

    /// Whether the leader would drop out of the ISR as a follower, and the shard cannot commit without it.
    pub fn needs_lagging_leader(&self, group: &Group, shard: &Shard) -> bool {
        let broker = |node| Some(&self.broker_entry(group.cluster, node)?.node);
        let reliable = shard
            .isr()
            .filter(|node| broker(*node).is_some_and(Broker::is_reliable));
        shard
            .leader
            .and_then(|leader| broker(leader.node)?.symptom())
            == Some(Symptom::Lagging)
            && !group.options.is_assignment()
            && reliable.count() < usize::from(group.policy.min_isr)
    }

    /// Whether the shard has a live out-of-sync replica that could join the ISR.
    fn may_catch_up(&self, cluster: ClusterId, shard: &Shard) -> bool {
        let mut behind = shard.slots().iter().filter(|slot| slot.sync != InSync::Yes);
        behind.any(|slot| {
            self.broker_entry(cluster, slot.node)
                .is_some_and(|at| at.node.may_follow())
        })
    }

    /// Makes a shard leaderless and moves its ISR to the ELR, except for replicas that may have lost data.
    fn make_leaderless(&self, cluster: ClusterId, shard: &mut Shard) {
        shard.leader = None;
        for slot in &mut shard.slots {
            let lost = self
                .broker_entry(cluster, slot.node)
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
    pub(crate) fn remove_from_isr(&mut self, node: BrokerId, intact: bool) {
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

/// A broker that an election may choose.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Successor {
    pub(crate) leader: Leader,
    pub(crate) rank: Rank,
}

impl Successor {
    /// The first of the brokers with the best rank. Each comes with whether its replica is being removed.
    #[inline(always)]
    pub(super) fn best<'a>(
        brokers: impl Iterator<Item = (&'a BrokerEntry, bool)>,
        rules: &Rules,
        duty: Duty,
    ) -> Option<Successor> {
        let mut best: Option<Successor> = None;
        for (entry, is_leaving) in brokers {
            let broker = &entry.node;
            let counts = entry.broker_counts;
            let wins = |rank: Rank| best.as_ref().is_none_or(|best| rank < best.rank);
            // Filters only worsen a rank, so most brokers need not go through them.
            if !wins(Rank::new(broker, 0, counts.leaders)) {
                continue;
            }
            let candidate = Candidate::new(broker, rules).holding(counts.replicas, counts.leaders);
            let Some(mut rank) = candidate.rank(duty, counts.leaders) else {
                continue;
            };
            rank.is_last_resort |= is_leaving;
            if wins(rank) {
                let leader = Leader {
                    node: broker.id,
                    epoch: broker.epoch,
                };
                best = Some(Successor { leader, rank });
            }
        }
        best
    }
}
