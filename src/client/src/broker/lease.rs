//! A broker's leadership lease. Expiry needs no timer, which could fire late: the broker checks the lease before acting
//! as a leader.

use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Tolerated clock drift between center and broker: one part in `DRIFT`. Quartz clocks are a hundred times better.
const DRIFT: u32 = 100;

/// A smaller difference between the clocks is left to the allowance for drift, until more adds to it.
const SUSPEND_MIN_MS: i64 = 10;

/// A broker's right to lead, renewed by each acknowledged heartbeat. Clones share the lease.
///
/// Check it right before every response to a client, because the process may have been paused. On Linux the lease
/// also runs out while the machine is suspended. Elsewhere, a machine that can suspend must not lead.
#[derive(Clone, Debug, Default)]
pub struct LeadershipLease(Arc<Mutex<Grant>>);

#[derive(Debug)]
struct Grant {
    ends: Option<Ends>,
    /// The [`suspended_ms`] that `ends` reflects.
    suspended_ms: i64,
    /// When the last suspend was noticed.
    resumed: Option<Instant>,
    /// The center has denied the broker access since the last renewal.
    is_refused: bool,
}

impl Default for Grant {
    fn default() -> Grant {
        Grant {
            ends: None,
            // Of two readings, at most one is likely to be interrupted.
            suspended_ms: suspended_ms().max(suspended_ms()),
            resumed: None,
            is_refused: false,
        }
    }
}

impl Grant {
    /// Shortens the lease by the time that the machine was suspended, which an [`Instant`] does not count.
    fn deduct_suspend(&mut self, suspended_ms: i64) {
        let added_ms = suspended_ms - self.suspended_ms;
        if added_ms < SUSPEND_MIN_MS {
            return;
        }
        let lost = Duration::from_millis(added_ms.unsigned_abs());
        self.suspended_ms = suspended_ms;
        self.resumed = Some(tokio::time::Instant::now().into_std());
        self.ends = self.ends.and_then(|ends| {
            Some(Ends {
                granted: ends.granted.checked_sub(lost)?,
                effective: ends.effective.checked_sub(lost)?,
            })
        });
    }
}

/// How far `CLOCK_BOOTTIME` is ahead of `CLOCK_MONOTONIC`. A pause between the readings never makes it larger.
#[cfg(target_os = "linux")]
fn suspended_ms() -> i64 {
    use rustix::time::{ClockId, clock_gettime};
    let [with, without] = [ClockId::Boottime, ClockId::Monotonic].map(|clock| {
        Duration::try_from(clock_gettime(clock))
            .unwrap_or_default()
            .as_millis() as i64
    });
    with - without
}

#[cfg(not(target_os = "linux"))]
fn suspended_ms() -> i64 {
    0
}

#[derive(Clone, Copy, Debug)]
struct Ends {
    /// As the center has granted it.
    granted: Instant,
    /// Later than that if the broker keeps its roles without the center.
    effective: Instant,
}

impl LeadershipLease {
    /// Whether this broker may lead at this moment.
    ///
    /// A partitioned broker stops leading before the center elects another leader:
    ///
    /// ```
    /// use placement_client::broker::LeadershipLease;
    /// use std::time::{Duration, Instant};
    ///
    /// let lease = LeadershipLease::default();
    /// let sent = Instant::now();
    /// lease.renew(sent, Duration::from_secs(3));
    /// assert!(lease.holds_at(sent + Duration::from_millis(2_900)));
    /// assert!(!lease.holds_at(sent + Duration::from_millis(2_980)));
    /// ```
    pub fn holds(&self) -> bool {
        self.holds_at(tokio::time::Instant::now().into_std())
    }

    /// Whether this broker may lead at `now`.
    pub fn holds_at(&self, now: Instant) -> bool {
        self.expires().is_some_and(|until| now < until)
    }

    /// Whether the center's own grant is valid at this moment, so that no other broker leads the same shards. Differs
    /// from [`holds`](LeadershipLease::holds) only with [`keep_roles`](super::Registration::keep_roles).
    pub fn is_exclusive(&self) -> bool {
        self.exclusive_until()
            .is_some_and(|end| tokio::time::Instant::now().into_std() < end)
    }

    /// When the center's own grant ends or ended; `None` as for [`expires`](LeadershipLease::expires). Only an
    /// acknowledged heartbeat makes it later.
    pub fn exclusive_until(&self) -> Option<Instant> {
        self.ends().map(|ends| ends.granted)
    }

