//! Decides how long a leader delays commands so that more of them share an entry. Reads no clock: times are offsets
//! from any fixed instant.
//!
//! Most clients send their next command when the previous one completes. If waiting commands were proposed as soon as
//! an entry completes, those clients would just miss it. They would split into two alternating groups, and every
//! command would wait for two entries.

use std::ops::Range;
use std::time::Duration;

/// Commands are only delayed when this many are in flight. With fewer, waiting adds little to a batch. With more,
/// entries fill up anyway and benefit from syncing one while another is applied.
const DELAY_RANGE: Range<usize> = 16..256;
/// Maximum wait for the previous entry. On high-latency links, entries follow at this interval instead of once per
/// round trip.
const BUSY_TIME: Duration = Duration::from_millis(10);
/// Maximum combined wait for the previous entry and for its clients to return.
const HOLD_TIME: Duration = Duration::from_millis(20);
/// Percentage of clients to wait for. Stragglers are not awaited.
const RETURNED_PERCENT: usize = 95;

/// Observations since the last entry was proposed.
#[derive(Debug, Default)]
pub(super) struct BatchDelay {
    proposed_at: Duration,
    /// When a command was first held back.
    since: Option<Duration>,
    /// Number of commands expected to be in flight again, and the deadline for that.
    expected: Option<(usize, Duration)>,
}

impl BatchDelay {
    /// Resets the state after all waiting commands were proposed.
    pub(super) fn proposed(&mut self, now: Duration) {
        *self = BatchDelay {
            proposed_at: now,
            ..BatchDelay::default()
        };
    }

    /// Records an entry that is about to be answered. `in_flight` includes its commands.
    pub(super) fn applied(&mut self, now: Duration, in_flight: usize) {
        // A client that misses the next entry waits for two. Clients behind a follower need more than one entry's
        // latency to return.
        let max_wait = 2 * now.saturating_sub(self.proposed_at);
        let expected = (in_flight * RETURNED_PERCENT / 100, now + max_wait);
        self.expected = DELAY_RANGE.contains(&in_flight).then_some(expected);
    }

    /// Current deadline for the waiting commands, or `None` to propose now. `is_busy` means that an entry is not
    /// applied yet.
    pub(super) fn until(
        &mut self,
        now: Duration,
        in_flight: usize,
        is_busy: bool,
    ) -> Option<Duration> {
        let since = *self.since.get_or_insert(now);
        let until = match self.expected {
            _ if is_busy && DELAY_RANGE.contains(&in_flight) => since + BUSY_TIME,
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
    fn answered(in_flight: usize) -> BatchDelay {
        let mut delay = BatchDelay::default();
        delay.proposed(ms(100));
        delay.applied(ms(104), in_flight);
        delay
    }

    #[test]
    fn batch_waits_for_most_clients_or_deadline() {
        let mut delay = answered(64);
        assert_eq!(delay.until(ms(104), 59, false), Some(ms(112)));
        assert_eq!(delay.until(ms(105), 60, false), None);
        assert_eq!(delay.until(ms(112), 1, false), None);
    }

    #[test]
    fn no_delay_at_low_or_high_concurrency() {
        for in_flight in [1, 15, 256] {
            assert_eq!(answered(in_flight).until(ms(104), 1, false), None);
            assert_eq!(BatchDelay::default().until(ms(104), in_flight, true), None);
        }
    }

    #[test]
    fn combined_delay_is_bounded() {
        let mut delay = BatchDelay::default();
        assert_eq!(delay.until(ms(1), 64, true), Some(ms(11)));
        delay.applied(ms(10), 64);
        assert_eq!(delay.until(ms(10), 20, false), Some(ms(21)));
        delay.proposed(ms(21));
        assert_eq!(delay.until(ms(22), 64, true), Some(ms(32)));
    }
}
