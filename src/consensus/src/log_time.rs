//! Log time: the clock that a leader stamps entries with. Deadlines in the replicated state are based on it, so it
//! advances smoothly: a wall clock jump neither expires deadlines early nor freezes them. The caller supplies all clock
//! readings.

use std::time::Duration;

/// Log time slews towards the wall clock by at most `1 / SLEW_DIVISOR` of the elapsed time.
const SLEW_DIVISOR: u32 = 10;
/// If the wall clock is further ahead than this, assume that it was unset when the term began and jump to it.
const UNSET_AFTER: Duration = Duration::from_secs(30 * 24 * 3600);

/// A simultaneous reading of the wall clock and the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockReading {
    /// Time since the Unix epoch. May jump.
    pub(crate) wall: Duration,
    /// Monotonic time.
    pub(crate) steady: Duration,
}

/// A member's estimate of log time. Authoritative on the leader.
#[derive(Debug, Default)]
pub(crate) struct LogTime {
    time: Duration,
    /// Monotonic time at which `time` was last updated.
    at: Duration,
    leads_in: Option<u64>,
}

impl LogTime {
    /// Log time, in ms since the Unix epoch. Must be called regularly, because slewing is computed between calls.
    pub(crate) fn now_ms(&mut self, now: ClockReading) -> u64 {
        let leads = self.leads_in.is_some();
        let elapsed = now.steady.saturating_sub(self.at);
        let slew = elapsed / SLEW_DIVISOR;
        let even = self.time.saturating_add(elapsed);
        let fastest = even.saturating_add(slew);
        self.time = match leads {
            true if now.wall > fastest.saturating_add(UNSET_AFTER) => now.wall,
            true => now.wall.clamp(even - slew, fastest),
            false => now.wall.clamp(even - slew, even),
        };
        self.at += elapsed;
        // A non-leader only sees the timestamps that reach it, so it never reports less than its wall clock.
        let time = match leads {
            true => self.time,
            false => self.time.max(now.wall),
        };
        u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
    }

    /// Updates from the log's newest timestamp, and the term if this member is the leader. A new leader starts from the
    /// later of that timestamp and its wall clock.
    pub(crate) fn follow(&mut self, stamp_ms: u64, leads_in: Option<u64>, now: ClockReading) {
        self.now_ms(now);
        let begins = leads_in.is_some() && leads_in != self.leads_in;
        let least = match begins {
            true => now.wall,
            false => self.time,
        };
        self.time = least.max(Duration::from_millis(stamp_ms));
        self.leads_in = leads_in;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1000;
    const DAY: u64 = 24 * 3600 * SECOND;
    /// Wall clock time at the start of each test.
    const START: u64 = 20_000 * DAY;

    fn moment(wall_ms: u64, steady_ms: u64) -> ClockReading {
        ClockReading {
            wall: Duration::from_millis(wall_ms),
            steady: Duration::from_millis(steady_ms),
        }
    }

    /// Log time after polling once a second with a wall clock that is off by `off_ms`.
    fn after(time: &mut LogTime, seconds: std::ops::RangeInclusive<u64>, off_ms: i64) -> u64 {
        let read = |second: u64| {
            let wall = (START + second * SECOND).saturating_add_signed(off_ms);
            time.now_ms(moment(wall, second * SECOND))
        };
        let readings: Vec<u64> = seconds.map(read).collect();
        assert!(readings.is_sorted());
        readings.last().copied().unwrap_or(0)
    }

    #[test]
    fn leader_slews_after_wall_clock_jump() {
        for off_ms in [DAY.cast_signed(), -DAY.cast_signed()] {
            let mut time = LogTime::default();
            time.follow(0, Some(1), moment(START, 0));
            let elapsed = after(&mut time, 1..=3600, off_ms) - START;
            let hour = 3600 * SECOND;
            assert_eq!(elapsed.abs_diff(hour), hour / 10, "off by {off_ms}");
            // It eventually converges on the wall clock.
            let back = after(&mut time, 3601..=3600 * 300, off_ms);
            assert_eq!(back, (START + 300 * hour).saturating_add_signed(off_ms));
        }
    }

    #[test]
    fn time_advances_after_future_timestamp() {
        for leads_in in [Some(2), None] {
            let mut time = LogTime::default();
            time.follow(START + DAY, leads_in, moment(START, 0));
            assert_eq!(time.now_ms(moment(START, 0)), START + DAY);
            let elapsed = after(&mut time, 1..=100, 0) - START - DAY;
            assert_eq!(elapsed, 90 * SECOND);
        }
    }

    #[test]
    fn new_term_starts_at_wall_clock() {
        let mut time = LogTime::default();
        time.follow(START - DAY, None, moment(START, 0));
        assert_eq!(time.now_ms(moment(START, 0)), START);
        time.follow(START, Some(3), moment(START + DAY, 0));
        assert_eq!(time.now_ms(moment(START + DAY, 0)), START + DAY);
        // Only at the start of the term: a second jump is ignored.
        time.follow(START, Some(3), moment(START + 2 * DAY, 0));
        assert_eq!(time.now_ms(moment(START + 2 * DAY, 0)), START + DAY);
    }

    #[test]
    fn first_clock_setting_is_adopted_immediately() {
        let mut time = LogTime::default();
        time.follow(0, Some(1), moment(0, 0));
        assert_eq!(time.now_ms(moment(START, SECOND)), START);
    }
}
