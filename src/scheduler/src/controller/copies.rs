//! The progress of drains, repairs and plans in bytes, from what the learners report.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::constraints::Targets;
use crate::entity::*;
use crate::load::Figures;
use crate::{CopyStatus, Intent, IntentKind, IntentState, Observations, Session, State};

/// The rate is an average over this time, and unknown before the shorter one has passed.
const WINDOW_MS: Millis = 8_000;
const WINDOW_MIN_MS: Millis = 1_000;
/// Work without a running copy for this long has ended, so the next drain of its broker counts from zero.
const IDLE_MS: Millis = 10_000;
/// A copy that reports the same size for this long is blocked.
const STALL_MS: Millis = 30_000;
const MS_PER_SECOND: u64 = 1_000;

/// What a learner says about its copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopyProgress {
    /// The size of its log.
    pub copied_bytes: u64,
    /// That of its leader's.
    pub total_bytes: u64,
    /// The bytes per second by which that grows.
    pub write_rate: Option<u64>,
}

/// Names an [`Intent`].
type Work = (ClusterId, IntentKind, u64);

#[derive(Debug, Default)]
pub(super) struct Copies {
    /// The brokers that enforce the copy rate.
    reports: BTreeMap<NodeKey, (NodeEpoch, BTreeMap<ShardId, CopyProgress>)>,
    running: BTreeMap<OperatorId, Running>,
    tallies: BTreeMap<Work, Tally>,
    /// When this member first looked. Bytes that were copied before that say nothing about the rate.
    since: Option<Millis>,
    /// The time of the last update.
    now: Millis,
}

#[derive(Debug)]
struct Running {
    work: Work,
    shard: ShardId,
    progress: Option<CopyProgress>,
    is_inherited: bool,
    /// When its size has last changed, or moves were last paused.
    advanced: Millis,
}

#[derive(Debug, Default)]
struct Tally {
    bytes: u64,
    active: Millis,
    samples: VecDeque<(Millis, u64)>,
}

impl Tally {
    fn rate(&self) -> Option<u64> {
        let ((first_ms, first), (last_ms, last)) = self.samples.front().zip(self.samples.back())?;
        (last_ms - first_ms >= WINDOW_MIN_MS)
            .then(|| (last - first).saturating_mul(MS_PER_SECOND) / (last_ms - first_ms))
    }
}

fn work_of(state: &State, operator: &Operator) -> Option<Work> {
    let cluster = state.group(operator.shard.group)?.cluster;
    let source = operator
        .from
        .and_then(|node| state.node(NodeKey { cluster, node }));
    let (kind, id) = match (operator.plan, operator.kind, source) {
        (Some(plan), ..) => (IntentKind::Rebalance, plan.0),
        (_, Kind::Manual, _) => (IntentKind::Move, operator.id.0),
        (_, Kind::Rule, _) => (IntentKind::Rules, operator.shard.group.0.into()),
        (_, _, None) => (IntentKind::ReplicaCount, operator.shard.group.0.into()),
        (_, Kind::Disk, Some(source)) => (IntentKind::Disk, source.id.0.into()),
        (_, Kind::Memory, Some(source)) => (IntentKind::Memory, source.id.0.into()),
        (_, _, Some(source)) if source.draining => (IntentKind::Drain, source.id.0.into()),
        (_, _, Some(source)) => (IntentKind::Repair, source.id.0.into()),
    };
    Some((cluster, kind, id))
}

/// The shards whose copy has not begun; `None` if that is decided only later.
fn waiting(state: &State, (cluster, kind, id): Work) -> Option<Vec<ShardId>> {
    let is_idle = |shard: &ShardId| {
        state.operator_of(*shard).is_none() && !state.options(shard.group).is_assignment()
    };
    Some(match kind {
        IntentKind::Drain | IntentKind::Repair => {
            // A broker that has only some failed replicas keeps the others.
            let is_leaving = |slot: &Slot| kind == IntentKind::Drain || slot.sync != InSync::Yes;
            let hosted = state
                .walk(cluster, None)
                .filter(|(_, shard)| shard.slot(NodeId(id as u32)).is_some_and(is_leaving));
            hosted
                .map(|(cursor, _)| cursor.shard)
                .filter(is_idle)
                .collect()
        }
        IntentKind::Rebalance => state
            .plan(PlanId(id))?
            .moves
            .iter()
            .filter_map(|step| match *step {
                Move::Replica { shard, to, .. } if !state.options(shard.group).is_assignment() => {
                    state.shard(shard)?.slot(to).is_none().then_some(shard)
                }
                _ => None,
            })
            .collect(),
        IntentKind::ReplicaCount => {
            let group = state.group(GroupId(id as u32))?;
            state
                .numbered(group.id)
                .flat_map(|(number, shard)| {
                    std::iter::repeat_n(
                        ShardId {
                            group: group.id,
                            number,
                        },
                        usize::from(group.policy.replicas).saturating_sub(shard.slots().len()),
                    )
                })
                .collect()
        }
        IntentKind::Move | IntentKind::Maintenance | IntentKind::RollingRestart => Vec::new(),
        IntentKind::Rules | IntentKind::Disk | IntentKind::Memory => return None,
    })
}

