//! The lease as the agent uses it: leading ends before the lease does, because stopping a program takes time.

use placement_client::broker::LeadershipLease;
use std::cell::Cell;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The last of this many parts of a lease is left for stopping: half a second with the center's defaults.
const PARTS: u32 = 5;

/// The broker's lease. The client renews it in the background.
#[derive(Debug)]
pub struct Lease {
    granted: LeadershipLease,
    /// The latest end seen. The center elects no successor before it, even if it has revoked the lease.
    end: Cell<Instant>,
    /// The length of a lease. Falls gradually: a short one may be a late response, or a new setting of the center.
    length: Cell<Duration>,
    /// Whether leading was allowed at the last reading.
    allows_leading: watch::Sender<bool>,
}

impl Lease {
    pub fn new(granted: LeadershipLease) -> Lease {
        Lease {
            granted,
            end: Cell::new(Instant::now()),
            length: Cell::default(),
            allows_leading: watch::Sender::new(false),
        }
    }

    /// How much longer the program may lead; zero once it has to stop. Wakes the subscribers if that is news.
    pub fn remaining(&self) -> Duration {
        let end = self.granted.expires().map(Instant::from_std);
        let left = end.map_or(Duration::ZERO, |end| end - Instant::now());
        if let Some(end) = end.filter(|end| *end > self.end.get()) {
            self.end.set(end);
            self.length.set(left.max(self.length.get() * 3 / 4));
        }
        let remaining = left.saturating_sub(self.length.get() / PARTS);
        let allows = !remaining.is_zero();
        self.allows_leading
            .send_if_modified(|before| std::mem::replace(before, allows) != allows);
        remaining
    }

    pub fn allows_leading(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// When a program that still leads has to be killed.
    pub fn deadline(&self) -> Instant {
        self.remaining();
        self.end.get()
    }

    /// Follows [`Lease::allows_leading`], as often as the session reads it.
    pub fn subscribe(&self) -> watch::Receiver<bool> {
        self.allows_leading.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leading_ends_before_the_lease_and_revocation_keeps_the_deadline() {
        let granted = LeadershipLease::default();
        let lease = Lease::new(granted.clone());
        assert!(!lease.allows_leading());
        let (now, hour) = (Instant::now(), Duration::from_secs(3600));
        granted.renew(now.into_std(), hour);
        assert!((hour * 7 / 10..hour * 8 / 10).contains(&lease.remaining()));
        let deadline = lease.deadline();
        assert!(deadline > now + hour * 9 / 10);

        granted.end();
        assert!(!lease.allows_leading());
        granted.renew(now.into_std(), hour / 10);
        assert!(granted.holds() && !lease.allows_leading());
        assert_eq!(lease.deadline(), deadline);
    }
}
