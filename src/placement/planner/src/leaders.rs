//! Rebalances leaders. A leadership transfer copies no data but disturbs clients, so transfers are minimized too.

use super::assignment::NONE;
use super::motive::Motive;
use super::problem::Hold;
use super::run::Planning;
use super::sweep::Sweep;

impl Planning<'_> {
    /// Brings each node within one leader of its share, as far as its replicas allow.
    pub(super) fn balance_leaders(&mut self) {
        self.compute_leader_targets(false);
        let tolerance = self.assignment.problem.tuning.tolerance;
        let mut targets = self.leader_targets.iter().zip(&self.assignment.leads);
        if !targets.any(|(target, leads)| target.is_off(*leads, tolerance)) {
            return;
        }
        for pass in Sweep::ALL {
            self.transfer_directly(pass);
        }
        for pass in [Sweep::OverToRoom, Sweep::SpareToUnder] {
            while self.transfer_by_chain(pass) {}
        }
    }

    fn has_surplus(&self, pass: Sweep, node: u32) -> bool {
        let at = node as usize;
        self.assignment.node(node).may_lead()
            && pass.is_source(&self.leader_targets[at], self.assignment.leads[at])
    }

    fn wants_more(&self, pass: Sweep, node: u32) -> bool {
        let at = node as usize;
        self.assignment.node(node).may_lead()
            && pass.is_receiver(&self.leader_targets[at], self.assignment.leads[at])
    }

    /// Transfers leaderships directly from nodes above their share to nodes below it.
    fn transfer_directly(&mut self, pass: Sweep) {
        for to in 0..self.assignment.problem.nodes.len() as u32 {
            let mut at = 0;
            while self.wants_more(pass, to)
                && let Some(slot) = self.assignment.hosted(to as usize).get(at).copied()
            {
                at += 1;
                let shard = self.assignment.owner(slot as usize);
                let from = self.assignment.leader(shard);
                if from != NONE && self.has_surplus(pass, from) && self.can_lead(shard, to) {
                    self.lead(shard, to, Motive::Leaders);
                }
            }
        }
    }

    /// Whether a shard's leadership may move to a node for rebalancing.
    pub(super) fn can_lead(&self, shard: usize, to: u32) -> bool {
        self.assignment.hold(shard) == Hold::Free
            && self.assignment.node(to).may_lead()
            && self.assignment.leader(shard) != to
            && self
                .assignment
                .leader_candidates(shard)
                .any(|node| node == to)
    }

    /// Moves one leadership along a chain of nodes, from one with too many to one with too few. Returns whether there
    /// was such a chain.
    fn transfer_by_chain(&mut self, pass: Sweep) -> bool {
        let nodes = self.assignment.problem.nodes.len() as u32;
        let starts: Vec<u32> = (0..nodes)
            .filter(|node| self.has_surplus(pass, *node))
            .collect();
        let wanted = (0..nodes).any(|node| self.wants_more(pass, node));
        if starts.is_empty() || !wanted {
            return false;
        }
        let way = self.shortest_path(pass, starts);
        if let Some((through, end)) = &way {
            self.apply_path(through, *end);
        }
        way.is_some()
    }

    /// Finds the shortest path from a start to a node that needs more leaderships. Returns the shard through which each
    /// node was reached, and the last node.
    fn shortest_path(&self, pass: Sweep, starts: Vec<u32>) -> Option<(Vec<Option<usize>>, u32)> {
        let nodes = self.assignment.problem.nodes.len();
        let mut seen = vec![false; nodes];
        for node in &starts {
            seen[*node as usize] = true;
        }
        let mut through = vec![None; nodes];
        let mut queue = starts;
        let mut head = 0;
        while let Some(from) = queue.get(head).copied() {
            head += 1;
            for slot in self.assignment.hosted(from as usize) {
                let shard = self.assignment.owner(*slot as usize);
                if self.assignment.leader(shard) != from {
                    continue;
                }
                for to in self.assignment.leader_candidates(shard) {
                    if seen[to as usize] || !self.can_lead(shard, to) {
                        continue;
                    }
                    seen[to as usize] = true;
                    through[to as usize] = Some(shard);
                    if self.wants_more(pass, to) {
                        return Some((through, to));
                    }
                    queue.push(to);
                }
            }
        }
        None
    }

    /// Applies a path from its end, so that no node temporarily leads more than it finally does.
    fn apply_path(&mut self, through: &[Option<usize>], end: u32) {
        let mut to = end;
        while let Some(shard) = through[to as usize] {
            let from = self.assignment.leader(shard);
            self.lead(shard, to, Motive::Leaders);
            to = from;
        }
    }
}
