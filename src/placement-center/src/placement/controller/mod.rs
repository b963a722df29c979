//! Broker liveness and failover on the Raft leader.
//!
//! From a heartbeat to a failover:
//!
//! 1. Any member accepts a broker's heartbeat in [`super::grpc`]; a follower forwards it ([`forwarded`]).
//! 2. The leader renews the broker's lease in memory ([`Brokers::renew_leases`]). The lease counts from the last time a
//!    quorum confirmed this leader ([`proof`]).
//! 3. When heartbeats stop, [`reconcile`] probes the broker's addresses ([`probe`]) and, once the lease has
//!    expired, proposes to fence it. The expiry rules are in `crate::placement`.
//! 4. The controller then proposes new leaders for the fenced broker's shards, at a limited rate ([`throttle`]).
//!
//! A known broker's heartbeat needs no log entry, no lock on the placement state and normally no other member, so load
//! on the center does not delay it.

mod balancing;
mod forwarded;
pub(crate) mod liveness;
pub(crate) mod load;
pub(crate) mod log_ends;
mod probe;
mod proof;
mod reconcile;
mod throttle;

pub use balancing::run_balancer;
pub(crate) use forwarded::{BrokerRequest, BrokerResponse};
pub use load::run_load_balancer;
pub use proof::run_proof_renewal;
pub use reconcile::run_controller;

use crate::config::PlacementConfig;
use consensus::{Handle, ReadError, Role};
use liveness::{ExpiredLease, Heartbeat, HeartbeatAck, LastHeartbeat, LivenessConfig, Sessions};
use log_ends::{LogEnd, LogEnds};
use parking_lot::Mutex;
use proof::Proof;
use scheduler::entity::{ClusterId, ShardId};
use scheduler::{LogReport, Session};
use state::machine::Reply;
use state::placement::PlacementReader;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

/// Counters since process start; reads are lock-free.
#[derive(Debug, Default)]
pub struct Counters {
    /// Heartbeats acknowledged as leader.
    pub heartbeats: AtomicU64,
    /// Brokers fenced by the controller.
    pub fenced: AtomicU64,
    /// Commands proposed by the controller and the balancer.
    pub commands: AtomicU64,
    /// Reconcile passes over the placement state.
    pub passes: AtomicU64,
    /// Total duration of those passes.
    pub pass_micros: AtomicU64,
    /// Load reports accepted as leader.
    pub load_reports: AtomicU64,
    /// Load reports rejected as leader.
    pub load_reports_rejected: AtomicU64,
}

/// Tracks the brokers of all clusters. One per member, behind an `Arc`.
pub struct Brokers {
    handle: Handle<Reply>,
    published: Arc<PlacementReader>,
    sessions: Mutex<Sessions>,
    /// Per cluster, the unresponsive brokers that the fence rate limit keeps from being fenced.
    frozen: Mutex<BTreeMap<ClusterId, usize>>,
    log_ends: Mutex<LogEnds>,
    loads: Mutex<load::Loads>,
    /// Allows one request at a time to plan, simulate or explain by load, since each occupies a whole core.
    load_planning: Arc<Semaphore>,
    proof: Mutex<Option<Proof>>,
    lease: Duration,
    /// The margin that brokers subtract from their lease: [`PlacementConfig::drift`], capped to leave time for the next
    /// heartbeat. The center always waits out the full drift.
    pub(super) drift_ms: u32,
    /// See [`PlacementConfig::unclean_wait`].
    unclean_wait: Duration,
    /// Wakes the controller when a deposed shard leader reports that it has stepped down.
    stepped_down: Notify,
    /// Origin of the session clock.
    started: Instant,
    /// Exported as metrics.
    pub counters: Counters,
}

impl Brokers {
    /// Creates the tracker. It is inactive until this member becomes the Raft leader.
    pub fn new(
        handle: Handle<Reply>,
        published: Arc<PlacementReader>,
        config: &PlacementConfig,
    ) -> Brokers {
        let timeouts = LivenessConfig {
            lease_ms: millis(config.lease),
            drift_ms: millis(config.drift),
            probe_ms: millis(config.probe),
            fence_percent: u64::from(config.fence_percent),
            window_ms: millis(config.fence_window),
        };
        Brokers {
            handle,
            published,
            sessions: Mutex::new(Sessions::new(timeouts)),
            frozen: Mutex::default(),
            log_ends: Mutex::default(),
            loads: Mutex::default(),
            load_planning: Arc::new(Semaphore::new(1)),
            proof: Mutex::default(),
            lease: config.lease,
            drift_ms: u32::try_from(config.drift.min(config.lease / 4).as_millis())
                .unwrap_or(u32::MAX),
            unclean_wait: config.unclean_wait,
            stepped_down: Notify::new(),
            started: Instant::now(),
            counters: Counters::default(),
        }
    }

