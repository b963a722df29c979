//! Gives a shard that fails on its leader to another broker, and keeps rebalancing from undoing that.

mod recurrence;

use super::readiness::{Readiness, ShardReports, ShardState};
use crate::constraints::Urgency;
use crate::entity::*;
use crate::{Command, IsrReport, LeaderChoice, NewPlan, Observations, Session, State};
use recurrence::{Recurrences, is_alike};
use std::collections::{BTreeMap, BTreeSet};

/// A shard tries this many brokers without a pause. After that it is probably the shard's fault.
const PROMPT_MOVES: usize = 3;
/// The first and the longest pause between further moves.
const BACKOFF_MS: (Millis, Millis) = (10_000, 300_000);
/// A shard's failures are forgotten this long after the last one.
const MEMORY_MS: Millis = 3_600_000;
/// Failures that begin on two brokers within this time probably have a common cause.
const COINCIDENCE_MS: Millis = 30_000;
/// A shard that has worked for this long starts over with the shortest pause.
const PROVEN_MS: Millis = 2 * BACKOFF_MS.1;

/// The shards that have failed in this term.
#[derive(Debug, Default)]
pub(super) struct Failures {
    shards: BTreeMap<ShardId, FailureHistory>,
    recurrences: Recurrences,
    /// When a shard that was not failing before has last failed on each broker.
    onsets: BTreeMap<NodeKey, Millis>,
    /// For each broker, the number of shards that have failed on it and work elsewhere.
    pub(super) failed_shards: BTreeMap<NodeKey, usize>,
}

#[derive(Debug, Default)]
struct FailureHistory {
    /// When it last failed on each broker, and in which of its registrations.
    brokers: BTreeMap<NodeKey, (Millis, NodeEpoch)>,
    /// The brokers that are to blame, each with the one on which the shard has worked right afterwards.
    witnesses: BTreeMap<NodeKey, NodeId>,
    /// Where and when it has stopped working; without the broker once it has failed on a second one.
    onset: (Option<NodeKey>, Millis),
    /// The leader epoch of the last failure, and when that began.
    last: (u64, Millis),
    /// The pause before it returns to a broker on which it has failed.
    backoff: Millis,
    /// Whether it has been ready since the last failure.
    has_recovered: bool,
    /// The broker of the last failure, until the shard is ready again.
    deposed: Option<NodeKey>,
}

impl Failures {
    /// The transfers and ISR changes that are due. Adds the shards that find no room to `observed`.
    pub(super) fn decide(
        &mut self,
        state: &State,
        reports: &ShardReports,
        observed: &mut Observations,
        now: Millis,
    ) -> Vec<Command> {
        self.update(state, reports, now);
        self.recurrences.begin_pass(now);
        let mut commands = self.dismiss_deposed(state, reports);
        let mut targets = BTreeMap::new();
        let mut stranded = BTreeMap::new();
        observed.avoided.extend(self.failed_shards.keys());
        for (id, leader) in reports.failing_leaders(state) {
            self.record(
                id,
                leader,
                state.shard(id).map_or(0, |shard| shard.leader_epoch),
                now,
            );
        }
        // Also while a shard starts elsewhere, or it could be sent back to make way for the one that it has displaced.
        let unproven = self
            .shards
            .values()
            .filter(|history| !history.has_recovered);
        observed
            .avoided
            .extend(unproven.filter_map(|history| history.deposed));
        let transfers = reports.failing_leaders(state).filter_map(|(id, leader)| {
            let (shard, cluster) = (state.shard(id)?, leader.node.cluster);
            let history = self.shards.get(&id)?;
            let is_replicated = !state.options(id.group).is_assignment();
            let cause = reports.detail(state, id, leader.node.node);
            if is_replicated && !self.recurrences.note(id, leader.node.node, cause, now) {
                return None;
            }
            let has_waited = now >= history.last.1 + history.backoff;
            let is_affected = |key| !is_replicated && coincides(&self.onsets, key, history.onset.1);
            let is_prompt = |key| {
                !history.brokers.contains_key(&key)
                    && history.brokers.len() <= PROMPT_MOVES
                    && !is_affected(key)
            };
            let penalty = |node| {
                let key = NodeKey { cluster, node };
                let failed_at = history.brokers.get(&key).map(|(time, _)| *time);

                let reported = reports.state(state, id, node);
                let shares_cause =
                    is_replicated && is_alike(cause, reports.detail(state, id, node));
                let works = reported != Some(ShardState::Failing) && !shares_cause;
                (works && (is_prompt(key) || has_waited)).then(|| {
                    (
                        reported > Some(ShardState::Ready),
                        failed_at,
                        self.failed_shards.contains_key(&key) || is_affected(key),
                    )
                })
            };
            let targets = targets
                .entry(cluster)
                .or_insert_with(|| observed.targets(state, cluster));
            let expected = shard.shard_epoch;
            if let Some(to) = targets.leader_by(id, Urgency::Rescue, penalty) {
                return Some(Command::TransferLeader {
                    shard: id,
                    to: Some(to),
                    expected: Some(expected),
                });
            }
            if !is_replicated {
                // A shard that fails everywhere must not displace others for ever.
                let may_retry = has_waited && history.backoff < BACKOFF_MS.1;
                let keys = state.nodes(cluster).map(|broker| NodeKey {
                    cluster,
                    node: broker.id,
                });
                let hopes = keys.filter(|key| {
                    !observed.avoided.contains(key) && (may_retry || is_prompt(*key))
                });
                stranded.insert(id, hopes.map(|key| key.node).collect());
            }
            // As after a death, even against caps, `leader_zones` or a drain. Such a broker implies data format 3.
            let to = shard.isr().find(|node| {
                let broker = state.node(NodeKey {
                    cluster,
                    node: *node,
                });
                let is_fit = |broker: &Node| {
                    broker.is_asynchronous && broker.may_follow() && broker.is_reliable()
                };
                broker.is_some_and(is_fit)
                    && !targets.down.contains(node)
                    && penalty(*node).is_some()
            })?;
            Some(Command::ChooseLeaders(vec![LeaderChoice {
                shard: id,
                expected,
                to,
                ends_handover: false,
            }]))
        });
        commands.extend(transfers);
        observed.stranded = stranded;
        commands
    }

