//! The leader's side of brokers at run time: hears their heartbeats, proves that it leads before it promises
//! anything, and has done what the model and the silence of brokers ask for. Who counts as silent is decided in
//! `placement`; how brokers and other members ask is the business of [`super::placement`].
//!
//! Heartbeats pass neither the log nor the lock of the model, and wait for no other member, so that a busy center hears
//! them as well as an idle one.

mod balancing;
mod forwarded;
mod pace;
mod probe;
mod proof;
mod steering;

pub use balancing::balance;
pub(super) use forwarded::{Question, Told};
pub use proof::keep_proof;
pub use steering::steer;

use crate::config::PlacementConfig;
use crate::machine::Reply;
use crate::placement::{
    Beat, Contact, Lapse, LogEnd, LogEnds, Patience, Published, Pulse, Sessions,
};
use consensus::{Handle, ReadError, Role};
use parking_lot::Mutex;
use proof::Proof;
use scheduler::entity::{ClusterId, ShardId};
use scheduler::{LogReport, Session};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// What happened since the start of the node; lock-free reads.
#[derive(Debug, Default)]
pub struct Counters {
    /// Heartbeats answered, by the leader of the center.
    pub heartbeats: AtomicU64,
    /// Brokers fenced for their silence.
    pub fenced: AtomicU64,
    /// Commands proposed because the model asked for them.
    pub steps: AtomicU64,
    /// Times that the model was looked through for such, and how long that took in all.
    pub looks: AtomicU64,
    /// See `looks`.
    pub look_micros: AtomicU64,
}

/// The brokers of all clusters. One for the node, behind an `Arc`.
pub struct Brokers {
    handle: Handle<Reply>,
    published: Arc<Published>,
    sessions: Mutex<Sessions>,
    /// Silent brokers that may not be fenced yet, by cluster.
    frozen: Mutex<BTreeMap<ClusterId, usize>>,
    log_ends: Mutex<LogEnds>,
    proof: Mutex<Option<Proof>>,
    lease: Duration,
    /// What brokers subtract from their lease: [`PlacementConfig::drift`], but no more than leaves time for the next
    /// heartbeat. The center itself always waits for the whole drift.
    pub(super) drift_ms: u32,
    /// See [`PlacementConfig::unclean_wait`].
    unclean_wait: Duration,
    /// A relieved leader has said that it leads no more.
    ceased: Notify,
    /// Where the clock of the sessions begins.
    started: Instant,
    /// What happened.
    pub counters: Counters,
}

impl Brokers {
    /// The brokers of a center with this configuration.
    pub fn new(
        handle: Handle<Reply>,
        published: Arc<Published>,
        config: &PlacementConfig,
    ) -> Brokers {
        let patience = Patience {
            lease_ms: millis(config.lease),
            drift_ms: millis(config.drift),
            probe_ms: millis(config.probe),
            fence_percent: u64::from(config.fence_percent),
            window_ms: millis(config.fence_window),
        };
        Brokers {
            handle,
            published,
            sessions: Mutex::new(Sessions::new(patience)),
            frozen: Mutex::default(),
            log_ends: Mutex::default(),
            proof: Mutex::default(),
            lease: config.lease,
            drift_ms: u32::try_from(config.drift.min(config.lease / 4).as_millis())
                .unwrap_or(u32::MAX),
            unclean_wait: config.unclean_wait,
            ceased: Notify::new(),
            started: Instant::now(),
            counters: Counters::default(),
        }
    }

    /// Renews the leases of brokers, if this member leads the center. They count from a moment in which it is proven to
    /// have led: whoever leads next begins to reckon later than the brokers do. An answer is `None` for a broker that
    /// is not known by its epoch. Bound the wait. Cancel-safe: the leases may then be renewed or not.
    ///
    /// # Errors
    /// When this member does not lead, or cannot prove it. Safe to repeat.
    pub async fn hear(&self, pulses: &[Pulse]) -> Result<Vec<Option<Beat>>, ReadError> {
        let (term, mut beats) = {
            let now = self.now_ms();
            let mut sessions = self.sessions.lock();
            let term = sessions.term().ok_or(ReadError::LeaderChanged)?;
            if pulses.iter().any(|pulse| sessions.is_awaited(pulse)) {
                self.ceased.notify_one();
            }
            let beats = pulses.iter().map(|pulse| sessions.hear(*pulse, now));
            (term, beats.collect::<Vec<_>>())
        };
        if beats.contains(&None) {
            // Registered a moment ago, perhaps: look at the model itself.
            self.published.read(|state| {
                let mut sessions = self.sessions.lock();
                let now = self.now_ms();
                for (beat, pulse) in beats.iter_mut().zip(pulses) {
                    if beat.is_none() && sessions.term() == Some(term) {
                        sessions.meet(state, pulse.session.node, now);
                        *beat = sessions.hear(*pulse, now);
                    }
                }
            });
        }
        let missing = self.proven(term).await?;
        for beat in beats.iter_mut().flatten() {
            beat.lease_ms = beat.lease_ms.saturating_sub(missing);
        }
        let heard = beats.iter().flatten().count();
        self.counters.heartbeats.fetch_add(heard as u64, Relaxed);
        Ok(beats)
    }

    /// The brokers of a cluster that this member heard since it leads the center.
    ///
    /// # Errors
    /// When it does not lead.
    pub fn contacts(&self, cluster: ClusterId) -> Result<Vec<Contact>, ReadError> {
        let sessions = self.sessions.lock();
        sessions.term().ok_or(ReadError::LeaderChanged)?;
        Ok(sessions.contacts(cluster, self.now_ms()))
    }

    /// The expired leases of a cluster.
    ///
    /// # Errors
    /// When this member does not lead.
    pub fn lapses(&self, cluster: ClusterId) -> Result<Vec<Lapse>, ReadError> {
        let sessions = self.sessions.lock();
        sessions.term().ok_or(ReadError::LeaderChanged)?;
        Ok(sessions.lapses(cluster, self.now_ms()))
    }

    /// Takes note of how far the copies of a broker go whose shards have no leader.
    ///
    /// # Errors
    /// When this member does not lead.
    pub fn hear_of_logs(&self, session: Session, logs: &[LogEnd]) -> Result<(), ReadError> {
        self.sessions
            .lock()
            .term()
            .ok_or(ReadError::LeaderChanged)?;
        let now = self.now_ms();
        self.published
            .read(|state| self.log_ends.lock().hear(state, session, logs, now));
        Ok(())
    }

    /// What the copies of a shard without leader have said of their logs, since this member leads the center.
    ///
    /// # Errors
    /// When it does not lead.
    pub fn log_ends(&self, shard: ShardId) -> Result<Vec<LogReport>, ReadError> {
        self.sessions
            .lock()
            .term()
            .ok_or(ReadError::LeaderChanged)?;
        Ok(self
            .published
            .read(|state| self.log_ends.lock().of(state, shard)))
    }

    /// Clusters in which brokers are silent that may not be fenced yet, because too many were, and how many.
    pub fn frozen(&self) -> BTreeMap<ClusterId, usize> {
        self.frozen.lock().clone()
    }

    /// Returns once this member is known to have led in `term` at some time since the call.
    async fn prove(&self, term: u64) -> Result<(), ReadError> {
        self.handle.confirm_leader().await?;
        // A round of a follower is the leader's: it is confirmed, and proves nothing of this member.
        if self.leads_in(term) {
            Ok(())
        } else {
            Err(ReadError::LeaderChanged)
        }
    }

    /// The term in which this member judges, if there is anybody to judge.
    fn judges_over_some(&self) -> Option<u64> {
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
