//! Seeds and sizes from the environment, so that a run can be reproduced from its printed seed, or scaled up.

use std::time::{SystemTime, UNIX_EPOCH};

pub use test_random::Random;

/// A generator that is seeded from the clock and the process ID.
pub(crate) fn from_clock() -> Random {
    Random::new(clock() ^ u64::from(std::process::id()).rotate_left(32))
}

/// The seed named by environment variable `name`, else one from the clock; printed either way.
pub fn seed_from(name: &str) -> u64 {
    let seed = count_from(name, clock());
    println!("{name}={seed}");
    seed
}

fn clock() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(1, |since| since.as_nanos() as u64)
}

/// An integer from environment variable `name`, or `default`. Used to scale tests up.
pub fn count_from(name: &str, default: u64) -> u64 {
    std::env::var(name)
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(default)
}
