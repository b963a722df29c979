//! Rebalances replicas by moving them from nodes above their share to nodes below it. Every move is a necessary one, so
//! the number of moves is minimal wherever direct moves are possible.

use super::chain::Search;
use super::eligibility::TargetQuery;
use super::motive::Motive;
use super::problem::Hold;
use super::run::{Planning, mix};
use super::sweep::Sweep;

/// Replicas compared per move. More candidates spread groups better but take longer.
const CANDIDATES: usize = 16;

impl Planning<'_> {
    /// Brings each node within one replica of its share, as far as limits and racks allow.
    pub(super) fn balance(&mut self) {
        self.compute_targets(false);
        self.unbalanced |= self.is_unbalanced();
        if !self.unbalanced {
            return;
        }
        loop {
            for pass in Sweep::ALL {
                while self.round(pass) {}
            }
            if !self.balance_by_chain(Sweep::OverToRoom)
                && !self.balance_by_chain(Sweep::SpareToUnder)
            {
                return;
            }
        }
    }

    /// Whether any node is further from its share than the tolerance allows.
    pub(super) fn is_unbalanced(&self) -> bool {
        let tolerance = self.assignment.problem.tuning.tolerance;
        let mut nodes = 0..self.targets.len();
        nodes.any(|node| self.targets[node].is_off(self.assignment.load(node), tolerance))
    }

    fn is_source(&self, pass: Sweep, node: usize) -> bool {
        let balances = self.assignment.problem.nodes[node].balances();
        balances && pass.is_source(&self.targets[node], self.assignment.load(node))
    }

    fn is_receiver(&self, pass: Sweep, node: usize) -> bool {
        let is_receiver = self.assignment.problem.nodes[node].takes_replicas();
        is_receiver && pass.is_receiver(&self.targets[node], self.assignment.load(node))
    }

    /// Moves one replica off each source node, fullest first. Returns whether anything moved.
    fn round(&mut self, pass: Sweep) -> bool {
        let nodes = 0..self.targets.len();
        let mut sources: Vec<usize> = nodes
            .clone()
            .filter(|it| self.is_source(pass, *it))
            .collect();
        let mut receivers: Vec<usize> = nodes.filter(|it| self.is_receiver(pass, *it)).collect();
        sources.sort_by_key(|node| std::cmp::Reverse(self.fills[*node]));
        let mut moved = false;
        for from in sources {
            receivers.retain(|node| self.is_receiver(pass, *node));
            receivers.sort_by_key(|node| (self.fills[*node], *node));
            let choice = receivers
                .iter()
                .find_map(|to| Some((self.choose(from, *to)?, *to as u32)));
            if let Some((slot, to)) = choice {
                self.relocate(slot, to, Motive::Replicas);
                moved = true;
            }
        }
        moved
    }

    /// Picks the replica to move between two nodes. Prefers a leader exactly when leaderships should move too, then a
    /// group that has many replicas on the source and few on the target.
    fn choose(&self, from: usize, to: usize) -> Option<usize> {
        let rack = self.assignment.problem.nodes[to].rack;
        let same_rack = rack == self.assignment.problem.nodes[from].rack;
        if !same_rack && self.assignment.is_closed(from, rack) {
            return None;
        }
        let leads = |node: usize| self.assignment.leads[node];
        let leader =
            leads(from) > self.leader_targets[from].low && leads(to) < self.leader_targets[to].high;
        let hosted = self.assignment.hosted(from);
        let start = mix(to as u64, hosted.len() as u64) as usize % hosted.len().max(1);
        let candidates = hosted[start..].iter().chain(&hosted[..start]);
        let fit = candidates.map(|slot| *slot as usize).filter(|slot| {
            let shard = self.assignment.owner(*slot);
            let query = TargetQuery {
                shard,
                from: Some(from as u32),
                any_rack: false,
            };
            self.assignment.hold(shard) == Hold::Free
                && self
                    .assignment
                    .hard_reject_reason(query, to as u32)
                    .is_none()
        });
        fit.take(CANDIDATES).max_by_key(|slot| {
            let shard = self.assignment.owner(*slot);
            let held = |node| {
                self.assignment
                    .spread
                    .get(self.assignment.group(shard), node)
            };
            let gain = i64::from(held(from).unwrap_or(0)) - i64::from(held(to).unwrap_or(0));
            (
                (self.assignment.leader(shard) == from as u32) == leader,
                gain,
            )
        })
    }

    /// Rebalances through a chain of moves when no direct move is left.
    fn balance_by_chain(&mut self, pass: Sweep) -> bool {
        let nodes = 0..self.targets.len();
        let starts: Vec<u32> = nodes
            .clone()
            .filter(|node| self.is_source(pass, *node))
            .map(|node| node as u32)
            .collect();
        let goals: Vec<bool> = nodes.map(|node| self.is_receiver(pass, node)).collect();
        if starts.is_empty() || !goals.contains(&true) {
            return false;
        }
        let search = Search {
            starts: &starts,
            goals: &goals,
            balance: true,
        };
        let Some((_, mut chain)) = self.chain(&search) else {
            return false;
        };
        let Some((slot, to)) = chain.pop() else {
            return false;
        };
        self.apply_chain(chain);
        self.relocate(slot, to, Motive::Replicas);
        true
    }
}
