//! Revokes expired leases. One task on the Raft leader handles all leases.

use super::{Leases, millis};
use crate::raft::peers::Requester;
use consensus::Role;
use futures::future::BoxFuture;
use state_machine::lease::LeaseRef;
use state_machine::machine::{self, Reply};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// How often deadlines are checked. A lease may outlive its TTL by this much.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Leases revoked per log entry. Applying it delays the next write by about a millisecond.
const LEASES_MAX: usize = 128;
/// Approximate limit on keys deleted per entry. The lease that reaches it is included whole, because its keys are
/// deleted in one revision.
const KEYS_MAX: u64 = 256;
/// After each entry, the task sleeps this many times as long as the entry took, so that client writes keep most of the
/// capacity during a mass expiry.
const PAUSE_FACTOR: u32 = 2;
/// Time limit for a proposal. Retrying is safe: leases that are already gone are skipped.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for a new leader to apply the entries of earlier terms. It then retries.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// Revokes expired leases until `stop` is cancelled.
pub fn run_lease_expiry(
    leases: Arc<Leases>,
    peers: Requester,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), !>> {
    Box::pin(async move {
        let mut pause = Duration::ZERO;
        let mut last_leader = None;
        loop {
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                () = tokio::time::sleep(pause) => {}
                // Take over promptly after an election, because renewals wait for it.
                () = leases.handle.leader_changed() => {}
            }
            let pass = async {
                leases.follow_leadership(&peers, &mut last_leader).await;
                leases.expire_batch().await
            };
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                took = pass => pause = took.map_or(CHECK_INTERVAL, |took| took * PAUSE_FACTOR),
            }
        }
    })
}

impl Leases {
    /// Starts tracking lease time when this member becomes the Raft leader, and stops when it steps down.
    /// `last_leader` remembers the last other member that has led, with its term.
    async fn follow_leadership(&self, peers: &Requester, last_leader: &mut Option<(u64, u64)>) {
        let status = self.handle.status();
        let tracked_term = self.published.deadlines().term();
        if status.role != Role::Leader {
            *last_leader = status.leader.zip(Some(status.term)).or(*last_leader);
            if tracked_term.is_some() {
                self.published.deadlines().demote();
                self.published.notify();
            }
            return;
        }
        if tracked_term == Some(status.term) {
            return;
        }
        // Leases and checkpoints are complete only after the entries of earlier terms are applied.
        let caught_up = timeout(CATCH_UP_TIMEOUT, self.handle.read_barrier()).await;
        if !matches!(caught_up, Ok(Ok(()))) || !self.leads_in(status.term) {
            return;
        }
        let _taking_over = self.taking_over.write().await;
        let count = {
            let mut deadlines = self.published.deadlines();
            deadlines.promote(status.term, self.now_ms(), millis(self.slack));
            deadlines.len()
        };
        self.published.notify();
        log::info!("tracking {count} leases as leader of term {}", status.term);
        if let Some((predecessor, term)) = *last_leader
            && term + 1 == status.term
            && count > 0
        {
            self.inherit(peers, predecessor, status.term).await;
        }
    }

    /// Revokes one batch of expired leases. Returns the time taken; `None` if none is due.
    async fn expire_batch(&self) -> Option<Duration> {
        let (term, due) = {
            let mut deadlines = self.published.deadlines();
            let term = deadlines.term()?;
            deadlines.collect_due(self.now_ms());
            (term, deadlines.take_expired(LEASES_MAX, KEYS_MAX))
        };
        if due.is_empty() {
            return None;
        }
        let started = Instant::now();
        if self.propose_expiry(term, &due).await {
            self.count_delays(&due);
        } else {
            self.published.deadlines().requeue(&due);
        }
        Some(started.elapsed())
    }

    /// Returns whether the leases are known to be revoked.
    async fn propose_expiry(&self, term: u64, due: &[(LeaseRef, u64)]) -> bool {
        let ended = due.iter().map(|(lease, _)| *lease).collect();
        let command = machine::encode_lease_expire(term, ended);
        match timeout(PROPOSAL_TIMEOUT, self.handle.propose(command)).await {
            Ok(Ok(Reply::Decided(true))) => true,
            Ok(Ok(_)) => {
                log::info!("{} expired leases are left to the next leader", due.len());
                false
            }
            Ok(Err(error)) => {
                log::debug!("cannot revoke {} expired leases: {error}", due.len());
                false
            }
            Err(_) => {
                log::warn!("timed out revoking {} expired leases", due.len());
                false
            }
        }
    }

    fn count_delays(&self, due: &[(LeaseRef, u64)]) {
        let now = self.now_ms();
        let counters = &self.published.counters;
        for (_, deadline) in due {
            let delay = now.saturating_sub(*deadline);
            counters.delay_ms_total.fetch_add(delay, Relaxed);
            counters.delay_ms_max.fetch_max(delay, Relaxed);
        }
        counters.delays.fetch_add(due.len() as u64, Relaxed);
    }
}
