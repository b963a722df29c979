//! Spreads the leaders within each group, so that a busy topic is not concentrated on a few nodes. Leaderships are
//! swapped in pairs, which keeps each node's total unchanged.

use std::collections::BTreeSet;

use super::assignment::NONE;
use super::count_table::CountTable;
use super::motive::Motive;
use super::problem::Hold;
use super::run::Planning;

/// A leadership transfer that would improve its group's spread.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Transfer {
    /// The two nodes, the smaller index first.
    nodes: (u32, u32),
    /// Whether the transfer goes from the second to the first.
    back: bool,
    shard: u32,
}

impl Transfer {
    fn new(shard: usize, from: u32, to: u32) -> Transfer {
        Transfer {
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

impl Planning<'_> {
    /// Swaps leaderships as long as that improves some group and worsens none.
    pub(super) fn spread_groups(&mut self) {
        let problem = self.assignment.problem;
        if !problem.tuning.spread_groups {
            return;
        }
        let mut counts = CountTable::new(problem.groups.len(), problem.nodes.len());
        let mut members = vec![Vec::new(); problem.groups.len()];
        for shard in 0..self.assignment.shards() {
            let (group, leader) = (self.assignment.group(shard), self.assignment.leader(shard));
            if leader != NONE {
                counts.add(group, leader as usize, true);
                members[group].push(shard);
            }
        }
        let mut transfers: Vec<Transfer> = Vec::new();
        let mut changed: BTreeSet<usize> = (0..members.len()).collect();
        while !changed.is_empty() {
            // A shard's candidate transfers depend only on its own group, so keep those of unchanged groups.
            transfers.retain(|transfer| {
                !changed.contains(&self.assignment.group(transfer.shard as usize))
            });
            for shard in changed.iter().flat_map(|group| &members[*group]) {
                self.collect_transfers(&counts, *shard, &mut transfers);
            }
            transfers.sort();
            changed = self.apply_transfers(&mut counts, &transfers);
        }
    }

    /// Whether moving a shard's leadership to `to` improves its group's spread. The weighted sum of squares strictly
    /// decreases, so no transfer is ever undone.
    fn improves_spread(&self, counts: &CountTable, shard: usize, to: u32) -> bool {
        let group = self.assignment.group(shard);
        let from = self.assignment.leader(shard);
        let count = |node: u32| counts.get(group, node as usize).map(u64::from);
        let (Some(more), Some(less)) = (count(from), count(to)) else {
            return false;
        };
        let weight = |node: u32| u64::from(self.assignment.node(node).weight);
        more > 0 && (2 * less + 1) * weight(from) < (2 * more - 1) * weight(to)
    }

    /// Applies all transfers that are possible now; returns the changed groups.
    fn apply_transfers(
        &mut self,
        counts: &mut CountTable,
        transfers: &[Transfer],
    ) -> BTreeSet<usize> {
        let before = self.moves.len();
        for pair in transfers.chunk_by(|one, other| one.nodes == other.nodes) {
            let (there, back) = pair.split_at(pair.partition_point(|transfer| !transfer.back));
            let (mut there, mut back) = (there.iter(), back.iter());
            loop {
                // Earlier swaps may have made a transfer obsolete.
                let one = there.find(|transfer| self.is_still_useful(counts, transfer));
                let other = back.find(|transfer| self.is_still_useful(counts, transfer));
                match (one, other) {
                    (Some(one), Some(other)) => {
                        self.apply_transfer(counts, one);
                        self.apply_transfer(counts, other);
                    }
                    (Some(transfer), None) | (None, Some(transfer))
                        if self.needs_no_swap(transfer) =>
                    {
                        self.apply_transfer(counts, transfer);
                    }
                    _ => break,
                }
            }
        }
        let exchanged = self.moves[before..].iter();
        exchanged
            .map(|step| self.assignment.group(step.shard as usize))
            .collect()
    }

    /// Collects the transfers of a shard's leadership that would improve its group's spread.
    fn collect_transfers(&self, counts: &CountTable, shard: usize, transfers: &mut Vec<Transfer>) {
        let from = self.assignment.leader(shard);
        if self.assignment.hold(shard) != Hold::Free || !self.assignment.node(from).may_lead() {
            return;
        }
        let others = self
            .assignment
            .leader_candidates(shard)
            .filter(|to| *to != from);
        let others = others.filter(|to| self.assignment.node(*to).may_lead());
        let gaining = others.filter(|to| self.improves_spread(counts, shard, *to));
        transfers.extend(gaining.map(|to| Transfer::new(shard, from, to)));
    }

    fn is_still_useful(&self, counts: &CountTable, transfer: &Transfer) -> bool {
        let from = if transfer.back {
            transfer.nodes.1
        } else {
            transfer.nodes.0
        };
        let shard = transfer.shard as usize;
        self.assignment.leader(shard) == from && self.improves_spread(counts, shard, transfer.to())
    }

    /// Whether both nodes stay within their leader share without a transfer in the other direction.
    fn needs_no_swap(&self, transfer: &Transfer) -> bool {
        let to = transfer.to() as usize;
        let from = self.assignment.leader(transfer.shard as usize) as usize;
        self.assignment.leads[from] > self.leader_targets[from].low
            && self.assignment.leads[to] < self.leader_targets[to].high
    }

    fn apply_transfer(&mut self, counts: &mut CountTable, transfer: &Transfer) {
        let shard = transfer.shard as usize;
        let group = self.assignment.group(shard);
        let (from, to) = (self.assignment.leader(shard), transfer.to());
        self.lead(shard, to, Motive::GroupLeaders);
        counts.add(group, from as usize, false);
        counts.add(group, to as usize, true);
    }
}
