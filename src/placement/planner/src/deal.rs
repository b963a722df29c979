//! Distributes the replicas of a new group like dealing cards: each node gets its quota, no shard gets a node twice,
//! and no rack gets more of a shard than necessary. Linear in the number of replicas, regardless of the number of
//! nodes.

use std::ops::Range;

use super::place::{BrokerForGroup, GroupToPlace};
use super::run::mix;

/// Returns `replicas` nodes per shard, concatenated. No quota may exceed the number of shards, and the quotas must add
/// up to the total number of replicas. A rack gets at most `most` replicas of a shard where the quotas allow it.
pub(super) fn deal(
    candidates: &[BrokerForGroup],
    quotas: &[u32],
    group: GroupToPlace,
    most: u32,
) -> Vec<u32> {
    let (shards, replicas) = (group.shards as usize, group.replicas as usize);
    let mut deal = Deal {
        candidates,
        shards,
        replicas,
        most: most as usize,
        placed: vec![0; shards * replicas],
    };
    let racks = deal.deal_round_robin(quotas);
    // Shuffle, first within each rack and then globally, so that all pairs of nodes share about equally many shards and
    // a failed node's load spreads over many others.
    for rack in racks {
        for card in rack.clone() {
            let hash = mix(group.seed, card as u64) as usize;
            deal.swap(card, card + hash % (rack.end - card));
        }
    }
    let cards = deal.placed.len();
    for card in 0..cards {
        let hash = mix(!group.seed, card as u64) as usize;
        deal.swap(card, hash % cards);
    }
    deal.placed
}

struct Deal<'s> {
    candidates: &'s [BrokerForGroup],
    shards: usize,
    replicas: usize,
    most: usize,
    /// The nodes of each shard.
    placed: Vec<u32>,
}

impl Deal<'_> {
    /// Deals round-robin over the shards, node by node and rack by rack, so a node or rack with at most one card per
    /// shard never gets a shard twice. Returns each rack's range of cards.
    fn deal_round_robin(&mut self, quotas: &[u32]) -> Vec<Range<usize>> {
        let rack = |node: &usize| self.candidates[*node].node.rack;
        let mut order: Vec<usize> = (0..quotas.len()).collect();
        order.sort_by_key(rack);
        let mut racks = Vec::new();
        let mut card = 0;
        for nodes in order.chunk_by(|one, other| rack(one) == rack(other)) {
            let first = card;
            for node in nodes {
                for _ in 0..quotas[*node] {
                    let place = self.place(card);
                    self.placed[place] = *node as u32;
                    card += 1;
                }
            }
            racks.push(first..card);
        }
        racks
    }

    /// The index of a card in `placed`.
    fn place(&self, card: usize) -> usize {
        card % self.shards * self.replicas + card / self.shards
    }

    /// Swaps the nodes of two cards, unless that makes either shard worse.
    fn swap(&mut self, one: usize, other: usize) {
        let (one, other) = (self.place(one), self.place(other));
        if self.can_replace(one, self.placed[other]) && self.can_replace(other, self.placed[one]) {
            self.placed.swap(one, other);
        }
    }

    /// Whether `node` may replace the node at this index.
    fn can_replace(&self, place: usize, node: u32) -> bool {
        let rack = |node: u32| self.candidates[node as usize].node.rack;
        let first = place - place % self.replicas;
        let others = (first..first + self.replicas).filter(|at| *at != place);
        let mut neighbours = 0;
        for other in others.map(|at| self.placed[at]) {
            if other == node {
                return false;
            }
            neighbours += usize::from(rack(other) == rack(node));
        }
        neighbours < self.most || rack(node) == rack(self.placed[place])
    }
}
