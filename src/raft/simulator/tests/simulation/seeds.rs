//! Runs many seeds without mutants: no invariant may be violated, and every fault must occur.

use simulator::{Count, Counters, Plan, simulate};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// Seeds in the long run. `SIM_SEEDS` overrides the count, and `SIM_FIRST` sets the first seed.
const SEEDS: u64 = 1_000;
/// Seeds of `make test`, which runs unoptimized.
const SAMPLE_SEEDS: u64 = 40;
/// Seeds with deadlines, labels and caches, in the long run and in the sample.
const ATTRIBUTE_SEEDS: u64 = 5_000;
const ATTRIBUTE_SAMPLE_SEEDS: u64 = 10;
/// Number of worker threads.
const THREADS: usize = 2;

/// Totals over all seeds.
#[derive(Default)]
struct Totals {
    counters: Counters,
    /// Sum of the trace hashes. If a code change leaves it unchanged, the simulated behavior is unchanged.
    traces: u64,
}

fn number(name: &str, otherwise: u64) -> u64 {
    let value = std::env::var(name).ok();
    value.map_or(otherwise, |value| value.parse().expect("a number of seeds"))
}

/// Runs seeds until none are left and returns the violations.
fn run_share(
    plan: fn(u64) -> Plan,
    next: &AtomicU64,
    end: u64,
    totals: &Mutex<Totals>,
) -> Vec<String> {
    let mut violations = Vec::new();
    loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= end {
            return violations;
        }
        let outcome = simulate(&plan(seed));
        if let Some(violation) = outcome.violation {
            let (at, options) = (outcome.elapsed, outcome.options);
            println!("seed {seed} at {at} us: {violation:.600}");
            violations.push(format!("seed {seed} at {at} us: {violation}\n{options:?}"));
        }
        let mut totals = totals.lock().expect("no holder of the lock panics");
        totals.counters.merge(&outcome.counters);
        totals.traces = totals.traces.wrapping_add(outcome.trace_hash);
    }
}

#[test]
#[ignore = "takes minutes even when optimized: make test-long"]
fn invariants_hold_and_every_fault_occurs() {
    let mut unseen = run_seeds(Plan::new, SEEDS).unseen();
    unseen.retain(|count| !count.needs_attributes());
    assert!(unseen.is_empty(), "never seen: {unseen:?}");
}

#[test]
#[ignore = "takes minutes even when optimized: make test-long"]
fn invariants_hold_and_every_deadline_fires() {
    let unseen = run_seeds(Plan::with_attributes, ATTRIBUTE_SEEDS).unseen();
    assert!(unseen.is_empty(), "never seen: {unseen:?}");
}

/// Fails if any seed violates an invariant. Returns the combined counters.
#[allow(
    clippy::disallowed_methods,
    reason = "measures how many seeds a minute takes"
)]
fn run_seeds(plan: fn(u64) -> Plan, default: u64) -> Counters {
    let (first, seeds) = (number("SIM_FIRST", 0), number("SIM_SEEDS", default));
    let (next, totals) = (AtomicU64::new(first), Mutex::new(Totals::default()));
    let start = Instant::now();
    let violations: Vec<String> = std::thread::scope(|scope| {
        let shares: Vec<_> = (0..THREADS)
            .map(|_| scope.spawn(|| run_share(plan, &next, first + seeds, &totals)))
            .collect();
        let shares = shares
            .into_iter()
            .map(|share| share.join().expect("no seed panics"));
        shares.flatten().collect()
    });
    let core_minutes = start.elapsed().as_secs_f64() / 60.0 * THREADS as f64;
    let Totals { counters, traces } = totals.into_inner().expect("no seed panics");
    println!(
        "{seeds} seeds from {first}: {:.0} seeds per core-minute; traces {traces:016x}; {counters}",
        seeds as f64 / core_minutes
    );
    assert!(
        violations.is_empty(),
        "{} seeds violated an invariant, the first:\n{}",
        violations.len(),
        violations[0]
    );
    counters
}

mod slow {
    use super::*;

    #[test]
    fn deadlines_labels_and_caches_hold_in_sample_of_seeds() {
        let unseen = run_seeds(Plan::with_attributes, ATTRIBUTE_SAMPLE_SEEDS).unseen();
        for count in [
            Count::KeysExpired,
            Count::KeysBecameDue,
            Count::DeadlinesMoved,
            Count::DeadlinesOverwritten,
            Count::Searches,
            Count::CountsCompared,
            Count::CacheEvents,
        ] {
            assert!(!unseen.contains(&count), "never seen: {count:?}");
        }
    }
}

mod stress {
    use super::*;

    #[test]
    fn invariants_hold_in_sample_of_seeds() {
        let unseen = run_seeds(Plan::new, SAMPLE_SEEDS).unseen();
        for count in [
            Count::WritesAcknowledged,
            Count::TailTorn,
            Count::BitFlipsDetected,
        ] {
            assert!(!unseen.contains(&count), "never seen: {count:?}");
        }
    }
}
