//! The lease as the agent uses it: leading ends before the lease does, because stopping a program takes time.

use super::guard::Link;
use crate::core::LeaseState;
use crate::model::clock::{self, Time};
use parking_lot::{Mutex, MutexGuard};
use placement_client::broker::{Broker, LeadershipLease};
use std::cell::Cell;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{io, thread};
use tokio::time::Instant;

/// Interval between readings of the lease, which signals no changes.
pub const TICK: Duration = Duration::from_millis(20);
/// The last of this many parts of a lease is left for stopping: 0.7 seconds with the center's defaults.
const PARTS: u32 = 5;
/// The part of a failsafe lease that is left for stopping.
const FAILSAFE_STOP_TIME: Duration = Duration::from_millis(400);
/// An agent that has not read the lease for this long is stuck, as on a disk that hangs, and gives it up.
const STUCK_AFTER: Duration = Duration::from_secs(10);

/// The broker's lease. The client renews it in the background.
#[derive(Debug)]
pub struct Lease {
    granted: LeadershipLease,
    /// The end at the last reading.
    end: Cell<Instant>,
    /// The end of the center's own grant at the last reading. Kept roles move only `end`.
    exclusive_end: Cell<Option<std::time::Instant>>,
    /// When a reading last found a later `exclusive_end`.
    renewed: Cell<Time>,
    /// The length of a lease. Falls gradually: a short one may be a late response, or a new setting of the center.
    length: Cell<Duration>,
    /// The end of the lease from the followers, while the center is late.
    failsafe: Cell<Option<Time>>,
    guards: Arc<Mutex<Guards>>,
}

/// The guards that kill their processes when the lease ends.
#[derive(Debug)]
struct Guards {
    /// By the address of the link.
    links: HashMap<usize, Weak<Link>>,
    /// The latest end seen. No successor starts before it, even if the center has revoked the lease.
    deadline: Instant,
    /// When the agent's main thread was last seen to run.
    alive_at: Instant,
    is_withheld: bool,
}

impl Lease {
    pub fn new(granted: LeadershipLease) -> Lease {
        let now = Instant::now();
        Lease {
            granted,
            end: Cell::new(now),
            exclusive_end: Cell::default(),
            renewed: Cell::default(),
            length: Cell::default(),
            failsafe: Cell::default(),
            guards: Arc::new(Mutex::new(Guards {
                links: HashMap::new(),
                deadline: now,
                alive_at: now,
                is_withheld: false,
            })),
        }
    }

    /// Starts a thread that passes renewals on to the guards, for as long as the lease and the broker exist. If it
    /// fails, they kill their processes.
    pub fn start_forwarding(&self, broker: &Arc<Broker>) -> io::Result<()> {
        let (guards, broker) = (Arc::downgrade(&self.guards), Arc::downgrade(broker));
        let forward = move || {
            let (guards, broker) = guards.upgrade().zip(broker.upgrade())?;
            let mut guards = lock(&guards);
            guards.renew(&broker.lease());
            broker
                .suspend_heartbeats(guards.is_withheld || guards.alive_at.elapsed() > STUCK_AFTER);
            Some(())
        };
        let forwarding = move || {
            while forward().is_some() {
                thread::park_timeout(TICK);
            }
        };
        thread::Builder::new()
            .name("lease".to_owned())
            .spawn(forwarding)
            .map(drop)
    }

    /// Reads the lease at every tick, which shows that the agent is not stuck.
    pub async fn keep_reading(&self) -> ! {
        loop {
            self.remaining();
            lock(&self.guards).alive_at = Instant::now();
            tokio::time::sleep(TICK).await;
        }
    }

