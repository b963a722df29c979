//! Acts on the crash of a broker of the library before its lease has expired.
//!
//! The signs of a crash decide only when to act, because a firewall or a proxy gives the same ones. The broker keeps
//! its lease, and each step is safe if it is in fact running:
//!
//! * Its leaderships are taken with an ordinary handover. That handover ends early only for a broker that commits and
//!   answers nothing without its ISR, once a member of that ISR reports that it has left the old leader epoch.
//! * A broker that has been restarted is marked as stopping, so that its new process can register as after an orderly
//!   stop. The handovers that do not end early wait for the lease of the old one.
//!
//! A broker that hangs or is cut off gives no such sign. [`silence`] takes its leaderships in the same way.

mod reports;
pub(crate) mod silence;
mod takeover;

use self::reports::Reports;
use self::silence::Silences;
use self::takeover::Takeover;
use super::health::timing::RECENT_MS;
use super::liveness::Disconnection;
use super::{Core, Host, NotLeader};
use conventions::labels::REPLICATION_LISTENER;
use mutants::mutant;
use placement_model::entity::*;
use placement_model::unlogged::crashes::CrashSign;
use placement_model::{BATCH_MAX, Command, CrashEvidence, Session, State};
use scheduler::Observations;
use std::collections::{BTreeMap, BTreeSet};

/// How often a broker is probed while another reports it as crashed.
const PROBE_INTERVAL_MS: Millis = 200;
/// How long a restart waits for the first report, which says whether the old leaderships can move early.
const REPORT_WAIT_MS: Millis = 300;
/// How long a restart waits for those leaderships to move. The evacuation of the old run would void their handovers.
const FAILOVER_WAIT_MS: Millis = 1_500;
/// If more than one in this many brokers of a cluster are lost at once, the network is the likely cause.
const WIDESPREAD_DIVISOR: usize = 3;

/// The signs of crashes in this term.
#[derive(Debug, Default)]
pub(super) struct Crashes {
    /// The brokers of the library that have closed their heartbeat streams.
    cases: BTreeMap<BrokerKey, Case>,
    reports: Reports,
    pub(super) silences: Silences,
    /// Until when refusals are ignored for each broker that was taken for crashed, and has then sent a heartbeat.
    ignored_until: BTreeMap<BrokerKey, Millis>,
    /// The brokers of which that has yet to be recorded.
    refuted: Vec<Session>,
}

/// One registration that may have crashed.
#[derive(Debug, Default)]
struct Case {
    epoch: BrokerEpoch,
    /// When the center noticed that the stream had closed.
    noticed_at: Millis,
    probed_at: Option<Millis>,
    is_refused: bool,
    /// Set while the signs suffice.
    evidence: Option<CrashEvidence>,
    /// When the signs first sufficed.
    decided_at: Option<Millis>,
    takeover: Takeover,
}

/// The result of [`Crashes::evaluate`].
pub(super) struct Found {
    /// The brokers that have crashed by all signs.
    pub(super) crashed: BTreeSet<BrokerKey>,
    /// The probes that are due, each with its addresses.
    pub(super) probes: Vec<(Session, Vec<String>)>,
}

