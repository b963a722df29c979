//! Keeps the writes of a leader in failsafe mode, which goes on without its lease while it believes that all replicas
//! are in the ISR. It stops only some time after one of them has left it, and the others confirm writes meanwhile.
//!
//! A confirmed write is on two *witnesses*: the leader and a member of that ISR. These rules keep it:
//!
//! 1. No replica leaves the ISR before the leader has seen the reason, which ends the mode.
//! 2. If the leader and another witness are lost, the rest are fenced too. The shard is then leaderless, which keeps
//!    all witnesses eligible and known to later Raft leaders. An election would forget some.
//! 3. A successor must have everything that the old leader has, or that all witnesses but one have.
//! 4. It must also have what the last successor began with, which may not have reached the others yet.

use super::log_ends::{LogEnds, Position};
use crate::entity::*;
use crate::{Command, Rejection, Session, State};
use std::collections::{BTreeMap, BTreeSet};

/// The label by which an agent announces the mode.
pub const FAILSAFE_LABEL: &str = "failsafe";
/// A report that arrives this long after a heartbeat was not made before it.
const REORDERING_MS: Millis = 500;
/// Within this time, a new leader has brought a follower up to date or has taken it out of the ISR.
const CATCH_UP_MS: Millis = 30_000;

#[derive(Debug, Default)]
pub(super) struct Failsafe {
    /// The leader of each follower in an ISR, unless its shard is vacant.
    leaders: BTreeMap<NodeKey, NodeKey>,
    vacancies: BTreeMap<ShardId, Vacancy>,
    /// The revision at which each broker was first due to leave its ISR.
    departures: BTreeMap<NodeKey, u64>,
    legacies: BTreeMap<ShardId, Legacy>,
    /// The time of the first pass in this term.
    began: Option<Millis>,
}

/// What the successor in the last vacancy began with.
#[derive(Clone, Copy, Debug, Default)]
struct Legacy {
    position: Option<Position>,
    /// Until then, a member of the ISR may lack it.
    exclusive_until: Millis,
}

impl Legacy {
    /// Whatever the last leader began with, a replica has it if it has reached that leader's epoch.
    fn of_earlier_term(shard: &Shard, policy: &Policy, until: Millis) -> Legacy {
        let last_epoch = shard
            .holder()
            .map_or(shard.leader_epoch.saturating_sub(1), |(_, epoch)| epoch);
        // Otherwise the earlier leader has left so small an ISR that the last one stays eligible.
        let may_forget_leader =
            policy.min_isr < 2 || shard.slots().len() > usize::from(policy.min_isr) + 1;
        Legacy {
            position: Some(Position { last_epoch, end: 0 }),
            exclusive_until: if may_forget_leader { until } else { 0 },
        }
    }
}

/// A shard whose leader has not handed it over.
#[derive(Debug)]
struct Vacancy {
    cluster: ClusterId,
    /// `None` if the shard was leaderless when this term began.
    old_leader: Option<Leader>,
    /// In a handover, followers report their logs while they still replicate. They stop at this revision.
    stop_revision: Option<u64>,
    /// From when on the reports of each witness are final.
    final_from: BTreeMap<NodeId, Millis>,
    legacy: Legacy,
}

/// What a pass knows.
pub(super) struct Inputs<'a> {
    pub(super) state: &'a State,
    pub(super) log_ends: &'a LogEnds,
    pub(super) silent: &'a BTreeSet<NodeKey>,
    /// The revision in a broker's last heartbeat.
    pub(super) applied: &'a dyn Fn(NodeKey) -> u64,
    pub(super) now: Millis,
}

fn is_failsafe(broker: &Node) -> bool {
    let mut labels = broker
        .run
        .labels
        .as_deref()
        .into_iter()
        .chain([&broker.labels]);
    labels.any(|labels| labels.others.contains_key(FAILSAFE_LABEL))
}

fn witnesses(shard: &Shard) -> impl Iterator<Item = NodeId> {
    let deposed = shard.handover.as_ref().map(|handover| handover.from.node);
    let slots = shard.slots().iter();
    slots
        .filter(move |slot| slot.sync != InSync::No || Some(slot.node) == deposed)
        .map(|slot| slot.node)
}

