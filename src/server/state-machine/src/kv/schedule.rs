//! When the leader proposes to act on deadlines. The caller supplies log time, and nothing here affects a command's
//! result.

use super::index::{Place, scan_deadlines, split_deadline};
use super::meta::Meta;
use parking_lot::Mutex;
use protocol::placement::internal::v1::KeysExpire;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use storage::{Result, StateStore};

/// A longer time without a leader is an outage, in which applications could not renew their deadlines. An ordinary
/// election is shorter.
pub const OUTAGE_MS: u64 = 5000;

/// What a member knows about the deadlines in its state, and about the last outage.
#[derive(Debug, Default)]
pub struct Schedule {
    count: AtomicU64,
    since_ms: AtomicU64,
    /// The index has no row before this place; `None` while a scan has taken it. Renewals and expiries leave deleted
    /// rows behind, which each scan would otherwise pass again.
    unscanned: Mutex<Option<Place>>,
    service: Mutex<Service>,
}

/// The times at which the center has served.
#[derive(Debug, Default)]
struct Service {
    /// When this member last knew a leader; `None` since its start.
    led_ms: Option<u64>,
    /// The end of the last outage.
    returned_ms: u64,
}

impl Service {
    fn returned_ms(&self, now_ms: u64) -> u64 {
        let is_continuous = self
            .led_ms
            .is_some_and(|led_ms| now_ms.saturating_sub(led_ms) <= OUTAGE_MS);
        if is_continuous {
            self.returned_ms
        } else {
            now_ms
        }
    }
}

/// The earliest deadline, which has passed.
#[derive(Clone, Debug)]
pub struct Overdue {
    pub time_ms: u64,
    /// Acts on it and the next ones.
    pub command: KeysExpire,
}

impl Schedule {
    /// Takes in a committed state, and the earliest deadline that was added since the last one.
    pub(super) fn publish(&self, meta: &Meta, earliest_added_ms: Option<u64>) {
        self.since_ms.store(meta.deadlines_since_ms, Relaxed);
        self.count.store(meta.deadlines, Relaxed);
        if let Some(time_ms) = earliest_added_ms {
            self.scan_next_from(Place::new(time_ms, &[]));
        }
    }

    fn scan_next_from(&self, place: Place) {
        let mut unscanned = self.unscanned.lock();
        if unscanned.as_ref().is_none_or(|other| place < *other) {
            *unscanned = Some(place);
        }
    }

    /// The number of keys that have a deadline.
    pub fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    /// The log time since which some key has always had a deadline; 0 if none has one.
    pub fn since_ms(&self) -> u64 {
        self.since_ms.load(Relaxed)
    }

    /// The end of the last outage, for a member that knows a leader now. A start counts as an outage.
    pub fn returned_ms(&self, now_ms: u64) -> u64 {
        self.service.lock().returned_ms(now_ms)
    }

    /// Takes over the leader's result of [`Schedule::returned_ms`]. The restart of one member is then no outage.
    pub fn adopt(&self, now_ms: u64, returned_ms: u64) {
        *self.service.lock() = Service {
            led_ms: Some(now_ms),
            returned_ms,
        };
    }

    /// Whether applications still have time to renew what they could not during the last outage. Call it often while
    /// this member knows a leader and log time: a gap between two calls is an outage.
    pub fn is_in_grace(&self, now_ms: u64, grace_ms: u64) -> bool {
        let returned_ms = self.returned_ms(now_ms);
        self.adopt(now_ms, returned_ms);
        // Younger deadlines have lived through no outage, so a new center does not wait.
        let were_affected =
            self.count() > 0 && self.since_ms().saturating_add(OUTAGE_MS) < returned_ms;
        were_affected && now_ms < returned_ms.saturating_add(grace_ms)
    }

    /// Looks for a deadline up to `now_ms`. One task calls it. It blocks while it passes deleted rows.
    pub fn overdue(
        &self,
        state: &StateStore,
        now_ms: u64,
        keys_max: u32,
    ) -> Result<Option<Overdue>> {
        let from = self.unscanned.lock().take().unwrap_or_default();
        // The view is taken afterwards, so it has every row that has not lowered `unscanned` again.
        let view = state.view();
        let first = scan_deadlines(&view, &from.0, now_ms).and_then(|cursor| {
            let row = cursor
                .entry()
                .map(|(row, _)| split_deadline(row))
                .transpose()?;
            Ok(row.map(|(time_ms, key)| (time_ms, Place::new(time_ms, key))))
        });
        self.scan_next_from(match &first {
            Ok(Some((_, place))) => place.clone(),
            Ok(None) => from.max(Place::new(now_ms.saturating_add(1), &[])),
            Err(_) => from,
        });
        Ok(first?.map(|(time_ms, Place(from))| Overdue {
            time_ms,
            command: KeysExpire {
                from,
                up_to_ms: now_ms,
                keys_max,
            },
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = 1_000_000;
    const GRACE: u64 = 30_000;

    /// A member that has just started, with deadlines since `since_ms`.
    fn started(since_ms: u64) -> Schedule {
        let schedule = Schedule::default();
        schedule.publish(
            &Meta {
                deadlines: 1,
                deadlines_since_ms: since_ms,
                ..Meta::default()
            },
            None,
        );
        schedule
    }

    /// The seconds of grace that a leader counts from `from_ms` on.
    fn grace_seconds(schedule: &Schedule, from_ms: u64) -> usize {
        (0..60)
            .filter(|second| schedule.is_in_grace(from_ms + second * 1000, GRACE))
            .count()
    }

    #[test]
    fn grace_follows_a_start_and_an_outage_but_no_election() {
        let schedule = started(1);
        assert_eq!(grace_seconds(&schedule, START), 30);
        assert_eq!(grace_seconds(&schedule, START + 59_000 + OUTAGE_MS), 0);
        assert_eq!(grace_seconds(&schedule, 2 * START), 30);
    }

    #[test]
    fn a_new_center_has_no_grace() {
        assert_eq!(grace_seconds(&started(START - 100), START), 0);
    }

    #[test]
    fn a_restarted_member_continues_with_the_grace_of_the_leader() {
        for (returned_ms, seconds) in [(START - 500_000, 0), (START - 20_000, 10)] {
            let schedule = started(1);
            assert!(schedule.is_in_grace(START, GRACE));
            schedule.adopt(START, returned_ms);
            assert_eq!(grace_seconds(&schedule, START), seconds);
        }
    }
}
