//! The warning `growing` about a consumer that reads steadily, while a job writes in bursts.

use crate::LAG_INTERVAL_MS;
use crate::progress::{ProgressTracker, ShardSample};
use placement_model::entity::{Consumption, GroupId};
use placement_model::unlogged::consumers::Setback;
use placement_model::unlogged::offsets::Extent;
use test_random::Random;

const GROUP: GroupId = GroupId(1);
const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
/// The periods of the job, in seconds.
const PERIODS: [u64; 11] = [7, 25, 45, 60, 90, 170, 300, 600, 1_000, 1_800, HOUR];
/// The records that the consumer reads in a second.
const READ_RATE: u64 = 20;

/// The seconds at which the lag is sampled, each with whether the consumer group is called growing. `written` and
/// `capacity` give the records that are written in a second, and those that the consumer can read in it.
fn warnings(
    seconds: u64,
    mut written: impl FnMut(u64) -> u64,
    capacity: impl Fn(u64) -> u64,
) -> Vec<(u64, bool)> {
    let mut tracker = ProgressTracker::default();
    let (mut end, mut offset, mut warnings) = (0, 0, Vec::new());
    for second in 0..seconds {
        offset = u64::min(end, offset + capacity(second));
        end += written(second);
        let now = 1_000 * second;
        if now.is_multiple_of(LAG_INTERVAL_MS) {
            let sample = ShardSample {
                number: 0,
                offset: Some(offset),
                extent: Some(Extent {
                    start: 0,
                    end,
                    overrun: None,
                }),
                is_held: true,
                poll_age: Some(0),
            };
            tracker.sample(GROUP, Consumption::default(), &[sample], now);
            let setbacks = tracker.setbacks(GROUP, now).expect("it was sampled");
            warnings.push((second, setbacks.contains(&Setback::Growing)));
        }
    }
    warnings
}

/// A job that writes `percent` of what the consumer can read, apart from a steady `trickle` in each second.
fn job(period: u64, percent: u64, trickle: u64) -> impl Fn(u64) -> u64 {
    let burst = period * (READ_RATE * percent - 100 * trickle) / 100;
    move |second| trickle + if second % period == 3 { burst } else { 0 }
}

fn first(warnings: &[(u64, bool)], from: u64, is_growing: bool) -> Option<u64> {
    let mut later = warnings.iter().filter(|(second, _)| *second >= from);
    Some(later.find(|(_, found)| *found == is_growing)?.0)
}

#[test]
fn consumer_that_falls_behind_is_growing_at_every_period() {
    for period in PERIODS {
        for (percent, trickle, least) in [(200, 0, 4), (200, 5, 4), (110, 0, 20), (1_000, 0, 4)] {
            let warnings = warnings(8 * HOUR, job(period, percent, trickle), |_| READ_RATE);
            let settled = (least * MINUTE).max(4 * period);
            let gap = first(&warnings, settled, false);
            assert_eq!(gap, None, "{percent} % every {period} s, beside {trickle}");
        }
    }
}

#[test]
fn consumer_that_works_each_burst_off_is_never_growing() {
    for period in PERIODS {
        for (percent, trickle) in [(50, 0), (95, 0), (95, 5)] {
            let warnings = warnings(8 * HOUR, job(period, percent, trickle), |_| READ_RATE);
            let warned = first(&warnings, 0, true);
            assert_eq!(
                warned, None,
                "{percent} % every {period} s, beside {trickle}"
            );
        }
    }
}

#[test]
fn consumer_that_works_off_an_old_backlog_between_bursts_is_not_growing() {
    for period in PERIODS {
        let job = job(period, 90, 0);
        let written = |second| job(second) + if second == 0 { HOUR * READ_RATE } else { 0 };
        let warnings = warnings(8 * HOUR, written, |_| READ_RATE);
        assert_eq!(first(&warnings, 0, true), None, "every {period} s");
    }
}

#[test]
fn warning_ends_soon_after_one_long_burst() {
    let written = |second| {
        if second < 2 * MINUTE {
            25 * READ_RATE
        } else {
            0
        }
    };
    let warnings = warnings(HOUR, written, |_| READ_RATE);
    assert!(first(&warnings, 0, true).is_some());
    assert_eq!(first(&warnings, 6 * MINUTE, true), None);
}

#[test]
fn warning_ends_soon_after_consumers_are_added() {
    let capacity = |second| READ_RATE * if second < 4 * HOUR { 1 } else { 3 };
    let warnings = warnings(8 * HOUR, job(MINUTE, 200, 0), capacity);
    assert_eq!(
        first(&warnings, 4 * HOUR - MINUTE, true),
        Some(4 * HOUR - MINUTE)
    );
    assert_eq!(first(&warnings, 4 * HOUR + 6 * MINUTE, true), None);
}

#[test]
fn steady_backlog_under_uneven_writes_is_not_growing_for_long() {
    let (mut random, mut owed) = (Random::new(1), 0);
    // What one second writes too much, the next writes less.
    let written = |second: u64| match second {
        0 => 2 * MINUTE * READ_RATE,
        _ => {
            let surplus = random.below(READ_RATE);
            READ_RATE + surplus - std::mem::replace(&mut owed, surplus)
        }
    };
    let warnings = warnings(8 * HOUR, written, |_| READ_RATE);
    let longest = warnings
        .split(|(_, is_growing)| !is_growing)
        .map(<[_]>::len);
    let longest_ms = longest.max().unwrap_or(0) as u64 * LAG_INTERVAL_MS;
    assert!(longest_ms <= 2_000 * MINUTE, "{longest_ms} ms");
}
