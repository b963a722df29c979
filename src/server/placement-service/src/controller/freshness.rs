//! Finds out whether this member keeps up with the Raft leader. One that does not would hide failovers from the brokers
//! that watch it, although it still forwards their heartbeats. Its watches end, and the brokers go to the next member.
//!
//! The leader always counts as current, so that an overloaded center still has a member to watch.

use super::Controller;
use consensus::Role;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The pause between two read barriers.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A member is frozen if a read barrier waits this long, while its log or its state makes no progress.
const FROZEN_TIME: Duration = Duration::from_secs(1);
/// A member lags if a read barrier fails under one leader, or waits for this many times [`FROZEN_TIME`].
const LAG_PERIODS: u32 = 4;

/// How well a member keeps up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Freshness {
    #[default]
    Current,
    /// Watches end, but a new one may wait for its read barrier: its client may know no other member.
    Lagging,
    /// Watches end, and a new one is refused at once.
    Frozen,
}

impl Controller {
    /// Checks this member for as long as it has watchers, or is not current. Never returns.
    pub(super) async fn check_freshness<T>(&self) -> T {
        loop {
            sleep(CHECK_INTERVAL).await;
            if self.freshness.receiver_count() > 0 || *self.freshness.borrow() != Freshness::Current
            {
                match self.measure_freshness().await {
                    Freshness::Current => drop(self.freshness.send_if_modified(|known| {
                        // The watchers need not wake up for this.
                        *known = Freshness::Current;
                        false
                    })),
                    stale => drop(self.freshness.send_replace(stale)),
                }
            }
        }
    }

    async fn measure_freshness(&self) -> Freshness {
        // Without a leader there is nothing to miss, and watches end by themselves if that lasts.
        let follows = || {
            let status = self.handle.status();
            status.role != Role::Leader && status.leader.is_some()
        };
        if !follows() {
            return Freshness::Current;
        }
        let term = self.handle.status().term;
        let is_same_leader = || follows() && self.handle.status().term == term;
        let mut barrier = std::pin::pin!(self.handle.read_barrier());
        for _ in 0..LAG_PERIODS {
            let passed = timeout(FROZEN_TIME, &mut barrier).await;
            if matches!(passed, Ok(Ok(()))) || !is_same_leader() {
                return Freshness::Current;
            }
            if passed.is_ok() {
                break;
            }
            let (_, stall) = self.handle.longest_stall();
            if stall >= FROZEN_TIME / 2 {
                return Freshness::Frozen;
            }
        }
        Freshness::Lagging
    }
}
