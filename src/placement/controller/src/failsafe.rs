//! Keeps the writes of a shard leader in failsafe mode. Such a leader goes on without its lease while it believes that
//! all replicas are in the ISR. It stops only some time after a replica has left the ISR, and the other replicas
//! confirm writes meanwhile.
//!
//! A confirmed write is on two *witnesses*: the leader and a member of that ISR. These rules keep the write:
//!
//! 1. No replica leaves the ISR before the leader has seen the reason, which ends the mode.
//! 2. If the leader and another witness are lost, the rest are fenced too. The shard is then leaderless, which keeps
//!    all witnesses eligible and known to later Raft leaders. An election would forget some.
//! 3. A successor must have everything that the old leader has, or that all witnesses but one have.
//! 4. A successor must also have what the last successor began with, which may not have reached the others yet.

mod vacancy;

use super::log_ends::LogEnds;
use conventions::labels::FAILSAFE_LABEL;
use placement_model::entity::*;
use placement_model::{Command, Rejection, Session, State};
use scheduler::verdict::Verdicts;
use std::collections::{BTreeMap, BTreeSet};
use vacancy::{Baseline, Vacancy};

/// Within this time, a shard's new leader has brought a follower up to date or has taken it out of the ISR.
const CATCH_UP_MS: Millis = 30_000;

/// What the Raft leader tracks about the shards that can be in failsafe mode.
#[derive(Debug, Default)]
pub(super) struct Failsafe {
    /// The shard leader of each broker that follows in an ISR, unless the shard is vacant.
    leaders: BTreeMap<BrokerKey, BrokerKey>,
    vacancies: BTreeMap<ShardId, Vacancy>,
    /// The revision at which each broker was first due to leave its ISR.
    departures: BTreeMap<BrokerKey, u64>,
    /// The log with which each shard's last successor began.
    baselines: BTreeMap<ShardId, Baseline>,
    /// The time of the first pass in this term.
    first_pass_at: Option<Millis>,
}

/// What a pass knows about the brokers and their logs.
pub(super) struct Inputs<'a> {
    pub(super) state: &'a State,
    pub(super) log_ends: &'a LogEnds,
    pub(super) verdicts: &'a Verdicts,
    /// The revision in a broker's last heartbeat.
    pub(super) applied_revision: &'a dyn Fn(BrokerKey) -> u64,
    pub(super) now: Millis,
}

/// Whether a broker has announced failsafe mode.
fn is_failsafe(broker: &Broker) -> bool {
    broker.has_label(FAILSAFE_LABEL)
}

/// The brokers that may have a shard's confirmed writes: every replica that is not out of sync, and a deposed leader.
fn witnesses(shard: &Shard) -> impl Iterator<Item = BrokerId> {
    let deposed = shard.handover.as_ref().map(|handover| handover.from.node);
    let slots = shard.slots().iter();
    slots
        .filter(move |slot| slot.sync != InSync::No || Some(slot.node) == deposed)
        .map(|slot| slot.node)
}

impl Failsafe {
    /// Finds the shards that can be in failsafe mode. Returns the shards among them that are vacant; see [`Vacancy`].
    pub(super) fn find_vacancies(&mut self, state: &State, now: Millis) -> BTreeSet<ShardId> {
        let new_until = *self.first_pass_at.get_or_insert(now) + CATCH_UP_MS;
        self.leaders.clear();
        self.baselines.retain(|id, _| state.shard(*id).is_some());
        let mut before = std::mem::take(&mut self.vacancies);
        for cluster in state.clusters().map(|cluster| cluster.id) {
            if !state
                .brokers(cluster)
                .any(|broker| broker.is_asynchronous && is_failsafe(broker))
            {
                continue;
            }
            let key = |node| BrokerKey { cluster, node };
            // Rule 2 fences brokers, so it applies only to brokers with one replica, which lose nothing else by a
            // fence.
            let takes_part = |node| {
                state.broker(key(node)).is_some_and(is_failsafe)
                    && state.broker_counts(key(node)).replicas == 1
            };
            for (cursor, shard) in state.walk(cluster, None) {
                if witnesses(shard).count() < 2 || !witnesses(shard).all(takes_part) {
                    continue;
                }
                let holder = shard.holder().map(|(leader, _)| leader);
                let is_serving = |leader: &Leader| {
                    shard.leader.is_some()
                        && state.broker(key(leader.node)).is_some_and(|broker| {
                            (broker.epoch, broker.liveness) == (leader.epoch, Liveness::Serving)
                                && (broker.stopping || shard.isr().any(|node| node == broker.id))
                        })
                };
                if let Some(leader) = holder.filter(is_serving) {
                    let followers = shard.isr().filter(|node| *node != leader.node);
                    self.leaders
                        .extend(followers.map(|node| (key(node), key(leader.node))));
                    continue;
                }
                let vacancy = before.remove(&cursor.shard).unwrap_or_else(|| {
                    let known = self.baselines.get(&cursor.shard);
                    let baseline = match (known, state.group(cursor.shard.group)) {
                        (Some(baseline), _) => *baseline,
                        (None, Some(group)) if now < new_until => {
                            Baseline::of_earlier_term(shard, &group.policy, new_until)
                        }
                        (None, _) => Baseline::default(),
                    };
                    Vacancy::new(cluster, shard, state.revision(), baseline)
                });
                self.vacancies.insert(cursor.shard, vacancy);
            }
        }
        self.vacancies.keys().copied().collect()
    }

