//! Decides whether this member's state is recent enough for an answer.

use frontend::raft::{Deadline, Raft};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a query waits for the leader. Resolvers ask another server after about two seconds.
pub(super) const BARRIER_TIME: Duration = Duration::from_secs(1);
/// How often the state is confirmed while no queries arrive.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Freshness {
    raft: Arc<Raft>,
    stale_max: Duration,
    /// When the state last had every acknowledged write. After a start, its age is unknown.
    confirmed: Mutex<Option<Instant>>,
}

impl Freshness {
    pub(super) fn new(raft: Arc<Raft>, stale_max: Duration) -> Freshness {
        Freshness {
            raft,
            stale_max,
            confirmed: Mutex::default(),
        }
    }

    /// Whether the local state is intact, and either current or within `dns.stale_ms`.
    pub(super) async fn allows_answer(&self) -> bool {
        let is_recent = || {
            self.confirmed
                .lock()
                .is_some_and(|time| time.elapsed() < self.stale_max)
        };
        // Without a leader, waiting for the barrier would only delay the stale answer.
        let skips_barrier = self.raft.handle.status().leader.is_none() && is_recent();
        (skips_barrier || self.confirm().await || is_recent())
            && self.raft.check_integrity().is_ok()
    }

    /// Makes the time for stale answers count from the loss of the leader, and not from the last query.
    pub(super) async fn track(&self) -> ! {
        while !self.stale_max.is_zero() {
            self.confirm().await;
            sleep(CONFIRM_INTERVAL).await;
        }
        std::future::pending().await
    }

    async fn confirm(&self) -> bool {
        let started = Instant::now();
        let is_current = self
            .raft
            .read_barrier(Deadline::after(BARRIER_TIME))
            .await
            .is_ok();
        let mut confirmed = self.confirmed.lock();
        *confirmed = (*confirmed).max(is_current.then_some(started));
        is_current
    }
}
