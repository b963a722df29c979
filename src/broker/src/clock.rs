//! The time by which records are stamped and expire. Timeouts use tokio's monotonic clock.
//!
//! Either this machine's wall clock or the center's may be wrong. A record is stamped with the later of the two and
//! expires by the earlier, so one wrong clock deletes nothing early.
//!
//! A clock that is ahead of the center's clock and of all followers' clocks is ignored, if the broker has at least two
//! followers. A leader also needs one follower's clock to agree, since the leader may share a machine with the center.
//! Without live followers, the only protection in that case is that a clock jump at run time is
//! accepted only after a minute.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

pub(crate) use broker_log::clock::unix_ms;
use conventions::detail::{self, Direction};

/// Clocks agree if they are at most this far apart.
pub(crate) const TOLERANCE_MS: u64 = 10_000;
/// A jump of the reference clock is accepted only after this time, because the center may share this machine's clock.
const SETTLE_MS: u64 = 60_000;
/// A clock skew is still reported this long after it was last seen, so that monitoring catches a brief one.
const WARNING_MS: u64 = 30_000;
/// One tick advances the reference clock by at most this much, because a virtual machine's monotonic clock can jump
/// too.
const TICK_MS_MAX: u64 = 1_000;

/// The reference clock against which the wall clock is checked: the center's time, extrapolated between its responses.
/// The caller passes in all readings.
#[derive(Default)]
pub(crate) struct Reference {
    source: Source,
    /// The source's last accepted reading, plus the ticks since.
    time_ms: u64,
    /// The source's last reading, accepted or not, plus the ticks since. During a jump, either this or `time_ms` may be
    /// right.
    reading_ms: u64,
    /// The monotonic time of the last tick.
    ticked_ms: u64,
    /// For how long the readings have differed from `time_ms` by more than [`TOLERANCE_MS`].
    jump_age_ms: Option<u64>,
    warning: Option<Warning>,
}

/// Where the readings of a [`Reference`] come from. A later variant is more reliable, and replaces an earlier one.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    /// The center has not responded yet.
    #[default]
    None,
    /// This machine's wall clock, because the center's version does not send its time. Only jumps can be detected.
    Own,
    Center,
}

/// A difference between this machine's wall clock and the center's that is too large to be the delay of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Skew {
    direction: Direction,
    difference_ms: u64,
}

impl fmt::Display for Skew {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = Duration::from_millis(self.difference_ms)
            .as_secs_f64()
            .round();
        let difference = humantime::format_duration(Duration::from_secs(seconds as u64));
        let skew = detail::Skew {
            difference: difference.to_string(),
            direction: self.direction,
        };
        skew.fmt(formatter)
    }
}

/// A skew that is reported to the center until the monotonic time `until_ms`.
struct Warning {
    skew: Skew,
    until_ms: u64,
}

impl Reference {
    /// Advances the reference clock to the monotonic time `now_ms`.
    pub(crate) fn tick(&mut self, now_ms: u64) {
        let elapsed_ms = (now_ms - self.ticked_ms).min(TICK_MS_MAX);
        self.ticked_ms = now_ms;
        self.time_ms = self.time_ms.saturating_add(elapsed_ms);
        self.reading_ms = self.reading_ms.saturating_add(elapsed_ms);
        self.jump_age_ms = self.jump_age_ms.map(|age_ms| age_ms + elapsed_ms);
        self.warning.take_if(|warning| warning.until_ms <= now_ms);
    }

    /// Records the center's time, if its response had one, and detects a skew. `own` spans this machine's wall clock
    /// from before the request until after the response.
    pub(crate) fn compare(&mut self, own: RangeInclusive<u64>, center_ms: Option<u64>) {
        let Some(center_ms) = center_ms else {
            return self.follow(Source::Own, *own.end());
        };
        self.follow(Source::Center, center_ms);
        let (difference_ms, direction) = if *own.start() > center_ms {
            (own.start() - center_ms, Direction::Ahead)
        } else {
            (center_ms.saturating_sub(*own.end()), Direction::Behind)
        };
        if difference_ms <= TOLERANCE_MS {
            return;
        }
        self.warning
            .take_if(|warning| warning.skew.direction != direction);
        // A skew in the same direction keeps its first measurement, because each change of a warning sends the states
        // of all shards again.
        let skew = Skew {
            direction,
            difference_ms,
        };
        let warning = self.warning.get_or_insert(Warning { skew, until_ms: 0 });
        warning.until_ms = self.ticked_ms + WARNING_MS;
    }

