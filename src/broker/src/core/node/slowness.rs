//! Tells a disk or a follower that stays slow from one that has stalled once.

use mutants::mutant;

/// A disk or follower counts as slow once its long waits after the first add up to this time.
const CONFIRM_MS: u64 = 2_500;
/// Long waits are one series unless the quick time between two is this many times as long as the first of them. A disk
/// that stalls again and again has many quick waits in the moments between.
const QUICK_FACTOR: u64 = 3;
/// A disk or follower counts as slow for this time after its last long wait, so that its state does not flap.
const HOLD_MS: u64 = 20_000;

/// The time that a sync or a follower's acknowledgement has taken.
#[derive(Clone, Copy, Default)]
pub(crate) struct Wait {
    pub(crate) began_ms: u64,
    pub(crate) ended_ms: u64,
}

impl Wait {
    pub(crate) fn took_ms(self) -> u64 {
        self.ended_ms - self.began_ms
    }
}

/// Whether the recent waits for one disk or follower were long.
#[derive(Clone, Copy, Default)]
pub(crate) enum Slowness {
    #[default]
    Quick,
    /// A series of long waits has begun.
    Late {
        /// When the first wait ended.
        since_ms: u64,
        last: Wait,
        /// The time that the waits after the first have taken, without their overlaps.
        total_ms: u64,
    },
    Slow {
        until_ms: u64,
    },
}

impl Slowness {
    /// Takes a wait, which is long if it exceeds `limit_ms`.
    pub(crate) fn record(&mut self, wait: Wait, limit_ms: u64) {
        let is_long = wait.took_ms() > limit_ms;
        let has_ended = match *self {
            Slowness::Quick => false,
            Slowness::Late { .. } if mutant!(ForgetsStalls) => !is_long,
            Slowness::Late { last, .. } => {
                wait.began_ms > last.ended_ms + QUICK_FACTOR * last.took_ms() && !is_long
            }
            Slowness::Slow { until_ms } => wait.ended_ms >= until_ms && !is_long,
        };
        if has_ended {
            *self = Slowness::Quick;
        }
        if !is_long {
            return;
        }
        let slow = Slowness::Slow {
            until_ms: wait.ended_ms + HOLD_MS,
        };
        *self = match *self {
            Slowness::Quick => Slowness::Late {
                since_ms: wait.ended_ms,
                last: wait,
                total_ms: 0,
            },
            // A wait that began before the first one ended may be long for the same stall.
            Slowness::Late { since_ms, .. } if wait.began_ms < since_ms => *self,
            Slowness::Late {
                since_ms,
                last,
                total_ms,
            } => {
                let total_ms = total_ms
                    + wait
                        .ended_ms
                        .saturating_sub(wait.began_ms.max(last.ended_ms));
                if total_ms >= CONFIRM_MS {
                    slow
                } else {
                    Slowness::Late {
                        since_ms,
                        last: wait,
                        total_ms,
                    }
                }
            }
            Slowness::Slow { .. } => slow,
        };
    }

    pub(crate) fn is_slow(self, now_ms: u64) -> bool {
        matches!(self, Slowness::Slow { until_ms } if now_ms < until_ms)
    }
}