impl Failsafe {
    /// Finds the shards that can be in failsafe mode, and returns the vacant ones.
    pub(super) fn survey(&mut self, state: &State, now: Millis) -> BTreeSet<ShardId> {
        let new_until = *self.began.get_or_insert(now) + CATCH_UP_MS;
        self.leaders.clear();
        self.legacies.retain(|id, _| state.shard(*id).is_some());
        let mut before = std::mem::take(&mut self.vacancies);
        for cluster in state.clusters().map(|cluster| cluster.id) {
            if !state
                .nodes(cluster)
                .any(|broker| broker.is_asynchronous && is_failsafe(broker))
            {
                continue;
            }
            let key = |node| NodeKey { cluster, node };
            // A broker with one replica loses nothing else by a fence.
            let takes_part = |node| {
                state.node(key(node)).is_some_and(is_failsafe)
                    && state.node_load(key(node)).replicas == 1
            };
            for (cursor, shard) in state.walk(cluster, None) {
                if witnesses(shard).count() < 2 || !witnesses(shard).all(takes_part) {
                    continue;
                }
                let holder = shard.holder().map(|(leader, _)| leader);
                let is_in_touch = |leader: &Leader| {
                    shard.leader.is_some()
                        && state.node(key(leader.node)).is_some_and(|broker| {
                            (broker.epoch, broker.liveness) == (leader.epoch, Liveness::Serving)
                                && (broker.stopping || shard.isr().any(|node| node == broker.id))
                        })
                };
                if let Some(leader) = holder.filter(is_in_touch) {
                    let followers = shard.isr().filter(|node| *node != leader.node);
                    self.leaders
                        .extend(followers.map(|node| (key(node), key(leader.node))));
                    continue;
                }
                let vacancy = before.remove(&cursor.shard).unwrap_or_else(|| Vacancy {
                    cluster,
                    old_leader: holder,
                    stop_revision: shard.handover.as_ref().map(|_| state.revision()),
                    final_from: BTreeMap::new(),
                    legacy: match (
                        self.legacies.get(&cursor.shard),
                        state.group(cursor.shard.group),
                    ) {
                        (Some(legacy), _) => *legacy,
                        (None, Some(group)) if now < new_until => {
                            Legacy::of_earlier_term(shard, &group.policy, new_until)
                        }
                        (None, _) => Legacy::default(),
                    },
                });
                self.vacancies.insert(cursor.shard, vacancy);
            }
        }
        self.vacancies.keys().copied().collect()
    }

    /// Removes the commands of a pass that could lose a confirmed write, and puts the fences that are due first.
    pub(super) fn restrain(&mut self, inputs: &Inputs<'_>, commands: &mut Vec<Command>) {
        let state = inputs.state;
        self.hold_departures(inputs, commands);
        commands.retain(|command| check_cancellation(state, command).is_ok());
        let mut fences = Vec::new();
        for (id, vacancy) in &mut self.vacancies {
            let Some(shard) = state.shard(*id) else {
                continue;
            };
            vacancy.note_stops(inputs, shard);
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
                    !vacancy.is_only_trace(state, shard, *from)
                }
                Command::StepOperator { operator, .. } => state
                    .operator_of(*id)
                    .is_none_or(|running| running.id != *operator),
                _ => true,
            });
            if let Some(successor) = successor {
                self.legacies
                    .insert(*id, vacancy.legacy_of(inputs, *id, shard, successor));
            } else {
                fences.extend(vacancy.fences(inputs, shard));
            }
        }
        commands.splice(..0, fences);
    }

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
            (inputs.applied)(*leader) >= revision
        });
    }
}

/// A leader sees a removal coming by the surplus replica. If the replica count was raised meanwhile, there is none, and
/// a fence has to tell it.
fn fence_before_removal(state: &State, command: &Command, node: NodeKey) -> Option<Command> {
    let Command::StepOperator { operator, .. } = command else {
        return None;
    };
    let id = state.operator(*operator)?.shard;
    let wanted = usize::from(state.group(id.group)?.policy.replicas);
    let epoch = state.node(node).filter(|broker| broker.may_follow())?.epoch;
    (state.shard(id)?.slots().len() == wanted)
        .then_some(Command::FenceNode(Session { node, epoch }))
}

/// Checks a command that ends moves early, and so removes their new replicas without notice to the leaders.
///
/// # Errors
/// If a leader may count on such a replica, because it is in sync and the replica count was raised meanwhile.
pub fn check_cancellation(state: &State, command: &Command) -> Result<(), Rejection> {
    let counts_on = |operator: &Operator| is_counted_on(state, operator) == Some(true);
    let is_refused = match command {
        Command::CancelOperator { operator, .. } | Command::ExpireOperator { operator } => {
            state.operator(*operator).is_some_and(counts_on)
        }
        Command::CancelPlan { plan } => state
            .running()
            .filter(|operator| operator.plan == Some(*plan))
            .any(counts_on),
        _ => false,
    };
    if is_refused {
        let reason = "a leader in failsafe mode may count on the new replica, which is in sync";
        return Err(Rejection::Waiting(reason.to_owned()));
    }
    Ok(())
}

fn is_counted_on(state: &State, operator: &Operator) -> Option<bool> {
    let group = state.group(operator.shard.group)?;
    let shard = state.shard(operator.shard)?;
    let node = shard
        .adding()
        .find(|node| operator.to == Some(*node) && shard.is_complete_on(*node))?;
    let broker = state.node(NodeKey {
        cluster: group.cluster,
        node,
    })?;
    Some(is_failsafe(broker) && shard.slots().len() == usize::from(group.policy.replicas))
}