    fn record(&mut self, id: ShardId, leader: Session, leader_epoch: u64, now: Millis) {
        let key = leader.node;
        let history = self.shards.entry(id).or_default();
        if history
            .brokers
            .values()
            .all(|(time, _)| now >= time + PROVEN_MS)
        {
            history.backoff = 0;
        }
        if std::mem::take(&mut history.has_recovered) || history.brokers.is_empty() {
            history.onset = (Some(key), now);
            self.onsets.insert(key, now);
        }
        history.onset.0.take_if(|first| *first != key);
        history.witnesses.retain(|_, witness| *witness != key.node);
        let is_repeat = history.brokers.insert(key, (now, leader.epoch)).is_some();
        history.deposed = Some(key);
        if history.last.0 != leader_epoch || history.backoff == 0 {
            history.last = (leader_epoch, now);
            let factor = if is_repeat || history.brokers.len() > PROMPT_MOVES {
                2
            } else {
                1
            };
            history.backoff = (history.backoff * factor).clamp(BACKOFF_MS.0, BACKOFF_MS.1);
        }
    }

    /// Forgets the failures on brokers that an administrator has repaired.
    pub(super) fn pardon(&mut self, brokers: &BTreeSet<NodeKey>) {
        for key in brokers {
            self.failed_shards.remove(key);
            for history in self.shards.values_mut() {
                history.brokers.remove(key);
            }
        }
    }

    /// Takes a leader that still fails after its failover out of the ISR, if that can do without it. Commits would
    /// otherwise wait for the successor's lag limit.
    fn dismiss_deposed(&mut self, state: &State, reports: &ShardReports) -> Vec<Command> {
        let commands = self.shards.iter_mut().filter_map(|(id, history)| {
            let shard = state.shard(*id)?;
            let leader = shard.acting_leader()?;
            let deposed = history
                .deposed
                .take_if(|_| reports.state(state, *id, leader.node) == Some(ShardState::Ready))?;
            let key = |node| NodeKey { node, ..deposed };
            let rest = shard.isr().filter(|node| *node != deposed.node);
            let isr: Vec<_> = rest
                .map(|node| Some((node, state.node(key(node))?.epoch)))
                .collect::<Option<_>>()?;
            let is_due = reports.state(state, *id, deposed.node) == Some(ShardState::Failing)
                && (state.group(id.group)?.policy.min_isr.into()..shard.isr().count())
                    .contains(&isr.len());
            is_due.then_some(Command::ReportIsr(IsrReport {
                leader: Session {
                    node: key(leader.node),
                    epoch: leader.epoch,
                },
                shard: *id,
                leader_epoch: shard.leader_epoch,
                shard_epoch: shard.shard_epoch,
                isr,
            }))
        });
        commands.collect()
    }

