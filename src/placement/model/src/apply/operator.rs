//! Operators move a replica in steps: add the new replica, let it catch up, transfer leadership, then remove the old
//! one. Each step is validated against the current shard.

use super::{ApplyResult, Edit};
use crate::command::MoveRequest;
use crate::constraints::Usage;
use crate::counted;
use crate::entity::*;
use crate::record::Key;
use crate::reply::{Constraint, Missing, Rejection};
use crate::state::State;
use mutants::mutant;

/// Finished operators retained.
const ENDED_MAX: usize = 1_000;

impl Edit<'_> {
    pub(super) fn start(&mut self, request: &MoveRequest) -> Result<OperatorId, Rejection> {
        self.check_move(request)?;
        let MoveRequest {
            shard: id,
            kind,
            from,
            to,
            plan,
            ..
        } = *request;
        let cluster = self.group(id.group)?.cluster;
        let timeout = self.cluster(cluster)?.limits.operator_timeout;
        self.state.counters.operators += 1;
        let operator = Operator {
            id: OperatorId(self.state.counters.operators),
            shard: id,
            kind,
            plan,
            from,
            to,
            steps: steps(from, to),
            created: self.now,
            deadline: self.now.saturating_add(timeout),
            progress: Progress::Running,
        };
        self.edit_shard(id, |shard| {
            for slot in shard
                .slots
                .iter_mut()
                .filter(|slot| Some(slot.node) == from)
            {
                slot.role = Role::Removing;
            }
            if let Some(node) = to {
                shard.slots.push(Slot {
                    node,
                    role: Role::Learner,
                    sync: InSync::No,
                });
            }
        });
        let id = operator.id;
        self.store_operator(operator);
        Ok(id)
    }

    fn check_move(&self, request: &MoveRequest) -> Result<(), Rejection> {
        let MoveRequest {
            shard: id,
            expected,
            from,
            to,
            ..
        } = *request;
        let shard = self.check_shard_epoch(id, expected)?;
        let group = self.group(id.group)?;
        if self.state.options(id.group).is_assignment() {
            let message =
                "a shard of an assignment group has no replica to move: transfer it instead";
            return Err(Rejection::Invalid(message.to_owned()));
        }
        if let Some(operator) = self.state.operator_of(id) {
            return Err(Rejection::Busy(operator.id));
        }
        if shard.leader.is_none() {
            return Err(Rejection::Waiting(
                "the shard has no leader to copy from".to_owned(),
            ));
        }
        if let Some(node) = from.filter(|node| shard.slot(*node).is_none()) {
            return Err(Rejection::Broker {
                node,
                constraint: Constraint::NoReplica,
            });
        }
        let (replicas, wanted) = (shard.slots().len(), usize::from(group.policy.replicas));
        let sensible = match (from, to) {
            (Some(_), Some(_)) => true,
            (None, Some(_)) => replicas < wanted,
            (Some(_), None) => replicas > wanted,
            (None, None) => false,
        };
        if !sensible {
            return Err(Rejection::Invalid(format!(
                "the shard has {} and should have {wanted}",
                counted(replicas, "replica")
            )));
        }
        if let Some(node) = to
            && let Some(constraint) = self.state.replica_constraint(id, from, node)
        {
            return Err(Rejection::Broker { node, constraint });
        }
        let usage = Usage::of(self.state, group.cluster);
        usage
            .exceeded(self.state, group.cluster, from, to)
            .map_or(Ok(()), |limit| Err(Rejection::Limit(limit)))
    }

    fn running(&self, id: OperatorId) -> Result<&Operator, Rejection> {
        let operator = self
            .state
            .operator(id)
            .ok_or(Rejection::Unknown(Missing::Operator(id)))?;
        if operator.progress != Progress::Running && !mutant!(EndsTwice) {
            return Err(Rejection::Ended);
        }
        Ok(operator)
    }

    pub(super) fn step(&mut self, id: OperatorId, expected: u64) -> ApplyResult {
        let operator = self.running(id)?;
        self.check_shard_epoch(operator.shard, expected)?;
        let (operator, after) = self.state.advanced(operator)?;
        let reply = self.edit_shard(operator.shard, |shard| *shard = after);
        self.store_operator(operator);
        Ok(reply)
    }

    pub(super) fn cancel(&mut self, id: OperatorId, reason: String) -> ApplyResult {
        let operator = self.running(id)?.clone();
        self.end(operator, Progress::Cancelled(reason))
    }

    pub(super) fn expire(&mut self, id: OperatorId) -> ApplyResult {
        let operator = self.running(id)?.clone();
        if self.now < operator.deadline {
            return Err(Rejection::Waiting("the deadline has not passed".to_owned()));
        }
        self.end(operator, Progress::Expired)
    }

    /// Ends an operator early and removes its new replica, unless the shard already depends on it.
    fn end(&mut self, mut operator: Operator, progress: Progress) -> ApplyResult {
        let policy = self.group(operator.shard.group)?.policy.clone();
        let reply = self.edit_shard(operator.shard, |shard| {
            for slot in shard
                .slots
                .iter_mut()
                .filter(|slot| slot.role == Role::Removing)
            {
                slot.role = Role::Member;
            }
            let Some(to) = operator.to.filter(|to| shard.slot(*to).is_some()) else {
                return;
            };
            let needed = shard.is_led_by(to)
                || shard.compares_logs() && shard.is_complete_on(to)
                || shard.last_known_isr().any(|node| node == to)
                || check_removal(shard, to, &policy).is_err();
            if needed {
                for slot in shard.slots.iter_mut().filter(|slot| slot.node == to) {
                    slot.role = Role::Member;
                }
            } else {
                shard.remove_replica(to, None);
            }
        });
        operator.progress = progress;
        self.store_operator(operator);
        Ok(reply)
    }

    /// Stores an operator, and evicts the oldest finished ones.
    pub(super) fn store_operator(&mut self, operator: Operator) {
        self.touched.push(Key::Operator(operator.id));
        self.state.put_operator(operator);
        while let Some(forgotten) = self.state.evict_operator(ENDED_MAX) {
            self.touched.push(Key::Operator(forgotten));
        }
    }
}

