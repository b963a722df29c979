//! The rules for which node may take a replica, shared by planning and explaining.

use std::fmt;

use super::board::Board;

/// Why a node cannot take a replica of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// It already has a replica of the shard.
    Holds,
    /// It is down.
    Down,
    /// It is being drained.
    Leaves,
    /// It is cordoned.
    Cordoned,
    /// Its rack is at the per-rack limit for the shard.
    Rack {
        /// The rack.
        rack: u32,
        /// The limit.
        most: u32,
    },
    /// It is at its replica cap.
    Full {
        /// The cap.
        max: u32,
    },
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::Holds => write!(f, "holds the shard already"),
            Obstacle::Down => write!(f, "is down"),
            Obstacle::Leaves => write!(f, "is being emptied"),
            Obstacle::Cordoned => write!(f, "is cordoned"),
            Obstacle::Rack { most, .. } => {
                write!(f, "its rack holds {most} of the shard, the most for one")
            }
            Obstacle::Full { max } => write!(f, "holds {max} replicas, its limit"),
        }
    }
}

/// A replica that needs a target node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seeker {
    /// Its shard.
    pub(super) shard: usize,
    /// Its current node, if it may stay there. Moves within that node's rack are exempt from the rack limit.
    pub(super) from: Option<u32>,
    /// Whether to ignore the rack limit.
    pub(super) any_rack: bool,
}

impl Board<'_> {
    /// Why a node cannot take the replica, ignoring its cap, which other moves may free up.
    pub(super) fn bars(&self, seeker: Seeker, to: u32) -> Option<Obstacle> {
        let node = self.node(to);
        if !node.live {
            return Some(Obstacle::Down);
        }
        if node.leaves {
            return Some(Obstacle::Leaves);
        }
        if !node.accepts {
            return Some(Obstacle::Cordoned);
        }
        if self.holders(seeker.shard).any(|holder| holder == to) {
            return Some(Obstacle::Holds);
        }
        let stays = seeker.from.map(|from| self.node(from));
        let same_rack = stays.is_some_and(|from| from.rack == node.rack && !from.leaves);
        if seeker.any_rack || same_rack {
            return None;
        }
        let most = self.limits.most(self.wanted(seeker.shard));
        let rack = node.rack;
        (self.in_rack(seeker.shard, rack) >= most).then_some(Obstacle::Rack { rack, most })
    }

    /// Whether a node is at its cap.
    pub(super) fn is_full(&self, node: u32) -> bool {
        self.load(node as usize) >= self.node(node).replicas_max
    }

    /// Whether a node is above its (lowered) cap, so that moving one replica away makes no room.
    pub(super) fn is_over(&self, node: u32) -> bool {
        self.load(node as usize) > self.node(node).replicas_max
    }

    /// Why a node cannot take the replica now, including its cap.
    pub(super) fn obstacle(&self, seeker: Seeker, to: u32) -> Option<Obstacle> {
        self.bars(seeker, to).or_else(|| {
            let max = self.node(to).replicas_max;
            self.is_full(to).then_some(Obstacle::Full { max })
        })
    }
}
