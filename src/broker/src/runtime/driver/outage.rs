//! Serving without the center: decides from the lease whether the broker does, and times each outage.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use placement_client::broker::LeadershipLease;
use tokio::time::Instant;

use crate::core::Lease;

/// A broker's lease, with the application's limit for serving without it.
#[derive(Clone)]
pub(crate) struct Tenure {
    lease: LeadershipLease,
    /// `None` unless the broker serves without the center.
    limit: Option<Duration>,
    pub(crate) outages: Arc<Mutex<Outages>>,
}

/// The times in which a broker has served without the center, as of the driver's last tick.
#[derive(Default)]
pub(crate) struct Outages {
    /// When the current outage began.
    began: Option<Instant>,
    /// The length of all outages that have ended.
    ended: Duration,
    /// The length of the ended outages that have yet to be reported to the center.
    pub(crate) unreported: Duration,
    /// See [`Core::is_cut_off`](crate::core::Core::is_cut_off).
    pub(crate) is_cut_off: bool,
}

impl Tenure {
    pub(crate) fn new(lease: LeadershipLease, limit: Option<Duration>) -> Tenure {
        Tenure {
            lease,
            limit,
            outages: Arc::default(),
        }
    }

    /// The state of the lease at this moment.
    pub(crate) fn lease(&self) -> Lease {
        // A lease that `keep_roles` has extended must not spare the rounds.
        let is_held = match self.limit {
            Some(_) => self.lease.is_exclusive(),
            None => self.lease.holds(),
        };
        if is_held {
            return Lease::Held;
        }
        match self.lease.unanswered_for() {
            None => Lease::Withdrawn,
            Some(time) if self.limit.is_some_and(|limit| time < limit) => Lease::Outage,
            Some(_) => Lease::Expired,
        }
    }

    /// When the lease ends or has ended, unless it is renewed.
    pub(crate) fn lease_end(&self) -> Option<Instant> {
        self.lease.exclusive_until().map(Instant::from_std)
    }

    /// Waits until the broker no longer serves without the center.
    pub(crate) async fn outage_ended(&self) {
        const POLL_INTERVAL: Duration = Duration::from_millis(100);
        while self.lease() == Lease::Outage {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

impl Outages {
    /// The length of all outages so far.
    pub(crate) fn total(&self) -> Duration {
        self.ended + self.began.map_or(Duration::ZERO, |began| began.elapsed())
    }

    /// Takes the state of the lease, and returns a line for the log if an outage has begun or ended.
    pub(super) fn update(&mut self, lease: Lease) -> Option<(log::Level, String)> {
        if lease == Lease::Outage {
            let has_begun = self.began.is_none();
            self.began.get_or_insert_with(Instant::now);
            let line = "serving without the center: each shard goes on while all its replicas confirm its leader";
            return has_begun.then(|| (log::Level::Warn, line.to_owned()));
        }
        let time = self.began.take()?.elapsed();
        self.ended += time;
        self.unreported += time;
        let (level, end) = match lease {
            Lease::Held => (log::Level::Info, "the lease is renewed"),
            Lease::Expired => (log::Level::Error, "the time limit is reached"),
            _ => (log::Level::Warn, "the center has refused a lease"),
        };
        let line = format!("served without the center for {time:.1?}, until now: {end}");
        Some((level, line))
    }
}
