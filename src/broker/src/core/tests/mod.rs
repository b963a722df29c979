//! The core in a seeded simulation, against the real scheduler and its controller. `SIM_FIRST` and `SIM_SEEDS` select
//! the seeds, and `SIM_LOG` prints the brokers' logs. A test of many seeds prints their [hash](digest).

mod center;
mod checks;
mod consumers;
mod copies;
mod digest;
mod disk;
mod elastic;
mod episodes;
mod faults;
mod layouts;
mod pressure;
mod producers;
mod states;
mod world;

use std::cell::Cell;

use digest::Digest;
use world::World;

/// A mutant: a bug that `mistake!` switches on in the code under test, and that the simulation must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    SkipsTruncation,
    AcknowledgesUnsynced,
    ReadsUncommitted,
    IgnoresProposal,
    ForgetsUnansweredProposal,
    CommitsBelowMinIsr,
    AdmitsIncomplete,
    IgnoresLease,
    SealsEarly,
    AppendsWhileSealing,
    TrustsOwnClock,
    TrustsRecordTimes,
    ForgetsCommit,
    IgnoresSilence,
    DiscardsDamagedLog,
    AdmitsEverything,
    SendsOneBatch,
    StepsDownAtOnce,
    ReadsInline,
    UsesOneLane,
    KeepsOutliers,
    KeepsTruncatedBatches,
    AcknowledgesRepeatEarly,
    RetriesInChild,
    AnswersSealedFirst,
    AllowsGaps,
    TakesForgottenForNew,
    RestartsWithoutProducers,
    SendsBatchesToAnyLog,
    GoesOnAfterFailure,
    LetsTimesDecrease,
    TrimsBeforeSnapshotEnds,
}

thread_local! {
    pub(crate) static MISTAKE: Cell<Option<Mistake>> = const { Cell::new(None) };
}

type Checked = Result<(), String>;

/// Simulates one seed, and returns the hash of the run, or the violation.
fn play(seed: u64, is_elastic: bool) -> Result<u64, String> {
    let mut world = World::new(seed);
    world.is_elastic = is_elastic;
    world.play().map_err(|violation| {
        format!(
            "seed {seed}, at {} ms: {violation}\n{}",
            world.now(),
            world.trace.join("; ")
        )
    })?;
    Ok(world.digest.value())
}

fn check_seeds(default_count: u64, is_elastic: bool) {
    let variable = |name| {
        std::env::var(name)
            .ok()
            .map(|text| text.parse().expect(name))
    };
    let first = variable("SIM_FIRST").unwrap_or(0);
    let seeds = first..first + variable("SIM_SEEDS").unwrap_or(default_count);
    let mut digest = Digest::default();
    let mut violations = Vec::new();
    for seed in seeds.clone() {
        match play(seed, is_elastic) {
            Ok(hash) => digest.add(seed, 0, hash),
            Err(violation) => violations.push(violation),
        }
    }
    let kind = if is_elastic { "elastic" } else { "fixed" };
    println!(
        "hash of the seeds {seeds:?}, with {kind} shards: {:016x}",
        digest.value()
    );
    assert!(
        violations.is_empty(),
        "{} seeds fail:\n{}",
        violations.len(),
        violations.join("\n")
    );
}

#[test]
fn no_record_is_lost_in_a_sample_of_seeds() {
    check_seeds(50, false);
}

#[test]
#[ignore = "takes minutes: make test-long"]
fn no_record_is_lost_in_thousands_of_seeds() {
    check_seeds(5_000, false);
}

#[test]
fn keys_keep_their_order_in_a_sample_of_seeds() {
    check_seeds(50, true);
}

#[test]
#[ignore = "takes minutes: make test-long"]
fn keys_keep_their_order_in_thousands_of_seeds() {
    check_seeds(5_000, true);
}

#[test]
fn every_mistake_is_found() {
    use Mistake::*;
    for mistake in [
        SkipsTruncation,
        AcknowledgesUnsynced,
        ReadsUncommitted,
        IgnoresProposal,
        ForgetsUnansweredProposal,
        CommitsBelowMinIsr,
        AdmitsIncomplete,
        IgnoresLease,
        SealsEarly,
        AppendsWhileSealing,
        TrustsOwnClock,
        TrustsRecordTimes,
        ForgetsCommit,
        IgnoresSilence,
        DiscardsDamagedLog,
        AdmitsEverything,
        SendsOneBatch,
        StepsDownAtOnce,
        ReadsInline,
        UsesOneLane,
        KeepsOutliers,
        KeepsTruncatedBatches,
        AcknowledgesRepeatEarly,
        RetriesInChild,
        AnswersSealedFirst,
        AllowsGaps,
        TakesForgottenForNew,
        RestartsWithoutProducers,
        SendsBatchesToAnyLog,
        GoesOnAfterFailure,
        LetsTimesDecrease,
        TrimsBeforeSnapshotEnds,
    ] {
        let simulate = |seed| {
            play(
                seed,
                matches!(
                    mistake,
                    SealsEarly | AppendsWhileSealing | RetriesInChild | AnswersSealedFirst
                ),
            )
        };
        MISTAKE.set(Some(mistake));
        let caught = |seed| {
            std::panic::catch_unwind(|| simulate(seed))
                .unwrap_or(Err("an invariant fails".to_owned()))
        };
        let found = (0..500).find_map(|seed| Some((seed, caught(seed).err()?)));
        let (seed, violation) = found.unwrap_or_else(|| panic!("{mistake:?} survives"));
        println!("{mistake:?}: {:.120}", violation);
        MISTAKE.set(None);
        assert_eq!(simulate(seed).err(), None);
    }
}
