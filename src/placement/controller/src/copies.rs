//! Measures the progress of drains, repairs and plans in bytes, from what the learners report while they copy their
//! replicas. `status` shows the result.

pub(crate) mod status;

use placement_model::entity::*;
use placement_model::unlogged::health::CopyProgress;
use placement_model::unlogged::intents::IntentKind;
use placement_model::{Session, State};
use scheduler::Observations;
use std::collections::{BTreeMap, VecDeque};

/// The copy rate is an average over this time.
const WINDOW_MS: Millis = 8_000;
/// The copy rate is unknown until its samples span this time.
const WINDOW_MIN_MS: Millis = 1_000;
/// Work without a running copy for this long has ended, so the next drain of its broker counts from zero.
const IDLE_MS: Millis = 10_000;
const MS_PER_SECOND: u64 = 1_000;

/// Identifies the intent that a copy belongs to, such as the drain of one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Work {
    cluster: ClusterId,
    kind: IntentKind,
    /// The id of a broker, a group, a plan or an operator, depending on `kind`.
    id: u64,
}

/// The running copies of all clusters, and how much each piece of work has copied.
#[derive(Debug, Default)]
pub(super) struct Copies {
    /// The last report of each broker that enforces the copy rate, with the epoch of its registration.
    reports: BTreeMap<BrokerKey, (BrokerEpoch, BTreeMap<ShardId, CopyProgress>)>,
    running: BTreeMap<OperatorId, Running>,
    /// The last reported size of each learner whose operator has ended without finishing, as after a crash. The next
    /// copy to that broker goes on from there, and must not count those bytes again.
    interrupted: BTreeMap<(BrokerKey, ShardId), u64>,
    throughputs: BTreeMap<Work, Throughput>,
    /// The time of the first update in this term. Bytes that were copied before that say nothing about the rate.
    since: Option<Millis>,
    /// The time of the last update.
    now: Millis,
}

/// A copy from a shard's leader to a learner.
#[derive(Debug)]
struct Running {
    work: Work,
    shard: ShardId,
    learner: BrokerKey,
    /// The learner's last report; `None` before its first.
    progress: Option<CopyProgress>,
    /// Whether the copy began under an earlier Raft leader, and its learner has not reported to this leader yet.
    is_inherited: bool,
    /// When the learner's size last changed, or moves were last paused.
    advanced_at: Millis,
}

/// The bytes that one piece of work has copied.
#[derive(Debug, Default)]
struct Throughput {
    bytes: u64,
    /// When the work last had a running copy, or moves were last paused.
    active_at: Millis,
    /// The value of `bytes` at each update in the last [`WINDOW_MS`], oldest first.
    samples: VecDeque<(Millis, u64)>,
}

impl Throughput {
    /// The bytes copied per second; `None` until the samples span [`WINDOW_MIN_MS`].
    fn rate(&self) -> Option<u64> {
        let ((first_ms, first), (last_ms, last)) = self.samples.front().zip(self.samples.back())?;
        (last_ms - first_ms >= WINDOW_MIN_MS)
            .then(|| (last - first).saturating_mul(MS_PER_SECOND) / (last_ms - first_ms))
    }
}

/// The work that an operator belongs to.
fn work_of(state: &State, operator: &Operator) -> Option<Work> {
    let cluster = state.group(operator.shard.group)?.cluster;
    let source = operator
        .from
        .and_then(|node| state.broker(BrokerKey { cluster, node }));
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
    Some(Work { cluster, kind, id })
}

fn is_running_or_done(state: &State, id: OperatorId) -> bool {
    state
        .operator(id)
        .is_some_and(|operator| matches!(operator.progress, Progress::Running | Progress::Done))
}

impl Copies {
    /// Stores the progress that a broker has reported for its learners, if it reports any.
    pub(super) fn record(
        &mut self,
        session: Session,
        copies: Option<BTreeMap<ShardId, CopyProgress>>,
    ) {
        self.reports
            .extend(copies.map(|copies| (session.node, (session.epoch, copies))));
    }

