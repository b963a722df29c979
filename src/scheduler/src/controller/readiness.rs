//! What brokers report about their shards: starting, ready or failing. Reports are optional, and not replicated.

mod summary;

pub use super::copies::CopyProgress;
use super::lapses::Lapses;
pub use super::lapses::Runs;
use super::{Core, Host, NotLeader};
use crate::entity::*;
use crate::{Rejection, Session, State};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
pub use summary::{Readiness, Unready};
use utoipa::ToSchema;

/// A new leader of the center has every broker's report after this time, since they are repeated every second.
const COMPLETE_AFTER_MS: Millis = 1_500;
/// An older report is no evidence.
const STALE_AFTER_MS: Millis = 10_000;
/// Time for a new replica to catch up and join the ISR, after it has last reported that it is starting.
const CATCH_UP_MS: Millis = 600_000;
/// How long a broker that has refused a replica is the last choice for it.
const REFUSAL_MS: Millis = 600_000;
/// Replicas of each state whose detail a [`Readiness`] includes, which bounds its size.
const DETAILS_MAX: usize = 1_000;
/// Begins the detail of a ready replica that carries a warning about its broker.
const WARNING_PREFIX: &str = "warning: ";

/// Whether a shard works on a broker. Later variants are worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ShardState {
    /// It works in its role.
    Ready,
    /// It is on its way there.
    Starting,
    /// It does not get there, or does not stay.
    Failing,
}

/// What a broker says about one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardStatus {
    /// The leader epoch that it is about.
    pub leader_epoch: u64,
    /// Whether it works.
    pub state: ShardState,
    /// The cause or the progress, for people.
    pub detail: String,
    /// Another leader would not help. From the old leader in a handover: its successor may be unable to catch up.
    pub needs_administrator: bool,
    /// Not 0: for how long the broker has been stopping a leadership that it has lost.
    pub stopping_ms: Millis,
    /// How often its program has ended by itself on this broker.
    pub restarts: u32,
}

/// A broker's report on all of its shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardReport {
    /// Increases whenever `shards` changes.
    pub sequence: u64,
    /// The newest revision that the broker has seen.
    pub revision: u64,
    /// `None`: as in the last report with this sequence.
    pub shards: Option<BTreeMap<ShardId, ShardStatus>>,
    /// Its learners; `None` unless the broker enforces the copy rate.
    pub copies: Option<BTreeMap<ShardId, CopyProgress>>,
}

/// The latest report of each broker.
#[derive(Debug, Default)]
pub(super) struct ShardReports {
    /// When this member became the leader.
    pub(super) since: Millis,
    brokers: BTreeMap<NodeKey, ReportedShards>,
    /// See [`Readiness::taken_from`].
    pub(super) taken_from: BTreeMap<ShardId, BTreeSet<NodeId>>,
    /// When the target of each shard's move has last reported that it is starting.
    copying: BTreeMap<ShardId, Millis>,
    /// When each broker has last refused a new replica, or has had a failed one.
    pub(super) refusals: BTreeMap<(ShardId, NodeId), Millis>,
    /// Since when each replica that is outside the ISR of a working leader has been failing.
    failing_since: BTreeMap<(ShardId, NodeId), Millis>,
    pub(super) lapses: Lapses,
}

#[derive(Debug)]
struct ReportedShards {
    epoch: NodeEpoch,
    received: Millis,
    revision: u64,
    sequence: u64,
    shards: BTreeMap<ShardId, ShardStatus>,
    /// Those that are failing, so that a pass need not look at the others.
    failing: Vec<ShardId>,
}

impl ShardReports {
    pub(super) fn new(since: Millis) -> ShardReports {
        ShardReports {
            since,
            ..ShardReports::default()
        }
    }

