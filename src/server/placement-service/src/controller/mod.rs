//! Runs the placement controller on the Raft leader. Its decisions are in [`controller`].
//!
//! From a heartbeat to a failover:
//!
//! 1. Any member accepts a broker's heartbeat in [`super::grpc`]; a follower forwards it ([`forwarded`]).
//! 2. The leader renews the broker's lease in memory ([`Controller::renew_leases`]). The lease counts from the last
//!    time a quorum confirmed this leader ([`proof`]).
//! 3. When heartbeats stop, [`reconcile`] probes the broker's addresses ([`probe`]) and, once the lease has
//!    expired, proposes to fence it.
//! 4. The controller then proposes new leaders for the fenced broker's shards, at a limited rate ([`throttle`]).
//!
//! A broker of the library whose process has ended is noticed sooner, beginning with its [closed
//! stream](closed_streams).
//!
//! A known broker's heartbeat needs no log entry, no lock on the placement state and normally no other member, so load
//! on the center does not delay it.

mod balancing;
pub(crate) mod bookings;
pub mod calls;
mod closed_streams;
mod copy_limiters;
mod forwarded;
mod freshness;
mod load;
mod probe;
mod proof;
mod readiness;
mod reconcile;
mod sizes;
mod throttle;
mod updates;

pub use balancing::{run_balancer, run_load_balancer};
pub use copy_limiters::follow_copy_limiters;
pub(crate) use freshness::Freshness;
pub use load::no_reports;
pub use proof::run_proof_renewal;
pub use reconcile::run_controller;

use config::PlacementConfig;
use consensus::{Handle, PendingReply, ReadError, Role};
use controller::{Core, Host, NotLeader, Turn};
use parking_lot::Mutex;
use placement_model::entity::{BrokerEpoch, BrokerKey, Millis};
use placement_model::unlogged::liveness::{Heartbeat, HeartbeatAck};
use placement_model::unlogged::settings::{Freeze, LivenessConfig, Settings};
use placement_model::{Session, State};
use proof::Proof;
use registry::entity::{RestartMode, RestartState};
use state_machine::machine::Reply;
use state_machine::machine::StateReaders;
use state_machine::placement::PlacementReader;
use state_machine::registry::RegistryReader;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::Instant;

/// Counters since process start; reads are lock-free.
#[derive(Debug, Default)]
pub struct Counters {
    /// Heartbeats acknowledged as leader.
    pub heartbeats: AtomicU64,
    /// Brokers fenced by the controller.
    pub fenced: AtomicU64,
    /// Brokers that were taken for crashed, silent or cut off, and were then heard again.
    pub false_signs: AtomicU64,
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

/// This member, as the host of the controller's core.
pub struct Member {
    handle: Handle<Reply>,
    placement: Arc<PlacementReader>,
    registry: Arc<RegistryReader>,
    /// Origin of the monotonic clock.
    started: Instant,
}

impl Host for Member {
    fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        self.placement.read(read)
    }

    fn now_ms(&self) -> u64 {
        millis(self.started.elapsed())
    }

    fn log_time_ms(&self) -> Millis {
        self.handle.time_ms()
    }

    fn turns(&self) -> Vec<Turn> {
        self.registry.read(|registry| {
            let turns = registry.all_running().filter_map(|(cluster, id, restart)| {
                let RestartState::Running { node, epoch, since } = restart.state else {
                    return None;
                };
                let node = BrokerKey { cluster, node };
                Some(Turn {
                    restart: id,
                    broker: Session { node, epoch },
                    since,
                    timeout: restart.timeout,
                    soak_ms: match restart.mode {
                        RestartMode::Watched => None,
                        RestartMode::Forced => Some(0),
                        RestartMode::Soak(soak) => Some(soak),
                    },
                    is_last: restart.waiting.is_empty(),
                })
            });
            turns.collect()
        })
    }

    fn take_uncordoned(&self) -> BTreeSet<BrokerKey> {
        self.placement.take_uncordoned()
    }

    fn take_restarted(&self) -> BTreeSet<BrokerKey> {
        self.placement.take_restarted()
    }
}

