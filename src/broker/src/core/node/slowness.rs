//! Tells a disk or a follower that stays slow from one that has stalled once.

/// A disk or follower counts as slow once its waits have been long for this time after the first long wait.
const CONFIRM_MS: u64 = 2_500;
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
    /// All waits since the one that ended at `since_ms` were long.
    Late {
        since_ms: u64,
    },
    Slow {
        until_ms: u64,
    },
}

impl Slowness {
    /// Takes a wait, which is long if it exceeds `limit_ms`.
    pub(crate) fn record(&mut self, wait: Wait, limit_ms: u64) {
        if wait.took_ms() <= limit_ms {
            if !self.is_slow(wait.ended_ms) {
                *self = Slowness::Quick;
            }
            return;
        }
        *self = match *self {
            Slowness::Quick => Slowness::Late {
                since_ms: wait.ended_ms,
            },
            // A wait that began before the first one ended may be long for the same stall.
            Slowness::Late { since_ms }
                if wait.began_ms < since_ms || wait.ended_ms < since_ms + CONFIRM_MS =>
            {
                *self
            }
            Slowness::Late { .. } | Slowness::Slow { .. } => Slowness::Slow {
                until_ms: wait.ended_ms + HOLD_MS,
            },
        };
    }

    pub(crate) fn is_slow(self, now_ms: u64) -> bool {
        matches!(self, Slowness::Slow { until_ms } if now_ms < until_ms)
    }
}