/// The leader and the learners of a shard.
fn ends(state: &State, cluster: ClusterId, shard: ShardId) -> impl Iterator<Item = NodeKey> {
    let nodes = state.shard(shard).into_iter().flat_map(|shard| {
        shard
            .learners()
            .chain(shard.leader.map(|leader| leader.node))
    });
    nodes.map(move |node| NodeKey { cluster, node })
}

impl Copies {
    pub(super) fn record(
        &mut self,
        session: Session,
        copies: Option<BTreeMap<ShardId, CopyProgress>>,
    ) {
        self.reports
            .extend(copies.map(|copies| (session.node, (session.epoch, copies))));
    }

    pub(super) fn update(&mut self, state: &State, observed: &Observations, now: Millis) {
        self.now = now;
        let is_first = *self.since.get_or_insert(now) == now;
        self.reports.retain(|key, (epoch, _)| {
            state
                .node(*key)
                .is_some_and(|broker| broker.epoch == *epoch)
        });
        let mut ended = std::mem::take(&mut self.running);
        for operator in state.running() {
            let learner = operator.to.filter(|to| {
                state
                    .shard(operator.shard)
                    .is_some_and(|shard| shard.learners().any(|node| node == *to))
            });
            let Some((node, work)) = learner.zip(work_of(state, operator)) else {
                continue;
            };
            let mut copy = ended.remove(&operator.id).unwrap_or(Running {
                work,
                shard: operator.shard,
                progress: None,
                is_inherited: is_first,
                advanced: now,
            });
            let tally = self.tallies.entry(work).or_default();
            tally.active = now;
            copy.work = work;
            if let Some(reported) = self
                .reports
                .get(&NodeKey {
                    cluster: work.0,
                    node,
                })
                .and_then(|(_, copies)| copies.get(&copy.shard))
            {
                let counted = copy
                    .progress
                    .replace(*reported)
                    .unwrap_or_default()
                    .copied_bytes;
                tally.bytes = tally
                    .bytes
                    .saturating_add(reported.copied_bytes.saturating_sub(counted));
                if reported.copied_bytes != counted || state.are_moves_paused(work.0) {
                    copy.advanced = now;
                }
                if std::mem::take(&mut copy.is_inherited) {
                    tally.samples.clear();
                }
            }
            self.running.insert(operator.id, copy);
        }
        for (id, copy) in ended.into_iter().filter(|_| !self.reports.is_empty()) {
            if state.operator(id).is_some_and(|operator| {
                matches!(operator.progress, Progress::Running | Progress::Done)
            }) {
                let rest = copy
                    .remaining()
                    .or_else(|| observed.targets(state, copy.work.0).ledger.size(copy.shard));
                self.tallies.entry(copy.work).and_modify(|tally| {
                    tally.bytes = tally.bytes.saturating_add(rest.unwrap_or(0))
                });
            }
        }
        self.tallies.retain(|(cluster, ..), tally| {
            while tally
                .samples
                .pop_front_if(|(time, _)| now > *time + WINDOW_MS)
                .is_some()
            {}
            if state.are_moves_paused(*cluster) {
                tally.active = now;
                tally.samples.clear();
            }
            tally.samples.push_back((now, tally.bytes));
            now < tally.active + IDLE_MS
        });
    }