    /// Returns the broker's current report; `None` if a full one is needed.
    fn record(
        &mut self,
        state: &State,
        Session { node, epoch }: Session,
        report: ShardReport,
        now: Millis,
    ) -> Option<&ReportedShards> {
        let sequence = report.sequence;
        let known = self.brokers.get(&node).map(|it| (it.epoch, it.sequence));
        // A retry through another member can overtake a report.
        if known < Some((epoch, sequence)) {
            let shards = report.shards?;
            let previous = self
                .brokers
                .get(&node)
                .filter(|previous| previous.epoch == epoch);
            self.lapses.compare(
                state,
                node,
                previous.map(|previous| &previous.shards),
                &shards,
                now,
            );
            let failing = shards
                .iter()
                .filter(|(_, it)| it.state == ShardState::Failing && !it.needs_administrator);
            let failing = failing.map(|(id, _)| *id).collect();
            self.brokers.insert(
                node,
                ReportedShards {
                    epoch,
                    received: now,
                    revision: report.revision,
                    sequence,
                    shards,
                    failing,
                },
            );
        }
        let reported = self.brokers.get_mut(&node)?;
        reported.received = now;
        reported.revision = reported.revision.max(report.revision);
        Some(reported)
    }

    fn of(&self, state: &State, id: ShardId, node: NodeId) -> Option<&ReportedShards> {
        let cluster = state.group(id.group)?.cluster;
        self.brokers.get(&NodeKey { cluster, node })
    }

    /// The revision that a broker had seen at its last report in this term.
    pub(super) fn revision(&self, broker: NodeKey) -> Option<u64> {
        Some(self.brokers.get(&broker)?.revision)
    }

    /// The state of a shard on a broker in the current leader epoch; `None` if it is not reported.
    pub(super) fn state(&self, state: &State, id: ShardId, node: NodeId) -> Option<ShardState> {
        let (shard, reported) = state.shard(id).zip(self.of(state, id, node))?;
        let status = reported.shards.get(&id);
        if !shard.is_led_by(node) {
            return status.map(|it| it.state);
        }
        let current =
            status.filter(|it| it.leader_epoch == shard.leader_epoch && shard.handover.is_none());
        Some(current.map_or(ShardState::Starting, |it| it.state))
    }

    /// The cause or progress that a broker has last reported for a shard.
    pub(super) fn detail(&self, state: &State, id: ShardId, node: NodeId) -> &str {
        let status = self
            .of(state, id, node)
            .and_then(|reported| reported.shards.get(&id));
        status.map_or("", |status| &status.detail)
    }

    /// See [`ShardStatus::needs_administrator`].
    pub(super) fn needs_administrator(&self, state: &State, id: ShardId, node: NodeId) -> bool {
        let status = self
            .of(state, id, node)
            .and_then(|reported| reported.shards.get(&id));
        status.is_some_and(|status| status.needs_administrator)
    }