    /// Falls back on a lease from the followers, if the center has neither renewed its own in time nor revoked it.
    pub fn offer_failsafe(&self, end: Option<Time>) {
        let is_late =
            self.granted.expires().is_some() && self.remaining() < self.length.get() / PARTS;
        let end = end.filter(|end| is_late && *end > clock::now());
        let before = self.failsafe.replace(end);
        match (before, end) {
            (None, Some(_)) => log::warn!(
                "the center does not respond: leading for as long as all replicas follow"
            ),
            (Some(_), None) if is_late => {
                log::warn!("not all replicas are known to follow any more")
            }
            _ => {}
        }
        if let Some(end) = end.filter(|_| end != before) {
            lock(&self.guards).extend(Instant::now() + end.saturating_sub(clock::now()));
        }
    }

    /// Whether the followers let the program lead.
    pub fn is_failsafe(&self) -> bool {
        self.failsafe
            .get()
            .is_some_and(|end| clock::now() + FAILSAFE_STOP_TIME < end)
    }

    /// How much longer the center lets the program lead.
    pub fn remaining(&self) -> Duration {
        let end = self.granted.expires().map(Instant::from_std);
        let left = end.map_or(Duration::ZERO, |end| end - Instant::now());
        if let Some(end) = end.filter(|end| *end > self.end.get()) {
            self.end.set(end);
            self.length.set(left.max(self.length.get() * 3 / 4));
        }
        left.saturating_sub(self.length.get() / PARTS)
    }

    pub fn state(&self) -> LeaseState {
        let is_granted = !self.remaining().is_zero();
        let exclusive_end = self.granted.exclusive_until();
        if self.exclusive_end.replace(exclusive_end) < exclusive_end {
            self.renewed.set(clock::now());
        }
        LeaseState {
            allows_leading: is_granted || self.is_failsafe(),
            is_exclusive: is_granted && self.granted.is_exclusive(),
            length: self.length.get(),
            renewed: self.renewed.get(),
        }
    }

    /// While this is set, the lease is not renewed.
    pub fn withhold_heartbeats(&self, is_withheld: bool) {
        lock(&self.guards).is_withheld = is_withheld;
    }

    /// Sets whether a guard kills its processes when the lease ends.
    pub fn bind(&self, link: &Arc<Link>, is_bound: bool) {
        let (mut guards, key) = (lock(&self.guards), Arc::as_ptr(link).addr());
        guards.renew(&self.granted);
        let before = if is_bound {
            guards.links.insert(key, Arc::downgrade(link))
        } else {
            guards.links.remove(&key)
        };
        if before.is_some() != is_bound {
            link.set_deadline(is_bound.then_some(guards.deadline));
        }
    }
}

impl Guards {
    fn extend(&mut self, end: Instant) {
        if end > self.deadline {
            self.deadline = end;
            self.links.retain(|_, link| {
                link.upgrade()
                    .inspect(|link| link.set_deadline(Some(end)))
                    .is_some()
            });
        }
    }

    fn renew(&mut self, granted: &LeadershipLease) {
        let now = Instant::now();
        if let Some(end) = granted.expires() {
            self.extend(Instant::from_std(end));
        }
        if self.deadline <= now {
            // In case a guard is paused.
            self.links
                .retain(|_, link| link.upgrade().is_some_and(|link| link.expire()));
        }
    }
}

fn lock(guards: &Mutex<Guards>) -> MutexGuard<'_, Guards> {
    guards.lock()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leading_ends_before_the_lease_and_revocation_keeps_the_deadline() {
        let granted = LeadershipLease::default();
        let lease = Lease::new(granted.clone());
        assert!(!lease.state().allows_leading);
        let (now, hour) = (Instant::now(), Duration::from_secs(3600));
        granted.renew(now.into_std(), hour);
        assert!((hour * 7 / 10..hour * 8 / 10).contains(&lease.remaining()));
        let read_deadline = || {
            let mut guards = lock(&lease.guards);
            guards.renew(&granted);
            guards.deadline
        };
        let deadline = read_deadline();
        assert!(deadline > now + hour * 9 / 10);

        granted.end();
        assert!(!lease.state().allows_leading);
        granted.renew(now.into_std(), hour / 10);
        assert!(granted.holds() && !lease.state().allows_leading);
        assert_eq!(read_deadline(), deadline);
    }
}