    /// Adds the bytes to unfinished work, and blocks what is paused or too slow to end.
    pub(super) fn annotate(
        &self,
        state: &State,
        cluster: ClusterId,
        figures: &Figures,
        intents: &mut [Intent],
    ) {
        let is_paused = state.are_moves_paused(cluster);
        let is_limited = |broker: &NodeKey| is_paused || state.copy_rate(*broker).is_some();
        let mut brokers = state.nodes(cluster).map(|broker| NodeKey {
            cluster,
            node: broker.id,
        });
        // Either implies data format 4, which a member needs to read the result.
        if !brokers.any(|broker| is_limited(&broker) || self.reports.contains_key(&broker)) {
            return;
        }
        let ledger = Targets::new(state, cluster, figures).ledger;
        for intent in intents
            .iter_mut()
            .filter(|intent| intent.state == IntentState::Progressing)
        {
            let work = (cluster, intent.kind, intent.id);
            let running: Vec<&Running> = self
                .running
                .values()
                .filter(|copy| copy.work == work)
                .collect();
            let waiting = waiting(state, work);
            let has_copies =
                !running.is_empty() || waiting.as_ref().is_some_and(|shards| !shards.is_empty());
            if has_copies {
                let brokers: BTreeSet<NodeKey> = running
                    .iter()
                    .flat_map(|copy| ends(state, cluster, copy.shard))
                    .collect();
                let silent = || {
                    brokers
                        .iter()
                        .filter(|broker| !self.reports.contains_key(broker))
                };
                let tally = self
                    .tallies
                    .get(&work)
                    .filter(|_| silent().next().is_none());
                let remaining_bytes = waiting.as_ref().and_then(|shards| {
                    let sizes = running
                        .iter()
                        .map(|copy| copy.remaining().or(ledger.size(copy.shard)));
                    sizes
                        .chain(shards.iter().map(|shard| ledger.size(*shard)))
                        .try_fold(0_u64, |sum, size| sum.checked_add(size?))
                });
                let bytes_per_second = tally.and_then(Tally::rate);
                let growth = running
                    .iter()
                    .filter_map(|copy| copy.progress?.write_rate)
                    .fold(0, u64::saturating_add);
                intent.copy = Some(CopyStatus {
                    copied_bytes: tally.map(|tally| tally.bytes),
                    remaining_bytes,
                    bytes_per_second,
                    seconds_left: remaining_bytes
                        .zip(bytes_per_second)
                        .and_then(|(bytes, rate)| bytes.checked_div(rate.saturating_sub(growth))),
                    not_enforced_by: silent()
                        .filter(|broker| is_limited(broker))
                        .map(|broker| broker.node)
                        .collect(),
                });
            }
            let waits_for_pause = is_paused
                && (has_copies
                    || waiting.is_none()
                    || matches!(
                        intent.kind,
                        IntentKind::Rebalance | IntentKind::ReplicaCount
                    ));
            let blocker = if waits_for_pause {
                Some((
                    "moves are paused".to_owned(),
                    "`placement-ctl cluster resume-moves`".to_owned(),
                ))
            } else {
                // Moves that have not begun wait for the running copies, which use up the limits or hold their shards.
                let is_queued =
                    running.is_empty() && (has_copies || intent.kind == IntentKind::Rebalance);
                let is_awaited =
                    |copy: &&Running| copy.work == work || is_queued && copy.work.0 == cluster;
                self.running
                    .values()
                    .filter(is_awaited)
                    .map(|copy| {
                        copy.too_slow(state)
                            .or_else(|| copy.stalled(state, self.now))
                    })
                    .reduce(|first, other| other.and(first))
                    .flatten()
            };
            *intent = intent.clone().blocked_by(blocker);
            if let Some(copy) = intent
                .copy
                .as_mut()
                .filter(|_| intent.state == IntentState::Blocked)
            {
                copy.seconds_left = None;
            }
        }
    }
}

impl Running {
    fn remaining(&self) -> Option<u64> {
        self.progress
            .map(|progress| progress.total_bytes.saturating_sub(progress.copied_bytes))
    }

    fn name(&self, state: &State) -> Option<String> {
        let group = state.group(self.shard.group)?;
        Some(format!("{}/{}", group.name, self.shard.number))
    }

    fn stalled(&self, state: &State, now: Millis) -> Option<(String, String)> {
        self.progress.filter(|_| now >= self.advanced + STALL_MS)?;
        let name = self.name(state)?;
        let seconds = (now - self.advanced) / MS_PER_SECOND;
        Some((
            format!("the copy of {name} has not advanced for {seconds} s"),
            "check the copy rate, the target's disk, and that it reaches the leader".to_owned(),
        ))
    }

    fn too_slow(&self, state: &State) -> Option<(String, String)> {
        let rate = ends(state, self.work.0, self.shard)
            .filter_map(|broker| state.copy_rate(broker))
            .min()?;
        let written = self
            .progress?
            .write_rate
            .filter(|written| *written >= rate)?;
        let name = self.name(state)?;
        Some((
            format!(
                "the copy of {name} can never finish: the shard grows by {written} bytes a second, and the copy rate is {rate}"
            ),
            "raise it: `placement-ctl cluster limits --copy-rate RATE`".to_owned(),
        ))
    }
}
