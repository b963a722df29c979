//! The one model of what is failing, and whose fault that is. Only this module keeps a history of failures, on the Raft
//! leader and for one term. `failover` and `restart` read its states, and emit the commands.
//!
//! * A shard is healthy, restarting, failing, recovering or recovered (`shard`).
//! * A broker is avoided while shards fail on it, or have failed and work elsewhere (`shards`). It is suspect from the
//!   confirmation of a symptom to the end of its probation (`broker`), and otherwise trusted.
//!
//! `docs/reference/failover.md` has the diagram.

mod backoff;
mod broker;
mod brokers;
mod evidence;
mod links;
mod replicas;
mod reports;
mod shard;
mod shards;
mod summary;
#[cfg(test)]
mod tests;
pub(super) mod timing;

pub use super::copies::CopyProgress;
pub use reports::{ShardReport, ShardState, ShardStatus};
pub use summary::{Readiness, Runs, Unready};
pub(super) use {broker::Event, brokers::Brokers, brokers::Stranded, evidence::Evidence};
pub(super) use {reports::Reports, shard::*, shards::Shards};

use super::{Core, Host, NotLeader};
use crate::entity::*;
use crate::mutation::mutant;
use crate::{Observations, Rejection, Session, State};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(super) struct Health {
    pub reports: Reports,
    pub clusters: BTreeMap<ClusterId, ClusterHealth>,
}

#[derive(Debug, Default)]
pub(super) struct ClusterHealth {
    pub shards: Shards,
    pub replicas: replicas::Replicas,
    pub brokers: Brokers,
    /// See [`Readiness::taken_from`].
    pub taken_from: BTreeMap<ShardId, BTreeSet<NodeId>>,
}

impl Health {
    /// The health of a cluster, and the current evidence about it.
    pub fn of<'a>(
        &'a mut self,
        state: &'a State,
        cluster: ClusterId,
        now: Millis,
    ) -> (&'a mut ClusterHealth, Evidence<'a>) {
        let evidence = Evidence {
            state,
            cluster,
            reports: &self.reports,
            now,
        };
        (self.clusters.entry(cluster).or_default(), evidence)
    }

    /// Forgets what is gone, and the record of the brokers that an administrator has `repaired`.
    pub fn prune(&mut self, state: &State, repaired: BTreeSet<NodeKey>) {
        let epoch = |key: &NodeKey| state.node(*key).map(|broker| broker.epoch);
        let reports = &mut self.reports.brokers;
        reports.retain(|key, reported| epoch(key) == Some(reported.epoch));
        self.clusters.retain(|id, _| state.cluster(*id).is_some());
        for NodeKey { cluster, node } in repaired {
            let health = self.clusters.entry(cluster).or_default();
            health.shards.forget(node);
            let broker = health.brokers.records.entry(node);
            broker.and_modify(broker::BrokerHealth::forget);
        }
    }

    /// Returns whether the broker is still stopping a shard; `None` if a full report is needed.
    fn record(
        &mut self,
        state: &State,
        session: Session,
        report: ShardReport,
        now: Millis,
    ) -> Option<bool> {
        let (key, sequence) = (session.node, report.sequence);
        let known = self.reports.brokers.get(&key);
        // A retry through another member can overtake a report.
        if known.is_none_or(|known| (known.epoch, known.sequence) < (session.epoch, sequence)) {
            let previous = self
                .reports
                .replace(state, session, sequence, report.shards?);
            let (health, evidence) = self.of(state, key.cluster, now);
            for (id, status) in &evidence.reports.brokers.get(&key)?.shards {
                let shards = &mut health.shards;
                shards.compare(evidence, (*id, key.node), status, previous.as_ref());
            }
        }
        let reported = self.reports.brokers.get_mut(&key)?;
        reported.received = now;
        reported.revision = reported.revision.max(report.revision);
        let mut statuses = reported.shards.values();
        Some(statuses.any(|status| status.stopping_ms > 0))
    }
}

impl ClusterHealth {
    /// Follows the shards and their replicas. Returns those that work again, as [`Shards::update`] does.
    pub fn update_shards(
        &mut self,
        evidence: Evidence<'_>,
        observed: &mut Observations,
    ) -> Vec<(ShardId, NodeId)> {
        let deposed = evidence.state.deposed_leaders().map(|(from, _)| from);
        let deposed = deposed.filter(|from| from.node.cluster == evidence.cluster);
        for from in deposed.filter(|_| evidence.reporters().next().is_some()) {
            for id in evidence.state.handovers_from(from, u64::MAX) {
                let brokers = self.taken_from.entry(id).or_default();
                brokers.insert(from.node.node);
            }
        }
        self.taken_from
            .retain(|id, _| evidence.state.shard(*id).is_some() && !evidence.works(*id));
        self.replicas.update(evidence, observed);
        self.shards.update(evidence)
    }

    /// Follows the brokers. The `slow` ones did not catch up in time for a leadership transfer.
    pub fn update_brokers<'a>(
        &mut self,
        evidence: Evidence<'a>,
        observed: &Observations,
        slow: &BTreeSet<NodeKey>,
    ) -> brokers::Findings<'a> {
        if mutant!(NeverSuspects) {
            return brokers::Findings::default();
        }
        for key in slow.iter().filter(|key| key.cluster == evidence.cluster) {
            let event = Event::Confirmed(Symptom::Slow, evidence.now);
            self.brokers.record(key.node, event, evidence.now);
        }
        self.brokers.update(evidence, observed, &self.shards)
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
        if let Err(rejection) = self.check_session(session) {
            return Ok(Err(rejection));
        }
        let (now, revision) = (self.host.now_ms(), report.revision);
        self.copies.lock().record(session, report.copies.take());
        let record = |state: &State| self.health.lock().record(state, session, report, now);
        let is_stopping = self.host.read(record);
        if is_stopping == Some(true) {
            self.sessions.lock().extend_handover(session, revision, now);
        }
        Ok(Ok(is_stopping.is_some()))
    }

    /// The milliseconds until every broker that reports has had time to do so in this term.
    pub fn reports_due_in(&self) -> Millis {
        self.health.lock().reports.due_in(self.host.now_ms())
    }

    /// Runs `read` on the health of a cluster.
    pub(super) fn with_health<T>(
        &self,
        cluster: ClusterId,
        read: impl FnOnce(&ClusterHealth, Evidence<'_>) -> T,
    ) -> T {
        self.host.read(|state| {
            let mut health = self.health.lock();
            let (health, evidence) = health.of(state, cluster, self.host.now_ms());
            read(health, evidence)
        })
    }

    /// The reported state of a cluster's shards.
    pub fn readiness(&self, cluster: ClusterId) -> Result<Readiness, NotLeader> {
        let expired = self.expired_leases(cluster)?;
        let is_live = |broker: &Node, epoch| {
            (broker.epoch, broker.liveness) == (epoch, Liveness::Serving)
                && expired
                    .iter()
                    .all(|lease| lease.session.node.node != broker.id)
        };
        let mut readiness = self.with_health(cluster, |health, evidence| {
            let live = evidence.reporters().filter(|(node, reported)| {
                let broker = evidence.broker(*node);
                broker.is_some_and(|broker| is_live(broker, reported.epoch))
            });
            health.summary(evidence, live.map(|(node, _)| node).collect())
        });
        if let Some(restart) = self.restarts.lock().get(&cluster) {
            restart.annotate(&mut readiness.runs);
        }
        Ok(readiness)
    }
}
