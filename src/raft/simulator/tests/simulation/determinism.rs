//! A seed produces the same run, byte for byte, every time.

use simulator::{Plan, SECOND, simulate};

/// Seeds that are run twice.
const SEEDS: u64 = 12;
/// Further seeds, with deadlines, labels and caches.
const ATTRIBUTE_SEEDS: u64 = 2;

#[test]
fn keeping_trace_text_does_not_change_the_run() {
    let quiet = Plan {
        duration: 10 * SECOND,
        ..Plan::new(1)
    };
    let loud = Plan {
        keep_text: true,
        ..quiet
    };
    assert_eq!(simulate(&quiet).trace_hash, simulate(&loud).trace_hash);
}

#[test]
fn seeds_differ() {
    let hash = |seed| {
        let plan = Plan {
            duration: 2 * SECOND,
            ..Plan::new(seed)
        };
        simulate(&plan).trace_hash
    };
    assert_ne!(hash(1), hash(2));
}

mod slow {
    use super::*;

    #[test]
    fn same_seed_gives_same_trace() {
        for seed in 0..SEEDS + ATTRIBUTE_SEEDS {
            let plan = Plan {
                duration: 10 * SECOND,
                keep_text: true,
                attributes: seed >= SEEDS,
                ..Plan::new(seed)
            };
            let (first, second) = (simulate(&plan), simulate(&plan));
            let text = first.trace.expect("the text is kept");
            assert!(text.len() > 10_000, "seed {seed}: {} bytes", text.len());
            assert!(
                second.trace.as_deref() == Some(text.as_str()),
                "seed {seed} left two traces"
            );
            assert_eq!(first.trace_hash, second.trace_hash);
            assert_eq!(first.counters, second.counters);
        }
    }
}
