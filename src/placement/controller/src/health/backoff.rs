//! A pause that doubles while a fault keeps returning.

use placement_model::entity::Millis;
use std::ops::RangeInclusive;

/// A pause that grows with each repetition of a fault. The default value is a pause that has ended.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backoff {
    pub start: Millis,
    pub length: Millis,
}

impl Backoff {
    /// Begins the next pause, which is twice as long as the last, within `limits`. The length starts over at the lower
    /// limit once the last pause has been over for as long as the upper limit.
    pub fn double(&mut self, limits: RangeInclusive<Millis>, now: Millis) {
        let (shortest, longest) = limits.into_inner();
        self.length = if now < self.start + self.length + longest {
            (2 * self.length).clamp(shortest, longest)
        } else {
            shortest
        };
        self.start = now;
    }

    /// Whether the pause has not ended yet.
    pub fn is_running(&self, now: Millis) -> bool {
        now < self.start + self.length
    }
}
