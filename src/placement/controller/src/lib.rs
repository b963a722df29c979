//! The decisions of the placement controller on the Raft leader, without I/O. Heartbeats, reports, time and the applied
//! state go in, and commands come out. The server drives the controller with tasks and proposals, and so can a
//! simulation.
//!
//! Every pass starts from the current state, so a new leader continues where the old one stopped. The parts have
//! separate locks, so that a heartbeat waits neither for a pass nor for a plan.

// The simulated fleet of the tests is shared with a benchmark, which knows this crate by its name.
#[cfg(test)]
extern crate self as controller;

mod churn;
mod consumers;
mod copies;
mod crashes;
mod elastic;
mod elections;
pub mod enforced_min_isr;
mod extents;
mod failover;
mod failsafe;
pub mod health;
mod lag_trend;
pub mod liveness;
mod load;
mod log_ends;
pub mod old_owners;
mod pass;
mod progress;
mod rebalance;
mod restart;
mod scaling;
mod surplus;
mod term;
#[cfg(test)]
mod tests;
mod wording;

pub use failsafe::check_cancellation;
pub use load::Sample;
pub use log_ends::possible_holders;
pub use pass::Pass;
#[allow(
    unused_imports,
    reason = "`mutant!` looks for the mutants here, if they can be planted"
)]
use placement_model::mutation;
pub use progress::LAG_INTERVAL_MS;
pub use restart::{Phase, RestartFailure, Turn};

use liveness::{ProbeOutcome, Sessions};
use parking_lot::{Mutex, MutexGuard};
use placement_model::entity::{Broker, BrokerKey, ClusterId, Millis, ShardId};
use placement_model::unlogged::intents::Intent;
use placement_model::unlogged::liveness::{ExpiredLease, Heartbeat, HeartbeatAck, LastHeartbeat};
use placement_model::unlogged::offsets::LogEnd;
use placement_model::unlogged::settings::Settings;
use placement_model::{LogReport, Missing, Rejection, Session, State};
use scheduler::DownBrokers;
use scheduler::verdict::Signs;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use term::TermMemory;

/// The state and the clocks of the member on which the controller runs.
pub trait Host {
    /// Runs `read` on the applied state. No command is applied meanwhile.
    fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T;
    /// Monotonic time, in milliseconds.
    fn now_ms(&self) -> u64;
    /// The time that a command would get in the log.
    fn log_time_ms(&self) -> Millis;
    /// The brokers for which a new process has tried to register and was rejected, since the last call.
    fn take_restarted(&self) -> BTreeSet<BrokerKey>;
    /// The brokers that were uncordoned since the last call, whether or not they were cordoned.
    fn take_uncordoned(&self) -> BTreeSet<BrokerKey> {
        BTreeSet::new()
    }
    /// The running turns of rolling restarts.
    fn turns(&self) -> Vec<Turn> {
        Vec::new()
    }
}

/// This member is not the Raft leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotLeader;

/// The result of [`Core::record_heartbeats`].
#[derive(Debug)]
pub struct Renewal {
    /// The term in which the leases were granted.
    pub term: u64,
    /// The response to each heartbeat, in order; `None` for an unknown broker or epoch.
    pub acks: Vec<Option<HeartbeatAck>>,
    /// A deposed shard leader has stepped down, so a pass would start its successor.
    pub completes_handover: bool,
}

/// The placement controller: what the Raft leader knows about the brokers of all clusters. None of that knowledge
/// outlives the leader's term.
pub struct Core<H> {
    /// The member on which the controller runs.
    pub host: H,
    /// The brokers' leases. Heartbeats need no other lock. Lock it last.
    sessions: Mutex<Sessions>,
    /// Everything else that is known in this term. [`Core::memory`] holds this lock only to clone the pointer.
    memory: Mutex<Arc<TermMemory>>,
    /// The controller's timeouts and limits.
    pub settings: Settings,
}

