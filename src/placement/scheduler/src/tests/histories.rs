//! Random histories preserve every invariant, and each mutant violates one.

use super::model::{operations, run, run_keeping_roles, run_with_scheduling};
use placement_model::mutation::{Mutation, plant};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Histories per test run; override with `PROPTEST_CASES`.
const CASES: u32 = 400;
/// Every mutant must be caught within this many histories.
const CAUGHT_WITHIN: u32 = 1_500;

fn runner(cases: u32) -> TestRunner {
    let config = Config {
        cases,
        failure_persistence: None,
        max_shrink_iters: 4_000,
        ..Config::default()
    };
    TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha))
}

/// The number of histories needed to catch a mutant.
fn caught(mutation: Mutation) -> Option<u32> {
    let mut runner = runner(1);
    for case in 1..=CAUGHT_WITHIN {
        let history = operations()
            .new_tree(&mut runner)
            .expect("nothing is filtered")
            .current();
        plant(Some(mutation));
        let kept = catch_unwind(AssertUnwindSafe(|| run(&history)));
        plant(None);
        if kept.is_err() {
            return Some(case);
        }
    }
    None
}

mod slow {
    use super::*;

    #[test]
    fn random_histories_preserve_invariants() {
        plant(None);
        let configured = std::env::var("PROPTEST_CASES")
            .ok()
            .and_then(|cases| cases.parse().ok());
        let applied = Cell::new(0);
        let outcome = runner(configured.unwrap_or(CASES)).run(&operations(), |history| {
            applied.set(applied.get() + run(&history));
            Ok(())
        });
        println!("{} commands applied", applied.get());
        if let Err(failure) = outcome {
            panic!("{failure}");
        }
    }

    #[test]
    fn random_histories_keep_one_owner_and_respect_rules_and_watermarks() {
        plant(None);
        let changes = Cell::new(0);
        let outcome = runner(CASES / 2).run(&operations(), |history| {
            changes.set(changes.get() + run_with_scheduling(&history));
            Ok(())
        });
        if let Err(failure) = outcome {
            panic!("{failure}");
        }
        assert!(
            changes.get() > 1_000,
            "only {} ownership changes",
            changes.get()
        );
    }

    #[test]
    fn brokers_that_keep_their_roles_lose_no_acknowledged_record() {
        plant(None);
        let records = Cell::new(0);
        let outcome = runner(CASES).run(&operations(), |history| {
            records.set(records.get() + run_keeping_roles(&history));
            Ok(())
        });
        if let Err(failure) = outcome {
            panic!("{failure}");
        }
        assert!(records.get() > 1_000, "only {} records", records.get());
    }

    #[test]
    fn every_mutant_is_caught() {
        std::panic::set_hook(Box::new(|_| {}));
        let found: Vec<_> = Mutation::ALL
            .into_iter()
            .map(|mutation| (mutation, caught(mutation)))
            .collect();
        drop(std::panic::take_hook());
        println!("{found:?}");
        let missed: Vec<_> = found.iter().filter(|(_, case)| case.is_none()).collect();
        assert!(missed.is_empty(), "{missed:?}");
    }
}
