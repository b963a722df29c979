//! Exponential backoff between attempts.

use std::time::Duration;

const DELAY_FIRST: Duration = Duration::from_millis(50);

/// Delays that double from 50 ms up to a maximum.
#[derive(Debug)]
pub struct Backoff {
    next: Duration,
    max: Duration,
}

impl Backoff {
    /// For hooks.
    pub fn short() -> Backoff {
        Backoff::up_to(Duration::from_secs(2))
    }

    /// For restarts of a program.
    pub fn long() -> Backoff {
        Backoff::up_to(Duration::from_secs(30))
    }

    fn up_to(max: Duration) -> Backoff {
        let next = DELAY_FIRST;
        Backoff { next, max }
    }

    /// The delay after another failure.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.next;
        self.next = self.max.min(delay * 2);
        delay
    }

    /// The delay before restarting something that ran for `uptime`. A long run resets the backoff.
    pub fn after_run(&mut self, uptime: Duration) -> Duration {
        if uptime > self.max {
            self.next = DELAY_FIRST;
        }
        self.next_delay()
    }
}
