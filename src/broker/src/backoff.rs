//! A delay between attempts that doubles within a range.

use std::time::Duration;

/// An exponential backoff without jitter.
#[derive(Clone, Copy)]
pub(crate) struct Backoff {
    first: Duration,
    min: Duration,
    max: Duration,
    next: Duration,
}

impl Backoff {
    /// A backoff whose delays double from `min` up to `max`.
    pub(crate) const fn new(min: Duration, max: Duration) -> Backoff {
        Backoff {
            first: min,
            min,
            max,
            next: min,
        }
    }

    /// Puts a delay of zero before the others.
    pub(crate) const fn starting_at_zero(self) -> Backoff {
        Backoff {
            first: Duration::ZERO,
            next: Duration::ZERO,
            ..self
        }
    }

    /// The longest delay.
    pub(crate) const fn max(self) -> Duration {
        self.max
    }

    /// Returns the delay that is due, and doubles the following one.
    pub(crate) fn next_delay(&mut self) -> Duration {
        let doubled = (2 * self.next).clamp(self.min, self.max);
        std::mem::replace(&mut self.next, doubled)
    }

    /// Begins again with the first delay.
    pub(crate) fn reset(&mut self) {
        self.next = self.first;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_limit_and_begin_again_after_a_reset() {
        let plain = Backoff::new(Duration::from_millis(5), Duration::from_millis(30));
        for (mut backoff, expected_ms) in [
            (plain, [5, 10, 20, 30, 30]),
            (plain.starting_at_zero(), [0, 5, 10, 20, 30]),
        ] {
            for _ in 0..2 {
                let delays_ms = expected_ms.map(|_| backoff.next_delay().as_millis());
                assert_eq!(delays_ms, expected_ms);
                backoff.reset();
            }
        }
    }
}