impl Crashes {
    /// Weighs the signs. `is_connected` says whether a registration has sent a heartbeat since its stream closed.
    pub(super) fn evaluate(
        &mut self,
        state: &State,
        mut disconnected: Vec<Disconnection>,
        is_connected: impl Fn(Session) -> bool,
        now: Millis,
    ) -> Found {
        self.reports.expire(now);
        self.ignored_until.retain(|_, until| now < *until);
        disconnected.retain(|Disconnection { session, .. }| {
            state.broker(session.node).is_some_and(|broker| {
                broker.uses_library() && (!broker.stopping || state.is_being_replaced(session.node))
            })
        });
        let mut before = std::mem::take(&mut self.cases);
        let mut probes = Vec::new();
        for &Disconnection {
            session,
            is_restarted,
        } in &disconnected
        {
            let Session { node: key, epoch } = session;
            let known = before.remove(&key).filter(|case| case.epoch == epoch);
            let mut case = known.unwrap_or(Case {
                epoch,
                noticed_at: now,
                ..Case::default()
            });
            let is_reported =
                !self.reports.about(session).is_empty() && !self.ignored_until.contains_key(&key);
            // Only this evidence ends the session of a broker that was marked as stopping, so it outlasts the term.
            let evidence = if is_restarted || state.is_being_replaced(key) {
                Some(CrashEvidence::Restarted)
            } else {
                (is_reported && case.is_refused).then_some(CrashEvidence::Refused)
            };
            let closed = disconnected.iter();
            let closed = closed.filter(|other| other.session.node.cluster == key.cluster);
            case.evidence = evidence.filter(|_| !is_widespread(state, key.cluster, closed.count()));
            if case.evidence.is_some() {
                case.decided_at.get_or_insert(now);
            } else if is_reported
                && !case.is_refused
                && case
                    .probed_at
                    .is_none_or(|time| now >= time + PROBE_INTERVAL_MS)
            {
                case.probed_at = Some(now);
                probes.extend(
                    state
                        .broker(key)
                        .into_iter()
                        .flat_map(probed_addresses)
                        .map(|addresses| (session, addresses)),
                );
            }
            self.cases.insert(key, case);
        }
        for (node, case) in before {
            if case.decided_at.is_some()
                && is_connected(Session {
                    node,
                    epoch: case.epoch,
                })
            {
                self.ignored_until.insert(node, now + RECENT_MS);
                self.refuted.push(Session {
                    node,
                    epoch: case.epoch,
                });
            }
        }
        Found {
            crashed: self.with_evidence(),
            probes,
        }
    }

    /// The brokers whose signs of a crash suffice now.
    fn with_evidence(&self) -> BTreeSet<BrokerKey> {
        let cases = self
            .cases
            .iter()
            .filter(|(_, case)| case.evidence.is_some());
        cases.map(|(key, _)| *key).collect()
    }

    /// The brokers of a cluster that were taken for crashed, and had sent no heartbeat by the last pass.
    pub(super) fn crashed(&self, cluster: ClusterId) -> impl Iterator<Item = Session> {
        let cases = self
            .cases
            .iter()
            .filter(move |(key, case)| key.cluster == cluster && case.decided_at.is_some());
        cases.map(|(&node, case)| Session {
            node,
            epoch: case.epoch,
        })
    }

    /// The commands for the brokers that [`Crashes::evaluate`] has found to have crashed. `is_heard_after` says
    /// whether a broker has sent a heartbeat after a time.
    pub(super) fn decide(
        &mut self,
        state: &State,
        observed: &Observations,
        is_heard_after: &dyn Fn(BrokerKey, Millis) -> bool,
        now: Millis,
    ) -> Vec<Command> {
        let refuted = self
            .refuted
            .drain(..)
            .filter(|broker| !state.is_being_replaced(broker.node));
        let mut commands =
            Vec::from_iter(refuted.map(|broker| broker.record_crash(CrashEvidence::Refuted)));
        let crashed = self.with_evidence();
        for (&node, case) in &mut self.cases {
            let (Some(evidence), Some(decided_at)) = (case.evidence, case.decided_at) else {
                continue;
            };
            let session = Session {
                node,
                epoch: case.epoch,
            };
            if state.crash_evidence(node) != Some(evidence) {
                commands.push(session.record_crash(evidence));
            }
            let mut reporters = self.reports.about(session);
            let awaits_report = reporters.is_empty() && state.broker_counts(node).leaders > 0;
            let survivors =
                Vec::from_iter(reporters.iter().map(|(report, _)| report.reporter.node));
            reporters.retain(|(_, peer)| peer.always_confirms);
            let mut choices = case.takeover.finish_handovers(state, session, &reporters);
            let successors = |id, witnesses: &[Session]| {
                let mut reporters = reporters.iter();
                let has_left = reporters.any(|(report, _)| witnesses.contains(&report.reporter));
                let shard = state.shard(id).filter(|_| has_left);
                let replicas = shard.into_iter().flat_map(Shard::replicas);
                replicas.filter(|other| *other != node.node).collect()
            };
            if !reporters.is_empty() {
                choices.extend(case.takeover.depose(state, observed, session, successors));
            }
            commands.extend(
                choices
                    .chunks(BATCH_MAX)
                    .map(|batch| Command::ChooseLeaders(batch.to_vec())),
            );

            let is_waiting = awaits_report && now < decided_at + REPORT_WAIT_MS
                || !case.takeover.is_idle() && now < decided_at + FAILOVER_WAIT_MS;
            let is_stopping = state.broker(node).is_some_and(|broker| broker.stopping);
            let is_known = |other: BrokerKey| {
                survivors.contains(&other)
                    || is_heard_after(other, case.noticed_at)
                    || crashed.contains(&other)
            };
            if evidence == CrashEvidence::Restarted
                && !is_waiting
                && !is_stopping
                && !shares_isr_with_unheard(state, node, is_known)
            {
                commands.push(Command::RequestShutdown(session));
            }
        }
        commands
    }
}

