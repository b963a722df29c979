//! Reconnect backoff of a link: exponential with jitter, and longer after rejections, which usually need an
//! administrator.

use network::backoff::Backoff as Doubling;
use std::time::Duration;

/// Initial and maximum delay after a network failure.
const FIRST: Duration = Duration::from_millis(50);
const LONGEST: Duration = Duration::from_secs(1);
/// Initial and maximum delay after a rejection. A lagging member may accept soon; other rejections may be permanent.
const FIRST_REFUSED: Duration = Duration::from_millis(200);
const LONGEST_REFUSED: Duration = Duration::from_secs(10);
/// A connection that ends sooner than this counts as a failure. Otherwise two connections that replace each other would
/// loop without delay.
const STABLE_AFTER: Duration = Duration::from_secs(1);

/// The backoff state of one link.
#[derive(Debug)]
pub(super) struct Backoff {
    failures: Doubling,
    refusals: Doubling,
    /// Jitter state, seeded per pair of members.
    salt: u64,
}

impl Backoff {
    pub(super) fn new(from: u64, to: u64) -> Backoff {
        Backoff {
            failures: Doubling::new(FIRST, LONGEST),
            refusals: Doubling::new(FIRST_REFUSED, LONGEST_REFUSED),
            salt: mixed(from.rotate_left(32) ^ to),
        }
    }

    /// Resets the backoff if the connection lasted long enough.
    pub(super) fn connected(&mut self, lasted: Duration) {
        if lasted >= STABLE_AFTER {
            self.failures.reset();
            self.refusals.reset();
        }
    }

    /// The delay after a network failure.
    pub(super) fn failed(&mut self) -> Duration {
        let backoff = self.failures.next_delay();
        self.jittered(backoff)
    }

    /// The delay after a rejection.
    pub(super) fn refused(&mut self) -> Duration {
        let backoff = self.refusals.next_delay();
        self.jittered(backoff)
    }

    /// Adds up to 25%. Deterministic, so that runs are reproducible.
    fn jittered(&mut self, backoff: Duration) -> Duration {
        self.salt = mixed(self.salt);
        backoff + backoff.mul_f64((self.salt >> 40) as f64 / (1_u64 << 26) as f64)
    }
}

/// The splitmix64 finalizer.
fn mixed(number: u64) -> u64 {
    let number = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_grows_to_limit_and_resets_after_stable_connection() {
        let mut backoff = Backoff::new(1, 2);
        let mut expected = FIRST;
        for _ in 0..20 {
            let waited = backoff.failed();
            assert!(waited >= expected && waited <= expected.mul_f64(1.25));
            expected = (expected * 2).min(LONGEST);
        }
        backoff.connected(STABLE_AFTER / 2);
        assert!(backoff.failed() >= LONGEST, "a short one is a failure");
        backoff.connected(STABLE_AFTER);
        assert!(backoff.failed() < FIRST * 2);
    }

    /// The attempt times within `span` of a link that is always rejected.
    fn attempts(backoff: &mut Backoff, span: Duration) -> Vec<Duration> {
        let mut now = Duration::ZERO;
        let mut attempts = Vec::new();
        while now < span {
            attempts.push(now);
            now += backoff.refused();
        }
        attempts
    }

    #[test]
    fn rejected_link_backs_off_but_keeps_retrying() {
        let hour = Duration::from_secs(3600);
        let mut backoff = Backoff::new(1, 2);
        let tried = attempts(&mut backoff, hour);
        let within = |span| tried.iter().filter(|at| **at < span).count();
        assert!(within(Duration::from_secs(1)) >= 3, "{:?}", &tried[..10]);
        assert!((290..=370).contains(&tried.len()), "{}", tried.len());
        let pauses: Vec<Duration> = tried.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert!(
            pauses
                .iter()
                .all(|backoff| *backoff <= LONGEST_REFUSED.mul_f64(1.25))
        );
        assert!(pauses[..5].is_sorted(), "{:?}", &pauses[..10]);
        assert!(pauses[10] != pauses[11], "no jitter: {:?}", &pauses[..20]);
        // A network failure does not reset it; a stable connection does.
        backoff.failed();
        assert!(backoff.refused() >= LONGEST_REFUSED);
        backoff.connected(STABLE_AFTER);
        assert!(backoff.refused() < FIRST_REFUSED * 2);
    }

    #[test]
    fn jitter_differs_between_members() {
        let pauses = |from, to| {
            let mut backoff = Backoff::new(from, to);
            std::iter::repeat_with(|| backoff.refused())
                .take(10)
                .collect::<Vec<_>>()
        };
        assert_eq!(pauses(1, 2), pauses(1, 2));
        assert_ne!(pauses(1, 2), pauses(2, 1));
        assert_ne!(pauses(1, 3), pauses(2, 3));
        let first = pauses(1, 2);
        assert!(first.iter().any(|backoff| *backoff != first[0]));
    }
}
