//! Who may follow whom at the head of a shard, and how complete the other copies count afterwards. Answers
//! with the shard as it would be; `apply` makes it so, the checks ask whether it would differ.

use super::{Carrier, State};
use crate::entity::*;
use crate::mutation::planted;
use std::cmp::Ordering;

impl State {
    fn carrier(&self, cluster: ClusterId, node: NodeId) -> Option<&Carrier> {
        self.nodes.get(&NodeKey { cluster, node })
    }

    /// The best of the copies that are `sync`: alive, willing and below its cap if there is such a one, then
    /// the one that leads least for its weight, then the first in order of preference.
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

    /// A shard after its leader should lead less: because it is down, or because it wants to give the lead
    /// away. `None`: nothing is to be done, or nothing can be yet.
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
                    self.abandon(group.cluster, &mut after);
                }
                None => return None,
            }
            return Some(after);
        }
        after.leader = None;
        after.withdraw(leader, !node.unclean);
        let heir = heir.or_else(|| {
            self.abandon(group.cluster, &mut after);
            self.successor(group.cluster, &after, InSync::Eligible, Some(leader))
        });
        if let Some(heir) = heir {
            after.appoint(heir.leader, &group.policy);
        }
        Some(after)
    }

    /// A shard after a copy that does not lead left the in-sync set, because its node is down or stops, or
    /// after it ceased to be eligible, because its node lost data. `None`: nothing is to be done, or nothing
    /// can be yet.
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
        // As long as a dead leader stands, its followers are the ones who know most.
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

    /// A shard without leader after the best complete copy took over. `None`: there is none alive.
    pub(crate) fn revived(&self, id: ShardId, shard: &Shard) -> Option<Shard> {
        let group = self.group(id.group).filter(|_| shard.leader.is_none())?;
        let heir = self.successor(group.cluster, shard, InSync::Eligible, None)?;
        let mut after = shard.clone();
        after.appoint(heir.leader, &group.policy);
        Some(after)
    }

    /// Is there a live copy that is not in sync, but can come to be?
    fn may_catch_up(&self, cluster: ClusterId, shard: &Shard) -> bool {
        let mut behind = shard.slots().iter().filter(|slot| slot.sync != InSync::Yes);
        behind.any(|slot| {
            self.carrier(cluster, slot.node)
                .is_some_and(|at| at.node.may_follow())
        })
    }

    /// Leaves a shard without leader, and remembers who has all of it.
    fn abandon(&self, cluster: ClusterId, shard: &mut Shard) {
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
    /// Makes a copy the leader. Who is no longer needed to find a leader is forgotten.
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

    /// Takes a copy out of the in-sync set, or out of those that could stand in. What an intact one has may
    /// still be all there is.
    pub(crate) fn withdraw(&mut self, node: NodeId, intact: bool) {
        let leaderless = self.leader.is_none();
        for slot in self.slots.iter_mut().filter(|slot| slot.node == node) {
            slot.sync = match slot.sync {
                InSync::Yes | InSync::Eligible if intact => InSync::Eligible,
                // While the shard is led, the leader knows more than a copy that lost something.
                InSync::Yes | InSync::Eligible if leaderless => InSync::Formerly,
                InSync::Yes | InSync::Eligible => InSync::No,
                other => other,
            };
        }
    }

    /// Once enough copies are in sync, records are committed without the others: they are no longer eligible.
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

/// A copy that could lead.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Successor {
    pub(crate) leader: Leader,
    /// Should lead if there is a choice.
    pub(crate) willing: bool,
    leaders: u64,
    weight: u64,
}

impl Successor {
    /// Better ones are less.
    fn compare(&self, other: &Successor) -> Ordering {
        let load = (self.leaders * other.weight).cmp(&(other.leaders * self.weight));
        other.willing.cmp(&self.willing).then(load)
    }
}
