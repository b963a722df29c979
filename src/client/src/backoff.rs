//! Retry backoff and deadlines. Pure except for the clock.

use network::backoff::Backoff as Doubling;
use std::time::Duration;
use tokio::time::Instant;

/// Delay after the first round over all members; doubles each round.
const DELAY_FIRST: Duration = Duration::from_millis(20);
/// Maximum delay, about the duration of an election.
const DELAY_MAX: Duration = Duration::from_millis(500);
/// Effectively no timeout. Some clocks overflow further ahead.
pub(crate) const FOREVER: Duration = Duration::from_secs(30 * 365 * 24 * 3600);

/// Backoff state of one request, or of one stream across reconnects.
#[derive(Debug)]
pub(crate) struct Backoff {
    members: usize,
    /// The failures in this round.
    failures: usize,
    rounds: Doubling,
}

impl Backoff {
    /// Creates the backoff for a client with this many members.
    pub(crate) fn new(members: usize) -> Backoff {
        Backoff {
            members,
            failures: 0,
            rounds: Doubling::new(DELAY_FIRST, DELAY_MAX),
        }
    }

    /// Resets after a success.
    pub(crate) fn reset(&mut self) {
        self.failures = 0;
        self.rounds.reset();
    }

    /// The delay after another failure. Zero until every member has been tried in this round.
    pub(crate) fn next_delay(&mut self) -> Duration {
        self.failures += 1;
        if self.failures < self.members {
            return Duration::ZERO;
        }
        self.failures = 0;
        self.rounds.next_delay()
    }
}

/// The instant `time` from now, capped at [`FOREVER`].
pub(crate) fn after(time: Duration) -> Instant {
    Instant::now() + time.min(FOREVER)
}

/// One attempt's share of the remaining time. A hung member must leave time for the others.
pub(crate) fn share(left: Duration, can_fail_over: bool) -> Duration {
    if can_fail_over { left / 2 } else { left }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tries_all_members_before_first_delay() {
        let mut backoff = Backoff::new(3);
        let delays: Vec<u128> = (0..9).map(|_| backoff.next_delay().as_millis()).collect();
        assert_eq!(delays, [0, 0, 20, 0, 0, 40, 0, 0, 80]);
        for _ in 0..300 {
            assert!(backoff.next_delay() <= DELAY_MAX);
        }
        backoff.reset();
        assert_eq!(backoff.next_delay(), Duration::ZERO);
        assert_eq!(Backoff::new(1).next_delay(), DELAY_FIRST);
    }

    #[test]
    fn attempt_leaves_time_for_other_members() {
        let second = Duration::from_secs(1);
        assert_eq!(share(second, true), second / 2);
        assert_eq!(share(second, false), second);
        // No overflow for any duration.
        assert!(after(Duration::MAX) > Instant::now());
    }
}
