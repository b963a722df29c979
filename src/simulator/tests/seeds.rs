//! Many seeds, no planted bug: no rule may break, and every fault must really have struck.

use simulator::{Count, Counters, Plan, simulate};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// A third of the time of a seed went into the allocator of the system.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Seeds of the long run; `SIM_SEEDS` names another number, `SIM_FIRST` the first of them.
const SEEDS: u64 = 1_000;
/// Seeds of `make test`, which runs unoptimized.
const SAMPLE_SEEDS: u64 = 40;
/// Seeds are shared out among this many threads.
const THREADS: usize = 2;

/// What all seeds met together.
#[derive(Default)]
struct Met {
    counters: Counters,
    /// Sum of the hashes of their traces: where it is the same before and after a change, nothing happens otherwise.
    traces: u64,
}

fn number(name: &str, otherwise: u64) -> u64 {
    let value = std::env::var(name).ok();
    value.map_or(otherwise, |value| value.parse().expect("a number of seeds"))
}

/// Runs seeds until there are none left, and says which of them broke a rule.
fn run_share(next: &AtomicU64, end: u64, met: &Mutex<Met>) -> Vec<String> {
    let mut broken = Vec::new();
    loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= end {
            return broken;
        }
        let outcome = simulate(&Plan::new(seed));
        if let Some(violation) = outcome.violation {
            let (at, options) = (outcome.elapsed, outcome.options);
            println!("seed {seed} at {at} us: {violation:.600}");
            broken.push(format!("seed {seed} at {at} us: {violation}\n{options:?}"));
        }
        let mut met = met.lock().expect("no holder of the lock panics");
        met.counters.merge(&outcome.counters);
        met.traces = met.traces.wrapping_add(outcome.trace_hash);
    }
}

#[test]
fn no_rule_breaks_in_a_sample_of_seeds() {
    let unseen = run_seeds(SAMPLE_SEEDS).unseen();
    for count in [
        Count::WritesAcknowledged,
        Count::TailTorn,
        Count::BitFlipsRefused,
    ] {
        assert!(!unseen.contains(&count), "never seen: {count:?}");
    }
}

#[test]
#[ignore = "takes minutes even when optimized: make test-long"]
fn no_rule_breaks_and_every_fault_strikes() {
    let unseen = run_seeds(SEEDS).unseen();
    assert!(unseen.is_empty(), "never seen: {unseen:?}");
}

/// Fails if a seed breaks a rule; returns what the seeds met.
#[allow(clippy::disallowed_methods)] // measures how many seeds a minute takes
fn run_seeds(default: u64) -> Counters {
    let (first, seeds) = (number("SIM_FIRST", 0), number("SIM_SEEDS", default));
    let (next, met) = (AtomicU64::new(first), Mutex::new(Met::default()));
    let began = Instant::now();
    let broken: Vec<String> = std::thread::scope(|scope| {
        let shares: Vec<_> = (0..THREADS)
            .map(|_| scope.spawn(|| run_share(&next, first + seeds, &met)))
            .collect();
        let shares = shares
            .into_iter()
            .map(|share| share.join().expect("no seed panics"));
        shares.flatten().collect()
    });
    let core_minutes = began.elapsed().as_secs_f64() / 60.0 * THREADS as f64;
    let Met { counters, traces } = met.into_inner().expect("no seed panics");
    println!(
        "{seeds} seeds from {first}: {:.0} seeds per core-minute; traces {traces:016x}; {counters}",
        seeds as f64 / core_minutes
    );
    assert!(
        broken.is_empty(),
        "{} seeds broke a rule, the first:\n{}",
        broken.len(),
        broken[0]
    );
    counters
}
