//! The per-rack limit on a shard's replicas: as low as the racks allow, so that a rack failure takes as few as
//! possible.

use super::problem::{BrokerInput, REPLICAS_MAX};

/// The per-rack limit for each replica count.
#[derive(Clone, Debug)]
pub(super) struct RackLimits {
    /// Number of usable nodes in each rack.
    sizes: Vec<u32>,
    /// Replica count -> limit per rack.
    most: Vec<u32>,
}

impl RackLimits {
    /// Counts the nodes for which `usable` holds.
    pub(super) fn new(nodes: &[BrokerInput], usable: impl Fn(&BrokerInput) -> bool) -> RackLimits {
        let racks = nodes.iter().map(|node| node.rack as usize + 1).max();
        let mut sizes = vec![0_u32; racks.unwrap_or(0)];
        for node in nodes {
            if usable(node) && node.replicas_max > 0 {
                sizes[node.rack as usize] += 1;
            }
        }
        let most = (0..=REPLICAS_MAX).map(|wanted| level(&sizes, wanted));
        RackLimits {
            most: most.collect(),
            sizes,
        }
    }

    /// The per-rack limit for a shard with `wanted` replicas.
    pub(super) fn most(&self, wanted: u32) -> u32 {
        self.most[wanted as usize]
    }

    /// Total number of usable nodes.
    pub(super) fn nodes(&self) -> u32 {
        self.sizes.iter().sum()
    }

    /// Number of racks, including those without usable nodes.
    pub(super) fn len(&self) -> usize {
        self.sizes.len()
    }

    /// Maximum replicas in a rack for `shards` shards of `wanted` replicas each.
    pub(super) fn capacity(&self, rack: usize, wanted: u32, shards: u64) -> u64 {
        shards * u64::from(self.most(wanted).min(self.sizes[rack]))
    }
}

/// The smallest per-rack limit at which `wanted` replicas fit. If there are too few nodes, returns the size of the
/// largest rack, so that the shortage is blamed on nodes and not on racks.
fn level(sizes: &[u32], wanted: u32) -> u32 {
    let largest = sizes.iter().copied().max().unwrap_or(0).max(1);
    let room = |level: u32| sizes.iter().map(|size| level.min(*size)).sum::<u32>();
    (1..largest)
        .find(|level| room(*level) >= wanted)
        .unwrap_or(largest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rack_limit_is_the_smallest_that_fits() {
        for (sizes, wanted, most) in [
            (&[3, 3, 3][..], 3, 1),
            (&[3, 3], 3, 2),
            (&[9], 3, 3),
            (&[1, 5, 5], 5, 2),
            // The first rack's only node holds one replica, so another rack must hold three.
            (&[1, 3, 3], 6, 3),
            (&[0, 2, 2, 2], 3, 1),
            (&[1, 1], 3, 1),
            (&[], 3, 1),
        ] {
            assert_eq!(level(sizes, wanted), most, "{sizes:?} {wanted}");
        }
    }
}
