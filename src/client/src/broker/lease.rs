//! A broker's leadership lease. Expiry needs no timer, which could fire late: the broker checks the lease before acting
//! as a leader.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Tolerated clock drift between center and broker: one part in `DRIFT`. Quartz clocks are a hundred times better.
const DRIFT: u32 = 100;

/// A broker's right to lead, renewed by each acknowledged heartbeat. Clones share the lease.
///
/// Check it right before every response to a client, because the process may have been paused. The clock stops while
/// the machine is suspended, so a machine that can suspend must not lead.
#[derive(Clone, Debug, Default)]
pub struct LeadershipLease(Arc<Mutex<Option<Ends>>>);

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
        self.ends()
            .is_some_and(|it| tokio::time::Instant::now().into_std() < it.granted)
    }

    /// When the lease ends or ended, unless it is renewed; `None` if it was never granted or was ended early.
    pub fn expires(&self) -> Option<Instant> {
        self.ends().map(|it| it.effective)
    }

    /// Extends the lease after the heartbeat sent at `sent` was acknowledged. It counts from the send time because the
    /// center counts from the later arrival time. For brokers that send their own heartbeats.
    pub fn renew(&self, sent: Instant, length: Duration) {
        let end = sent + (length - length / DRIFT);
        let mut ends = self.ends();
        // Responses may arrive out of order.
        let granted = ends.map_or(end, |it| it.granted.max(end));
        let effective = ends.map_or(end, |it| it.effective.max(end));
        *ends = Some(Ends { granted, effective });
    }

    /// Ends the lease immediately.
    pub fn end(&self) {
        *self.ends() = None;
    }

    /// Extends the lease without the center, unless the center has ended it.
    pub(super) fn keep(&self, length: Duration) {
        if let Some(ends) = &mut *self.ends() {
            ends.effective = ends
                .granted
                .max(tokio::time::Instant::now().into_std() + length);
        }
    }

    fn ends(&self) -> MutexGuard<'_, Option<Ends>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        lease.keep(hour);
        assert!(lease.holds() && !lease.is_exclusive());
        lease.end();
        lease.keep(hour);
        assert!(!lease.holds());
    }
}
