//! The core in a seeded simulation, against the real scheduler and its controller. `SIM_FIRST` and `SIM_SEEDS` select
//! the seeds, `SIM_MUTANTS` the mutants, and `SIM_LOG` prints the brokers' logs.
//! A test of many seeds prints their [hash](digest).

mod center;
mod checks;
mod cleaner;
mod compaction;
mod consumers;
mod copies;
mod crashes;
mod digest;
mod disk;
mod elastic;
mod episodes;
mod faults;
mod lags;
mod layouts;
mod lost_keys;
mod outages;
mod partitions;
mod pressure;
mod producers;
mod relays;
mod restores;
mod signals;
mod silences;
mod sites;
mod sleep;
mod snapshots;
mod stale_logs;
mod states;
mod surplus;
mod versions;
mod world;

use crate::mutation::Mutation;
use digest::Digest;
use signals::Signals;
use world::World;

/// Plants a mutant on this thread, in this crate or in the storage.
fn plant(mutant: Option<Mutation>) {
    use broker_log::mutation::{self, Mutation as InStorage};
    crate::mutation::plant(mutant);
    mutation::plant(match mutant {
        Some(Mutation::KeepsTruncatedBatches) => Some(InStorage::KeepsTruncatedBatches),
        Some(Mutation::ForgetsCopiedProducers) => Some(InStorage::ForgetsCopiedProducers),
        Some(Mutation::TakesForgottenForNew) => Some(InStorage::TakesForgottenForNew),
        Some(Mutation::AllowsGaps) => Some(InStorage::AllowsGaps),
        _ => None,
    });
}

type Checked = Result<(), String>;

/// What the group of a run is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Group {
    /// A third of these groups have state machines.
    Fixed,
    Elastic,
    /// A fixed group that always has state machines.
    States,
    /// A group of any kind, whose brokers serve without the center.
    Outages,
    /// A group of any kind, with true and false signs of crashes.
    Crashes,
    /// A fixed group that any broker writes to, and whose first records are deleted.
    Relays,
    /// A fixed group whose racks go down, and return in any order.
    Sites,
    /// A group of any kind, whose brokers fail over fast, with true and false silence.
    Silences,
    /// A compacted group, in a run of another kind.
    Compaction,
    /// A group with state machines, whose brokers are upgraded and rolled back.
    Versions,
}

/// Simulates one seed, and returns the hash of the run, or the violation.
fn play(seed: u64, group: Group) -> Result<u64, String> {
    play_in(World::new(seed), seed, group)
}

/// Simulates a seed that has found a fault with [`Signals::Fixed`].
fn replay(seed: u64, group: Group) -> Result<u64, String> {
    let mut world = World::new(seed);
    world.signals = Signals::Fixed;
    play_in(world, seed, group)
}

fn play_in(mut world: World, seed: u64, group: Group) -> Result<u64, String> {
    world.is_elastic = group == Group::Elastic;
    world.states.is_active = group == Group::States;
    let played = match group {
        Group::Outages => world.play_partitions(),
        Group::Crashes => world.play_crashes(),
        Group::Relays => world.play_relays(),
        Group::Sites => world.play_sites(),
        Group::Silences => world.play_silences(),
        Group::Compaction => world.play_compaction(seed),
        Group::Versions => world.play_versions(),
        _ => world.play(),
    };
    played.map_err(|violation| {
        format!(
            "seed {seed}, at {} ms: {violation}\n{}",
            world.now(),
            world.trace.join("; ")
        )
    })?;
    Ok(world.digest.value())
}

fn variable(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().expect(name))
}

