//! Tells a disk or a follower that stays slow, or keeps stalling, from one that has stalled once.

use mutants::mutant;

/// A disk or follower counts as slow once its long waits after the first add up to this time.
const CONFIRM_MS: u64 = 2_500;
/// Long waits are one series unless the quick time between two is this many times as long as the first of them. A disk
/// that stalls again and again has many quick waits in the moments between.
const QUICK_FACTOR: u64 = 3;
/// A disk or follower counts as slow for this time after its last long wait, so that its state does not flap.
const HOLD_MS: u64 = 20_000;
/// The longest that a follower may hold up its shards without that counting as a stall, unless its application allows
/// longer pauses.
pub(crate) const TOLERATED_MS: u64 = 1_000;
/// Stalls that are further apart than this are not one series.
const STALL_GAP_MS_MAX: u64 = 60_000;
/// A series has at least this many stalls. One happens, and two can be a coincidence.
const STALLS_MIN: u32 = 3;
/// The stalls of a series exceed the tolerated time by this much in all, so that a few brief pauses cost nothing.
const STALLS_EXCESS_MS: u64 = 4_500;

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

/// The stalls of one follower, which may be too far apart for a series of [`Slowness`].
#[derive(Clone, Copy, Default)]
pub(crate) struct Stalls {
    /// The stalls of the current series.
    count: u32,
    /// The time by which they have exceeded the tolerated time, in all.
    excess_ms: u64,
    /// How much of `excess_ms` is that of the last stall.
    last_excess_ms: u64,
    /// When the last stall ended.
    ended_ms: u64,
    /// When the observer itself last resumed from a pause. No time before that counts against the follower.
    resumed_ms: u64,
}

impl Stalls {
    /// Takes a time in which the follower has not responded. Each shard, and the beats, may show the same stall.
    pub(crate) fn record(&mut self, wait: Wait, tolerated_ms: u64) {
        let began_ms = wait.began_ms.max(self.resumed_ms);
        let took_ms = wait.ended_ms.saturating_sub(began_ms);
        let excess_ms = took_ms.saturating_sub(tolerated_ms);
        if excess_ms == 0 {
            return;
        }
        if began_ms > self.ended_ms + STALL_GAP_MS_MAX {
            (self.count, self.excess_ms) = (0, 0);
        }
        if began_ms >= self.ended_ms {
            self.count = self.count.saturating_add(1);
            self.last_excess_ms = 0;
        }
        self.excess_ms += excess_ms.saturating_sub(self.last_excess_ms);
        self.last_excess_ms = self.last_excess_ms.max(excess_ms);
        self.ended_ms = wait.ended_ms;
    }

    /// Says that the observer has been paused until `now_ms`.
    pub(crate) fn excuse_until(&mut self, now_ms: u64) {
        self.resumed_ms = now_ms;
    }

    pub(crate) fn is_slow(self, now_ms: u64) -> bool {
        self.count >= STALLS_MIN
            && self.excess_ms >= STALLS_EXCESS_MS
            && now_ms < self.ended_ms + HOLD_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After how many stalls of `length_ms`, one in each `period_ms`, a follower is slow. Two shards see each stall.
    fn stalls_until_slow(length_ms: u64, period_ms: u64, is_own_pause: bool) -> Option<u64> {
        let mut stalls = Stalls::default();
        (1..=100_u64).find(|&number| {
            let (began_ms, ended_ms) = (number * period_ms, number * period_ms + length_ms);
            if is_own_pause {
                stalls.excuse_until(ended_ms);
            }
            for began_ms in [began_ms + 100, began_ms] {
                stalls.record(Wait { began_ms, ended_ms }, TOLERATED_MS);
            }
            assert!(!stalls.is_slow(ended_ms + HOLD_MS));
            stalls.is_slow(ended_ms)
        })
    }

    #[test]
    fn only_a_series_of_stalls_makes_a_follower_slow() {
        for (length_ms, period_ms, expected) in [
            (2_500, 12_000, Some(3)),
            (2_000, 8_000, Some(5)),
            (1_500, 50_000, Some(9)),
            (9_000, 30_000, Some(3)),
            (1_000, 5_000, None),
            (3_000, 120_000, None),
        ] {
            let count = stalls_until_slow(length_ms, period_ms, false);
            assert_eq!(count, expected, "{length_ms} ms in {period_ms}");
        }
        assert_eq!(stalls_until_slow(2_500, 12_000, true), None);
    }
}
