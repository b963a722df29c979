//! Random numbers and shapes of load.

use scheduler::entity::{Resources, ShardLoad};

/// SplitMix64.
#[derive(Default)]
pub struct Random(pub u64);

impl Random {
    /// A number in `0..end`.
    pub fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let word = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let word = (word ^ (word >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (word ^ (word >> 31)) % end
    }

    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last as u64 + 1) as usize);
        }
    }
}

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
