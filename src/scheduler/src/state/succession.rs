//! Shard leader election and the resulting ISR changes.
//!
//! A leader comes from the ISR or, if no member of the ISR can lead, from the eligible leader replicas (ELR). Without
//! either the shard stays leaderless until one returns or an unclean election runs (`apply::recovery`).
//!
//! The `State` methods return the shard as it would be and change nothing: `apply` stores the result, and the checkers
//! use it to see whether a command is needed.

use super::{Carrier, State};
use crate::entity::*;
use crate::mutation::planted;
use std::cmp::Ordering;

impl State {
    fn carrier(&self, cluster: ClusterId, node: NodeId) -> Option<&Carrier> {
        self.nodes.get(&NodeKey { cluster, node })
    }

    /// The best live candidate among the replicas with status `sync`. Prefers one that may take on leaderships and is
    /// below its cap, then the fewest leaderships for its weight, then the shard's preference order.
    pub(crate) fn successor(
        &self,
        cluster: ClusterId,
        shard: &Shard,
        sync: InSync,
        except: Option<NodeId>,
    ) -> Option<Successor> {
        let slots = shard.slots().iter();
        let fitting = slots.filter(|slot| slot.sync == sync && Some(slot.node) != except);
        let successors = fitting.filter_map(|slot| {
            let Carrier { node, tally } = self.carrier(cluster, slot.node)?;
            let alive = node.liveness == Liveness::Serving && !node.stopping;
            let below = node.caps.leaders.is_none_or(|cap| tally.leaders < cap);
            (alive || planted!(SuccessorUnchecked)).then_some(Successor {
                leader: Leader {
                    node: node.id,
                    epoch: node.epoch,
                },
                willing: node.may_lead() && below && slot.role != Role::Removing,
                leaders: u64::from(tally.leaders),
                weight: u64::from(node.weight),
            })
        });
        successors.min_by(Successor::compare)
    }

    /// Returns the shard after `leader` is replaced. A dead leader is always removed, even if that leaves the shard
    /// leaderless. A live one that may no longer lead stays until there is a suitable candidate, unless it is stopping
    /// and no replica can catch up. `None` if there is nothing to do yet.
    pub(crate) fn relieved(&self, id: ShardId, shard: &Shard, leader: NodeId) -> Option<Shard> {
        let current = shard.leader.filter(|current| current.node == leader)?;
        let group = self.group(id.group)?;
        let node = &self.carrier(group.cluster, leader)?.node;
        let alive = node.liveness == Liveness::Serving && node.epoch == current.epoch;
        if alive && node.may_lead() {
            return None;
        }
        let heir = self.successor(group.cluster, shard, InSync::Yes, Some(leader));
        let mut after = shard.clone();
        if alive {
            match heir.filter(|heir| heir.willing) {
                Some(heir) => after.appoint(heir.leader, &group.policy),
                None if node.stopping && !self.may_catch_up(group.cluster, shard) => {
                    self.make_leaderless(group.cluster, &mut after);
                }
                None => return None,
            }
            return Some(after);
        }
        after.leader = None;
        after.withdraw(leader, !node.unclean);
        let heir = heir.or_else(|| {
            self.make_leaderless(group.cluster, &mut after);
            self.successor(group.cluster, &after, InSync::Eligible, Some(leader))
        });
        if let Some(heir) = heir {
            after.appoint(heir.leader, &group.policy);
        }
        Some(after)
    }

    /// Returns the shard after `follower` leaves the ISR because it is down or stopping, or leaves the ELR because it
    /// lost data. `None` if there is nothing to do yet.
    pub(crate) fn withdrawn(&self, id: ShardId, shard: &Shard, follower: NodeId) -> Option<Shard> {
        let slot = shard
            .slot(follower)
            .filter(|_| !shard.is_led_by(follower))?;
        let group = self.group(id.group)?;
        let node = &self.carrier(group.cluster, follower)?.node;
        if slot.sync == InSync::Eligible && node.unclean {
            let mut after = shard.clone();
            after.withdraw(follower, false);
            return Some(after);
        }
        // Keep the ISR intact until a dead leader is replaced: its members are the candidates.
        let leader = self.carrier(group.cluster, shard.leader?.node)?;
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
        after.withdraw(follower, !node.unclean);
        after.settle(&group.policy);
        Some(after)
    }

    /// Returns a leaderless shard after electing its best eligible replica; `None` if none is alive.
    pub(crate) fn revived(&self, id: ShardId, shard: &Shard) -> Option<Shard> {
        let group = self.group(id.group).filter(|_| shard.leader.is_none())?;
        let heir = self.successor(group.cluster, shard, InSync::Eligible, None)?;
        let mut after = shard.clone();
        after.appoint(heir.leader, &group.policy);
        Some(after)
    }

    /// Whether the shard has a live out-of-sync replica that could join the ISR.
    fn may_catch_up(&self, cluster: ClusterId, shard: &Shard) -> bool {
        let mut behind = shard.slots().iter().filter(|slot| slot.sync != InSync::Yes);
        behind.any(|slot| {
            self.carrier(cluster, slot.node)
                .is_some_and(|at| at.node.may_follow())
        })
    }

    /// Makes a shard leaderless and moves its ISR to the ELR, except for replicas that may have lost data.
    fn make_leaderless(&self, cluster: ClusterId, shard: &mut Shard) {
        shard.leader = None;
        for slot in &mut shard.slots {
            let lost = self
                .carrier(cluster, slot.node)
                .is_none_or(|at| at.node.unclean);
            slot.sync = match slot.sync {
                InSync::No => InSync::No,
                InSync::Formerly | InSync::Unverified => slot.sync,
                InSync::Yes | InSync::Eligible if planted!(LastCopiesForgotten) => InSync::No,
                InSync::Yes | InSync::Eligible if lost => InSync::Formerly,
                InSync::Yes | InSync::Eligible => InSync::Eligible,
            };
        }
    }
}

impl Shard {
    /// Makes a replica the leader, and clears the last known ISR.
    pub(crate) fn appoint(&mut self, leader: Leader, policy: &Policy) {
        self.leader = Some(leader);
        for slot in &mut self.slots {
            if slot.node == leader.node {
                slot.sync = InSync::Yes;
            } else if matches!(slot.sync, InSync::Formerly | InSync::Unverified) {
                slot.sync = InSync::No;
            }
        }
        self.settle(policy);
    }

    /// Removes a replica from the ISR or ELR. An `intact` one becomes or stays eligible, because it may be the only
    /// replica with all committed records.
    pub(crate) fn withdraw(&mut self, node: NodeId, intact: bool) {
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
    pub(crate) fn settle(&mut self, policy: &Policy) {
        if self.isr().count() < usize::from(policy.min_isr) || planted!(EligibleForEver) {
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
pub(crate) struct Successor {
    pub(crate) leader: Leader,
    /// Whether it may take on leaderships, is below its cap and is not being removed.
    pub(crate) willing: bool,
    leaders: u64,
    weight: u64,
}

impl Successor {
    /// Orders better candidates first.
    fn compare(&self, other: &Successor) -> Ordering {
        let load = (self.leaders * other.weight).cmp(&(other.leaders * self.weight));
        other.willing.cmp(&self.willing).then(load)
    }
}