    /// Removes the commands of a pass that could lose a confirmed write, and puts the fences that are due first.
    pub(super) fn filter_commands(&mut self, inputs: &Inputs<'_>, commands: &mut Vec<Command>) {
        let state = inputs.state;
        self.hold_departures(inputs, commands);
        commands.retain(|command| check_cancellation(state, command).is_ok());
        let mut fences = Vec::new();
        for (id, vacancy) in &mut self.vacancies {
            let Some(shard) = state.shard(*id) else {
                continue;
            };
            vacancy.record_stops(inputs, shard);
            let may_lead = |node| vacancy.may_lead(inputs, *id, shard, node);
            let mut successor = None;
            commands.retain_mut(|command| match command {
                Command::ChooseLeaders(choices) => {
                    choices.retain(|choice| choice.shard != *id || may_lead(choice.to));
                    let chosen = choices.iter().find(|choice| choice.shard == *id);
                    successor = successor.or(chosen.map(|choice| choice.to));
                    !choices.is_empty()
                }
                Command::ApproveUnclean(recovery) if recovery.shard == *id => state
                    .recovery_leader(*id, &recovery.reports)
                    .is_ok_and(may_lead),
                Command::FinishHandovers { from, .. } => {
                    !vacancy.is_witness_only_by_handover(state, shard, *from)
                }
                Command::StepOperator { operator, .. } => state
                    .operator_of(*id)
                    .is_none_or(|running| running.id != *operator),
                _ => true,
            });
            if let Some(successor) = successor {
                self.baselines
                    .insert(*id, vacancy.baseline_of(inputs, *id, shard, successor));
            } else {
                fences.extend(vacancy.fences(inputs, shard));
            }
        }
        commands.splice(..0, fences);
    }

    /// Applies rule 1: drops each command that takes a follower out of its ISR, until the shard's leader has applied
    /// the revision at which that command was first due.
    fn hold_departures(&mut self, inputs: &Inputs<'_>, commands: &mut Vec<Command>) {
        let state = inputs.state;
        let before = std::mem::take(&mut self.departures);
        commands.retain_mut(|command| {
            let departure =
                departing(state, command).and_then(|key| self.leaders.get_key_value(&key));
            let Some((follower, leader)) = departure else {
                return true;
            };
            if let Some(fence) = fence_before_removal(state, command, *follower) {
                *command = fence;
                return true;
            }
            let revision = before.get(follower).copied().unwrap_or(state.revision());
            self.departures.insert(*follower, revision);
            (inputs.applied_revision)(*leader) >= revision
        });
    }
}

/// The fence that has to precede the removal of a replica from `node`, if any. A leader sees a removal coming by the
/// surplus replica. If the replica count was raised meanwhile, there is no surplus, and only a fence warns the leader.
fn fence_before_removal(state: &State, command: &Command, node: BrokerKey) -> Option<Command> {
    let Command::StepOperator { operator, .. } = command else {
        return None;
    };
    let id = state.operator(*operator)?.shard;
    let wanted = usize::from(state.group(id.group)?.policy.replicas);
    let epoch = state
        .broker(node)
        .filter(|broker| broker.may_follow())?
        .epoch;
    (state.shard(id)?.slots().len() == wanted)
        .then_some(Command::FenceBroker(Session { node, epoch }))
}

/// Checks a command that ends moves early, and so removes their new replicas without notice to the leaders.
///
/// # Errors
/// If the command would remove a new replica on which a leader in failsafe mode may count, because the replica is in
/// sync and the replica count was raised meanwhile.
pub fn check_cancellation(state: &State, command: &Command) -> Result<(), Rejection> {
    let counts_on = |operator: &Operator| is_counted_on(state, operator) == Some(true);
    let is_rejected = match command {
        Command::CancelOperator { operator, .. } | Command::ExpireOperator { operator } => {
            state.operator(*operator).is_some_and(counts_on)
        }
        Command::CancelPlan { plan } => state
            .running()
            .filter(|operator| operator.plan == Some(*plan))
            .any(counts_on),
        _ => false,
    };
    if is_rejected {
        let reason = "a leader in failsafe mode may count on the new replica, which is in sync";
        return Err(Rejection::Waiting(reason.to_owned()));
    }
    Ok(())
}

/// Whether a leader in failsafe mode may count on the new replica of a move; `None` if the move has no complete new
/// replica.
fn is_counted_on(state: &State, operator: &Operator) -> Option<bool> {
    let group = state.group(operator.shard.group)?;
    let shard = state.shard(operator.shard)?;
    let node = shard
        .adding()
        .find(|node| operator.to == Some(*node) && shard.is_complete_on(*node))?;
    let broker = state.broker(BrokerKey {
        cluster: group.cluster,
        node,
    })?;
    Some(is_failsafe(broker) && shard.slots().len() == usize::from(group.policy.replicas))
}

/// The broker that a command may take out of an ISR.
fn departing(state: &State, command: &Command) -> Option<BrokerKey> {
    match command {
        Command::ShrinkBatch { node, .. } => Some(*node),
        Command::StepOperator { operator, .. } => {
            let operator = state.operator(*operator)?;
            Some(BrokerKey {
                cluster: state.group(operator.shard.group)?.cluster,
                node: operator.from?,
            })
        }
        _ => None,
    }
}
