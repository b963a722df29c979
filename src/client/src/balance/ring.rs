//! Consistent hashing with bounded loads. Each instance has many points on a ring; a source goes to the next point
//! whose instance has spare capacity. Pure.

use super::{Load, mixed};

/// Ring points per unit of weight. More points give more even shares and a larger ring.
const POINTS_PER_WEIGHT: u32 = 2;

#[derive(Debug)]
pub(super) struct Ring {
    /// Ring position and instance index, sorted by position.
    points: Vec<(u64, u32)>,
    weights: u64,
}

impl Ring {
    /// Builds the ring from each instance's hash and weight. An instance's points do not depend on the others, so
    /// adding or removing one moves no other points.
    pub(super) fn new(instances: impl Iterator<Item = (u64, u32)>) -> Ring {
        let mut points = Vec::new();
        let mut weights = 0;
        for (instance, (hash, weight)) in (0..).zip(instances) {
            weights += u64::from(weight);
            let copies =
                (0..u64::from(weight * POINTS_PER_WEIGHT)).map(|copy| mixed(hash ^ mixed(copy)));
            points.extend(copies.map(|point| (point, instance)));
        }
        points.sort_unstable();
        Ring { points, weights }
    }

    /// The instance for `source`, given `all` outstanding requests in total.
    pub(super) fn pick(
        &self,
        source: u64,
        all: u64,
        excess_percent: u32,
        load: impl Fn(usize) -> Load,
    ) -> Option<usize> {
        let start = self.points.partition_point(|(point, _)| *point < source);
        let mut clockwise = self.points[start..].iter().chain(&self.points[..start]);
        // Total capacity exceeds the outstanding requests, so some instance has room. Concurrent updates to the counts
        // can hide it; then fall back to the first instance.
        let found = clockwise.find_map(|(_, instance)| {
            let instance = usize::try_from(*instance).ok()?;
            self.has_room(load(instance), all, excess_percent)
                .then_some(instance)
        });
        let first = || usize::try_from(self.points.get(start).or(self.points.first())?.1).ok();
        found.or_else(first)
    }

    fn has_room(&self, load: Load, all: u64, excess_percent: u32) -> bool {
        let (weight, all) = (u128::from(load.weight), u128::from(all) + 1);
        let share = all * weight * (100 + u128::from(excess_percent));
        u128::from(load.outstanding) < share.div_ceil(100 * u128::from(self.weights.max(1)))
    }
}
