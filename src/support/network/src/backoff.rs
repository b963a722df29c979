//! A delay between attempts that doubles within a range. The delays are exact, because simulations replay them.

use std::time::Duration;

/// An exponential backoff without jitter.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    min: Duration,
    max: Duration,
    next: Duration,
}

impl Backoff {
    /// A backoff whose delays double from `min` up to `max`.
    pub const fn new(min: Duration, max: Duration) -> Backoff {
        Backoff {
            first: min,
            min,
            max,
            next: min,
        }
    }

    /// Puts a delay of zero before the others.
    #[must_use]
    pub const fn starting_at_zero(self) -> Backoff {
        Backoff {
            first: Duration::ZERO,
            next: Duration::ZERO,
            ..self
        }
    }

    /// The longest delay.
    pub const fn max(self) -> Duration {
        self.max
    }

    /// Returns the delay that is due, and doubles the following one.
    pub fn next_delay(&mut self) -> Duration {
        let doubled = (2 * self.next).clamp(self.min, self.max);
        std::mem::replace(&mut self.next, doubled)
    }

    /// The delay before restarting something that ran for `uptime`. A run beyond the longest delay resets the backoff.
    pub fn after_run(&mut self, uptime: Duration) -> Duration {
        if uptime > self.max {
            self.reset();
        }
        self.next_delay()
    }

    /// Begins again with the first delay.
    pub fn reset(&mut self) {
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
