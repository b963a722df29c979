//! How long a leader holds commands back, so that more share an entry. Pure: times are since any fixed moment.
//!
//! Most clients send their next command when they have the answer to the last. If what waits is proposed as soon as
//! an entry is answered, they just miss it: two halves take turns, and each command waits for two entries.

use std::ops::Range;
use std::time::Duration;

/// With so many commands in flight, new ones are held back. Fewer would find little company by waiting. More fill their
/// entries anyway, and gain by one being synced while another is applied.
const CROWD: Range<usize> = 16..256;
/// How long they wait for the entry before. Where members are far away, entries follow at this distance instead of a
/// round trip.
const BUSY_TIME: Duration = Duration::from_millis(10);
/// How long they wait for that entry and its clients together.
const HOLD_TIME: Duration = Duration::from_millis(20);
/// How many of a hundred have to be back: nobody waits for stragglers.
const BACK_PERCENT: usize = 95;

/// What is known since the last entry was proposed.
#[derive(Debug, Default)]
pub(super) struct Hold {
    proposed_at: Duration,
    /// When a command was first held back.
    since: Option<Duration>,
    /// How many commands should be in flight again, and by when.
    expected: Option<(usize, Duration)>,
}

impl Hold {
    /// An entry has taken all that waited.
    pub(super) fn proposed(&mut self, now: Duration) {
        *self = Hold {
            proposed_at: now,
            ..Hold::default()
        };
    }

    /// An entry is about to be answered; its commands are among those `in_flight`.
    pub(super) fn applied(&mut self, now: Duration, in_flight: usize) {
        // Who misses the next entry waits for two. Those that come through a follower need more than the time of one.
        let patience = 2 * now.saturating_sub(self.proposed_at);
        let expected = (in_flight * BACK_PERCENT / 100, now + patience);
        self.expected = CROWD.contains(&in_flight).then_some(expected);
    }

    /// Until when the commands wait, as things stand; `None`: they go now. `is_busy`: an entry is not applied yet.
    pub(super) fn until(
        &mut self,
        now: Duration,
        in_flight: usize,
        is_busy: bool,
    ) -> Option<Duration> {
        let since = *self.since.get_or_insert(now);
        let until = match self.expected {
            _ if is_busy && CROWD.contains(&in_flight) => since + BUSY_TIME,
            Some((count, by)) if !is_busy && in_flight < count => by.min(since + HOLD_TIME),
            _ => return None,
        };
        (until > now).then_some(until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// An entry was proposed at 100 ms and is answered at 104.
    fn answered(in_flight: usize) -> Hold {
        let mut hold = Hold::default();
        hold.proposed(ms(100));
        hold.applied(ms(104), in_flight);
        hold
    }

    #[test]
    fn a_crowd_is_waited_for_until_most_are_back_or_late() {
        let mut hold = answered(64);
        assert_eq!(hold.until(ms(104), 59, false), Some(ms(112)));
        assert_eq!(hold.until(ms(105), 60, false), None);
        assert_eq!(hold.until(ms(112), 1, false), None);
    }

    #[test]
    fn neither_few_nor_very_many_wait() {
        for in_flight in [1, 15, 256] {
            assert_eq!(answered(in_flight).until(ms(104), 1, false), None);
            assert_eq!(Hold::default().until(ms(104), in_flight, true), None);
        }
    }

    #[test]
    fn both_waits_together_have_one_bound() {
        let mut hold = Hold::default();
        assert_eq!(hold.until(ms(1), 64, true), Some(ms(11)));
        hold.applied(ms(10), 64);
        assert_eq!(hold.until(ms(10), 20, false), Some(ms(21)));
        hold.proposed(ms(21));
        assert_eq!(hold.until(ms(22), 64, true), Some(ms(32)));
    }
}