impl<H: Host> Core<H> {
    /// Creates a controller that is inactive until it is promoted.
    pub fn new(host: H, settings: Settings) -> Core<H> {
        Core {
            host,
            sessions: Mutex::new(Sessions::new(settings.liveness.clone())),
            memory: Mutex::default(),
            settings,
        }
    }

    /// The term in which this member leads.
    pub fn term(&self) -> Option<u64> {
        self.sessions.lock().term()
    }

    /// The term in which this member leads, but `None` while there are no brokers to track.
    pub fn tracking_term(&self) -> Option<u64> {
        let sessions = self.sessions.lock();
        sessions.term().filter(|_| !sessions.is_empty())
    }

    /// Starts tracking the brokers, after this member has become the Raft leader. The caller must first have applied
    /// the entries of earlier terms.
    pub fn promote(&self, term: u64) {
        self.demote();
        // Registrations rejected before this term say nothing about the processes that run now.
        self.host.take_restarted();
        self.host.read(|state| {
            let mut sessions = self.sessions.lock();
            sessions.promote(term, state, self.host.now_ms(), self.host.log_time_ms());
        });
    }

    /// Drops what the controller has learned, after this member has lost the leadership.
    pub fn demote(&self) {
        self.sessions.lock().demote();
        let next = Arc::new(TermMemory::starting_at(self.host.now_ms()));
        // The old value is freed after the lock is released, because that takes time for a large fleet.
        let ended = std::mem::replace(&mut *self.memory.lock(), next);
        drop(ended);
    }

    /// The controller's memory of the current term. Work that keeps the result while the term ends changes nothing in
    /// the next.
    fn memory(&self) -> Arc<TermMemory> {
        Arc::clone(&self.memory.lock())
    }

    /// Lets the controller notice stalls of this member; see [`Sessions::tick`].
    pub fn tick(&self) {
        self.sessions.lock().tick(self.host.now_ms());
    }

