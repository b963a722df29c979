//! Serving without the center: decides from the lease whether the broker does, times each outage, and holds answers
//! back until the replicas have confirmed them.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use placement_client::broker::LeadershipLease;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Broker;
use super::calls::stopped;
use super::driver::State;
use crate::core::{Authority, Core, Lease, Observation};
use crate::{Error, ShardId};

/// A broker's lease, with the builder's limit for serving without it.
#[derive(Clone)]
pub(super) struct Tenure {
    lease: LeadershipLease,
    /// `None` unless the broker serves without the center.
    limit: Option<Duration>,
    pub(super) outages: Arc<Mutex<Outages>>,
}

/// The times in which a broker has served without the center, as of the driver's last tick.
#[derive(Default)]
pub(super) struct Outages {
    /// When the current outage began.
    began: Option<Instant>,
    /// The length of all outages that have ended.
    ended: Duration,
    /// The length of the ended outages that have yet to be reported to the center.
    pub(super) unreported: Duration,
    /// See [`Core::is_cut_off`].
    is_cut_off: bool,
}

/// The result of a request that reads, which may have to wait for a round.
pub(super) struct Unconfirmed<T> {
    result: Result<T, Error>,
    round: Option<oneshot::Receiver<Result<(), Error>>>,
}

impl Tenure {
    pub(super) fn new(lease: LeadershipLease, limit: Option<Duration>) -> Tenure {
        Tenure {
            lease,
            limit,
            outages: Arc::default(),
        }
    }

    /// The state of the lease at this moment.
    pub(super) fn lease(&self) -> Lease {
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
    pub(super) fn lease_end(&self) -> Option<Instant> {
        self.lease.exclusive_until().map(Instant::from_std)
    }

    /// Waits until the broker no longer serves without the center.
    pub(super) async fn outage_ended(&self) {
        const POLL_INTERVAL: Duration = Duration::from_millis(100);
        while self.lease() == Lease::Outage {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

impl Outages {
    /// The length of all outages so far.
    pub(super) fn total(&self) -> Duration {
        self.ended + self.began.map_or(Duration::ZERO, |began| began.elapsed())
    }

    /// Takes the state of the lease, and returns a line for the log if an outage has begun or ended.
    fn update(&mut self, lease: Lease) -> Option<(log::Level, String)> {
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

impl<T> Unconfirmed<T> {
    pub(super) async fn confirmed(self) -> Result<T, Error> {
        if let Some(round) = self.round {
            round.await.map_err(|_| stopped())??;
        }
        self.result
    }

    pub(super) fn peek(&self) -> Option<&T> {
        self.result.as_ref().ok()
    }
}

impl State {
    /// Passes the state of the lease at this moment to the core, and returns it.
    pub(super) fn check_lease(&mut self) -> Lease {
        let lease = self.tenure.lease();
        self.core.set_lease(lease);
        lease
    }

    /// Like [`State::check_lease`], but returns the authority that follows from the lease.
    pub(super) fn check_authority(&mut self) -> Authority {
        self.check_lease();
        self.core.authority()
    }

    /// Like [`State::check_lease`], and also times and logs the outages.
    pub(super) fn tick_lease(&mut self) -> Lease {
        let lease = self.check_lease();
        let mut outages = self.tenure.outages.lock();
        outages.is_cut_off = self.core.is_cut_off();
        if let Some((level, line)) = outages.update(lease) {
            self.journal.write_line(level, line);
        }
        lease
    }

    /// See [`Core::answer`].
    pub(super) fn answer<T: Observation>(
        &mut self,
        shard: ShardId,
        request: impl FnOnce(&mut Core, Authority) -> Result<T, Error>,
    ) -> Unconfirmed<T> {
        self.check_lease();
        let answer = self.core.answer(shard, request);
        let round = answer.ticket.map(|ticket| {
            let (sender, round) = oneshot::channel();
            self.rounds.insert(ticket, sender);
            round
        });
        Unconfirmed {
            result: answer.result,
            round,
        }
    }
}

impl Broker {
    /// Whether this broker should answer clients from its views, as when it tells them who leads a shard: it has a
    /// lease, or it [serves without the center](crate::Options::serve_without_center) and has no sign that it alone is
    /// cut off.
    ///
    /// Unlike [`Broker::has_lease`], this does not exclude a successor. Reads, appends and queries check that themselves.
    pub fn is_serving(&self) -> bool {
        let tenure = &self.0.tenure;
        match tenure.lease() {
            Lease::Outage => !tenure.outages.lock().is_cut_off,
            lease => lease == Lease::Held,
        }
    }
}