    /// Records a reading, unless a better source is known. A jump is accepted only after [`SETTLE_MS`].
    fn follow(&mut self, source: Source, reading_ms: u64) {
        if source < self.source {
            return;
        }
        self.reading_ms = reading_ms;
        let has_jumped = source == self.source && reading_ms.abs_diff(self.time_ms) > TOLERANCE_MS;
        if has_jumped && *self.jump_age_ms.get_or_insert(0) < SETTLE_MS {
            return;
        }
        self.source = source;
        self.time_ms = reading_ms;
        self.jump_age_ms = None;
    }

    /// The range in which the reference time lies now, which is wide only during a jump. `None` until the center has
    /// responded.
    pub(crate) fn times(&self) -> Option<RangeInclusive<u64>> {
        (self.source != Source::None)
            .then(|| self.time_ms.min(self.reading_ms)..=self.time_ms.max(self.reading_ms))
    }

    /// The time by which records expire: the earliest of the wall clock `own_ms` and the reference clock. It lies in
    /// 1970 until the center has responded.
    pub(crate) fn earliest(&self, own_ms: u64) -> u64 {
        own_ms.min(self.time_ms).min(self.reading_ms)
    }

    /// The skew to report, if one was seen lately.
    pub(crate) fn skew(&self) -> Option<Skew> {
        self.warning.as_ref().map(|warning| warning.skew)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1 << 40;
    const DAY_MS: u64 = 86_400_000;

    #[test]
    fn one_wrong_clock_is_reported_and_ages_no_record() {
        for (own_ms, center_ms, finding) in [
            (NOW_MS + DAY_MS, NOW_MS, "1day ahead of"),
            (NOW_MS - DAY_MS, NOW_MS, "1day behind"),
            (NOW_MS, NOW_MS + DAY_MS, "1day behind"),
            (NOW_MS, NOW_MS - DAY_MS, "1day ahead of"),
        ] {
            let mut reference = Reference::default();
            assert!(reference.earliest(own_ms) <= NOW_MS);
            reference.compare(own_ms..=own_ms, Some(center_ms));
            assert!(reference.earliest(own_ms) <= NOW_MS);
            assert_eq!(reference.times(), Some(center_ms..=center_ms));
            assert!(reference.skew().unwrap().to_string().contains(finding));
            reference.tick(WARNING_MS);
            assert_eq!(reference.skew(), None);
        }
    }

    #[test]
    fn corrected_clock_of_the_center_protects_records_at_once() {
        let mut reference = Reference::default();
        let wrong_ms = NOW_MS + DAY_MS;
        reference.compare(NOW_MS..=NOW_MS, Some(wrong_ms));
        reference.compare(wrong_ms..=wrong_ms, Some(NOW_MS));
        assert_eq!(reference.earliest(wrong_ms), NOW_MS);
        assert_eq!(reference.skew().unwrap().direction, Direction::Ahead);
    }

    #[test]
    fn slow_response_is_no_difference() {
        let mut reference = Reference::default();
        reference.compare(NOW_MS - DAY_MS..=NOW_MS + DAY_MS, Some(NOW_MS));
        assert_eq!(reference.skew(), None);
    }

    #[test]
    fn jump_of_the_only_clock_counts_once_it_has_lasted() {
        for center_sends_time in [true, false] {
            let mut reference = Reference::default();
            reference.compare(NOW_MS..=NOW_MS, center_sends_time.then_some(NOW_MS));
            for elapsed_ms in (0..=SETTLE_MS).step_by(1_000) {
                let own_ms = NOW_MS + DAY_MS + elapsed_ms;
                reference.tick(elapsed_ms);
                reference.compare(own_ms..=own_ms, center_sends_time.then_some(own_ms));
                assert_eq!(
                    reference.earliest(own_ms) == own_ms,
                    elapsed_ms == SETTLE_MS
                );
            }
        }
    }
}