    /// The shards that fail on their leader, and might work on another.
    pub(super) fn failing_leaders<'a>(
        &'a self,
        state: &'a State,
    ) -> impl Iterator<Item = (ShardId, &'a Shard, Session)> + 'a {
        self.brokers.iter().flat_map(move |(key, reported)| {
            let led = reported.failing.iter().filter(move |id| {
                state
                    .group(id.group)
                    .is_some_and(|it| it.cluster == key.cluster)
                    && state.shard(**id).is_some_and(|it| it.is_led_by(key.node))
                    && self.state(state, **id, key.node) == Some(ShardState::Failing)
            });
            let leader = Session {
                node: *key,
                epoch: reported.epoch,
            };
            led.filter_map(move |id| Some((*id, state.shard(*id)?, leader)))
        })
    }

    /// Follows the state: forgets earlier registrations, and notes handovers and copies. Returns the copies.
    pub(super) fn update(&mut self, state: &State, now: Millis) -> BTreeSet<ShardId> {
        self.brokers
            .retain(|key, it| state.node(*key).is_some_and(|node| node.epoch == it.epoch));
        let mut lapses = std::mem::take(&mut self.lapses);
        lapses.update(state, |id| !self.awaits_leader(state, id), now);
        self.lapses = lapses;
        let mut taken_from = std::mem::take(&mut self.taken_from);
        for (from, _) in state.deposed_leaders().filter(|_| !self.brokers.is_empty()) {
            for id in state.handovers_from(from, u64::MAX) {
                taken_from.entry(id).or_default().insert(from.node.node);
            }
        }
        taken_from.retain(|id, _| self.awaits_leader(state, *id));
        for operator in state.running() {
            let refuses = |to: &NodeId| self.needs_administrator(state, operator.shard, *to);
            match operator.to {
                Some(to) if refuses(&to) => drop(self.refusals.insert((operator.shard, to), now)),
                Some(to) if self.state(state, operator.shard, to) == Some(ShardState::Ready) => {
                    self.refusals.remove(&(operator.shard, to));
                }
                _ => {}
            }
        }
        self.refusals.retain(|_, last| now < *last + REFUSAL_MS);
        self.taken_from = taken_from;
        let copying = state.running().filter_map(|operator| {
            let id = operator.shard;
            let last = match self.state(state, id, operator.to?) {
                Some(ShardState::Starting) => now,
                _ if state.are_moves_paused(state.group(id.group)?.cluster) => now,
                None if self.incomplete_for(now) > 0 => return Some((id, None)),
                _ => *self.copying.get(&id)?,
            };
            (now < last + CATCH_UP_MS).then_some((id, Some(last)))
        });
        let copying: BTreeMap<ShardId, Option<Millis>> = copying.collect();
        self.copying = copying
            .iter()
            .filter_map(|(id, last)| Some((*id, (*last)?)))
            .collect();
        copying.into_keys().collect()
    }

    /// The replicas that have been failing for their cluster's `replace_after`, while their shard works elsewhere.
    pub(super) fn failed_replicas(
        &mut self,
        state: &State,
        now: Millis,
    ) -> BTreeSet<(ShardId, NodeId)> {
        let mut failing_since = std::mem::take(&mut self.failing_since);
        let is_left_behind = |id: ShardId, node: NodeId| {
            let slot = state.shard(id).and_then(|shard| shard.slot(node));
            slot.is_some_and(|slot| slot.sync != InSync::Yes)
        };
        // A replica that is started again and again keeps its time.
        failing_since.retain(|(id, node), _| is_left_behind(*id, *node));
        let mut failed = BTreeSet::new();
        for (key, reported) in &self.brokers {
            let Some(cluster) = state.cluster(key.cluster) else {
                continue;
            };
            for id in reported.failing.iter().copied() {
                let is_own = state
                    .group(id.group)
                    .is_some_and(|group| group.cluster == cluster.id);
                if is_own && is_left_behind(id, key.node) && !self.awaits_leader(state, id) {
                    let since = *failing_since.entry((id, key.node)).or_insert(now);
                    if now.saturating_sub(since) >= cluster.limits.replace_after {
                        failed.insert((id, key.node));
                        self.refusals.insert((id, key.node), now);
                    }
                }
            }
        }
        self.failing_since = failing_since;
        failed
    }

    /// Whether a shard has no leader, or one that reports and is not ready.
    pub(super) fn awaits_leader(&self, state: &State, id: ShardId) -> bool {
        let is_unready = |it: Leader| self.state(state, id, it.node) > Some(ShardState::Ready);
        state
            .shard(id)
            .is_some_and(|it| it.leader.is_none_or(is_unready))
    }

    /// Whether any broker of a cluster reports on a shard.
    pub(super) fn covers(&self, cluster: ClusterId) -> bool {
        self.brokers
            .iter()
            .any(|(key, reported)| key.cluster == cluster && !reported.shards.is_empty())
    }

    pub(super) fn incomplete_for(&self, now: Millis) -> Millis {
        (self.since + COMPLETE_AFTER_MS).saturating_sub(now)
    }

    fn readiness(
        &self,
        state: &State,
        cluster: ClusterId,
        reporting: BTreeSet<NodeId>,
        now: Millis,
    ) -> Readiness {
        let mut unready = Vec::new();
        let mut details: BTreeMap<ShardState, usize> = BTreeMap::new();
        for (cursor, shard) in state
            .walk(cluster, None)
            .take_while(|_| !reporting.is_empty())
        {
            let deposed = shard.handover.as_ref().map(|it| it.from.node);
            let nodes = shard.slots().iter().map(|it| it.node);
            let nodes = nodes.chain(deposed.filter(|it| shard.slot(*it).is_none()));
            for node in nodes.filter(|it| reporting.contains(it)) {
                if let Some(mut found) = self.unready(state, (cursor.shard, shard), node, now) {
                    let count = details.entry(found.state).or_default();
                    *count += 1;
                    if *count > DETAILS_MAX {
                        found.detail = String::new();
                    }
                    unready.push(found);
                }
            }
        }
        unready.sort_by_key(|it| it.shard);
        let mut taken_from = self.taken_from.clone();
        taken_from.retain(|id, _| {
            state
                .group(id.group)
                .is_some_and(|it| it.cluster == cluster)
                && self.awaits_leader(state, *id)
        });
        Readiness {
            reporting,
            unready,
            taken_from,
            runs: self.lapses.summary(state, cluster),
        }
    }

    fn unready(
        &self,
        placement: &State,
        (id, shard): (ShardId, &Shard),
        node: NodeId,
        now: Millis,
    ) -> Option<Unready> {
        let (reported, leads) = (self.of(placement, id, node)?, shard.is_led_by(node));
        let silent = now.saturating_sub(reported.received);
        let (state, detail) = match (self.state(placement, id, node)?, &shard.handover) {
            _ if leads && silent > STALE_AFTER_MS => (
                ShardState::Failing,
                format!("no report for {} s", silent / 1_000),
            ),
            (ShardState::Ready, _) => {
                let detail = &reported.shards.get(&id)?.detail;
                let warning = detail.starts_with(WARNING_PREFIX).then(|| detail.clone())?;
                (ShardState::Ready, warning)
            }
            (state, Some(handover)) if leads => (
                state,
                format!("waits for broker {} to stop", handover.from.node),
            ),
            (state, _) => (
                state,
                reported
                    .shards
                    .get(&id)
                    .map(|it| it.detail.clone())
                    .unwrap_or_default(),
            ),
        };

        Some(Unready {
            shard: id,
            node,
            leads: leads && state != ShardState::Ready,
            state,
            detail,
        })
    }
}