/// The placement controller of one member.
pub struct Controller {
    pub core: Arc<Core<Member>>,
    handle: Handle<Reply>,
    /// Allows one request at a time to plan, simulate or explain by load, since each occupies a whole core.
    load_planning: Arc<Semaphore>,
    pub(crate) bookings: bookings::Bookings,
    /// A permit for each change that the requests for many groups or shards may propose at a time.
    pub(crate) bulk_changes: Semaphore,
    /// Locked while a partial update is proposed.
    update_in_flight: tokio::sync::Mutex<Option<PendingReply<Reply>>>,
    proof: Mutex<Option<Proof>>,
    lease: Duration,
    /// Wakes the controller when a deposed shard leader reports that it has stepped down, or when log ends or signs of
    /// a crash arrive.
    has_news: Arc<Notify>,
    pub(crate) closed_streams: closed_streams::ClosedStreams,
    /// The registrations that are known to obey the limits on copies.
    pub(crate) copy_limiters: watch::Sender<BTreeMap<BrokerKey, BrokerEpoch>>,
    /// Whether this member keeps up with the leader. Receivers are notified each time that it is found not to.
    pub(crate) freshness: watch::Sender<Freshness>,
    /// Exported as metrics.
    pub counters: Counters,
}

impl Controller {
    /// Creates the controller. It is inactive until this member becomes the Raft leader.
    pub fn new(
        handle: Handle<Reply>,
        published: &StateReaders,
        config: &PlacementConfig,
    ) -> Controller {
        let liveness = LivenessConfig {
            lease_ms: millis(config.lease),
            heartbeat_ms: millis(config.heartbeat),
            drift_ms: millis(config.drift),
            probe_ms: millis(config.probe),
        };
        let settings = Settings {
            liveness,
            freeze: Freeze {
                percent: config.fence_percent.into(),
                window_ms: millis(config.fence_window),
            },
            unclean_wait_ms: millis(config.unclean_wait),
            position_wait_ms: millis(config.position_wait),
        };
        let member = Member {
            handle: handle.clone(),
            placement: Arc::clone(&published.placement),
            registry: Arc::clone(&published.registry),
            started: Instant::now(),
        };
        Controller {
            core: Arc::new(Core::new(member, settings)),
            handle,
            load_planning: Arc::new(Semaphore::new(1)),
            bookings: bookings::Bookings::default(),
            bulk_changes: Semaphore::new(placement_model::unlogged::requests::BATCH_GROUPS_MAX),
            update_in_flight: tokio::sync::Mutex::default(),
            proof: Mutex::default(),
            lease: config.lease,
            copy_limiters: watch::Sender::default(),
            freshness: watch::Sender::default(),
            has_news: Arc::default(),
            closed_streams: closed_streams::ClosedStreams::default(),
            counters: Counters::default(),
        }
    }

    /// Renews the leases of the brokers that sent `heartbeats`. Returns one acknowledgement each, or `None` for an
    /// unknown broker or epoch.
    ///
    /// Each lease counts from a moment when this member was confirmed as leader, so it expires before the lease that
    /// any later leader assumes. The caller must set a timeout. Cancel-safe: the leases may or may not be renewed.
    async fn renew_leases(
        &self,
        heartbeats: &[Heartbeat],
    ) -> Result<Vec<Option<HeartbeatAck>>, NotLeader> {
        let mut renewal = self.core.record_heartbeats(heartbeats)?;
        if renewal.completes_handover {
            self.has_news.notify_one();
        }
        let proof_age_ms = self.proof_age(renewal.term).await.map_err(|error| {
            log::debug!("cannot renew broker leases: {error}");
            NotLeader
        })?;
        for ack in renewal.acks.iter_mut().flatten() {
            ack.lease_ms = ack.lease_ms.saturating_sub(proof_age_ms);
            self.counters.heartbeats.fetch_add(1, Relaxed);
        }
        Ok(renewal.acks)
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

    fn leads_in(&self, term: u64) -> bool {
        let status = self.handle.status();
        status.role == Role::Leader && status.term == term
    }

    /// Runs `work` on a blocking thread. `None` if it panicked, which is logged.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Core<Member>) -> T + Send + 'static,
    ) -> Option<T> {
        let core = Arc::clone(&self.core);
        tokio::task::spawn_blocking(move || work(&core)).await.ok()
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
