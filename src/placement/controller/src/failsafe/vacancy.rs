//! A shard in failsafe mode that has lost its leader: which replica may succeed that leader, and which brokers are
//! fenced meanwhile. These are rules 2 to 4 of the parent module.

use super::{CATCH_UP_MS, Inputs, witnesses};
use crate::log_ends::Position;
use placement_model::entity::*;
use placement_model::{Command, Session, State};
use std::collections::BTreeMap;

/// A report of a log end that arrives this long after a heartbeat was not made before that heartbeat.
const REORDERING_MS: Millis = 500;

/// The log with which the successor in a shard's last vacancy began. By rule 4, the next successor must have it too.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Baseline {
    /// The end of that successor's log when it was chosen; `None` if that is unknown.
    position: Option<Position>,
    /// Until this time, a member of the ISR may lack the records up to `position`.
    exclusive_until: Millis,
}

impl Baseline {
    /// The baseline to assume early in a term, when an earlier Raft leader may have chosen the shard's last leader.
    /// Whatever that shard leader began with, a replica has it if it has reached that leader's epoch.
    pub(super) fn of_earlier_term(shard: &Shard, policy: &Policy, until: Millis) -> Baseline {
        let last_epoch = shard
            .holder()
            .map_or(shard.leader_epoch.saturating_sub(1), |(_, epoch)| epoch);
        // With any other min ISR and replica count, the earlier leader has left so small an ISR that the last leader
        // stays eligible.
        let may_forget_leader =
            policy.min_isr < 2 || shard.slots().len() > usize::from(policy.min_isr) + 1;
        Baseline {
            position: Some(Position { last_epoch, end: 0 }),
            exclusive_until: if may_forget_leader { until } else { 0 },
        }
    }
}

/// A shard that has lost its leader without an orderly handover: the shard has no leader, or the old leader no longer
/// serves or has left the ISR. The old leader may still be taking writes.
#[derive(Debug)]
pub(super) struct Vacancy {
    cluster: ClusterId,
    /// The leader that the shard has lost; `None` if the shard was leaderless when this term began.
    old_leader: Option<Leader>,
    /// The revision at which the followers stop replicating, if the vacancy began in a handover. Until they have
    /// applied it, the log ends that they report can still grow.
    stop_revision: Option<u64>,
    /// The time from which each witness's reports are final, because the witness has stopped replicating.
    final_from: BTreeMap<BrokerId, Millis>,
    baseline: Baseline,
}

impl Vacancy {
    /// Starts to track a shard that is found vacant at the placement revision `revision`.
    pub(super) fn new(
        cluster: ClusterId,
        shard: &Shard,
        revision: u64,
        baseline: Baseline,
    ) -> Vacancy {
        Vacancy {
            cluster,
            old_leader: shard.holder().map(|(leader, _)| leader),
            stop_revision: shard.handover.as_ref().map(|_| revision),
            final_from: BTreeMap::new(),
            baseline,
        }
    }

    fn key(&self, node: BrokerId) -> BrokerKey {
        BrokerKey {
            cluster: self.cluster,
            node,
        }
    }

    fn is_old_leader(&self, broker: &Broker) -> bool {
        self.old_leader
            == Some(Leader {
                node: broker.id,
                epoch: broker.epoch,
            })
    }

    /// Records for each witness that has stopped replicating from when on its reports are final.
    pub(super) fn record_stops(&mut self, inputs: &Inputs<'_>, shard: &Shard) {
        for node in witnesses(shard) {
            let from = match self.stop_revision {
                None => 0,
                Some(revision) if (inputs.applied_revision)(self.key(node)) >= revision => {
                    inputs.now + REORDERING_MS
                }
                Some(_) => continue,
            };
            self.final_from.entry(node).or_insert(from);
        }
    }

    /// The log end that a broker has reported at `since` or later.
    fn position(
        &self,
        inputs: &Inputs<'_>,
        id: ShardId,
        node: BrokerId,
        since: Millis,
    ) -> Option<Position> {
        let epoch = inputs.state.shard(id)?.leader_epoch;
        inputs
            .log_ends
            .position((id, epoch), inputs.state.broker(self.key(node))?, since)
    }

