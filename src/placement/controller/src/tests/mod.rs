//! Tests of the scheduler and the controller, which share their fixtures: examples on small clusters, and random
//! histories checked against the invariants.

/// Returns the violation of a simulation's check.
macro_rules! ensure {
    ($holds:expr, $($violation:tt)*) => {
        if let false = $holds {
            return Err(format!($($violation)*));
        }
    };
}

mod addresses;
mod assignments;
mod balanced;
mod bursts;
mod changed;
mod closed_loop;
mod combined;
mod consumer_statuses;
mod consumers;
mod deletions;
mod disruption;
mod elastic;
mod explained;
mod failover;
mod fixture;
mod fleet;
mod hidden;
mod histories;
mod identities;
mod intents;
mod invariants;
mod jobs;
mod load;
mod model;
mod moves;
mod outages;
mod planned;
mod pool;
mod pool_load;
mod predicted;
mod refusals;
mod restored;
mod rules;
mod scale;
mod scaling;
mod slow_consumers;
