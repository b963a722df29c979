//! Which shard each record of a write load goes to, and when.

use std::time::Duration;

use clap::Args;

/// The fractional part of the golden ratio, scaled to 2^64. Its multiples cover the range evenly.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

/// The flags that shape a write load.
#[derive(Args, Clone, Copy)]
pub struct Shape {
    /// Number of concurrent clients.
    #[arg(long, default_value_t = 32)]
    pub clients: usize,
    /// Records per second [default: as many as possible].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Zipf exponent from 0 to 10: shard N gets records in proportion to 1 / (N + 1)^SKEW [default: round-robin].
    #[arg(long, value_parser = exponent)]
    skew: Option<f64>,
    /// Write numbered records to this many keys, whose order `check` verifies [default for an elastic group: 1000].
    #[arg(long, conflicts_with = "skew", value_parser = clap::value_parser!(u32).range(1..))]
    pub keys: Option<u32>,
}

fn exponent(text: &str) -> Result<f64, &'static str> {
    let exponent = text.parse().ok().filter(|it| (0.0..=10.0).contains(it));
    exponent.ok_or("expected a number from 0 to 10")
}

/// A write load on the shards of one group.
pub struct Workload {
    shards: usize,
    rate: Option<u32>,
    /// For each shard, its weight plus those of the shards before it. Empty for round-robin.
    cumulative: Vec<f64>,
}

impl Workload {
    /// A load on shards `0..shards`.
    pub fn new(shape: Shape, shards: usize) -> Workload {
        let weights = (1..=shards).filter_map(|rank| Some((rank as f64).powf(-shape.skew?)));
        let cumulative = weights.scan(0.0, |sum, weight| {
            *sum += weight;
            Some(*sum)
        });
        Workload {
            shards,
            rate: shape.rate,
            cumulative: cumulative.collect(),
        }
    }

    /// The index of the shard that a record goes to.
    pub fn shard(&self, record: u64) -> usize {
        let Some(total) = self.cumulative.last() else {
            return (record % self.shards as u64) as usize;
        };
        let point = record.wrapping_mul(GOLDEN_RATIO) as f64 / u64::MAX as f64 * total;
        self.cumulative.partition_point(|sum| *sum < point)
    }

    /// When a record is due, counted from the start; `None` without a rate.
    pub fn due(&self, record: u64) -> Option<Duration> {
        Some(Duration::from_secs_f64(
            record as f64 / f64::from(self.rate?),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skewed_records_follow_the_weights() {
        let shape = Shape {
            keys: None,
            clients: 1,
            rate: None,
            skew: Some(1.0),
        };
        let (workload, mut counts) = (Workload::new(shape, 3), [0_u32; 3]);
        (0..1_100).for_each(|record| counts[workload.shard(record)] += 1);
        for (count, expected) in counts.into_iter().zip([600, 300, 200]) {
            assert!(count.abs_diff(expected) <= 3, "{counts:?}");
        }
    }
}