    /// The baseline that the choice of `successor` leaves for the shard's next vacancy.
    pub(super) fn baseline_of(
        &self,
        inputs: &Inputs<'_>,
        id: ShardId,
        shard: &Shard,
        successor: BrokerId,
    ) -> Baseline {
        let position = self.position(inputs, id, successor, 0);
        let mut followers = shard
            .isr()
            .filter(|node| self.old_leader.is_none_or(|old| old.node != *node));
        let is_shared = followers.all(|node| self.position(inputs, id, node, 0) >= position);
        Baseline {
            position,
            exclusive_until: if is_shared {
                0
            } else {
                inputs.now + CATCH_UP_MS
            },
        }
    }

    /// Whether `successor` has every confirmed write, or no witness that may have more can ever be elected.
    pub(super) fn may_lead(
        &self,
        inputs: &Inputs<'_>,
        id: ShardId,
        shard: &Shard,
        successor: BrokerId,
    ) -> bool {
        let broker = |node| inputs.state.broker(self.key(node));
        let position = |node, since| self.position(inputs, id, node, since);
        let reached = position(successor, 0);
        let is_covered = |witness: &&Broker| {
            let since = self.final_from.get(&witness.id);
            let last = since.and_then(|since| position(witness.id, *since));
            // An old leader that its agent has frozen reports an end of 0, which says nothing about its log.
            let last = last.filter(|last| last.end > 0 || !self.is_old_leader(witness));
            // A server that has restarted from its append-only file knows no offset, and claims the next epoch if it
            // has led. No wait could elect it in place of a complete successor.
            let has_restarted = last.is_some_and(|last| last.end == 0)
                && !shard.is_complete_on(witness.id)
                && shard.is_complete_on(successor);
            witness.id == successor || last.is_some() && last <= reached || has_restarted
        };
        let (covered, uncovered): (Vec<_>, Vec<_>) =
            witnesses(shard).filter_map(broker).partition(is_covered);
        let may_return = |witness: &&Broker| {
            shard.is_complete_on(witness.id)
                && witness.liveness != Liveness::Removed
                && !witness.stopping
        };
        // The policy has accepted that a replica of an unclean election may have lost older writes.
        let has_baseline = reached >= self.baseline.position || !shard.is_complete_on(successor);
        uncovered.len() < 2 && has_baseline
            || covered.iter().any(|witness| self.is_old_leader(witness))
            || !uncovered.iter().any(may_return)
    }

    /// Whether only its pending handover shows that `deposed` is a witness. Finishing the handover would then lose
    /// track of a broker that may have confirmed writes.
    pub(super) fn is_witness_only_by_handover(
        &self,
        state: &State,
        shard: &Shard,
        deposed: Session,
    ) -> bool {
        let node = deposed.node.node;
        self.key(node) == deposed.node
            && shard.leader.is_none()
            && shard.slot(node).is_some_and(|slot| slot.sync == InSync::No)
            && state
                .broker(deposed.node)
                .is_some_and(|broker| !broker.stopping)
    }

    /// The fences of rule 2: all serving followers are fenced if one follower is lost, or may lack the baseline. No
    /// member of the ISR acts as a leader, so none needs its lease.
    pub(super) fn fences(&self, inputs: &Inputs<'_>, shard: &Shard) -> Vec<Command> {
        let followers = || {
            let members = shard
                .isr()
                .filter_map(|node| inputs.state.broker(self.key(node)));
            members.filter(|broker| self.old_leader.is_none_or(|old| old.node != broker.id))
        };
        let is_lost = |broker: &Broker| {
            broker.liveness != Liveness::Serving || inputs.verdicts.is_silent(self.key(broker.id))
        };
        // An election could drop the old leader from the eligible replicas, although no other replica may have the
        // baseline.
        let guards_baseline =
            inputs.now < self.baseline.exclusive_until && shard.handover.is_none();
        if !guards_baseline && !followers().any(is_lost) {
            return Vec::new();
        }
        let serving = followers().filter(|broker| broker.may_follow());
        serving
            .map(|broker| {
                Command::FenceBroker(Session {
                    node: self.key(broker.id),
                    epoch: broker.epoch,
                })
            })
            .collect()
    }
}