    /// Locks the sessions, if this member is the Raft leader.
    fn leading(&self) -> Result<MutexGuard<'_, Sessions>, NotLeader> {
        let sessions = self.sessions.lock();
        sessions.term().map(|_| sessions).ok_or(NotLeader)
    }

    /// Rejects a report that is not from a broker's current registration.
    fn check_session(&self, Session { node: key, epoch }: Session) -> Result<(), Rejection> {
        let node = key.node;
        match self.host.read(|state| Some(state.broker(key)?.epoch)) {
            None => Err(Rejection::Unknown(Missing::Broker(node))),
            Some(current) if current != epoch => Err(Rejection::StaleBrokerEpoch { node, current }),
            Some(_) => Ok(()),
        }
    }

    /// Renews the leases of the brokers that sent `heartbeats`. Known brokers need no access to the state.
    pub fn record_heartbeats(&self, heartbeats: &[Heartbeat]) -> Result<Renewal, NotLeader> {
        let mut sessions = self.sessions.lock();
        let (term, now) = (sessions.term().ok_or(NotLeader)?, self.host.now_ms());
        let completes_handover = heartbeats
            .iter()
            .any(|heartbeat| sessions.completes_handover(heartbeat));
        let record = |heartbeat: &Heartbeat| sessions.record_heartbeat(*heartbeat, now);
        let mut acks: Vec<_> = heartbeats.iter().map(record).collect();
        drop(sessions);
        if acks.contains(&None) {
            // The broker may have registered since the last pass.
            self.host.read(|state| {
                let mut sessions = self.sessions.lock();
                let now = self.host.now_ms();
                for (ack, heartbeat) in acks.iter_mut().zip(heartbeats) {
                    if ack.is_none() && sessions.term() == Some(term) {
                        sessions.update_broker(state, heartbeat.session.node, now);
                        *ack = sessions.record_heartbeat(*heartbeat, now);
                    }
                }
            });
        }
        Ok(Renewal {
            term,
            acks,
            completes_handover,
        })
    }

    /// Records whether a probed broker accepted a connection, for failure detection and for the broker's health.
    pub fn probed(&self, session: Session, outcome: ProbeOutcome) {
        self.sessions.lock().probed(session, outcome);
        let BrokerKey { cluster, node } = session.node;
        if let Some(health) = self.memory().pass.lock().health.clusters.get_mut(&cluster)
            && let Some(broker) = health.brokers.records.get_mut(&node)
        {
            broker.probe = Some(health::ProbeResult {
                ended_at: self.host.now_ms(),
                accepts: outcome == ProbeOutcome::Accepted,
            });
        }
    }

    /// The last heartbeat of each broker of a cluster that has sent a heartbeat in this term.
    pub fn contacts(&self, cluster: ClusterId) -> Result<Vec<LastHeartbeat>, NotLeader> {
        Ok(self.leading()?.contacts(cluster, self.host.now_ms()))
    }

    /// The brokers of a cluster that are not fenced yet, although their lease has expired, or they have crashed or
    /// are silent. Statuses count them as down.
    pub fn unresponsive_brokers(&self, cluster: ClusterId) -> Result<Vec<ExpiredLease>, NotLeader> {
        let mut signs: BTreeMap<Session, Signs> = BTreeMap::new();
        for ExpiredLease { session, .. } in
            self.leading()?.expired_leases(cluster, self.host.now_ms())
        {
            signs.entry(session).or_default().expired = Some(session.epoch);
        }
        let memory = self.memory();
        let crashes = memory.crashes.lock();
        for session in crashes.crashed(cluster) {
            signs.entry(session).or_default().has_crashed = true;
        }
        for (session, sign) in crashes.silences.signs(cluster) {
            signs.entry(session).or_default().peers = Some(sign);
        }
        signs.retain(|_, signs| signs.verdict().is_unresponsive);
        let lease = |session| ExpiredLease {
            session,
            frozen: false,
        };
        Ok(signs.into_keys().map(lease).collect())
    }

    /// Records the log ends that a broker reports for its replicas of leaderless shards.
    pub fn record_log_ends(&self, session: Session, logs: &[LogEnd]) -> Result<(), NotLeader> {
        self.term().ok_or(NotLeader)?;
        let now = self.host.now_ms();
        self.host.read(|state| {
            self.memory()
                .log_ends
                .lock()
                .record(state, session, logs, now)
        });
        Ok(())
    }

    /// The log ends reported for a leaderless shard.
    pub fn log_ends(&self, shard: ShardId) -> Result<Vec<LogReport>, NotLeader> {
        self.term().ok_or(NotLeader)?;
        Ok(self
            .host
            .read(|state| self.memory().log_ends.lock().of(state, shard)))
    }

    /// The status of the work in a cluster, with what this member knows about the load.
    pub fn intents(&self, cluster: ClusterId) -> Result<Vec<Intent>, NotLeader> {
        let expired = self.unresponsive_brokers(cluster)?;
        let is_expired = |broker: &Broker| {
            let mut sessions = expired.iter().map(|lease| lease.session);
            sessions.any(|session| (session.node.node, session.epoch) == (broker.id, broker.epoch))
        };
        let (now, load) = (self.host.log_time_ms(), self.figures(cluster));
        let failed = self.with_health(cluster, |health, _| health.replicas.failed.clone());
        let failing = self.exclusions(cluster).failing_replicas;
        let paused = self.paused_balancing(cluster);
        Ok(self.host.read(|state| {
            let down = DownBrokers::of(state, cluster, is_expired).frozen_by(
                self.settings.freeze,
                state,
                cluster,
            );
            let mut intents =
                scheduler::intents(state, cluster, &down, &load, &failed, &failing, now);
            self.memory()
                .pass
                .lock()
                .copies
                .annotate(state, cluster, &load, &mut intents);
            intents.extend(paused);
            intents
        }))
    }
}
