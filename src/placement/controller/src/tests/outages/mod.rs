//! The outage simulation: the real controller with its default settings, and brokers that replicate logs, fail in
//! groups or work only in part. Writes, lost records and blame are judged by what the brokers really have.

mod checks;
mod events;
mod logs;
mod statuses;
mod world;

use placement_model::entity::Millis;
use placement_model::mutation::{Mutation, plant};
use std::collections::BTreeMap;
use world::World;

/// The error describes a violation.
type Checked = Result<(), String>;
/// How long shards that could have been served took no writes, by the event before.
type Outages = BTreeMap<String, Vec<Millis>>;

fn simulate(seed: u64) -> Result<Outages, String> {
    let mut world = World::new(seed);
    match world.play() {
        Ok(()) => Ok(world.observer.outages),
        Err(violation) => Err(format!(
            "seed {seed}, at {} ms: {violation}\n{}",
            world.now(),
            world.describe()
        )),
    }
}

fn check_seeds(default_count: u64) {
    let mut outages = Outages::new();
    let mut violations = Vec::new();
    for seed in super::closed_loop::seeds(default_count) {
        match simulate(seed) {
            Ok(found) => found
                .into_iter()
                .for_each(|(kind, times)| outages.entry(kind).or_default().extend(times)),
            Err(violation) => violations.push(violation),
        }
    }
    for (kind, mut times) in outages {
        times.sort_unstable();
        let count = times.len();
        println!(
            "{kind}: {count} outages, median {} ms, worst {} ms",
            times[count / 2],
            times[count - 1]
        );
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn a_copy_that_never_joins_the_isr_is_blocked() {
    assert_eq!(simulate(2_347).err(), None);
}

#[test]
#[ignore = "takes minutes even when optimized: make test-long"]
fn shards_stay_available_in_thousands_of_seeds() {
    check_seeds(5_000);
}

mod slow {
    use super::*;

    #[test]
    fn shards_stay_available_in_a_sample_of_seeds() {
        check_seeds(60);
    }
}

mod stress {
    use super::*;

    #[test]
    fn every_fault_that_is_put_back_is_found() {
        for (mutation, expected) in [
            (Mutation::PositionsIgnored, "discards records of a follower"),
            (
                Mutation::HandoverSkipsCatchUp,
                "discards records of the old leader",
            ),
            (Mutation::TiesGoByOrder, "loses committed records"),
            (Mutation::NeverSuspects, "unavailable for 30"),
            (Mutation::NeverSuspects, "flaps, and leads again"),
            (Mutation::NeverSuspects, "lags, and is not named"),
            (Mutation::FreezeDelaysFences, "unavailable for 10"),
            (Mutation::ForecastIgnoresMinIsr, "a false forecast"),
            (Mutation::ElectsSilent, "has no lease"),
            (
                Mutation::RestartUnchecked,
                "planned work has stopped the writes",
            ),
        ] {
            plant(Some(mutation));
            let found = (0..500)
                .find(|seed| simulate(*seed).is_err_and(|violation| violation.contains(expected)));
            let seed = found.unwrap_or_else(|| panic!("{mutation:?} survives: {expected}"));
            plant(None);
            assert_eq!(simulate(seed).err(), None, "{mutation:?}");
            println!("{mutation:?}, {expected}: seed {seed}");
        }
    }
}