    /// Renews the leases of the brokers that sent `heartbeats`. Returns one acknowledgement each, or `None` for an
    /// unknown broker or epoch.
    ///
    /// Each lease counts from a moment when this member was confirmed as leader, so it expires before the lease that
    /// any later leader assumes. The caller must set a timeout. Cancel-safe: the leases may or may not be renewed.
    ///
    /// # Errors
    /// This member is not the leader, or cannot confirm it. Safe to retry.
    pub async fn renew_leases(
        &self,
        heartbeats: &[Heartbeat],
    ) -> Result<Vec<Option<HeartbeatAck>>, ReadError> {
        let (term, mut acks) = {
            let now = self.now_ms();
            let mut sessions = self.sessions.lock();
            let term = sessions.term().ok_or(ReadError::LeaderChanged)?;
            if heartbeats
                .iter()
                .any(|heartbeat| sessions.completes_handover(heartbeat))
            {
                self.stepped_down.notify_one();
            }
            let acks = heartbeats
                .iter()
                .map(|heartbeat| sessions.record_heartbeat(*heartbeat, now));
            (term, acks.collect::<Vec<_>>())
        };
        if acks.contains(&None) {
            // The broker may have registered since the last reconcile pass: check the placement state.
            self.published.read(|state| {
                let mut sessions = self.sessions.lock();
                let now = self.now_ms();
                for (ack, heartbeat) in acks.iter_mut().zip(heartbeats) {
                    if ack.is_none() && sessions.term() == Some(term) {
                        sessions.update_broker(state, heartbeat.session.node, now);
                        *ack = sessions.record_heartbeat(*heartbeat, now);
                    }
                }
            });
        }
        let proof_age_ms = self.proof_age(term).await?;
        for ack in acks.iter_mut().flatten() {
            ack.lease_ms = ack.lease_ms.saturating_sub(proof_age_ms);
        }
        let renewed = acks.iter().flatten().count();
        self.counters.heartbeats.fetch_add(renewed as u64, Relaxed);
        Ok(acks)
    }

    /// Returns the brokers of a cluster that have sent a heartbeat in this leader's term.
    ///
    /// # Errors
    /// This member is not the leader.
    pub fn contacts(&self, cluster: ClusterId) -> Result<Vec<LastHeartbeat>, ReadError> {
        let sessions = self.sessions.lock();
        sessions.term().ok_or(ReadError::LeaderChanged)?;
        Ok(sessions.contacts(cluster, self.now_ms()))
    }

    /// The expired leases of a cluster.
    ///
    /// # Errors
    /// This member is not the leader.
    pub fn lapses(&self, cluster: ClusterId) -> Result<Vec<ExpiredLease>, ReadError> {
        let sessions = self.sessions.lock();
        sessions.term().ok_or(ReadError::LeaderChanged)?;
        Ok(sessions.expired_leases(cluster, self.now_ms()))
    }

    /// Records the log ends that a broker reports for its replicas of leaderless shards.
    ///
    /// # Errors
    /// This member is not the leader.
    pub fn record_log_ends(&self, session: Session, logs: &[LogEnd]) -> Result<(), ReadError> {
        self.sessions
            .lock()
            .term()
            .ok_or(ReadError::LeaderChanged)?;
        let now = self.now_ms();
        self.published
            .read(|state| self.log_ends.lock().record(state, session, logs, now));
        Ok(())
    }

    /// Returns the log ends reported for a leaderless shard in this leader's term.
    ///
    /// # Errors
    /// This member is not the leader.
    pub fn log_ends(&self, shard: ShardId) -> Result<Vec<LogReport>, ReadError> {
        self.sessions
            .lock()
            .term()
            .ok_or(ReadError::LeaderChanged)?;
        Ok(self
            .published
            .read(|state| self.log_ends.lock().of(state, shard)))
    }

    /// Returns, per cluster, how many unresponsive brokers the fence rate limit keeps from being fenced.
    pub fn frozen(&self) -> BTreeMap<ClusterId, usize> {
        self.frozen.lock().clone()
    }

    /// Confirms with a quorum that this member was the leader of `term` at some time after the call began.
    async fn confirm_leadership(&self, term: u64) -> Result<(), ReadError> {
        self.handle.confirm_leader().await?;
        // On a follower the confirmation also succeeds, but it is about the leader and not this member.
        if self.leads_in(term) {
            Ok(())
        } else {
            Err(ReadError::LeaderChanged)
        }
    }

    /// The term in which this member tracks brokers; `None` if it is not the leader or there are none.
    fn tracking_term(&self) -> Option<u64> {
        let sessions = self.sessions.lock();
        sessions.term().filter(|_| !sessions.is_empty())
    }

    fn leads_in(&self, term: u64) -> bool {
        let status = self.handle.status();
        status.role == Role::Leader && status.term == term
    }

    fn now_ms(&self) -> u64 {
        millis(self.started.elapsed())
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
