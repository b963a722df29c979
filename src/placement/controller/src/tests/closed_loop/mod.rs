//! The closed-loop simulation: the real controller and state machine under a simulated fleet. Each seed draws a fleet
//! and a series of overlapping events, and the outcome is judged by what the brokers really have.

mod checks;
mod events;
mod memory;
mod remedies;
mod search;

use super::fleet::{CLUSTER, Fleet};
use checks::Observer;
use placement_model::entity::{Millis, Shard};
use placement_model::mutation::{Mutation, plant};

/// How long the fleet is left alone after the last event.
const SETTLE_SECONDS: u64 = 900;
/// Nothing may move in the last of them.
const QUIET_SECONDS: u64 = 300;

/// A fleet under observation.
struct Simulation {
    fleet: Fleet,
    observer: Observer,
    memory: memory::Guard,
    /// What has happened, for the report of a violation.
    events: Vec<(Millis, events::Event)>,
}

impl Simulation {
    fn run(&mut self, seconds: u64) -> Result<(), String> {
        (0..seconds).try_for_each(|_| {
            self.memory.run_second(&mut self.fleet)?;
            self.observer.check_second(&self.fleet)
        })
    }

    fn play(&mut self) -> Result<(), String> {
        self.run(40)?;
        for _ in 0..2 + self.fleet.random.below(10) {
            let event = events::happen(&mut self.fleet);
            self.observer.note(&self.fleet, &event);
            self.memory.note(&self.fleet, &event);
            self.events.push((self.fleet.now, event));
            let longest = [1, 10, 60, 200][self.fleet.random.below(4) as usize];
            let pause = self.fleet.random.below(longest);
            self.run(pause)?;
        }
        let stopped = self.fleet.now;
        // A cluster that is balanced by counts forgets the watermark of a silent broker after ten minutes.
        let by_load = self.fleet.state.is_balanced_by_load(CLUSTER);
        self.run(SETTLE_SECONDS + if by_load { 0 } else { 600 })?;
        checks::check_settled(&self.fleet, stopped)?;
        remedies::check(&mut self.fleet)
    }
}

/// Simulates one seed. The error describes the first violation.
fn simulate(seed: u64, draw: fn(u64) -> Fleet) -> Result<(), String> {
    let mut simulation = Simulation {
        fleet: draw(seed),
        observer: Observer::default(),
        memory: memory::Guard::default(),
        events: Vec::new(),
    };
    simulation.play().map_err(|violation| {
        let Simulation { fleet, events, .. } = simulation;
        let (now, utilization) = (fleet.now, fleet.utilization());
        let brokers = fleet.machines.iter().map(|(node, it)| {
            format!(
                "{node}: {:?} {:?}\n",
                fleet.broker(*node).labels,
                it.capacity
            )
        });
        let unhealthy = fleet
            .state
            .unhealthy_shards()
            .map(|id| format!("{id}: {:?}\n", fleet.state.shard(id).map(Shard::slots)));
        let suspects =
            scheduler::suspects(&fleet.state, CLUSTER).map(|suspect| format!("{suspect:?}\n"));
        let operators = fleet
            .state
            .operators()
            .rev()
            .take(3)
            .map(|operator| format!("{operator:?}\n"));
        let brokers: String = brokers
            .chain(unhealthy)
            .chain(suspects)
            .chain(operators)
            .collect();
        format!("seed {seed}, at {now} ms: {violation}\n{events:?}\n{utilization:?}\n{brokers}")
    })
}

/// The seeds that `SIM_FIRST` and `SIM_SEEDS` select.
pub(super) fn seeds(default_count: u64) -> std::ops::Range<u64> {
    let variable = |name| std::env::var(name).ok().map(|it| it.parse().expect(name));
    let first = variable("SIM_FIRST").unwrap_or(0);
    first..first + variable("SIM_SEEDS").unwrap_or(default_count)
}

fn check_seeds(default_count: u64, draw: fn(u64) -> Fleet) {
    let violations: Vec<String> = seeds(default_count)
        .filter_map(|seed| simulate(seed, draw).err())
        .collect();
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn no_move_waits_for_the_size_of_a_failed_replica_among_silent_brokers() {
    for seed in [420, 2_180] {
        assert_eq!(simulate(seed, events::draw_fleet), Ok(()));
    }
}

#[test]
fn a_late_report_does_not_shrink_a_shard() {
    assert_eq!(simulate(1_275, events::draw_fleet), Ok(()));
}

#[test]
fn an_estimated_size_is_not_given_as_a_lack_of_room() {
    assert_eq!(simulate(222, events::draw_fleet), Ok(()));
}

#[test]
fn a_move_that_ignores_memory_is_found() {
    plant(Some(Mutation::LeadsWithoutMemory));
    let mut violations = (0..200).filter_map(|seed| simulate(seed, memory::draw_fleet).err());
    assert!(violations.any(|violation| violation.contains("takes memory over the watermark")));
    plant(None);
}

#[test]
#[ignore = "takes minutes even when optimized: make test-long"]
fn placement_stays_right_in_thousands_of_seeds() {
    check_seeds(5_000, events::draw_fleet);
    check_seeds(500, memory::draw_fleet);
}

mod slow {
    use super::*;

    #[test]
    fn a_failed_replica_does_not_move_leaders_back_and_forth() {
        for seed in [158, 741, 1_176] {
            assert_eq!(simulate(seed, events::draw_fleet), Ok(()));
        }
    }

    #[test]
    fn a_copy_that_fails_on_its_target_goes_elsewhere_or_is_blocked() {
        for seed in [2_851, 3_433, 4_475] {
            assert_eq!(simulate(seed, events::draw_fleet), Ok(()));
        }
    }

    #[test]
    fn remedies_name_missing_reports_and_the_replica_in_the_preferred_zone() {
        for seed in [21, 95, 121] {
            assert_eq!(simulate(seed, events::draw_fleet), Ok(()));
        }
        assert_eq!(simulate(196, memory::draw_fleet), Ok(()));
    }
}

mod stress {
    use super::*;

    #[test]
    fn placement_stays_right_in_a_sample_of_seeds() {
        check_seeds(60, events::draw_fleet);
    }

    #[test]
    fn placement_stays_right_with_cpu_and_memory() {
        check_seeds(40, memory::draw_fleet);
    }

    #[test]
    fn every_fault_that_is_put_back_is_found() {
        let expected = [
            "a move takes a disk over the watermark",
            "a greedy search reaches",
            "possible work is blocked",
            "progressing without progress",
            "is above a peak",
        ];
        for (mutation, expected) in Mutation::OF_LOAD.into_iter().zip(expected) {
            plant(Some(mutation));
            let mut violations =
                (0..500).filter_map(|seed| Some((seed, simulate(seed, events::draw_fleet).err()?)));
            let found = violations.find(|(_, violation)| violation.contains(expected));
            let (seed, _) = found.unwrap_or_else(|| panic!("{mutation:?} survives"));
            plant(None);
            assert_eq!(simulate(seed, events::draw_fleet), Ok(()), "{mutation:?}");
            println!("{mutation:?}: seed {seed}");
        }
    }
}
