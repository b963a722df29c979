//! An elastic group under hours of simulated load.

use super::elastic::TOPIC;
use super::fixture::Fixture;
use crate::scaling::Scaler;
use placement_model::Command;
use placement_model::entity::{KeyRange, LoadSettings};
use placement_model::scaling::{MAX_SHARDS, MIN_SHARDS, TARGET_RATE};
use test_random::Random;

struct Topic {
    center: Fixture,
    scaler: Scaler,
    random: Random,
    seals: bool,
}

impl Topic {
    /// Its target is 100.
    fn new(seed: u64, shards: u32, bounds: [u64; 2]) -> Topic {
        let settings = [
            (TARGET_RATE, 100),
            (MIN_SHARDS, bounds[0]),
            (MAX_SHARDS, bounds[1]),
        ];
        Topic {
            center: Fixture::elastic(shards, &settings),
            scaler: Scaler::default(),
            random: Random::scrambled(seed),
            seals: true,
        }
    }

    /// Returns the number of splits and of merges, under a load on all keys and on one, with 10 % noise.
    fn run(&mut self, seconds: u64, even: Option<u64>, hot: u64) -> [u32; 2] {
        let interval = LoadSettings::default().report_interval_ms;
        let mut changes = [0; 2];
        for _ in 0..seconds * 1_000 / interval {
            self.center.now += interval;
            let state = &self.center.state;
            let noise =
                Vec::from_iter((0..state.next_number(TOPIC)).map(|_| 90 + self.random.below(21)));
            let rate = |id| {
                let share =
                    u128::from(even?) * state.lineage(id)?.range.width() / KeyRange::ALL.width();
                let has_hot_key = state.shard_of(TOPIC, b"hot") == Some(id.number);
                Some(
                    (share as u64 + hot * u64::from(has_hot_key)) * noise[id.number as usize] / 100,
                )
            };
            let mut commands =
                self.scaler
                    .decide(state, state.group(TOPIC).unwrap(), rate, self.center.now);
            commands.extend(scheduler::overdue_seals(state, self.center.now));
            for command in commands {
                self.center.done(command.clone());
                if let Command::Reshard(_, change, _) = command {
                    changes[usize::from(change.children == 1)] += 1;
                    for parent in change.parents.into_iter().filter(|_| self.seals) {
                        self.center.done(self.center.seal(parent, 0));
                    }
                }
            }
        }
        changes
    }

    fn count(&self) -> usize {
        self.center.state.ranges(TOPIC).count()
    }

    fn obstacles(&self) -> String {
        self.center
            .state
            .open_shards(TOPIC)
            .filter_map(|(_, lineage)| lineage.obstacle.clone())
            .collect()
    }
}

const HOUR: u64 = 3_600;

#[test]
fn grows_in_a_minute_and_shrinks_slowly_within_its_bounds() {
    let mut topic = Topic::new(0, 1, [2, 8]);
    topic.run(90, Some(1_600), 0);
    assert_eq!(topic.count(), 8);
    assert!(topic.obstacles().contains("maximum"));
    assert_eq!(topic.run(HOUR, None, 0), [0, 0], "unknown load is not low");
    assert_eq!(topic.run(500, Some(10), 0), [0, 0]);
    topic.run(HOUR, Some(10), 0);
    assert_eq!((topic.count(), topic.obstacles()), (2, String::new()));
}

#[test]
fn steady_load_with_noise_and_a_spike_changes_nothing() {
    for percent in (40..=110).step_by(5) {
        let mut topic = Topic::new(percent, 4, [1, 64]);
        for (seconds, factor) in [(HOUR, 4), (5, 400), (60, 4)] {
            assert_eq!(
                topic.run(seconds, Some(percent * factor), 0),
                [0, 0],
                "{percent} %"
            );
        }
    }
}

#[test]
fn hot_key_causes_few_splits_and_is_reported() {
    for (even, hot) in [(0, 5_000), (0, 150), (50, 1_000), (100, 200), (100, 130)] {
        let mut topic = Topic::new(hot, 1, [1, 1_000]);
        let splits: u32 = (0..4)
            .map(|_| {
                // As after an election in the center.
                topic.scaler = Scaler::default();
                topic.run(HOUR, Some(even), hot)[0]
            })
            .sum();
        assert!(
            (1..=4).contains(&splits),
            "{splits} splits at {even} + {hot}"
        );
        assert!(topic.obstacles().contains("hot key"));
        topic.run(300, Some(20_000), 0);
        assert_eq!(topic.obstacles(), "");
    }
}

#[test]
fn periodic_load_stops_flapping() {
    let mut topic = Topic::new(0, 1, [1, 64]);
    let merges: u32 = (0..12)
        .map(|_| topic.run(300, Some(170), 0)[1] + topic.run(HOUR / 2, Some(10), 0)[1])
        .sum();
    assert_eq!(merges, 2);
}

#[test]
fn shard_that_cannot_be_sealed_is_rarely_paused() {
    let mut topic = Topic {
        seals: false,
        ..Topic::new(0, 1, [1, 64])
    };
    assert!((2..=8).contains(&topic.run(HOUR, Some(500), 0)[0]));
    assert!(topic.obstacles().contains("has failed"));
}
