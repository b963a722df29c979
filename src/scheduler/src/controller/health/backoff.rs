//! A pause that doubles while a fault keeps returning.

use crate::entity::Millis;
use std::ops::RangeInclusive;

/// The default is a pause that has ended.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backoff {
    pub start: Millis,
    pub length: Millis,
}

impl Backoff {
    /// Begins the next pause. It is the shortest again if the last one has been over for as long as the longest.
    pub fn double(&mut self, limits: RangeInclusive<Millis>, now: Millis) {
        let (shortest, longest) = limits.into_inner();
        self.length = if now < self.start + self.length + longest {
            (2 * self.length).clamp(shortest, longest)
        } else {
            shortest
        };
        self.start = now;
    }

    pub fn is_running(&self, now: Millis) -> bool {
        now < self.start + self.length
    }
}
