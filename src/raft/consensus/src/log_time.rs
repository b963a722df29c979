//! Log time: the clock that a leader stamps entries with. Deadlines in the replicated state are based on it, so it
//! follows elapsed time: neither a jump of a wall clock nor a new leader whose clock is wrong expires them early or
//! freezes them. The caller supplies all clock readings.
//!
//! Every member keeps its own estimate, so that it can continue as leader, and corrects it from the leader's. Without a
//! leader, only a wall clock can tell how long the member was down, so the estimate jumps forward to the reference
//! clock once after a start. Then it only slews.

use std::time::Duration;

/// Log time slews towards the reference clock by at most `1 / SLEW_DIVISOR` of the elapsed time.
const SLEW_DIVISOR: u32 = 10;
/// A time before this, in 2020, comes from a clock that was never set.
const UNSET_BEFORE: Duration = Duration::from_secs(50 * 365 * 24 * 3600);

/// A simultaneous reading of the wall clock and the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockReading {
    /// Time since the Unix epoch. May jump.
    pub(crate) wall: Duration,
    /// Monotonic time.
    pub(crate) steady: Duration,
}

/// The wall clock that log time follows.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Reference {
    /// This machine's.
    #[default]
    Own,
    /// The cluster's clock, which is not known yet.
    Awaited,
    /// The cluster's clock, as last reported.
    Reported(ClockReading),
}

/// A member's estimate of log time. Authoritative on the leader.
#[derive(Debug, Default)]
pub(crate) struct LogTime {
    time: Duration,
    /// Monotonic time at which `time` was last updated.
    at: Duration,
    leads: bool,
    pub(crate) reference: Reference,
    /// Whether the time since the last start has been added.
    is_set: bool,
}

impl LogTime {
    /// Log time, in ms since the Unix epoch. Must be called regularly, because slewing is computed between calls.
    pub(crate) fn now_ms(&mut self, now: ClockReading) -> u64 {
        let elapsed = now.steady.saturating_sub(self.at);
        let (even, slew) = (self.time.saturating_add(elapsed), elapsed / SLEW_DIVISOR);
        let reference = match self.reference {
            // A follower's clock may yet be replaced by that of the cluster.
            Reference::Own => (self.leads || self.is_set).then_some(now.wall),
            // An empty log has no deadline to protect.
            Reference::Awaited => (self.leads && even < UNSET_BEFORE).then_some(now.wall),
            Reference::Reported(then) => Some(then.wall + now.steady.saturating_sub(then.steady)),
        };
        self.time = match reference {
            None => even,
            Some(wall) if !self.is_set || even < UNSET_BEFORE => even.max(wall),
            Some(wall) => wall.clamp(even - slew, even.saturating_add(slew)),
        };
        // The first leader's own clock may be behind that of the cluster.
        self.is_set |= reference.is_some() && !matches!(self.reference, Reference::Awaited);
        self.at += elapsed;
        // The last timestamp that a follower has seen may be old.
        let time = if self.is_set || self.leads {
            self.time
        } else {
            self.time.max(now.wall)
        };
        u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
    }

    /// Whether the time since the last start has been added, so that log time jumps no more.
    pub(crate) fn is_known(&mut self, now: ClockReading) -> bool {
        self.now_ms(now);
        self.is_set
    }

    /// Continues from at least `time_ms`, which an earlier log has reached.
    pub(crate) fn raise(&mut self, time_ms: u64) {
        self.time = self.time.max(Duration::from_millis(time_ms));
    }

    /// Takes over the running leader's time, which already accounts for the time that this member was down.
    pub(crate) fn adopt(&mut self, leader_ms: u64, now: ClockReading) {
        if !self.leads {
            (self.time, self.at, self.is_set) =
                (Duration::from_millis(leader_ms), now.steady, true);
        }
    }

    /// Updates from the log's newest timestamp, and from whether this member is the leader.
    pub(crate) fn follow(&mut self, stamp_ms: u64, leads: bool, now: ClockReading) {
        self.now_ms(now);
        self.raise(stamp_ms);
        self.leads = leads;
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

    fn following(reference: Reference) -> LogTime {
        LogTime {
            reference,
            ..LogTime::default()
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
            time.follow(0, true, moment(START, 0));
            time.now_ms(moment(START, 0));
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
        for leads in [true, false] {
            let mut time = following(Reference::Reported(moment(START, 0)));
            time.follow(START + DAY, leads, moment(START, 0));
            assert_eq!(time.now_ms(moment(START, 0)), START + DAY);
            let elapsed = after(&mut time, 1..=100, 0) - START - DAY;
            assert_eq!(elapsed, 90 * SECOND);
        }
    }

    #[test]
    fn new_leader_with_a_wrong_clock_continues_in_elapsed_time() {
        for off_ms in [DAY / 3, 365 * DAY].map(u64::cast_signed) {
            let mut time = following(Reference::Reported(moment(START, 0)));
            time.follow(START - DAY, false, moment(START, 0));
            assert_eq!(after(&mut time, 1..=10, off_ms), START + 10 * SECOND);
            time.follow(START, true, moment(START + DAY, 10 * SECOND));
            assert_eq!(after(&mut time, 11..=100, off_ms), START + 100 * SECOND);
        }
    }

    #[test]
    fn downtime_is_added_once_the_clock_of_the_cluster_is_known() {
        let mut time = following(Reference::Awaited);
        time.follow(START - DAY, true, moment(START + DAY, 0));
        assert_eq!(time.now_ms(moment(START + DAY, 0)), START - DAY);
        time.reference = Reference::Reported(moment(START, 0));
        assert_eq!(time.now_ms(moment(START + DAY, 0)), START);
        time.reference = Reference::Reported(moment(START + DAY, 0));
        assert_eq!(time.now_ms(moment(START + DAY, 0)), START);
    }

    #[test]
    fn first_leader_with_a_late_clock_catches_up_before_its_time_is_known() {
        let mut time = following(Reference::Awaited);
        time.follow(0, true, moment(START - DAY, 0));
        assert!(!time.is_known(moment(START - DAY, 0)));
        time.reference = Reference::Reported(moment(START, 0));
        assert!(time.is_known(moment(START - DAY, 0)));
        assert_eq!(time.now_ms(moment(START - DAY, 0)), START);
    }

    #[test]
    fn leader_of_a_restored_state_ignores_its_own_early_clock() {
        let mut time = following(Reference::Awaited);
        time.raise(START - DAY);
        time.follow(0, true, moment(START + DAY, 0));
        assert_eq!(time.now_ms(moment(START + DAY, 0)), START - DAY);
    }

    #[test]
    fn first_clock_setting_is_adopted_immediately() {
        let mut time = LogTime::default();
        time.follow(0, true, moment(0, 0));
        time.now_ms(moment(0, 0));
        assert_eq!(time.now_ms(moment(START, SECOND)), START);
    }
}
