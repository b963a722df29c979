//! Lease timekeeping on the Raft leader: renews leases after confirming leadership, revokes expired ones and writes
//! checkpoints. The lease model is in `crate::lease`, and the client operations are in [`super::service`].

mod checkpoints;
mod expiry;
mod forwarded;
mod succession;

pub use checkpoints::write_checkpoints;
pub use expiry::run_lease_expiry;
pub use forwarded::{decode_response, encode_request};

use consensus::{Handle, ReadError, Role};
use protocol::placement::internal::v1::LeaseRef;
use state_machine::lease::{LeaseReader, Renewal, TimeToLive};
use state_machine::machine::Reply;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::RwLock;
use tokio::time::Instant;

/// Attempts to renew a lease that is concurrently revoked and granted again.
const RENEW_ATTEMPTS_MAX: usize = 4;

/// Tracks lease time. One per member, behind an `Arc`.
pub struct Leases {
    handle: Handle<Reply>,
    published: Arc<LeaseReader>,
    /// Extra time that every lease gets when this member becomes the leader.
    slack: Duration,
    /// Origin of the deadline clock.
    started: Instant,
    /// Locked for writing while a new leader may still shorten its deadlines, so that it reports no remaining time that
    /// it then takes back.
    taking_over: RwLock<()>,
}

impl Leases {
    /// Creates the tracker; `election` is the Raft election timeout.
    pub fn new(handle: Handle<Reply>, published: Arc<LeaseReader>, election: Duration) -> Leases {
        Leases {
            handle,
            published,
            slack: election,
            started: Instant::now(),
            taking_over: RwLock::default(),
        }
    }

    /// Leases as of the newest committed entry.
    pub fn published(&self) -> &Arc<LeaseReader> {
        &self.published
    }

    pub(super) fn now_ms(&self) -> u64 {
        millis(self.started.elapsed())
    }

    /// Renews leases as the leader. Leadership is confirmed after the renewal, so any later leader starts its countdown
    /// after the client does. A live lease waits for no disk, unless it has a checkpoint to clear. The caller must set
    /// a timeout. Cancel-safe: the leases may or may not be renewed.
    ///
    /// # Errors
    /// This member is not the leader, or cannot confirm it. Safe to retry.
    pub async fn renew(&self, ids: &[i64]) -> Result<Vec<TimeToLive>, ReadError> {
        for _ in 0..RENEW_ATTEMPTS_MAX {
            let (term, renewals) = self.renew_locally(ids)?;
            self.handle.confirm_leader().await?;
            let mut renewed = ids.iter().zip(&renewals);
            if renewed.any(|(id, renewal)| self.published.needs_apply(*id, *renewal)) {
                self.handle.read_barrier().await?;
            }
            self.check_leadership(term)?;
            self.wait_for_clears(term, ids, &renewals).await?;
            if let Some(lives) = self.renewal_results(term, ids, &renewals)? {
                let live = lives
                    .iter()
                    .filter(|life| matches!(life, TimeToLive::Live { .. }));
                let counters = &self.published.counters;
                counters.renewed.fetch_add(live.count() as u64, Relaxed);
                return Ok(lives);
            }
        }
        Err(ReadError::LeaderChanged)
    }

    /// Returns the remaining time of leases, as the leader. The caller must set a timeout. Cancel-safe.
    ///
    /// # Errors
    /// As [`Leases::renew`].
    pub async fn lives(&self, ids: &[i64]) -> Result<Vec<TimeToLive>, ReadError> {
        let term = self.term()?;
        drop(self.taking_over.read().await);
        self.handle.read_barrier().await?;
        self.check_leadership(term)?;
        let now = self.now_ms();
        let mut deadlines = self.published.deadlines();
        if deadlines.term() != Some(term) {
            return Err(ReadError::LeaderChanged);
        }
        let lives = ids.iter().map(|id| deadlines.time_to_live(*id, now));
        lives.collect::<Option<_>>().ok_or(ReadError::LeaderChanged)
    }

    fn term(&self) -> Result<u64, ReadError> {
        let term = self.published.deadlines().term();
        term.ok_or(ReadError::LeaderChanged)
    }

    fn renew_locally(&self, ids: &[i64]) -> Result<(u64, Vec<Renewal>), ReadError> {
        let now = self.now_ms();
        let mut deadlines = self.published.deadlines();
        let term = deadlines.term().ok_or(ReadError::LeaderChanged)?;
        let renewals = ids.iter().map(|id| deadlines.renew(*id, now)).collect();
        if deadlines.has_clears() {
            self.published.clear_soon();
        }
        Ok((term, renewals))
    }

    /// Checks that a read round has confirmed this member in `term`. On a follower it also succeeds, for its leader.
    fn check_leadership(&self, term: u64) -> Result<(), ReadError> {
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

    /// Waits until the checkpoints of the renewed leases are cleared.
    async fn wait_for_clears(
        &self,
        term: u64,
        ids: &[i64],
        renewals: &[Renewal],
    ) -> Result<(), ReadError> {
        for (id, renewal) in ids.iter().zip(renewals) {
            let Renewal::Renewed {
                granted,
                is_clean: false,
                ..
            } = *renewal
            else {
                continue;
            };
            let lease = LeaseRef { id: *id, granted };
            let mut changes = self.published.subscribe();
            loop {
                {
                    let deadlines = self.published.deadlines();
                    if deadlines.term() != Some(term) {
                        return Err(ReadError::LeaderChanged);
                    }
                    if deadlines.holds(lease).is_some() {
                        break;
                    }
                }
                if changes.changed().await.is_err() {
                    return Err(ReadError::Stopping);
                }
            }
        }
        Ok(())
    }

    /// Returns the results of the renewals; `None` if one must be repeated.
    fn renewal_results(
        &self,
        term: u64,
        ids: &[i64],
        renewals: &[Renewal],
    ) -> Result<Option<Vec<TimeToLive>>, ReadError> {
        let now = self.now_ms();
        let mut deadlines = self.published.deadlines();
        if deadlines.term() != Some(term) {
            return Err(ReadError::LeaderChanged);
        }
        let mut lives = Vec::with_capacity(ids.len());
        for (id, renewal) in ids.iter().zip(renewals) {
            let life = deadlines
                .time_to_live(*id, now)
                .ok_or(ReadError::LeaderChanged)?;
            let is_kept = match *renewal {
                Renewal::Renewed { granted, .. } => {
                    deadlines.holds(LeaseRef { id: *id, granted }) == Some(true)
                }
                _ => false,
            };
            match life {
                // The lease was granted, or granted again, after the renewal.
                TimeToLive::Live { .. } if !is_kept => return Ok(None),
                life => lives.push(life),
            }
        }
        Ok(Some(lives))
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
