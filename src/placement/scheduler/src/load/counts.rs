//! Evens out the replica and leader counts wherever load does not decide, so that a broker that has restarted or joined
//! is used in a lightly loaded cluster too.
//!
//! The broker with the most for its weight gives its smallest shard to the one with the fewest, as long as that narrows
//! the gap and keeps the target within its goal. From 12, 12 and 0, the two give in turn until all have 8.

use super::bound::Bound;
use super::model::{Model, Shift};
use super::percent_of;
use placement_model::MOVES_MAX;
use placement_model::entity::*;
use std::cmp::Reverse;

/// Counts are evened out only if a broker gains its share divided by this, and at least two shards or its first one.
const GAIN_DIVISOR: u64 = 5;
/// A target stays within this part of its goal, so that noise does not take it beyond.
const GOAL_PERCENT: u32 = 90;
/// A broker is given up after this many consecutive shards for which there is no target.
const FAILURES_MAX: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Counted {
    /// The replicas of replicated groups.
    Replicas,
    /// Including owners.
    Leaders,
}

struct Counts {
    counted: Counted,
    /// By broker.
    counts: Vec<u64>,
    weights: Vec<u64>,
}

/// `idle` is the utilization below which load decides nothing.
pub(super) fn even_out(model: &mut Model<'_>, idle: u64) {
    let mut limits = None;
    for counted in [Counted::Replicas, Counted::Leaders] {
        let before = Counts::of(model, counted);
        let shares = before.shares(model);
        let gain_min = |node: u32| {
            let least = 1 + u64::from(before.counts[node as usize] > 0);
            (shares[node as usize] / GAIN_DIVISOR).max(least)
        };
        let gains = |after: &[u64]| {
            let mut members = model.members();
            members.any(|it| after[it as usize] >= before.counts[it as usize] + gain_min(it))
        };
        if !gains(&shares) {
            continue;
        }
        let limits = limits.get_or_insert_with(|| limits_of(model, idle));
        let (mut evened, mut after) = (model.clone(), Counts::of(model, counted));
        after.even_out(&mut evened, limits);
        if gains(&after.counts) {
            *model = evened;
        }
    }
}

/// The utilization within which a broker stays, so that the next plan has no reason to undo a move.
struct UtilizationLimits {
    least: u64,
    most: Resources,
    /// Whether its CPU is in use. Moving an owner to it would then restart a process for no gain.
    is_employed: bool,
}

fn limits_of(model: &Model<'_>, idle: u64) -> Vec<UtilizationLimits> {
    let bound = Bound::of(model);
    let goals = bound
        .goals(model, 0)
        .into_iter()
        .zip(&bound.levels)
        .zip(&model.brokers);
    let limits = goals.map(|((goals, level), broker)| UtilizationLimits {
        is_employed: broker.utilization().cpu > idle,
        least: if *level < idle { 0 } else { level / 2 },
        most: Resources::from_fn(|it| percent_of(goals.transfers[it].max(idle), GOAL_PERCENT)),
    });
    limits.collect()
}

impl Counts {
    fn of(model: &Model<'_>, counted: Counted) -> Counts {
        let nodes = model.snapshot.layout.nodes.iter();
        let mut counts = Counts {
            counted,
            counts: Vec::new(),
            weights: nodes.map(|node| u64::from(node.weight)).collect(),
        };
        let nodes = 0..model.brokers.len() as u32;
        counts.counts = nodes
            .map(|it| counts.shards(model, it).count() as u64)
            .collect();
        counts
    }

    fn shards(&self, model: &Model<'_>, node: u32) -> impl Iterator<Item = u32> {
        let hosted = model.broker(node).hosted.iter().copied();
        hosted.filter(move |shard| match self.counted {
            Counted::Replicas => model.holds(*shard, node) && !model.class(*shard).is_assignment,
            Counted::Leaders => model.leads(*shard, node),
        })
    }

    /// Each broker's share by weight, rounded down.
    fn shares(&self, model: &Model<'_>) -> Vec<u64> {
        let sum = |of: &[u64]| model.members().map(|it| of[it as usize]).sum::<u64>();
        let (total, weights) = (sum(&self.counts), sum(&self.weights).max(1));
        self.weights.iter().map(|it| total * it / weights).collect()
    }

    /// A broker's count for its weight, after it has changed by `change`.
    fn fill(&self, node: u32, change: i64) -> u64 {
        let count = self.counts[node as usize].saturating_add_signed(change);
        (count << 32) / self.weights[node as usize]
    }

    fn even_out(&mut self, model: &mut Model<'_>, limits: &[UtilizationLimits]) {
        let sources = model.members().map(|node| {
            let movable = self.shards(model, node).filter(|it| model.is_movable(*it));
            let mut shards: Vec<u32> = movable.collect();
            let size = |shard: u32| {
                let load = model
                    .broker(node)
                    .scale
                    .utilization(model.load_on(shard, node));
                (
                    load.disk * u64::from(self.counted == Counted::Replicas),
                    load.peak(),
                )
            };
            shards.sort_by_cached_key(|shard| Reverse(size(*shard)));
            (node, shards)
        });
        let mut sources: Vec<(u32, Vec<u32>)> = sources.collect();
        while model.steps.len() < MOVES_MAX {
            let Some(at) = (0..sources.len()).max_by_key(|at| self.fill(sources[*at].0, 0)) else {
                return;
            };
            let (from, shards) = &mut sources[at];
            let targets = model
                .members()
                .filter(|to| self.fill(*to, 1) <= self.fill(*from, -1));
            let mut targets: Vec<u32> = targets.collect();
            targets.sort_by_key(|to| self.fill(*to, 1));
            let tried = std::iter::from_fn(|| shards.pop()).take(FAILURES_MAX);
            let mut shifts = tried.flat_map(|shard| targets.iter().map(move |to| (shard, *to)));
            match shifts.find_map(|(shard, to)| self.shift(model, limits, (shard, *from, to))) {
                Some(shift) => {
                    model.apply(shift);
                    self.counts[shift.from as usize] -= 1;
                    self.counts[shift.to as usize] += 1;
                }
                None => drop(sources.swap_remove(at)),
            }
        }
    }

    /// The shift of a shard between two brokers, if it is allowed and keeps both within their limits.
    fn shift(
        &self,
        model: &Model<'_>,
        limits: &[UtilizationLimits],
        (shard, from, to): (u32, u32, u32),
    ) -> Option<Shift> {
        let is_transfer = self.counted == Counted::Leaders && !model.class(shard).is_assignment;
        let shift = Shift {
            shard,
            from,
            to,
            is_transfer,
        };
        let is_needless = model.class(shard).is_assignment && limits[to as usize].is_employed;
        if is_needless || model.holds(shard, to) != is_transfer || !model.allows(shift) {
            return None;
        }
        let ([given, taken], source) = (model.used_after(shift), model.broker(from));
        let excess = model.broker(to).raised(taken) - limits[to as usize].most;
        let least = limits[from as usize].least.min(source.utilization().peak());
        (excess.peak() == 0 && source.scale.utilization(given).peak() >= least).then_some(shift)
    }
}
