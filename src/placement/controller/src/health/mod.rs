//! Tracks what is failing, and whose fault that is. Only this module keeps a history of failures, on the Raft leader
//! and for one term. `failover` and `restart` read its states, and emit the commands.
//!
//! * A shard is healthy, restarting, failing, recovering or recovered: see `Condition` in `shard`.
//! * A broker is trusted, avoided, suspect or on probation: see `BrokerState` in `broker_state`. It is avoided while
//!   shards fail on it, or have failed and work elsewhere (`shards`). It is suspect once a symptom is confirmed, and on
//!   probation after the symptom has ended (`broker`).
//!
//! `docs/reference/failover.md` has the diagram.

mod backoff;
mod broker;
mod broker_state;
mod brokers;
mod evidence;
mod links;
mod lost;
mod replicas;
mod reports;
mod shard;
mod shards;
mod summary;
#[cfg(test)]
mod tests;
pub(super) mod timing;

pub use lost::{lost_groups, unready_shards};
pub use summary::{
    OutageSummary, failing_successor, has_rebuilding, unready_after_restart, warning,
};

pub(super) use broker::{Event, ProbeResult};
pub(super) use broker_state::{BrokerState, BrokerStates};
pub(super) use brokers::{Brokers, StuckShard};
pub(super) use evidence::Evidence;
pub(super) use reports::{Reported, Reports};
pub(super) use shard::*;
pub(super) use shards::Shards;

use super::{Core, Host, NotLeader};
use mutants::mutant;
use placement_model::entity::*;
use placement_model::unlogged::health::{Readiness, ShardReport};
use placement_model::{Rejection, Session, State};
use scheduler::Observations;
use std::collections::{BTreeMap, BTreeSet};

/// The brokers' reports and the history of failures, for all clusters.
#[derive(Debug, Default)]
pub(super) struct Health {
    pub reports: Reports,
    pub clusters: BTreeMap<ClusterId, ClusterHealth>,
}

/// The history of failures in one cluster.
#[derive(Debug, Default)]
pub(super) struct ClusterHealth {
    pub shards: Shards,
    pub replicas: replicas::Replicas,
    pub brokers: Brokers,
    /// The brokers that have handed each shard over since the shard last worked. A rolling restart waits for such
    /// shards.
    pub taken_from: BTreeMap<ShardId, BTreeSet<BrokerId>>,
}

/// What has become of a broker's shard report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReportOutcome {
    Recorded,
    /// The report is recorded, and shows that the broker is still stopping a leadership that it has lost.
    RecordedWhileStopping,
    /// The report has no statuses, and refers to a report that this Raft leader has not received.
    NeedsFullReport,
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

    /// Drops the reports of ended registrations and the history of deleted clusters. Also clears the history of the
    /// `uncordoned` brokers, because an administrator says with that command that they are repaired.
    pub fn prune(&mut self, state: &State, uncordoned: BTreeSet<BrokerKey>) {
        let epoch = |key: &BrokerKey| state.broker(*key).map(|broker| broker.epoch);
        let reports = &mut self.reports.brokers;
        reports.retain(|key, reported| epoch(key) == Some(reported.epoch));
        self.clusters.retain(|id, _| state.cluster(*id).is_some());
        for BrokerKey { cluster, node } in uncordoned {
            let health = self.clusters.entry(cluster).or_default();
            health.shards.clear_failures_on(node);
            if let Some(broker) = health.brokers.records.get_mut(&node) {
                broker.clear_symptoms();
            }
        }
    }

    /// Stores a broker's report, and records the stops of shards that show in comparison with its previous report.
    fn record(
        &mut self,
        state: &State,
        session: Session,
        report: ShardReport,
        now: Millis,
    ) -> ReportOutcome {
        let (key, sequence) = (session.node, report.sequence);
        let known = self.reports.brokers.get(&key);
        // A retry through another member can overtake a report.
        if known.is_none_or(|known| (known.epoch, known.sequence) < (session.epoch, sequence)) {
            let Some(statuses) = report.shards else {
                return ReportOutcome::NeedsFullReport;
            };
            let previous = self.reports.replace(state, session, sequence, statuses);
            let (health, evidence) = self.of(state, key.cluster, now);
            for (id, status) in &evidence.reports.brokers[&key].shards {
                health
                    .shards
                    .record_status(evidence, *id, key.node, status, previous.as_ref());
            }
        }
        let Some(reported) = self.reports.brokers.get_mut(&key) else {
            return ReportOutcome::NeedsFullReport;
        };
        reported.received = now;
        reported.revision = reported.revision.max(report.revision);
        let newest = reports::Unseen {
            revision: state.revision(),
            since: now,
        };
        let mut unseen = reported.unseen.into_iter().chain([newest]);
        reported.unseen = unseen.find(|unseen| reported.revision < unseen.revision);
        if reported
            .shards
            .values()
            .any(|status| status.stopping_ms > 0)
        {
            ReportOutcome::RecordedWhileStopping
        } else {
            ReportOutcome::Recorded
        }
    }
}