/// The broker that a command may take out of an ISR.
fn departing(state: &State, command: &Command) -> Option<NodeKey> {
    match command {
        Command::ShrinkBatch { node, .. } => Some(*node),
        Command::StepOperator { operator, .. } => {
            let operator = state.operator(*operator)?;
            Some(NodeKey {
                cluster: state.group(operator.shard.group)?.cluster,
                node: operator.from?,
            })
        }
        _ => None,
    }
}

impl Vacancy {
    fn key(&self, node: NodeId) -> NodeKey {
        NodeKey {
            cluster: self.cluster,
            node,
        }
    }

    fn is_old_leader(&self, broker: &Node) -> bool {
        self.old_leader
            == Some(Leader {
                node: broker.id,
                epoch: broker.epoch,
            })
    }

    fn note_stops(&mut self, inputs: &Inputs<'_>, shard: &Shard) {
        for node in witnesses(shard) {
            let from = match self.stop_revision {
                None => 0,
                Some(revision) if (inputs.applied)(self.key(node)) >= revision => {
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
        node: NodeId,
        since: Millis,
    ) -> Option<Position> {
        let epoch = inputs.state.shard(id)?.leader_epoch;
        inputs
            .log_ends
            .position((id, epoch), inputs.state.node(self.key(node))?, since)
    }

    fn legacy_of(
        &self,
        inputs: &Inputs<'_>,
        id: ShardId,
        shard: &Shard,
        successor: NodeId,
    ) -> Legacy {
        let position = self.position(inputs, id, successor, 0);
        let mut followers = shard
            .isr()
            .filter(|node| self.old_leader.is_none_or(|old| old.node != *node));
        let is_shared = followers.all(|node| self.position(inputs, id, node, 0) >= position);
        Legacy {
            position,
            exclusive_until: if is_shared {
                0
            } else {
                inputs.now + CATCH_UP_MS
            },
        }
    }

    /// Whether `successor` has every confirmed write, or no witness that may have more can ever be elected.
    fn may_lead(&self, inputs: &Inputs<'_>, id: ShardId, shard: &Shard, successor: NodeId) -> bool {
        let broker = |node| inputs.state.node(self.key(node));
        let position = |node, since| self.position(inputs, id, node, since);
        let reached = position(successor, 0);
        let is_covered = |witness: &&Node| {
            let since = self.final_from.get(&witness.id);
            let last = since.and_then(|since| position(witness.id, *since));
            // A frozen leader reports an end of 0.
            let last = last.filter(|last| last.end > 0 || !self.is_old_leader(witness));
            witness.id == successor || last.is_some() && last <= reached
        };
        let (covered, open): (Vec<_>, Vec<_>) =
            witnesses(shard).filter_map(broker).partition(is_covered);
        let may_return = |witness: &&Node| {
            shard.is_complete_on(witness.id)
                && witness.liveness != Liveness::Removed
                && !witness.stopping
        };
        // The policy has accepted that a replica of an unclean election may have lost older writes.
        let has_legacy = reached >= self.legacy.position || !shard.is_complete_on(successor);
        open.len() < 2 && has_legacy
            || covered.iter().any(|witness| self.is_old_leader(witness))
            || !open.iter().any(may_return)
    }

    /// Whether only its pending handover shows that `deposed` is a witness.
    fn is_only_trace(&self, state: &State, shard: &Shard, deposed: Session) -> bool {
        let node = deposed.node.node;
        self.key(node) == deposed.node
            && shard.leader.is_none()
            && shard.slot(node).is_some_and(|slot| slot.sync == InSync::No)
            && state
                .node(deposed.node)
                .is_some_and(|broker| !broker.stopping)
    }

    /// No member of the ISR acts as a leader, so none needs its lease.
    fn fences(&self, inputs: &Inputs<'_>, shard: &Shard) -> Vec<Command> {
        let followers = || {
            let members = shard
                .isr()
                .filter_map(|node| inputs.state.node(self.key(node)));
            members.filter(|broker| self.old_leader.is_none_or(|old| old.node != broker.id))
        };
        let is_lost = |broker: &Node| {
            broker.liveness != Liveness::Serving || inputs.silent.contains(&self.key(broker.id))
        };
        // An election could forget the old leader.
        let guards_legacy = inputs.now < self.legacy.exclusive_until && shard.handover.is_none();
        if !guards_legacy && !followers().any(is_lost) {
            return Vec::new();
        }
        let serving = followers().filter(|broker| broker.may_follow());
        serving
            .map(|broker| {
                Command::FenceNode(Session {
                    node: self.key(broker.id),
                    epoch: broker.epoch,
                })
            })
            .collect()
    }
}