impl State {
    /// Returns the operator and its shard after all remaining steps, or up to a leadership transfer. Fails if one of
    /// those steps has to wait.
    pub fn advanced(&self, operator: &Operator) -> Result<(Operator, Shard), Rejection> {
        let id = operator.shard;
        let missing = || Rejection::Unknown(Missing::Shard(id));
        let (group, shard) = self
            .group(id.group)
            .zip(self.shard(id))
            .ok_or_else(missing)?;
        let (mut operator, mut after) = (operator.clone(), shard.clone());
        while let Some(step) = operator.steps.first().copied() {
            self.take_step(step, &operator, &mut after, group)?;
            operator.steps.remove(0);
            if after.leader != shard.leader {
                break;
            }
        }
        if operator.steps.is_empty() {
            for slot in after
                .slots
                .iter_mut()
                .filter(|slot| Some(slot.node) == operator.to)
            {
                slot.role = Role::Member;
            }
            operator.progress = Progress::Done;
        }
        Ok((operator, after))
    }

    /// Applies one step to a clone of the shard.
    fn take_step(
        &self,
        step: Step,
        operator: &Operator,
        shard: &mut Shard,
        group: &Group,
    ) -> Result<(), Rejection> {
        let waiting = |what: &str| Err(Rejection::Waiting(what.to_owned()));
        let in_sync = |node: BrokerId| shard.isr().any(|member| member == node);
        match (step, operator.from, operator.to) {
            (Step::CatchUp, _, Some(to)) if !in_sync(to) && !mutant!(RemovesBeforeCaughtUp) => {
                waiting("the new replica is not in sync")
            }
            (Step::TransferLeader, Some(from), _) if shard.is_led_by(from) => {
                let candidate = || {
                    let best = self.best_candidate(group, shard, InSync::Yes, Some(from));
                    best.filter(|best| best.rank.symptom.is_none())
                };
                let candidate = self
                    .planned_leader(operator, shard, group.cluster)
                    .or_else(|| candidate().map(|candidate| candidate.leader));
                let Some(candidate) = candidate else {
                    return waiting("no other replica can lead");
                };
                shard.set_leader(candidate, &group.policy);
                Ok(())
            }
            (Step::RemoveReplica, Some(from), to) => {
                if shard.leader.is_none() || shard.is_led_by(from) || shard.compares_logs() {
                    return waiting("another replica must lead before this one is removed");
                }
                check_removal(shard, from, &group.policy)?;
                shard.remove_replica(from, to);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Within a plan, leadership follows the moved replica, because the planner balanced both together.
    fn planned_leader(
        &self,
        operator: &Operator,
        shard: &Shard,
        cluster: ClusterId,
    ) -> Option<Leader> {
        let node = operator.plan.and(operator.to)?;
        let key = BrokerKey { cluster, node };
        let epoch = self.broker(key)?.epoch;
        let fits = self
            .leader_constraint(operator.shard.group, shard, key)
            .is_none();
        fits.then_some(Leader { node, epoch })
    }
}

fn steps(from: Option<BrokerId>, to: Option<BrokerId>) -> Vec<Step> {
    let mut steps = Vec::new();
    steps.extend(to.map(|_| Step::CatchUp));
    if from.is_some() {
        steps.extend([Step::TransferLeader, Step::RemoveReplica]);
    }
    steps
}

/// A replica may be removed only if enough in-sync replicas remain.
fn check_removal(shard: &Shard, node: BrokerId, policy: &Policy) -> Result<(), Rejection> {
    let before = shard.isr().count();
    let left = shard.isr().filter(|member| *member != node).count();
    let needed = before.min(usize::from(policy.min_isr));
    if left >= needed || mutant!(RemovesBeforeCaughtUp) {
        return Ok(());
    }
    let count = |replicas: usize| u32::try_from(replicas).unwrap_or(u32::MAX);
    Err(Rejection::TooFewInSync {
        left: count(left),
        needed: count(needed),
    })
}

impl Shard {
    /// Removes a replica; its replacement takes its position in the preference order.
    fn remove_replica(&mut self, node: BrokerId, replacement: Option<BrokerId>) {
        let Some(at) = self.slots.iter().position(|slot| slot.node == node) else {
            return;
        };
        self.slots.remove(at);
        if let Some(from) = self
            .slots
            .iter()
            .position(|slot| Some(slot.node) == replacement)
        {
            let slot = self.slots.remove(from);
            self.slots.insert(at.min(self.slots.len()), slot);
        }
        if self.preferred == node {
            let first = self.slots.first().map(|slot| slot.node);
            self.preferred = replacement.or(first).unwrap_or(node);
        }
    }
}