    /// When the lease ends or ended, unless it is renewed; `None` if it was never granted or was ended early.
    pub fn expires(&self) -> Option<Instant> {
        self.ends().map(|it| it.effective)
    }

    /// For how long the center's own grant has been over without a word from the center; zero while it is valid. `None`
    /// if the center has never granted the lease, has ended it, or has denied the broker access.
    pub fn unanswered_for(&self) -> Option<Duration> {
        let grant = self.grant();
        let ends = grant.ends.filter(|_| !grant.is_refused)?;
        Some(
            tokio::time::Instant::now()
                .into_std()
                .saturating_duration_since(ends.granted),
        )
    }

    /// Records that the center has denied the broker access. The lease still lasts until it expires.
    pub(super) fn record_refusal(&self) {
        self.grant().is_refused = true;
    }

    /// Extends the lease after the heartbeat sent at `sent` was acknowledged. It counts from the send time because the
    /// center counts from the later arrival time. For brokers that send their own heartbeats.
    pub fn renew(&self, sent: Instant, length: Duration) {
        let end = sent + (length - length / DRIFT);
        let mut grant = self.grant();
        // The heartbeat is older than `sent` suggests.
        if grant.resumed.is_some_and(|resumed| sent <= resumed) {
            return;
        }
        grant.is_refused = false;
        let ends = &mut grant.ends;
        // Responses may arrive out of order.
        let granted = ends.map_or(end, |it| it.granted.max(end));
        let effective = ends.map_or(end, |it| it.effective.max(end));
        *ends = Some(Ends { granted, effective });
    }

    /// Ends the lease immediately.
    pub fn end(&self) {
        self.grant().ends = None;
    }

    /// Extends the lease without the center, unless the center has ended it.
    pub(super) fn keep(&self, length: Duration) {
        if let Some(ends) = &mut self.grant().ends {
            ends.effective = ends
                .granted
                .max(tokio::time::Instant::now().into_std() + length);
        }
    }

    fn ends(&self) -> Option<Ends> {
        self.grant().ends
    }

    fn grant(&self) -> MutexGuard<'_, Grant> {
        let mut grant = self.0.lock();
        grant.deduct_suspend(suspended_ms());
        grant
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl LeadershipLease {
        pub(crate) fn simulate_suspend(&self, time: Duration) {
            self.grant().suspended_ms -= time.as_millis() as i64;
        }
    }

    #[test]
    fn a_suspend_ends_the_lease_and_voids_heartbeats_from_before_it() {
        const HOUR: Duration = Duration::from_hours(1);
        let now = || tokio::time::Instant::now().into_std();
        let lease = LeadershipLease::default();

        let sent = now();
        lease.renew(sent, HOUR);
        assert!(lease.holds());
        lease.simulate_suspend(HOUR);
        assert!(!lease.holds());
        lease.renew(sent, HOUR);
        assert!(!lease.holds());
        lease.renew(now() + Duration::from_millis(1), HOUR);
        assert!(lease.holds());
    }

    #[test]
    fn expires_before_the_center_expires_it() {
        let lease = LeadershipLease::default();
        let sent = tokio::time::Instant::now().into_std();
        assert!(!lease.holds(), "none was given");
        lease.renew(sent, Duration::from_secs(3));
        let clone = lease.clone();
        assert!(clone.holds_at(sent + Duration::from_millis(2_969)));
        assert!(!clone.holds_at(sent + Duration::from_millis(2_970)));
        if let Some(earlier) = sent.checked_sub(Duration::from_secs(1)) {
            lease.renew(earlier, Duration::from_secs(3));
        }
        assert!(clone.holds_at(sent + Duration::from_millis(2_969)));
        lease.end();
        assert!(!clone.holds_at(sent));
    }

    #[test]
    fn kept_lease_is_not_exclusive_and_does_not_outlive_a_revocation() {
        let (lease, hour) = (LeadershipLease::default(), Duration::from_secs(3600));
        lease.renew(tokio::time::Instant::now().into_std(), Duration::ZERO);
        let granted = lease.expires();
        lease.keep(hour);
        assert!(lease.holds() && !lease.is_exclusive());
        assert_eq!(lease.exclusive_until(), granted);
        lease.end();
        lease.keep(hour);
        assert!(!lease.holds());
    }
}
