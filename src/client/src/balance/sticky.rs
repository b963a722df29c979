//! Sticky source-to-instance assignment that survives new instances. Pure.

use std::collections::{HashMap, VecDeque};

/// Maximum remembered sources, about 60 bytes each. An evicted source is hashed again, and lands on the same instance
/// unless instances were added.
const SOURCES_MAX: usize = 100_000;

/// Maps source hashes to instance hashes.
#[derive(Debug, Default)]
pub(super) struct Sticky {
    instances: HashMap<u64, u64>,
    /// Sources in insertion order.
    sources: VecDeque<u64>,
}

impl Sticky {
    /// The index of the instance for `source`. `instances` yields hash and weight.
    pub(super) fn pick(
        &mut self,
        source: u64,
        mut instances: impl Iterator<Item = (u64, u32)> + Clone,
    ) -> Option<usize> {
        if let Some(known) = self.instances.get(&source) {
            let index = instances
                .clone()
                .position(|(instance, _)| instance == *known);
            if index.is_some() {
                return index;
            }
        }
        let index = highest(source, instances.clone())?;
        let (instance, _) = instances.nth(index)?;
        if self.instances.insert(source, instance).is_none() {
            self.sources.push_back(source);
        }
        if self.sources.len() > SOURCES_MAX
            && let Some(oldest) = self.sources.pop_front()
        {
            self.instances.remove(&oldest);
        }
        Some(index)
    }
}

/// Rendezvous (highest random weight) hashing. Removing an instance moves only its own sources.
fn highest(source: u64, instances: impl Iterator<Item = (u64, u32)>) -> Option<usize> {
    let drawn = instances.map(|(instance, weight)| {
        // The fraction is in (0, 1), so its logarithm is negative and the score grows with the weight.
        let number = super::mixed(source ^ instance) >> 11;
        let fraction = (number as f64 + 0.5) / (1_u64 << 53) as f64;
        -f64::from(weight) / fraction.ln()
    });
    let best = drawn
        .enumerate()
        .max_by(|(_, one), (_, other)| one.total_cmp(other));
    best.map(|(index, _)| index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicts_oldest_source() {
        let mut sticky = Sticky::default();
        let instances = [(1, 100), (2, 100)];
        for source in 0..=SOURCES_MAX as u64 {
            assert!(sticky.pick(source, instances.into_iter()).is_some());
        }
        assert_eq!(sticky.sources.len(), SOURCES_MAX);
        assert_eq!(sticky.instances.len(), SOURCES_MAX);
        assert!(!sticky.instances.contains_key(&0));
        assert_eq!(sticky.pick(1, [].into_iter()), None);
    }
}
