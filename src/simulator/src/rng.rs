//! The simulation's random number generator (SplitMix64), which yields the same sequence on every machine. The only
//! source of randomness in this crate.

/// A stream of random numbers.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// Creates the stream for a seed. Streams of adjacent seeds are uncorrelated.
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng(seed ^ 0x5bd1_e995_9d1b_54a5);
        rng.next_u64();
        rng
    }

    /// Derives an independent stream, so that one component's draws do not shift another's.
    pub fn fork(&mut self) -> Rng {
        Rng::new(self.next_u64())
    }

    /// The next random number.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let word = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ (word >> 31)
    }

    /// A number in `0..bound`; 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 {
            0
        } else {
            self.next_u64() % bound
        }
    }

    /// A number in `low..=high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low) + 1)
    }

    /// True with probability `per_mille` / 1000.
    pub fn chance(&mut self, per_mille: u64) -> bool {
        self.below(1000) < per_mille
    }

    /// A delay with this mean and a roughly exponential distribution.
    pub fn exponential(&mut self, mean: u64) -> u64 {
        // The sum of a geometric number of uniform draws. No floating point, so it is identical everywhere.
        let mut value = self.below(mean.max(1));
        while self.chance(500) {
            value += self.below(mean.max(1));
        }
        value
    }

    /// A random element of a non-empty slice.
    pub fn pick<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        let at = usize::try_from(self.below(choices.len() as u64)).unwrap_or(0);
        &choices[at]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_is_reproducible_and_adjacent_seeds_differ() {
        let draw = |seed| {
            let mut rng = Rng::new(seed);
            (0..8).map(|_| rng.next_u64()).collect::<Vec<_>>()
        };
        assert_eq!(draw(7), draw(7));
        assert!(draw(7).iter().all(|next_u64| !draw(8).contains(next_u64)));
    }

    #[test]
    fn numbers_stay_within_their_bounds() {
        let mut rng = Rng::new(1);
        for _ in 0..1000 {
            assert!((3..=5).contains(&rng.between(3, 5)));
            assert!(rng.below(7) < 7);
        }
        assert_eq!(rng.below(0), 0);
        let mean = (0..10_000).map(|_| rng.exponential(100)).sum::<u64>() / 10_000;
        assert!((80..=120).contains(&mean), "mean {mean}");
    }
}
