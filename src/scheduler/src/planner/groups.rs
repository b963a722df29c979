//! Spreads the leaders within each group, so that a busy topic is not concentrated on a few nodes. Leaderships are
//! swapped in pairs, which keeps each node's total unchanged.

use std::collections::BTreeSet;

use super::board::NONE;
use super::problem::Hold;
use super::reason::Reason;
use super::run::Run;
use super::tally::Tally;

/// A leadership transfer that would improve its group's spread.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Wish {
    /// The two nodes, the smaller index first.
    nodes: (u32, u32),
    /// Whether the transfer goes from the second to the first.
    back: bool,
    shard: u32,
}

impl Wish {
    fn new(shard: usize, from: u32, to: u32) -> Wish {
        Wish {
            nodes: (from.min(to), from.max(to)),
            back: from > to,
            shard: shard as u32,
        }
    }

    fn to(&self) -> u32 {
        if self.back {
            self.nodes.0
        } else {
            self.nodes.1
        }
    }
}

impl Run<'_> {
    /// Swaps leaderships as long as that improves some group and worsens none.
    pub(super) fn spread_groups(&mut self) {
        let problem = self.board.problem;
        if !problem.policy.spread_groups {
            return;
        }
        let mut counts = Tally::new(problem.groups.len(), problem.nodes.len());
        let mut members = vec![Vec::new(); problem.groups.len()];
        for shard in 0..self.board.shards() {
            let (group, leader) = (self.board.group(shard), self.board.leader(shard));
            if leader != NONE {
                counts.add(group, leader as usize, true);
                members[group].push(shard);
            }
        }
        let mut wishes: Vec<Wish> = Vec::new();
        let mut changed: BTreeSet<usize> = (0..members.len()).collect();
        while !changed.is_empty() {
            // A shard's candidate transfers depend only on its own group, so keep those of unchanged groups.
            wishes.retain(|wish| !changed.contains(&self.board.group(wish.shard as usize)));
            for shard in changed.iter().flat_map(|group| &members[*group]) {
                self.collect_transfers(&counts, *shard, &mut wishes);
            }
            wishes.sort();
            changed = self.apply_transfers(&mut counts, &wishes);
        }
    }

    /// Whether moving a shard's leadership to `to` improves its group's spread. The weighted sum of squares strictly
    /// decreases, so no transfer is ever undone.
    fn improves_spread(&self, counts: &Tally, shard: usize, to: u32) -> bool {
        let group = self.board.group(shard);
        let from = self.board.leader(shard);
        let count = |node: u32| counts.get(group, node as usize).map(u64::from);
        let (Some(more), Some(less)) = (count(from), count(to)) else {
            return false;
        };
        let weight = |node: u32| u64::from(self.board.node(node).weight);
        more > 0 && (2 * less + 1) * weight(from) < (2 * more - 1) * weight(to)
    }

    /// Applies all transfers that are possible now; returns the changed groups.
    fn apply_transfers(&mut self, counts: &mut Tally, wishes: &[Wish]) -> BTreeSet<usize> {
        let before = self.moves.len();
        for pair in wishes.chunk_by(|one, other| one.nodes == other.nodes) {
            let (there, back) = pair.split_at(pair.partition_point(|wish| !wish.back));
            let (mut there, mut back) = (there.iter(), back.iter());
            loop {
                // Earlier swaps may have made a transfer obsolete.
                let one = there.find(|wish| self.is_still_useful(counts, wish));
                let other = back.find(|wish| self.is_still_useful(counts, wish));
                match (one, other) {
                    (Some(one), Some(other)) => {
                        self.apply_transfer(counts, one);
                        self.apply_transfer(counts, other);
                    }
                    (Some(wish), None) | (None, Some(wish)) if self.needs_no_swap(wish) => {
                        self.apply_transfer(counts, wish);
                    }
                    _ => break,
                }
            }
        }
        let exchanged = self.moves[before..].iter();
        exchanged
            .map(|step| self.board.group(step.shard as usize))
            .collect()
    }

    /// Collects the transfers of a shard's leadership that would improve its group's spread.
    fn collect_transfers(&self, counts: &Tally, shard: usize, wishes: &mut Vec<Wish>) {
        let from = self.board.leader(shard);
        if self.board.hold(shard) != Hold::Free || !self.board.node(from).may_lead() {
            return;
        }
        let others = self.board.successors(shard).filter(|to| *to != from);
        let others = others.filter(|to| self.board.node(*to).may_lead());
        let gaining = others.filter(|to| self.improves_spread(counts, shard, *to));
        wishes.extend(gaining.map(|to| Wish::new(shard, from, to)));
    }

    fn is_still_useful(&self, counts: &Tally, wish: &Wish) -> bool {
        let from = if wish.back {
            wish.nodes.1
        } else {
            wish.nodes.0
        };
        let shard = wish.shard as usize;
        self.board.leader(shard) == from && self.improves_spread(counts, shard, wish.to())
    }

    /// Whether both nodes stay within their leader share without a transfer in the other direction.
    fn needs_no_swap(&self, wish: &Wish) -> bool {
        let to = wish.to() as usize;
        let from = self.board.leader(wish.shard as usize) as usize;
        self.board.leads[from] > self.leader_targets[from].low
            && self.board.leads[to] < self.leader_targets[to].high
    }

    fn apply_transfer(&mut self, counts: &mut Tally, wish: &Wish) {
        let shard = wish.shard as usize;
        let group = self.board.group(shard);
        let (from, to) = (self.board.leader(shard), wish.to());
        let count = |node: u32| counts.get(group, node as usize).unwrap_or(0);
        let reason = Reason::GroupLeaders {
            from: count(from),
            to: count(to),
        };
        self.lead(shard, to, reason);
        counts.add(group, from as usize, false);
        counts.add(group, to as usize, true);
    }
}
