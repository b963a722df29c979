//! Shapes of load.

use placement_model::entity::{Resources, ShardLoad};

/// The load of a log that is written at `rate` bytes per second, and read by two followers and one consumer.
pub fn log_load(rate: u64, size: u64) -> ShardLoad {
    let follower = Resources {
        disk: size,
        bytes_in: rate,
        requests: rate / 10_000,
        ..Resources::ZERO
    };
    let leader = Resources {
        bytes_out: 3 * rate,
        requests: rate / 1_000,
        ..follower
    };
    ShardLoad { leader, follower }
}

/// Shares of 1 in a Zipf distribution.
pub fn zipf(count: usize, exponent: f64) -> Vec<f64> {
    let weights: Vec<f64> = (1..=count)
        .map(|rank| (rank as f64).powf(-exponent))
        .collect();
    let total: f64 = weights.iter().sum();
    weights.iter().map(|weight| weight / total).collect()
}
