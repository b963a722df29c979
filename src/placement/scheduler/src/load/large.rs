//! Places the replicas that take a large part of a broker's share, largest first, as if there were no small ones.
//! Such a replica rarely fits anywhere as things are; the small ones make room for it afterwards.

use super::bound::Bound;
use super::model::{Model, Shift};
use placement_model::entity::*;
use std::cmp::Reverse;

/// One way to place a replica.
struct Placing {
    /// The broker that ends up with it.
    node: u32,
    /// The replica move that comes first, if any.
    copy: Option<Shift>,
}

struct Packer<'m, 'a> {
    model: &'m mut Model<'a>,
    bound: &'m Bound,
    divisor: u64,
    /// The load of the large replicas placed so far, for each broker.
    placed: Vec<Resources>,
}

/// A replica is large if it takes more than its broker's share divided by `divisor`.
pub(super) fn place_large(model: &mut Model<'_>, bound: &Bound, divisor: u64) {
    let mut large = Vec::new();
    for (shard, row) in (0..).zip(&model.shards) {
        let nodes = row.replicas.iter();
        let sizes = nodes.filter_map(|node| large_utilization(model, bound, divisor, shard, *node));
        large.extend(
            sizes
                .max()
                .map(|size| (model.is_movable(shard), Reverse(size), shard)),
        );
    }
    // Those that cannot move come first.
    large.sort_unstable();
    let placed = vec![Resources::default(); model.brokers.len()];
    let mut packer = Packer {
        model,
        bound,
        divisor,
        placed,
    };
    for (.., shard) in large {
        if let Some(leader) = packer.model.shards[shard as usize].leader {
            packer.place(shard, leader);
        }
        for node in packer.model.shards[shard as usize].replicas.clone() {
            if !packer.model.leads(shard, node) {
                packer.place(shard, node);
            }
        }
    }
}

/// The utilization that a replica causes on its broker, if it is large.
fn large_utilization(
    model: &Model<'_>,
    bound: &Bound,
    divisor: u64,
    shard: u32,
    node: u32,
) -> Option<u64> {
    let broker = model.broker(node);
    let utilization = broker.scale.utilization(model.load_on(shard, node)).peak();
    (broker.is_member && utilization > bound.levels[node as usize] / divisor).then_some(utilization)
}

impl Packer<'_, '_> {
    /// Leaves a large replica where it is if it fits beside the larger ones, and otherwise finds it a better broker.
    fn place(&mut self, shard: u32, node: u32) {
        if large_utilization(self.model, self.bound, self.divisor, shard, node).is_none() {
            return;
        }
        let load = self.model.load_on(shard, node);
        let overflow = self.overflow(node, load);
        let must_move = overflow > 0 && self.model.is_movable(shard);
        let options = must_move.then(|| self.options(shard, node));
        let scale = self.model.broker(node).scale;
        let utilization = scale.utilization(self.placed[node as usize] + load).peak();
        // An owner moves without a copy.
        let may_copy = utilization > self.bound.harmless() || self.model.class(shard).is_assignment;
        let better = options.into_iter().flatten();
        let better = better.filter(|option| may_copy || option.copy.is_none());
        let better = better.filter(|option| self.overflow(option.node, load) < overflow);
        let best = better.min_by_key(|option| {
            let current = self.model.broker(option.node).utilization().peak();
            (
                self.overflow(option.node, load),
                option.copy.is_some(),
                current,
            )
        });
        let to = best.as_ref().map_or(node, |best| best.node);
        if let Some(copy) = best.and_then(|best| best.copy) {
            self.model.apply(copy);
        }
        if to != node && self.model.leads(shard, node) {
            self.model.apply(transfer(shard, node, to));
        }
        self.placed[to as usize] = self.placed[to as usize] + load;
    }

    /// How far the large replicas of a broker would exceed its goal with one more.
    fn overflow(&self, node: u32, load: Resources) -> u64 {
        let scale = self.model.broker(node).scale;
        let goal = self.bound.goal(node, scale.utilization(load));
        let own = scale.utilization(load);
        let total = scale.utilization(self.placed[node as usize] + load);
        // A resource that the replica barely uses is not its concern.
        let matters = |it: Resource| own[it] > self.bound.levels[node as usize] / 100;
        Resources::from_fn(|it| {
            if matters(it) {
                total[it].saturating_sub(goal[it])
            } else {
                0
            }
        })
        .peak()
    }

    /// The other brokers that can take the replica's role. A leader can also reach one through a follower, which may be
    /// the only way into that broker's failure domain.
    fn options(&self, shard: u32, node: u32) -> Vec<Placing> {
        let model = &*self.model;
        let leads = model.leads(shard, node);
        let replicas = &model.shards[shard as usize].replicas;
        let options = model.members().filter_map(|to| {
            if leads && !model.allows(transfer(shard, node, to)) {
                return None;
            }
            if model.holds(shard, to) {
                return leads.then_some(Placing {
                    node: to,
                    copy: None,
                });
            }
            let followers = replicas.iter().copied().filter(|_| leads);
            let mut copies = std::iter::once(node).chain(followers).map(|from| Shift {
                is_transfer: false,
                ..transfer(shard, from, to)
            });
            let copy = Some(copies.find(|copy| model.allows(*copy))?);
            Some(Placing { node: to, copy })
        });
        options.collect()
    }
}

fn transfer(shard: u32, from: u32, to: u32) -> Shift {
    Shift {
        shard,
        from,
        to,
        is_transfer: true,
    }
}
