//! Planted bugs: each must be found within its number of seeds. One that is not found shows a blind spot
//! of the faults or of the checkers.

use consensus::core::mutation::{self, Mutation};
use placement_center::mutation::{self as product, Mutation as Bug};
use registry::Mutation as Flaw;
use simulator::{Mutant, Plan, Violation, simulate};
use std::fmt::Debug;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// A third of the time of a seed went into the allocator of the system.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Seeds within which each planted bug must show; most show within a hundred.
const SEEDS: u64 = 2_000;

/// Bugs that are hunted for at once. One that is planted is planted on one thread.
const THREADS: usize = 2;

/// Hunts for all of these bugs. `hunt` plants one, finds the first seed that shows it, and takes it out again.
fn find_each<B: Copy + Debug + Send + Sync>(
    bugs: &[B],
    hunt: impl Fn(B) -> Option<(u64, Violation)> + Sync,
) {
    let (next, missed) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    let share = || {
        while let Some(bug) = bugs.get(next.fetch_add(1, Relaxed)) {
            match hunt(*bug) {
                Some((seed, violation)) => println!("{bug:?}: seed {seed}: {violation:.300}"),
                None => missed.lock().expect("no hunter panics").push(*bug),
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(share);
        }
    });
    let missed = missed.into_inner().expect("no hunter panics");
    assert!(missed.is_empty(), "not found: {missed:?}");
}

/// The first seed that breaks a rule.
fn hunt(mutant: Option<Mutant>) -> Option<(u64, Violation)> {
    (0..SEEDS).find_map(|seed| {
        let plan = Plan {
            mutant,
            ..Plan::new(seed)
        };
        simulate(&plan).violation.map(|violation| (seed, violation))
    })
}

#[test]
#[ignore = "takes minutes even when optimized: make test-long"]
fn every_planted_bug_of_the_driver_is_found() {
    find_each(&Mutant::ALL, |mutant| hunt(Some(mutant)));
}

#[test]
#[ignore = "takes minutes even when optimized: make test-long"]
fn every_planted_bug_of_the_core_is_found() {
    let mut bugs = Mutation::ALL.to_vec();
    // Breaks no rule; see below.
    bugs.retain(|bug| *bug != Mutation::ElectionTimeoutKept);
    find_each(&bugs, |bug| {
        mutation::plant(Some(bug));
        let found = hunt(None);
        mutation::plant(None);
        found
    });
}

/// The rules of watches, and for each a planted bug that breaks it.
const WATCHES: [(&str, Bug); 9] = [
    ("filter", Bug::KindForgotten),
    ("ordered", Bug::NewestFirst),
    ("unique", Bug::LastAgain),
    ("atomic", Bug::RevisionInParts),
    ("resumable", Bug::PastForgotten),
    ("reliable", Bug::FullMisses),
    ("bookmarkable", Bug::ProgressAhead),
    ("previous", Bug::PreviousOfLast),
    ("created", Bug::AlwaysNew),
];

/// Planted bugs of leases in the state machine and in the leader's reckoning.
const LEASES: [Bug; 4] = [
    Bug::ExpiryOfAnyTerm,
    Bug::CheckpointOfAnyTerm,
    Bug::RemainingForgotten,
    Bug::CheckpointKept,
];

/// The first seed of which this bug breaks a rule that `is_it`.
fn hunt_product(bug: Bug, is_it: impl Fn(&Violation) -> bool) -> Option<(u64, Violation)> {
    product::plant(Some(bug));
    let found = (0..SEEDS).find_map(|seed| {
        let violation = simulate(&Plan::new(seed)).violation?;
        is_it(&violation).then_some((seed, violation))
    });
    product::plant(None);
    found
}

#[test]
#[ignore = "takes minutes even when optimized: make test-long"]
fn every_rule_of_watches_notices_its_planted_bug() {
    find_each(&WATCHES, |(rule, bug)| {
        // A violation names every rule that the watcher saw broken.
        let quoted = format!("{rule:?}");
        hunt_product(bug, |violation| violation.detail.contains(&quoted))
    });
}

#[test]
#[ignore = "takes minutes even when optimized: make test-long"]
fn every_planted_bug_of_leases_is_found() {
    find_each(&LEASES, |bug| hunt_product(bug, |_| true));
}

/// Planted bugs in what the center does with its registry.
const REGISTRY: [Bug; 3] = [Bug::DeathUntold, Bug::HistoryKept, Bug::PartCounts];

/// Planted bugs in the registry itself.
const FLAWS: [Flaw; 9] = [
    Flaw::StaleOwnerAccepted,
    Flaw::FencedOwnerAccepted,
    Flaw::DeadWait,
    Flaw::DeadKeepClaims,
    Flaw::LastComesFirst,
    Flaw::TokenKept,
    Flaw::InstanceStolen,
    Flaw::LateAnswers,
    Flaw::FailureTooFew,
];

#[test]
#[ignore = "takes minutes even when optimized: make test-long"]
fn every_planted_bug_of_the_registry_is_found() {
    find_each(&REGISTRY, |bug| hunt_product(bug, |_| true));
}

#[test]
#[ignore = "takes minutes even when optimized: make test-long"]
fn every_planted_bug_of_coordination_is_found() {
    find_each(&FLAWS, |flaw| {
        registry::plant(Some(flaw));
        let found = hunt(None);
        registry::plant(None);
        found
    });
}

/// Timeouts by chance break no rule; what they break is that a seed repeats itself.
#[test]
fn election_timeouts_by_chance_are_found_by_running_a_seed_twice() {
    mutation::plant(Some(Mutation::ElectionTimeoutKept));
    let differs = (0..10).any(|seed| {
        let hash = || simulate(&Plan::new(seed)).trace_hash;
        hash() != hash()
    });
    mutation::plant(None);
    assert!(differs, "ten seeds ran twice and left the same traces");
}