    /// Matches the reports with the running operators, and adds the newly copied bytes to their work.
    pub(super) fn update(&mut self, state: &State, observed: &Observations, now: Millis) {
        self.now = now;
        let is_first = *self.since.get_or_insert(now) == now;
        self.reports.retain(|key, (epoch, _)| {
            state
                .broker(*key)
                .is_some_and(|broker| broker.epoch == *epoch)
        });
        self.interrupted.retain(|(learner, shard), _| {
            state.broker(*learner).is_some() && state.shard(*shard).is_some()
        });
        let mut ended = std::mem::take(&mut self.running);
        // The operator that resumes a copy may begin in the same update, so the interruptions are recorded first.
        for (_, copy) in ended.extract_if(.., |id, _| !is_running_or_done(state, *id)) {
            if let Some(progress) = copy.progress {
                self.interrupted
                    .insert((copy.learner, copy.shard), progress.copied_bytes);
            }
        }
        for operator in state.running() {
            let learner = operator.to.filter(|to| {
                state
                    .shard(operator.shard)
                    .is_some_and(|shard| shard.learners().any(|node| node == *to))
            });
            let Some((node, work)) = learner.zip(work_of(state, operator)) else {
                continue;
            };
            let learner = BrokerKey {
                cluster: work.cluster,
                node,
            };
            let mut copy = ended.remove(&operator.id).unwrap_or(Running {
                work,
                shard: operator.shard,
                learner,
                progress: None,
                is_inherited: is_first,
                advanced_at: now,
            });
            let throughput = self.throughputs.entry(work).or_default();
            throughput.active_at = now;
            copy.work = work;
            if let Some(reported) = self
                .reports
                .get(&learner)
                .and_then(|(_, copies)| copies.get(&copy.shard))
            {
                let counted = match copy.progress.replace(*reported) {
                    Some(previous) => previous.copied_bytes,
                    None => self.interrupted.remove(&(learner, copy.shard)).unwrap_or(0),
                };
                throughput.bytes = throughput
                    .bytes
                    .saturating_add(reported.copied_bytes.saturating_sub(counted));
                if reported.copied_bytes != counted || state.are_moves_paused(work.cluster) {
                    copy.advanced_at = now;
                }
                // The first report includes what was copied before this term, which would inflate the rate.
                if std::mem::take(&mut copy.is_inherited) {
                    throughput.samples.clear();
                }
            }
            self.running.insert(operator.id, copy);
        }
        // A learner joins the ISR between two reports, so the rest of its copy is counted here.
        for copy in ended.into_values().filter(|_| !self.reports.is_empty()) {
            let counted = self.interrupted.remove(&(copy.learner, copy.shard));
            let rest = copy.remaining().or_else(|| {
                let size = observed
                    .targets(state, copy.work.cluster)
                    .ledger
                    .size(copy.shard)?;
                Some(size.saturating_sub(counted.unwrap_or(0)))
            });
            self.throughputs.entry(copy.work).and_modify(|throughput| {
                throughput.bytes = throughput.bytes.saturating_add(rest.unwrap_or(0))
            });
        }
        self.throughputs.retain(|work, throughput| {
            while throughput
                .samples
                .pop_front_if(|(time, _)| now > *time + WINDOW_MS)
                .is_some()
            {}
            if state.are_moves_paused(work.cluster) {
                throughput.active_at = now;
                throughput.samples.clear();
            }
            throughput.samples.push_back((now, throughput.bytes));
            now < throughput.active_at + IDLE_MS
        });
    }
}

impl Running {
    /// The bytes that the learner still lacks; `None` before its first report.
    fn remaining(&self) -> Option<u64> {
        self.progress
            .map(|progress| progress.total_bytes.saturating_sub(progress.copied_bytes))
    }
}
