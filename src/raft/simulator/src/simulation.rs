//! Runs one seed and reports its outcome.

use crate::check::Violation;
use crate::counters::Counters;
use crate::mutant::Mutant;
use crate::options::Options;
use crate::queue::{Micros, SECOND};
use crate::world::{Setup, World};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// What to simulate.
#[derive(Clone, Copy)]
pub struct Plan {
    /// Determines the entire run.
    pub seed: u64,
    /// Virtual duration of the fault phase.
    pub duration: Micros,
    /// Keep the trace as text.
    pub keep_text: bool,
    /// A mutant to inject into the driver.
    pub mutant: Option<Mutant>,
    /// Adds deadlines, labels and caches. Without it they draw no random number, so they affect no other run.
    pub attributes: bool,
}

impl Plan {
    /// Sixty virtual seconds of faults, without a mutant.
    pub fn new(seed: u64) -> Self {
        Plan {
            seed,
            duration: 60 * SECOND,
            keep_text: false,
            mutant: None,
            attributes: false,
        }
    }

    /// Like [`Plan::new`], with deadlines, labels and caches.
    pub fn with_attributes(seed: u64) -> Self {
        Plan {
            attributes: true,
            ..Plan::new(seed)
        }
    }
}

/// The outcome of a run.
#[derive(Debug)]
pub struct Outcome {
    pub seed: u64,
    /// The first invariant violation. A panic counts as one.
    pub violation: Option<Violation>,
    /// Coverage counters.
    pub counters: Counters,
    pub trace_hash: u64,
    /// The trace as text, if requested.
    pub trace: Option<String>,
    /// The seed's configuration, printed with a violation; `None` after a panic.
    pub options: Option<Options>,
    /// Virtual time at the end.
    pub elapsed: Micros,
}

/// Runs one seed to its end or to the first violation.
pub fn simulate(plan: &Plan) -> Outcome {
    let setup = Setup {
        seed: plan.seed,
        duration: plan.duration,
        keep_text: plan.keep_text,
        mutant: plan.mutant,
        attributes: plan.attributes,
    };
    match catch_unwind(AssertUnwindSafe(|| World::new(&setup).run())) {
        Ok(end) => Outcome {
            seed: plan.seed,
            violation: end.violation,
            counters: end.counters,
            trace_hash: end.hash,
            trace: end.text,
            options: Some(end.options),
            elapsed: end.elapsed,
        },
        Err(panic) => Outcome {
            seed: plan.seed,
            violation: Some(Violation {
                rule: "nothing panics",
                detail: message(panic.as_ref()),
            }),
            counters: Counters::default(),
            trace_hash: 0,
            trace: None,
            options: None,
            elapsed: 0,
        },
    }
}

fn message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("panic without a message")
        .to_owned()
}
