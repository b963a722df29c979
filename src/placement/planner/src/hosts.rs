//! Keeps the replicas of a shard on different machines, where a rack has to hold several of them.

use super::assignment::{Assignment, NONE};
use super::eligibility::TargetQuery;
use super::motive::Motive;
use super::problem::Hold;
use super::run::Planning;

impl Assignment<'_> {
    /// The number of a shard's staying replicas on the host of `node`, without the one on `except`.
    pub(super) fn on_host(&self, shard: usize, node: u32, except: Option<u32>) -> usize {
        let Some(host) = self.node(node).host else {
            return 0;
        };
        let others = self.holders(shard).filter(|holder| Some(*holder) != except);
        others
            .map(|holder| self.node(holder))
            .filter(|holder| holder.host == Some(host) && !holder.leaves)
            .count()
    }
}

impl Planning<'_> {
    /// Moves replicas that share a host to hosts with fewer replicas of their shard.
    pub(super) fn spread_hosts(&mut self) {
        let nodes = &self.assignment.problem.nodes;
        if nodes.iter().all(|node| node.host.is_none()) {
            return;
        }
        for shard in 0..self.assignment.shards() {
            if self.assignment.hold(shard) == Hold::Busy || self.assignment.needs_repair(shard) {
                continue;
            }
            let mut slots = Vec::from_iter(self.assignment.slots(shard));
            // A follower moves without disturbing clients.
            slots.sort_by_key(|slot| self.assignment.at(*slot) == self.assignment.leader(shard));
            for slot in slots {
                if let Some(to) = self.emptier_host(shard, self.assignment.at(slot)) {
                    self.relocate(slot, to, Motive::Crowded);
                }
            }
        }
    }

    /// The best node for the replica on `from`, if that shares its host and the node's has fewer replicas.
    fn emptier_host(&self, shard: usize, from: u32) -> Option<u32> {
        let beside = |node| self.assignment.on_host(shard, node, Some(from));
        if from == NONE || !self.assignment.node(from).live || beside(from) == 0 {
            return None;
        }
        let query = TargetQuery {
            shard,
            from: Some(from),
            any_rack: false,
        };
        self.best(query).filter(|to| beside(*to) < beside(from))
    }
}