/// Whether a crashed broker is in an ISR with one whose fate is not known yet. Both may have lost power together. The
/// restarted one would then leave that ISR to the dead, and stop being eligible although it has every record.
fn shares_isr_with_unheard(
    state: &State,
    crashed: BrokerKey,
    is_known: impl Fn(BrokerKey) -> bool,
) -> bool {
    let unheard = state.brokers(crashed.cluster).filter(|broker| {
        broker.may_follow()
            && !is_known(BrokerKey {
                node: broker.id,
                ..crashed
            })
    });
    let unheard = BTreeSet::from_iter(unheard.map(|broker| broker.id));
    !unheard.is_empty()
        && !mutant!(RestartIgnoresUnheard)
        && state.walk(crashed.cluster, None).any(|(_, shard)| {
            shard.isr().any(|node| node == crashed.node)
                && shard.isr().any(|node| unheard.contains(&node))
        })
}

/// Whether `count` lost brokers of a cluster are so many that they have probably not all failed.
fn is_widespread(state: &State, cluster: ClusterId, count: usize) -> bool {
    let running = state
        .brokers(cluster)
        .filter(|broker| matches!(broker.liveness, Liveness::Serving | Liveness::Registered));
    count > 1 && count * WIDESPREAD_DIVISOR > running.count()
}

/// The sets of addresses of which one must refuse a probe. The center may reach only one of a broker's networks.
fn probed_addresses(broker: &Broker) -> impl Iterator<Item = Vec<String>> {
    let replication = broker
        .listeners
        .get(REPLICATION_LISTENER)
        .map(|address| vec![address.clone()]);
    replication.into_iter().chain([broker.addresses.clone()])
}

impl<H: Host> Core<H> {
    /// Records a sign of a crash. The next pass weighs it.
    pub fn record_crash_sign(&self, sign: &CrashSign) -> Result<(), NotLeader> {
        match sign {
            CrashSign::Disconnected(brokers) => {
                let mut sessions = self.leading()?;
                brokers
                    .iter()
                    .for_each(|broker| sessions.record_disconnection(*broker));
            }
            CrashSign::Restarted(broker) => self.leading()?.record_restart(*broker),
            CrashSign::Reported(report) | CrashSign::Silent(report) => {
                self.term().ok_or(NotLeader)?;
                if self.check_session(report.reporter).is_ok() {
                    let memory = self.memory();
                    let crashes = &mut *memory.crashes.lock();
                    let reports = match sign {
                        CrashSign::Silent(_) => &mut crashes.silences.reports,
                        _ => &mut crashes.reports,
                    };
                    reports.record(report.clone(), self.host.now_ms());
                }
            }
        }
        Ok(())
    }

    /// Records that a broker has refused one of the [probes for a crash](super::Pass::crash_probes).
    pub fn record_refusal(&self, broker: Session) {
        let memory = self.memory();
        let mut crashes = memory.crashes.lock();
        if let Some(case) = crashes
            .cases
            .get_mut(&broker.node)
            .filter(|case| case.epoch == broker.epoch)
        {
            case.is_refused = true;
        }
    }
}