fn check_seeds(default_count: u64, group: Group) {
    let first = variable("SIM_FIRST").unwrap_or(0);
    let seeds = first..first + variable("SIM_SEEDS").unwrap_or(default_count);
    let mut digest = Digest::default();
    let mut violations = Vec::new();
    for seed in seeds.clone() {
        match play(seed, group) {
            Ok(hash) => digest.add(seed, 0, hash),
            Err(violation) => violations.push(violation),
        }
    }

    println!(
        "hash of the seeds {seeds:?}, {group:?}: {:016x}",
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
fn one_seed_of_each_kind_passes() {
    use Group::*;
    for group in [
        Fixed, Elastic, States, Outages, Crashes, Relays, Sites, Silences, Compaction, Versions,
    ] {
        assert_eq!(play(0, group).err(), None);
    }
}

#[test]
#[ignore = "takes minutes: make test-long"]
fn no_record_is_lost_in_thousands_of_seeds() {
    check_seeds(5_000, Group::Fixed);
}

#[test]
#[ignore = "takes minutes: make test-long"]
fn keys_keep_their_order_in_thousands_of_seeds() {
    check_seeds(5_000, Group::Elastic);
}

#[test]
fn broker_with_a_clone_returns_after_an_election_in_the_center_and_more_false_signs() {
    for seed in [618, 3_845, 4_417] {
        assert_eq!(replay(seed, Group::Crashes).err(), None);
    }
}

#[test]
#[ignore = "takes minutes: make test-long"]
fn states_survive_in_thousands_of_seeds() {
    check_seeds(5_000, Group::States);
}

#[test]
#[ignore = "takes minutes: make test-long"]
fn answers_stay_linearizable_without_the_center_in_thousands_of_seeds() {
    check_seeds(5_000, Group::Outages);
}

#[test]
#[ignore = "takes minutes: make test-long"]
fn false_signs_of_a_crash_do_no_harm_in_thousands_of_seeds() {
    check_seeds(5_000, Group::Crashes);
}

#[test]
#[ignore = "takes minutes: make test-long"]
fn racks_and_sites_return_whole_in_thousands_of_seeds() {
    check_seeds(5_000, Group::Sites);
}

#[test]
#[ignore = "takes minutes: make test-long"]
fn true_and_false_silence_does_no_harm_in_thousands_of_seeds() {
    check_seeds(5_000, Group::Silences);
}

#[test]
fn log_without_compaction_ignores_the_target_of_a_leader_that_does_not_know_that() {
    assert_eq!(play(1_660, Group::Compaction).err(), None);
}

#[test]
fn replica_gets_the_producers_together_with_its_last_cleaned_records() {
    assert_eq!(play(2_799, Group::Compaction).err(), None);
}

#[test]
#[ignore = "takes minutes: make test-long"]
fn compacted_logs_keep_their_state_in_thousands_of_seeds() {
    check_seeds(5_000, Group::Compaction);
}

#[test]
fn versions_never_answer_differently_in_a_sample_of_seeds() {
    check_seeds(50, Group::Versions);
}

#[test]
#[ignore = "takes minutes: make test-long"]
fn versions_never_answer_differently_in_thousands_of_seeds() {
    check_seeds(5_000, Group::Versions);
}

#[test]
fn deposed_leader_commits_nothing_alone_when_the_min_isr_is_lowered() {
    let play = || {
        let mut world = World::new(0);
        world.begin(2, None)?;
        world.run(1_000)?;
        // Broker 1 leads shard 0. Its followers hang until they are fenced, and stay eligible without its last appends.
        for follower in [2, 3] {
            world.machine(follower).resumes_ms = world.now() + 60_000;
        }
        world.run(6_000)?;
        let now = world.now();
        let leader = world.machine(1).process.as_mut().expect("a process");
        leader.stopping_ms = Some(now);
        world.run(300)?;
        world.set_policy(1, 3);
        world.run(2_000)
    };
    plant(Some(Mutation::LowersMinIsrInHandover));
    let violation = play().err().unwrap_or_default();
    plant(None);
    assert!(
        violation.contains("could be elected, and lacks"),
        "{violation}"
    );
    assert_eq!(play(), Ok(()));
}

/// The runs that find a mutant.
fn group_for(mutant: Mutation) -> Group {
    use Mutation::*;
    match mutant {
        SealsEarly | AppendsWhileSealing | RetriesInChild | AnswersSealedFirst => Group::Elastic,
        CountsAbandonedSnapshots
        | IgnoresShrinking
        | HoldsNoChunks
        | CommitsHeldChunks
        | NeverHealsBySnapshot
        | EmptyLeaderErases
        | HidesRebuilding
        | DiscardsStateFirst
        | ForgetsCopiedProducers => Group::States,
        ReadsEndWithoutRound
        | ConfirmsAfterLaterEpoch
        | CommitsWithIsrAlone
        | ConfirmsWithIsrAlone
        | ReusesEarlierRound
        | ForgetsReportedLearner
        | RefusesWithoutRound => Group::Outages,
        DropsEveryCrashed | FencesRestarted | AnswersByLease | ConfirmsWithOneFollower => {
            Group::Crashes
        }
        RenumbersInDoubt | ForgetsDoubt | ReusesDoubtfulNumber | DeletesAlone
        | JoinsWithoutFloor => Group::Relays,
        TrustsShortEligibleLog => Group::Sites,
        CommitsWithoutSilent
        | CountsOverdueFollowers
        | HearsDeafPeers
        | ForgetsPauses
        | AdoptsNoState
        | AdoptsOlderStates => Group::Silences,
        DropsTombstonesAtOnce
        | IgnoresLifetime
        | MixesAnyLogs
        | TakesAnyPatch
        | ForgetsCleanedProducers
        | SendsGapsToAnyLog
        | MergesEpochs => Group::Compaction,
        AppliesNewerCommands
        | RisesWithLeaderAlone
        | RestoresWithoutVersion
        | PromotesOutdatedLearner => Group::Versions,
        _ => Group::Fixed,
    }
}

#[test]
#[ignore = "takes minutes: make test-long"]
fn relayed_writes_and_deletions_hold_in_thousands_of_seeds() {
    check_seeds(5_000, Group::Relays);
}

mod slow {
    use super::*;

    #[test]
    fn no_record_is_lost_in_a_sample_of_seeds() {
        check_seeds(50, Group::Fixed);
    }

    #[test]
    fn keys_keep_their_order_in_a_sample_of_seeds() {
        check_seeds(50, Group::Elastic);
    }

    #[test]
    fn states_survive_in_a_sample_of_seeds() {
        check_seeds(50, Group::States);
    }

    #[test]
    fn follower_that_drops_a_staged_log_commits_none_of_its_diverging_records() {
        for seed in [1_924, 3_001, 4_032] {
            assert_eq!(replay(seed, Group::States).err(), None);
        }
    }

    #[test]
    fn answers_stay_linearizable_without_the_center_in_a_sample_of_seeds() {
        check_seeds(50, Group::Outages);
    }

    #[test]
    fn false_signs_of_a_crash_do_no_harm_in_a_sample_of_seeds() {
        check_seeds(50, Group::Crashes);
    }

    #[test]
    fn racks_and_sites_return_whole_in_a_sample_of_seeds() {
        check_seeds(50, Group::Sites);
    }

    #[test]
    fn true_and_false_silence_does_no_harm_in_a_sample_of_seeds() {
        check_seeds(50, Group::Silences);
    }

    #[test]
    fn compacted_logs_keep_their_state_in_a_sample_of_seeds() {
        check_seeds(50, Group::Compaction);
    }

    #[test]
    fn relayed_writes_and_deletions_hold_in_a_sample_of_seeds() {
        check_seeds(50, Group::Relays);
    }
}

mod stress {
    use super::*;

    #[test]
    fn every_mutant_of_the_center_is_found() {
        use placement_model::mutation::Mutation::*;
        // A search begins at the seed that is known to find its mutant, and goes on if that one no longer does.
        for (mutant, group, first) in [
            (SilenceWaitExpires, Group::Sites, 97),
            (ServesBesideSilentLeader, Group::Sites, 110),
            (AnyLogIsSecond, Group::Sites, 96),
            (ElectsDuringHandover, Group::Sites, 1_484),
            (OneReportSuffices, Group::Silences, 46),
            (AnyFollowersSuffice, Group::Silences, 12),
        ] {
            placement_model::mutation::plant(Some(mutant));
            let found =
                (first..first + 2_000).find_map(|seed| Some((seed, play(seed, group).err()?)));
            let (seed, violation) = found.unwrap_or_else(|| panic!("{mutant:?} survives"));
            println!("{mutant:?}: {violation:.120}");
            placement_model::mutation::plant(None);
            assert_eq!(play(seed, group).err(), None);
        }
    }

    /// The seed that is known to find a rare mutant. The search goes on if that one no longer does.
    fn known_seed(mutant: Mutation) -> u64 {
        use Mutation::*;
        match mutant {
            ForgetsUnansweredProposal => 246,
            DiscardsDamagedLog => 48,
            ReadsInline => 36,
            KeepsOutliers | ForgetsStalls => 25,
            UsesOneLane => 195,
            DropsEveryCrashed => 53,
            FencesRestarted => 42,
            ConfirmsWithOneFollower => 71,
            JoinsWithoutFloor => 30,
            CountsOverdueFollowers => 46,
            HearsDeafPeers => 47,
            ForgetsPauses => 40,
            AdoptsOlderStates => 726,
            TakesAnyPatch => 89,
            PromotesOutdatedLearner => 26,
            _ => 0,
        }
    }

    #[test]
    fn every_mutant_is_found() {
        let mut survivors = Vec::new();
        use Mutation::*;
        for mutant in [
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
            CountsAbandonedSnapshots,
            IgnoresShrinking,
            HoldsNoChunks,
            CommitsHeldChunks,
            NeverHealsBySnapshot,
            EmptyLeaderErases,
            HidesRebuilding,
            DiscardsStateFirst,
            ForgetsStalls,
            TrustsSharedClock,
            ForgetsCopiedProducers,
            ReadsEndWithoutRound,
            ConfirmsAfterLaterEpoch,
            CommitsWithIsrAlone,
            ConfirmsWithIsrAlone,
            ReusesEarlierRound,
            ForgetsReportedLearner,
            RefusesWithoutRound,
            DropsEveryCrashed,
            FencesRestarted,
            AnswersByLease,
            ConfirmsWithOneFollower,
            RenumbersInDoubt,
            ForgetsDoubt,
            ReusesDoubtfulNumber,
            DeletesAlone,
            JoinsWithoutFloor,
            TrustsShortEligibleLog,
            CommitsWithoutSilent,
            CountsOverdueFollowers,
            HearsDeafPeers,
            ForgetsPauses,
            AdoptsNoState,
            AdoptsOlderStates,
            DropsTombstonesAtOnce,
            IgnoresLifetime,
            MixesAnyLogs,
            TakesAnyPatch,
            ForgetsCleanedProducers,
            SendsGapsToAnyLog,
            MergesEpochs,
            AppliesNewerCommands,
            RisesWithLeaderAlone,
            RestoresWithoutVersion,
            PromotesOutdatedLearner,
        ] {
            if std::env::var("SIM_MUTANTS")
                .is_ok_and(|names| !names.contains(&format!("{mutant:?}")))
            {
                continue;
            }
            let group = group_for(mutant);
            let simulate = |seed| play(seed, group);
            plant(Some(mutant));
            let caught = |seed| {
                std::panic::catch_unwind(|| simulate(seed))
                    .unwrap_or(Err("an invariant fails".to_owned()))
            };
            let first = variable("SIM_FIRST").unwrap_or(known_seed(mutant));
            let found = (first..first + 500).find_map(|seed| Some((seed, caught(seed).err()?)));
            let Some((seed, violation)) = found else {
                survivors.push(mutant);
                continue;
            };
            println!("{mutant:?}: {:.120}", violation);
            plant(None);
            assert_eq!(simulate(seed).err(), None);
        }
        assert_eq!(survivors, []);
    }
}
