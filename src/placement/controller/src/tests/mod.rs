//! Tests of the controller: examples on small clusters, and simulations of fleets.

/// Returns the violation of a simulation's check.
macro_rules! ensure {
    ($holds:expr, $($violation:tt)*) => {
        if let false = $holds {
            return Err(format!($($violation)*));
        }
    };
}

mod bursts;
mod closed_loop;
mod combined;
mod consumer_statuses;
mod consumers;
mod deletions;
mod elastic;
#[allow(dead_code, reason = "the tests of the scheduler use the rest")]
#[path = "../../../scheduler/src/tests/fixture.rs"]
mod fixture;
mod fleet;
#[allow(dead_code, reason = "the tests of the scheduler use the rest")]
#[path = "../../../scheduler/src/tests/invariants/mod.rs"]
mod invariants;
mod jobs;
mod load;
mod offsets;
mod outages;
mod pool;
mod pool_load;
mod predicted;
mod rules;
mod scaling;
mod slow_consumers;
