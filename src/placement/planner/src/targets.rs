//! Computes each node's share by water-filling: nodes fill in proportion to their weights up to their node and rack
//! caps, and the overflow goes to the others. Integer arithmetic only, so every machine gets the same shares.

use super::problem::{BrokerInput, UNLIMITED};

/// A node's share. Exact shares are fractional; rounding either way counts as balanced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Target {
    /// The share rounded down.
    pub low: u32,
    /// The share rounded up.
    pub high: u32,
    /// The share in millionths, rounded down.
    pub millionths: u64,
}

impl Target {
    /// A share of exactly `amount`.
    pub(super) fn whole(amount: u32) -> Target {
        Target::fraction(u128::from(amount), 1)
    }

    fn fraction(amount: u128, parts: u128) -> Target {
        let low = amount / parts;
        let high = amount.div_ceil(parts);
        Target {
            low: clamp(low),
            high: clamp(high),
            millionths: u64::try_from(amount * 1_000_000 / parts).unwrap_or(u64::MAX),
        }
    }

    /// A load in millionths of the share. A node without a share counts as full.
    pub(super) fn fill(&self, load: u32) -> u64 {
        let load = u128::from(load) * 1_000_000_000_000;
        match self.millionths {
            0 => u64::MAX,
            share => u64::try_from(load / u128::from(share)).unwrap_or(u64::MAX),
        }
    }

    /// How far a load is above the share, and how far below.
    pub(super) fn distance(&self, load: u32) -> (u32, u32) {
        (
            load.saturating_sub(self.high),
            self.low.saturating_sub(load),
        )
    }

    /// Whether a load deviates from the share by more than `tolerance` thousandths, and by more than rounding.
    pub(super) fn is_off(&self, load: u32, tolerance: u32) -> bool {
        let distance = u128::from(load) * 1_000_000;
        let distance = distance.abs_diff(u128::from(self.millionths)) * 1000;
        (load > self.high || load < self.low)
            && distance > u128::from(self.millionths) * u128::from(tolerance)
    }
}

fn clamp(value: u128) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}

/// A node's weight and cap for water-filling.
#[derive(Clone, Copy, Debug)]
pub(super) struct BrokerCapacity {
    /// Index of the node.
    pub(super) node: usize,
    pub(super) weight: u32,
    /// The node's cap.
    pub(super) max: u32,
}

/// Distributes `total` over the nodes by weight; returns what did not fit.
pub(super) fn water_fill(total: u64, caps: &[BrokerCapacity], targets: &mut [Target]) -> u64 {
    let mut left = u128::from(total);
    let mut open: Vec<&BrokerCapacity> = caps.iter().collect();
    // Each node that reaches its cap raises the others' shares, which may cap more; at most one pass per node.
    loop {
        let weight: u128 = open.iter().map(|cap| u128::from(cap.weight)).sum();
        let before = open.len();
        let level = left;
        open.retain(|cap| {
            let full = u128::from(cap.max) * weight <= level * u128::from(cap.weight);
            if full {
                targets[cap.node] = Target::whole(cap.max);
                left -= u128::from(cap.max);
            }
            !full
        });
        if open.len() == before {
            for cap in &open {
                targets[cap.node] = Target::fraction(left * u128::from(cap.weight), weight);
            }
            break;
        }
    }
    if open.is_empty() {
        u64::try_from(left).unwrap_or(u64::MAX)
    } else {
        0
    }
}

/// Like [`water_fill`], with an additional capacity per rack. Returns what did not fit.
pub(super) fn water_fill_racks(
    total: u64,
    caps: &[BrokerCapacity],
    racks: (&[BrokerInput], &[u64]),
    targets: &mut [Target],
) -> u64 {
    let (nodes, capacity) = racks;
    let mut by_rack: Vec<Vec<BrokerCapacity>> = vec![Vec::new(); capacity.len()];
    for cap in caps {
        by_rack[nodes[cap.node].rack as usize].push(*cap);
    }
    let mut left = total;
    let mut open: Vec<usize> = (0..capacity.len()).collect();
    // The same iteration as in `water_fill`, over racks.
    loop {
        let together: Vec<BrokerCapacity> = open
            .iter()
            .flat_map(|rack| by_rack[*rack].clone())
            .collect();
        let over = water_fill(left, &together, targets);
        let before = open.len();
        let mut taken = 0;
        open.retain(|rack| {
            let shares = by_rack[*rack].iter();
            let sum: u128 = shares
                .map(|cap| u128::from(targets[cap.node].millionths))
                .sum();
            let overflows = sum > u128::from(capacity[*rack]) * 1_000_000;
            if overflows {
                water_fill(capacity[*rack], &by_rack[*rack], targets);
                taken += capacity[*rack];
            }
            !overflows
        });
        left -= taken;
        if open.len() == before {
            return over;
        }
        if open.is_empty() {
            return left;
        }
    }
}

/// The smaller of a cap and a 64-bit count.
pub(super) fn limit(max: u32, other: u64) -> u32 {
    max.min(u32::try_from(other).unwrap_or(UNLIMITED))
}
