//! A broker's leadership lease. Expiry needs no timer, which could fire late: the broker checks the lease before acting
//! as a leader.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Tolerated clock drift between center and broker: one part in `DRIFT`. Quartz clocks are a hundred times better.
const DRIFT: u32 = 100;

/// A broker's right to lead, renewed by each acknowledged heartbeat. Clones share the lease.
///
/// Check it right before every response to a client, because the process may have been paused. The clock stops while
/// the machine is suspended, so a machine that can suspend must not lead.
#[derive(Clone, Debug, Default)]
pub struct LeadershipLease(Arc<Mutex<Option<Instant>>>);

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
        let until = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        until.is_some_and(|until| now < until)
    }

    /// When the lease ends or ended, unless it is renewed; `None` if it was never granted or was ended early.
    pub fn expires(&self) -> Option<Instant> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Extends the lease after the heartbeat sent at `sent` was acknowledged. It counts from the send time because the
    /// center counts from the later arrival time. For brokers that send their own heartbeats.
    pub fn renew(&self, sent: Instant, length: Duration) {
        let end = sent + (length - length / DRIFT);
        let mut until = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Responses may arrive out of order.
        *until = (*until).max(Some(end));
    }

    /// Ends the lease immediately.
    pub fn end(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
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
}
