//! The rebalancing passes, which select source and target nodes. Shared by replica and leader balancing.

use super::targets::Target;

/// A way to pair source and target nodes. Every move reduces the total distance from the shares and takes no node
/// further from its own, so rebalancing terminates and never oscillates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sweep {
    /// From above the share to below it, which improves both nodes.
    OverToUnder,
    /// From above the share to a node that stays within its share.
    OverToRoom,
    /// From a node that stays within its share to one below it.
    SpareToUnder,
}

impl Sweep {
    /// In the order that needs the fewest moves.
    pub(super) const ALL: [Sweep; 3] = [Sweep::OverToUnder, Sweep::OverToRoom, Sweep::SpareToUnder];

    /// Whether a node with this load is a source.
    pub(super) fn is_source(self, target: &Target, load: u32) -> bool {
        match self {
            Sweep::OverToUnder | Sweep::OverToRoom => load > target.high,
            Sweep::SpareToUnder => load > target.low,
        }
    }

    /// Whether a node with this load is a target.
    pub(super) fn is_receiver(self, target: &Target, load: u32) -> bool {
        match self {
            Sweep::OverToUnder | Sweep::SpareToUnder => load < target.low,
            Sweep::OverToRoom => load < target.high,
        }
    }
}