impl ClusterHealth {
    /// Updates the health of the shards and their replicas. Returns the shards that have just begun to work again, each
    /// with the broker on which it was failing.
    pub fn update_shards(
        &mut self,
        evidence: Evidence<'_>,
        observed: &mut Observations,
    ) -> Vec<(ShardId, BrokerId)> {
        // Without reports, nothing would show whether a shard works after its handover.
        let has_reporters = evidence.reporters().next().is_some();
        let deposed = evidence
            .state
            .deposed_leaders()
            .map(|(from, _)| from)
            .filter(|from| has_reporters && from.node.cluster == evidence.cluster);
        for from in deposed {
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

    /// Updates the symptoms of the brokers. The `slow` brokers did not catch up in time for a leadership transfer.
    pub fn update_brokers<'a>(
        &mut self,
        evidence: Evidence<'a>,
        observed: &Observations,
        slow: &BTreeSet<BrokerKey>,
    ) -> brokers::Findings<'a> {
        if mutant!(NeverSuspects) {
            return brokers::Findings::default();
        }
        for key in slow.iter().filter(|key| key.cluster == evidence.cluster) {
            let event = Event::Confirmed(Symptom::Slow);
            self.brokers.record(key.node, event, evidence.now);
        }
        self.brokers.update(evidence, observed, &self.shards)
    }

    /// The current state of each broker of the cluster.
    pub fn broker_states(&self, now: Millis) -> BrokerStates {
        BrokerStates::new(&self.shards, &self.brokers, now)
    }
}

impl<H: Host> Core<H> {
    /// Records a broker's shard report. Returns false if the report leaves out the statuses as unchanged and this Raft
    /// leader lacks them, so that the broker has to send a full report.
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
        let memory = self.memory();
        let outcome = self.host.read(|state| {
            let mut known = memory.pass.lock();
            known.copies.record(session, report.copies.take());
            known.health.record(state, session, report, now)
        });
        if outcome == ReportOutcome::RecordedWhileStopping {
            self.sessions.lock().extend_handover(session, revision, now);
        }
        Ok(Ok(outcome != ReportOutcome::NeedsFullReport))
    }

    /// The milliseconds until every broker that reports has had time to do so in this term.
    pub fn reports_due_in(&self) -> Millis {
        self.memory()
            .pass
            .lock()
            .health
            .reports
            .due_in(self.host.now_ms())
    }

    /// Runs `read` on the health of a cluster, with the locks of the state and of a pass.
    pub(super) fn with_health<T>(
        &self,
        cluster: ClusterId,
        read: impl FnOnce(&ClusterHealth, Evidence<'_>) -> T,
    ) -> T {
        self.host.read(|state| {
            let memory = self.memory();
            let mut known = memory.pass.lock();
            let (health, evidence) = known.health.of(state, cluster, self.host.now_ms());
            read(health, evidence)
        })
    }

    /// The reported state of a cluster's shards.
    pub fn readiness(&self, cluster: ClusterId) -> Result<Readiness, NotLeader> {
        let expired = self.unresponsive_brokers(cluster)?;
        let is_live = |broker: &Broker, epoch| {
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
        if let Some(restart) = self.memory().restarts.lock().get(&cluster) {
            restart.annotate(&mut readiness.runs);
        }
        Ok(readiness)
    }
}
