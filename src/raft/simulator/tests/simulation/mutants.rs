//! Mutation tests: each mutant must be detected within a fixed number of seeds. A survivor reveals a gap in the faults
//! or the checkers.

use consensus::mutation::{self, Mutation};
use registry::mutation::Mutation as Flaw;
use simulator::{Mutant, Plan, Violation, simulate};
use state_machine::mutation::{self as product, Mutation as Bug};
use std::fmt::Debug;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Seeds within which each mutant must be detected; most are within a hundred.
const SEEDS: u64 = 2_000;

/// Mutants tested in parallel. A mutant is enabled per thread.
const THREADS: usize = 2;

/// Checks that all `bugs` are detected. `detect` enables one, finds the first seed that exposes it, and disables it
/// again.
fn find_each<B: Copy + Debug + Send + Sync>(
    bugs: &[B],
    detect: impl Fn(B) -> Option<(u64, Violation)> + Sync,
) {
    let (next, missed) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    let share = || {
        while let Some(bug) = bugs.get(next.fetch_add(1, Relaxed)) {
            match detect(*bug) {
                Some((seed, violation)) => println!("{bug:?}: seed {seed}: {violation:.300}"),
                None => missed.lock().expect("no thread panics").push(*bug),
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(share);
        }
    });
    let missed = missed.into_inner().expect("no thread panics");
    assert!(missed.is_empty(), "not found: {missed:?}");
}

/// The first seed that violates an invariant.
fn detect(mutant: Option<Mutant>) -> Option<(u64, Violation)> {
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
fn every_driver_mutant_is_detected() {
    find_each(&Mutant::ALL, |mutant| detect(Some(mutant)));
}

#[test]
#[ignore = "takes minutes even when optimized: make test-long"]
fn every_core_mutant_is_detected() {
    let mut bugs = Mutation::ALL.to_vec();
    // Violates no invariant; see the last test.
    bugs.retain(|bug| *bug != Mutation::ElectionTimeoutKept);
    find_each(&bugs, |bug| {
        mutation::plant(Some(bug));
        let found = detect(None);
        mutation::plant(None);
        found
    });
}

/// Each watch rule, with a mutant that violates it.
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

/// Lease mutants in the state machine and in the leader's deadline tracking.
const LEASES: [Bug; 4] = [
    Bug::ExpiryOfAnyTerm,
    Bug::CheckpointOfAnyTerm,
    Bug::RemainingForgotten,
    Bug::CheckpointKept,
];

/// The first seed in which this mutant causes a violation accepted by `matches`.
fn detect_in_center(bug: Bug, matches: impl Fn(&Violation) -> bool) -> Option<(u64, Violation)> {
    detect_in_plans(bug, Plan::new, matches)
}

/// Like [`detect_in_center`], with the plans that `plan` makes of the seeds.
fn detect_in_plans(
    bug: Bug,
    plan: fn(u64) -> Plan,
    matches: impl Fn(&Violation) -> bool,
) -> Option<(u64, Violation)> {
    product::plant(Some(bug));
    let found = (0..SEEDS).find_map(|seed| {
        let violation = simulate(&plan(seed)).violation?;
        matches(&violation).then_some((seed, violation))
    });
    product::plant(None);
    found
}

#[test]
#[ignore = "takes minutes even when optimized: make test-long"]
fn every_watch_rule_detects_its_mutant() {
    find_each(&WATCHES, |(rule, bug)| {
        // A violation lists every rule that the watcher found violated.
        let quoted = format!("{rule:?}");
        detect_in_center(bug, |violation| violation.detail.contains(&quoted))
    });
}

#[test]
#[ignore = "takes minutes even when optimized: make test-long"]
fn every_lease_mutant_is_detected() {
    find_each(&LEASES, |bug| detect_in_center(bug, |_| true));
}

/// Mutants in the deadlines and labels of keys.
const ATTRIBUTES: [Bug; 3] = [
    Bug::EarlyExpiry,
    Bug::RewrittenKeyExpires,
    Bug::StaleLabelRow,
];

#[test]
#[ignore = "takes minutes if a mutant survives: make test-long"]
fn every_deadline_and_label_mutant_is_detected() {
    find_each(&ATTRIBUTES, |bug| {
        detect_in_plans(bug, Plan::with_attributes, |_| true)
    });
}

/// Mutants in the center's use of the registry.
const REGISTRY: [Bug; 3] = [Bug::DeathUntold, Bug::HistoryKept, Bug::PartCounts];

/// Mutants in the registry itself.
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
fn every_registry_mutant_is_detected() {
    find_each(&REGISTRY, |bug| detect_in_center(bug, |_| true));
}

#[test]
#[ignore = "takes minutes even when optimized: make test-long"]
fn every_coordination_mutant_is_detected() {
    find_each(&FLAWS, |flaw| {
        registry::mutation::plant(Some(flaw));
        let found = detect(None);
        registry::mutation::plant(None);
        found
    });
}

/// Unseeded election timeouts violate no invariant, but they break determinism.
#[test]
fn unseeded_election_timeouts_break_determinism() {
    mutation::plant(Some(Mutation::ElectionTimeoutKept));
    let differs = (0..10).any(|seed| {
        let hash = || simulate(&Plan::new(seed)).trace_hash;
        hash() != hash()
    });
    mutation::plant(None);
    assert!(differs, "ten seeds ran twice and left the same traces");
}