    /// Notes recoveries, and forgets old failures and those of brokers that have restarted.
    fn update(&mut self, state: &State, reports: &ShardReports, now: Millis) {
        self.failed_shards.clear();
        self.onsets.retain(|_, onset| now < *onset + MEMORY_MS);
        self.shards.retain(|id, history| {
            history.brokers.retain(|key, (time, epoch)| {
                now < *time + MEMORY_MS && state.node(*key).is_some_and(|it| it.epoch == *epoch)
            });
            let leader = state.shard(*id).and_then(|it| it.leader).map(|it| it.node);
            let working =
                leader.filter(|node| reports.state(state, *id, *node) == Some(ShardState::Ready));
            history.has_recovered |= working.is_some();
            if let Some(witness) = working
                && let Some(key) = history.onset.0.take()
                && !coincides(
                    &self.onsets,
                    NodeKey {
                        node: witness,
                        ..key
                    },
                    history.onset.1,
                )
            {
                history.witnesses.insert(key, witness);
            }
            // The cause was not the broker if the shard works there again, or if its witness fails a moment later.
            history.witnesses.retain(|key, witness| {
                let Some((time, _)) = history.brokers.get(key) else {
                    return false;
                };
                let is_common = now < time + COINCIDENCE_MS
                    && coincides(
                        &self.onsets,
                        NodeKey {
                            node: *witness,
                            ..*key
                        },
                        *time,
                    );
                !is_common && working != Some(key.node)
            });
            for key in history.witnesses.keys() {
                *self.failed_shards.entry(*key).or_default() += 1;
            }
            state.shard(*id).is_some() && !history.brokers.is_empty()
        });
    }

    /// A shard that has failed and is starting on the next broker has not worked yet, so it still counts as failing.
    pub(super) fn annotate(&self, readiness: &mut Readiness) {
        let explained: BTreeSet<ShardId> = readiness
            .shards(ShardState::Failing)
            .map(|it| it.shard)
            .collect();
        let starting = readiness
            .unready
            .iter_mut()
            .filter(|it| it.leads && !explained.contains(&it.shard));
        for unready in starting {
            let history = self
                .shards
                .get(&unready.shard)
                .filter(|it| !it.has_recovered);
            if let Some((key, _)) =
                history.and_then(|it| it.brokers.iter().max_by_key(|(_, time)| **time))
            {
                unready.state = ShardState::Failing;
                let now = if unready.detail.is_empty() {
                    "starting"
                } else {
                    &unready.detail
                };
                unready.detail = format!("{now}, after it has failed on broker {}", key.node);
            }
        }
    }

    /// The brokers of a cluster on which shards have failed that work elsewhere. Plans give them no leaderships.
    pub(super) fn avoided(&self, cluster: ClusterId) -> BTreeSet<NodeId> {
        let keys = self
            .failed_shards
            .keys()
            .filter(|key| key.cluster == cluster);
        keys.map(|key| key.node).collect()
    }

    /// Drops a plan's transfers of failing shards, and to brokers on which shards have failed. Returns whether there
    /// were any.
    pub(super) fn restrict(&self, plan: &mut NewPlan) -> bool {
        let (cluster, before) = (plan.cluster, plan.moves.len());
        // The broker that a failing shard is visiting is not really busier, and the one that it has left not idler.
        let failing = self.shards.values().filter(|it| !it.has_recovered);
        let visited: BTreeSet<&NodeKey> = failing.flat_map(|it| it.brokers.keys()).collect();
        let mut surplus = self.shards.values().filter(|it| !it.has_recovered).count();
        plan.moves.retain(|step| match *step {
            Move::Leader { to: node, .. }
                if surplus > 0 && visited.contains(&NodeKey { cluster, node }) =>
            {
                surplus -= 1;
                false
            }
            Move::Replica { .. } => true,
            Move::Leader {
                shard, to: node, ..
            } => {
                self.shards.get(&shard).is_none_or(|it| it.has_recovered)
                    && !self.failed_shards.contains_key(&NodeKey { cluster, node })
            }
        });
        plan.moves.len() < before
    }
}

/// Whether a shard has begun to fail on a broker shortly before `time`, or since.
fn coincides(onsets: &BTreeMap<NodeKey, Millis>, key: NodeKey, time: Millis) -> bool {
    onsets
        .get(&key)
        .is_some_and(|onset| onset + COINCIDENCE_MS >= time)
}
