//! Tells a disk or a follower that stays slow from one that has stalled once.

/// The waits must go on being long for this time after the first one.
const CONFIRM_MS: u64 = 2_500;
/// The verdict outlasts the last long wait by this time, so that it does not flap.
const HOLD_MS: u64 = 20_000;

/// For a sync or an acknowledgement.
#[derive(Clone, Copy, Default)]
pub(super) struct Wait {
    pub(super) began_ms: u64,
    pub(super) ended_ms: u64,
}

impl Wait {
    pub(super) fn took_ms(self) -> u64 {
        self.ended_ms - self.began_ms
    }
}

#[derive(Clone, Copy, Default)]
pub(super) enum Pace {
    #[default]
    Quick,
    Late {
        since_ms: u64,
    },
    Slow {
        until_ms: u64,
    },
}

impl Pace {
    pub(super) fn note(&mut self, wait: Wait, limit_ms: u64) {
        if wait.took_ms() <= limit_ms {
            if !self.is_slow(wait.ended_ms) {
                *self = Pace::Quick;
            }
            return;
        }
        *self = match *self {
            Pace::Quick => Pace::Late {
                since_ms: wait.ended_ms,
            },
            Pace::Late { since_ms }
                if wait.began_ms < since_ms || wait.ended_ms < since_ms + CONFIRM_MS =>
            {
                *self
            }
            Pace::Late { .. } | Pace::Slow { .. } => Pace::Slow {
                until_ms: wait.ended_ms + HOLD_MS,
            },
        };
    }

    pub(super) fn is_slow(self, now_ms: u64) -> bool {
        matches!(self, Pace::Slow { until_ms } if now_ms < until_ms)
    }
}
