//! Reads the masks that the caller has computed from the filters, and the counts that change while a plan is made.

use super::assignment::Assignment;

/// Why a node cannot take a replica of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RejectReason {
    /// The node already has a replica of the shard.
    Holds,
    Down,
    /// The node is being drained.
    Leaves,
    Cordoned,
    /// The node's rack is at the per-rack limit for the shard.
    Rack,
    /// The node's host has more replicas of the shard than the one where the replica may stay.
    Host,
    /// The node is at its replica cap.
    Full,
}

/// A replica that needs a target node.
#[derive(Clone, Copy, Debug)]
pub(super) struct TargetQuery {
    pub(super) shard: usize,
    /// The replica's current node, if it may stay there. Moves within that node's rack are exempt from the rack limit.
    pub(super) from: Option<u32>,
    /// Whether to ignore the rack limit.
    pub(super) any_rack: bool,
}

impl Assignment<'_> {
    /// Why a node cannot take the replica, ignoring its cap, which other moves may free up.
    pub(super) fn hard_reject_reason(&self, query: TargetQuery, to: u32) -> Option<RejectReason> {
        let node = self.node(to);
        if !node.live {
            return Some(RejectReason::Down);
        }
        if node.leaves {
            return Some(RejectReason::Leaves);
        }
        if !node.accepts {
            return Some(RejectReason::Cordoned);
        }
        if self.holders(query.shard).any(|holder| holder == to) {
            return Some(RejectReason::Holds);
        }
        let beside = |node| self.on_host(query.shard, node, query.from);
        if query.from.is_some_and(|from| beside(to) > beside(from)) {
            return Some(RejectReason::Host);
        }
        let stays = query.from.map(|from| self.node(from));
        let same_rack = stays.is_some_and(|from| from.rack == node.rack && !from.leaves);
        if query.any_rack || same_rack {
            return None;
        }
        let most = self.limits.most(self.wanted(query.shard));
        (self.in_rack(query.shard, node.rack) >= most).then_some(RejectReason::Rack)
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
    pub(super) fn reject_reason(&self, query: TargetQuery, to: u32) -> Option<RejectReason> {
        self.hard_reject_reason(query, to)
            .or_else(|| self.is_full(to).then_some(RejectReason::Full))
    }
}
