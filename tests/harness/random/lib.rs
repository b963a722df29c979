//! The random generator of all tests, simulations and benchmarks: SplitMix64, never for secrets.
//!
//! Pinned seeds and the simulator's mutants depend on every draw, so the sequences must not change. The generators of
//! `rand` and `fastrand` make no such promise for ranges.

/// A stream of random numbers.
#[derive(Clone, Debug, Default)]
pub struct Random(u64);

impl Random {
    /// Creates the stream that starts at `seed`.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Creates a stream that is unrelated to `Random::new(seed)`. The simulator's seeds name these.
    pub fn scrambled(seed: u64) -> Self {
        let mut rng = Random(seed ^ 0x5bd1_e995_9d1b_54a5);
        rng.bits();
        rng
    }

    /// Derives an independent stream, so that one component's draws do not shift another's.
    pub fn fork(&mut self) -> Random {
        Random::scrambled(self.bits())
    }

    /// The next 64 random bits.
    pub fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let word = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ (word >> 31)
    }

    /// A number in `0..bound`; 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 { 0 } else { self.bits() % bound }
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
        &choices[self.index(choices.len())]
    }

    /// An index into a slice of this length.
    pub fn index(&mut self, length: usize) -> usize {
        self.below(length as u64) as usize
    }

    /// True once in `draws` draws on average.
    pub fn one_in(&mut self, draws: u64) -> bool {
        self.below(draws) == 0
    }

    /// Puts the items in a random order.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.index(last + 1));
        }
    }

    /// `length` incompressible bytes.
    pub fn bytes(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(length.next_multiple_of(size_of::<u64>()));
        while bytes.len() < length {
            bytes.extend_from_slice(&self.bits().to_le_bytes());
        }
        bytes.truncate(length);
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequence_is_that_of_splitmix64() {
        let mut random = Random::new(0);
        assert_eq!(random.bits(), 0xe220_a839_7b1d_cdaf);
        assert_eq!(random.bits(), 0x6e78_9e6a_a1b9_65f4);
    }

    #[test]
    fn seed_is_reproducible_and_adjacent_seeds_differ() {
        let draw = |seed| {
            let mut rng = Random::scrambled(seed);
            (0..8).map(|_| rng.bits()).collect::<Vec<_>>()
        };
        assert_eq!(draw(7), draw(7));
        assert!(draw(7).iter().all(|bits| !draw(8).contains(bits)));
    }

    #[test]
    fn numbers_stay_within_their_bounds() {
        let mut rng = Random::scrambled(1);
        for _ in 0..1000 {
            assert!((3..=5).contains(&rng.between(3, 5)));
            assert!(rng.below(7) < 7);
        }
        assert_eq!(rng.below(0), 0);
        let mean = (0..10_000).map(|_| rng.exponential(100)).sum::<u64>() / 10_000;
        assert!((80..=120).contains(&mean), "mean {mean}");
    }
}
