//! Rebalances replicas by moving them from nodes above their share to nodes below it. Every move is a necessary one, so
//! the number of moves is minimal wherever direct moves are possible.

use super::chain::Search;
use super::obstacle::Seeker;
use super::pass::Pass;
use super::problem::Hold;
use super::run::{Run, mix};

/// Replicas compared per move. More candidates spread groups better but take longer.
const CANDIDATES: usize = 16;

impl Run<'_> {
    /// Brings each node within one replica of its share, as far as limits and racks allow.
    pub(super) fn balance(&mut self) {
        self.aim(false);
        self.uneven |= self.is_uneven();
        if !self.uneven {
            return;
        }
        loop {
            for pass in Pass::ALL {
                while self.round(pass) {}
            }
            if !self.balance_by_chain(Pass::OverToRoom) && !self.balance_by_chain(Pass::SpareToUnder) {
                return;
            }
        }
    }

    /// Whether any node is further from its share than the tolerance allows.
    pub(super) fn is_uneven(&self) -> bool {
        let tolerance = self.board.problem.policy.tolerance;
        let mut nodes = 0..self.targets.len();
        nodes.any(|node| self.targets[node].is_off(self.board.load(node), tolerance))
    }

    fn gives(&self, pass: Pass, node: usize) -> bool {
        let balances = self.board.problem.nodes[node].balances();
        balances && pass.gives(&self.targets[node], self.board.load(node))
    }

    fn takes(&self, pass: Pass, node: usize) -> bool {
        let takes = self.board.problem.nodes[node].takes_replicas();
        takes && pass.takes(&self.targets[node], self.board.load(node))
    }

    /// Moves one replica off each source node, fullest first. Returns whether anything moved.
    fn round(&mut self, pass: Pass) -> bool {
        let nodes = 0..self.targets.len();
        let mut givers: Vec<usize> = nodes.clone().filter(|it| self.gives(pass, *it)).collect();
        let mut takers: Vec<usize> = nodes.filter(|it| self.takes(pass, *it)).collect();
        givers.sort_by_key(|node| std::cmp::Reverse(self.fills[*node]));
        let mut moved = false;
        for from in givers {
            takers.retain(|node| self.takes(pass, *node));
            takers.sort_by_key(|node| (self.fills[*node], *node));
            let choice = takers
                .iter()
                .find_map(|to| Some((self.choose(from, *to)?, *to as u32)));
            if let Some((slot, to)) = choice {
                let reason = self.compare(from as u32, to);
                self.relocate(slot, to, reason);
                moved = true;
            }
        }
        moved
    }

    /// Picks the replica to move between two nodes. Prefers a leader exactly when leaderships should move too, then a
    /// group that has many replicas on the source and few on the target.
    fn choose(&self, from: usize, to: usize) -> Option<usize> {
        let rack = self.board.problem.nodes[to].rack;
        let same_rack = rack == self.board.problem.nodes[from].rack;
        if !same_rack && self.board.is_closed(from, rack) {
            return None;
        }
        let leads = |node: usize| self.board.leads[node];
        let leader =
            leads(from) > self.leader_targets[from].low && leads(to) < self.leader_targets[to].high;
        let hosted = self.board.hosted(from);
        let start = mix(to as u64, hosted.len() as u64) as usize % hosted.len().max(1);
        let candidates = hosted[start..].iter().chain(&hosted[..start]);
        let fit = candidates.map(|slot| *slot as usize).filter(|slot| {
            let shard = self.board.owner(*slot);
            let seeker = Seeker {
                shard,
                from: Some(from as u32),
                any_rack: false,
            };
            self.board.hold(shard) == Hold::Free && self.board.bars(seeker, to as u32).is_none()
        });
        fit.take(CANDIDATES).max_by_key(|slot| {
            let shard = self.board.owner(*slot);
            let held = |node| self.board.spread.get(self.board.group(shard), node);
            let gain = i64::from(held(from).unwrap_or(0)) - i64::from(held(to).unwrap_or(0));
            ((self.board.leader(shard) == from as u32) == leader, gain)
        })
    }

    /// Rebalances through a chain of moves when no direct move is left.
    fn balance_by_chain(&mut self, pass: Pass) -> bool {
        let nodes = 0..self.targets.len();
        let starts: Vec<u32> = nodes
            .clone()
            .filter(|node| self.gives(pass, *node))
            .map(|node| node as u32)
            .collect();
        let goals: Vec<bool> = nodes.map(|node| self.takes(pass, node)).collect();
        if starts.is_empty() || !goals.contains(&true) {
            return false;
        }
        let search = Search {
            starts: &starts,
            goals: &goals,
            balance: true,
        };
        let Some((from, mut chain)) = self.chain(&search) else {
            return false;
        };
        let Some((slot, to)) = chain.pop() else {
            return false;
        };
        self.follow(chain);
        let reason = self.compare(from, to);
        self.relocate(slot, to, reason);
        true
    }
}