impl<H: Host> Core<H> {
    /// Records a broker's report. Returns whether it was recorded; an unchanged one may need a full one first.
    pub fn record_shards(
        &self,
        session: Session,
        mut report: ShardReport,
    ) -> Result<Result<bool, Rejection>, NotLeader> {
        self.term().ok_or(NotLeader)?;
        Ok(self.check_session(session).map(|()| {
            let (now, revision) = (self.host.now_ms(), report.revision);
            self.copies.lock().record(session, report.copies.take());
            let is_stopping = self.host.read(|state| {
                let mut reports = self.shard_reports.lock();
                let reported = reports.record(state, session, report, now)?;
                Some(
                    reported
                        .shards
                        .values()
                        .any(|status| status.stopping_ms > 0),
                )
            });
            if is_stopping == Some(true) {
                self.sessions.lock().extend_handover(session, revision, now);
            }
            is_stopping.is_some()
        }))
    }

    /// The milliseconds until every broker that reports has had time to do so in this term.
    pub fn reports_due_in(&self) -> Millis {
        self.shard_reports.lock().incomplete_for(self.host.now_ms())
    }

    /// The reported state of a cluster's shards.
    pub fn readiness(&self, cluster: ClusterId) -> Result<Readiness, NotLeader> {
        let expired = self.expired_leases(cluster)?;
        Ok(self.host.read(|state| {
            let reports = self.shard_reports.lock();
            let live = state.nodes(cluster).filter(|broker| {
                let node = broker.id;
                let reported = reports.brokers.get(&NodeKey { cluster, node });
                reported.is_some_and(|it| it.epoch == broker.epoch)
                    && broker.liveness == Liveness::Serving
                    && expired.iter().all(|it| it.session.node.node != node)
            });
            let mut readiness = reports.readiness(
                state,
                cluster,
                live.map(|it| it.id).collect(),
                self.host.now_ms(),
            );
            self.failures.lock().annotate(cluster, &mut readiness);
            self.soaks.lock().annotate(cluster, &mut readiness.runs);
            readiness
        }))
    }
}
