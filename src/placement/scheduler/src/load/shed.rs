//! Moves load off the brokers that are above their goal: by leader transfers as long as they help, then by the replica
//! moves with the most gain per byte.
//!
//! For example, a broker is at 60 % of its network and the goal is 40 %. Transferring two leaderships of 8 % each
//! leaves 4 % too much. Of two replicas that both take 4 %, one of 1 GB and one of 50 GB, the small one then moves.

use super::bound::{Bound, Goals};
use super::model::{Model, Shift};
use placement_model::entity::*;
use std::cmp::Reverse;

/// Most passes over the brokers. Every pass lowers their utilization, and few plans need ten.
const PASSES_MAX: usize = 48;
/// Suitable targets that are compared for one replica move.
const TARGETS_MAX: usize = 16;
/// A pass gives up on a broker after this many consecutive replicas for which there is no target.
const FAILURES_MAX: usize = 256;
/// A shift that takes its target above the goal must leave it this much better off than the source was, as a fraction
/// of the goal. Otherwise load would be passed around for nothing.
const PROGRESS_DIVISOR: u64 = 200;

/// The kinds of shift that a pass makes.
#[derive(Clone, Copy)]
struct SheddingPass {
    /// Replica moves, or else the changes that copy nothing.
    copies: bool,
    /// Whether a target may end up above its goal, to pass the load on later.
    overshoots: bool,
}

/// From the cheapest to the most expensive. A pass runs only when the cheaper ones achieve nothing.
const PASSES: [SheddingPass; 4] = [
    SheddingPass {
        copies: false,
        overshoots: false,
    },
    SheddingPass {
        copies: false,
        overshoots: true,
    },
    SheddingPass {
        copies: true,
        overshoots: false,
    },
    SheddingPass {
        copies: true,
        overshoots: true,
    },
];

/// A broker that is above its goal for a resource.
#[derive(Clone, Copy)]
struct Overload {
    node: u32,
    resource: Resource,
}

struct Shedder<'m, 'a> {
    model: &'m mut Model<'a>,
    goals: Vec<Goals>,
    /// [`Model::is_movable`] by shard. Every pass asks it for every replica, and this fits in the CPU cache.
    is_movable: Vec<bool>,
    /// See [`Bound::harmless`].
    harmless: u64,
    /// The brokers that were nearly unused, such as new ones. They get copies from brokers below that too.
    underused: Vec<u32>,
    steps_max: usize,
    /// Where the search for targets resumes, so that all brokers of a large cluster get their turn.
    cursor: u32,
}

/// Stops once the model has `steps_max` changes.
pub(super) fn shed(model: &mut Model<'_>, bound: &Bound, idle: u64, steps_max: usize) {
    let goals = bound.goals(model, idle);
    let underused = model
        .members()
        .filter(|node| bound.is_underused(model, *node))
        .collect();
    let shards = 0..model.shards.len() as u32;
    let mut shedder = Shedder {
        is_movable: shards.map(|shard| model.is_movable(shard)).collect(),
        model,
        goals,
        harmless: bound.harmless(),
        underused,
        steps_max,
        cursor: 0,
    };
    // Later, every other pass copies, so that small gains by transfers cannot use up all passes.
    for number in 0..PASSES_MAX {
        let skips_transfers = number >= PASSES_MAX / 2 && number % 2 == 0;
        let mut passes = PASSES
            .into_iter()
            .filter(|pass| pass.copies || !skips_transfers);
        if !passes.any(|pass| shedder.run(pass)) && !skips_transfers {
            return;
        }
    }
}

impl Shedder<'_, '_> {
    /// Relieves every overloaded broker once, the worst first. Returns whether anything changed.
    fn run(&mut self, pass: SheddingPass) -> bool {
        let members = self.model.members();
        let overloads =
            members.flat_map(|node| Resource::ALL.map(|resource| Overload { node, resource }));
        let mut overloads: Vec<Overload> =
            overloads.filter(|it| self.excess(*it, pass) > 0).collect();
        overloads.sort_by_key(|it| Reverse(self.utilization(*it)));
        let steps = self.model.steps.len();
        for overload in overloads {
            self.relieve(overload, pass);
        }
        self.model.steps.len() > steps
    }

    fn goal(&self, node: u32, pass: SheddingPass) -> Resources {
        let Goals { copies, transfers } = self.goals[node as usize];
        if pass.copies { copies } else { transfers }
    }

    fn utilization(&self, Overload { node, resource }: Overload) -> u64 {
        self.model.broker(node).utilization()[resource]
    }

    fn excess(&self, overload: Overload, pass: SheddingPass) -> u64 {
        let goal = self.goal(overload.node, pass)[overload.resource];
        let threshold = if pass.copies && self.underused.is_empty() {
            self.harmless
        } else {
            0
        };
        self.utilization(overload)
            .saturating_sub(goal.max(threshold))
    }

    fn relieve(&mut self, overload: Overload, pass: SheddingPass) {
        let mut failures = 0;
        for shard in self.candidates(overload, pass) {
            let excess = self.excess(overload, pass);
            if excess == 0 || failures == FAILURES_MAX || self.model.steps.len() >= self.steps_max {
                return;
            }
            // Each byte on disk gains as much as it costs, so a replica larger than the excess is wasteful.
            let scale = self.model.broker(overload.node).scale;
            let size = scale.utilization(self.model.load(shard).leader).disk;
            let allowance = self.goal(overload.node, pass).disk / 100;
            if overload.resource == Resource::Disk && !pass.overshoots && size > excess + allowance
            {
                continue;
            }
            let is_transfer = !pass.copies && !self.model.class(shard).is_assignment;
            let best = if is_transfer {
                self.best_transfer(shard, overload, pass)
            } else {
                self.best_move(shard, overload, pass)
            };
            match best {
                Some(shift) => {
                    self.model.apply(shift);
                    failures = 0;
                }
                None => failures += usize::from(!is_transfer),
            }
        }
    }

    /// The shards whose shift would relieve the broker, best first.
    fn candidates(&self, overload: Overload, pass: SheddingPass) -> Vec<u32> {
        let (model, Overload { node, resource }) = (&*self.model, overload);
        if self.excess(overload, pass) == 0 {
            return Vec::new();
        }
        let hosted = model.broker(node).hosted.iter().copied();
        let movable = hosted.filter(|shard| {
            let may_give = if pass.copies {
                model.holds(*shard, node)
            } else {
                model.leads(*shard, node)
            };
            may_give && self.is_movable[*shard as usize]
        });
        // Collected first: a loop without the loads lets the CPU fetch many shards at once.
        let movable = movable.collect::<Vec<u32>>().into_iter();
        let rated = movable.filter_map(|shard| {
            let (load, own) = (model.load(shard), model.load_on(shard, node)[resource]);
            let (gain, bytes) = match (pass.copies, model.class(shard).is_assignment) {
                (true, true) => return None,
                (true, false) if resource == Resource::Disk => (own, 0),
                (true, false) => (own, load.leader.disk),
                (false, true) => (own, 0),
                (false, false) => (own.saturating_sub(load.follower[resource]), 0),
            };
            let per_byte = (u128::from(gain) << 64) / (u128::from(bytes) + 1);
            (gain > 0).then_some((Reverse(per_byte), shard))
        });
        let mut rated: Vec<_> = rated.collect();
        rated.sort_unstable();
        rated.dedup();
        rated.into_iter().map(|(_, shard)| shard).collect()
    }

    fn best_transfer(&self, shard: u32, overload: Overload, pass: SheddingPass) -> Option<Shift> {
        let replicas = self.model.shards[shard as usize].replicas.iter();
        let shifts = replicas.map(|to| Shift {
            shard,
            from: overload.node,
            to: *to,
            is_transfer: true,
        });
        let allowed = shifts.filter(|shift| self.model.allows(*shift));
        let rated = allowed.filter_map(|shift| Some((self.rate(shift, overload, pass)?, shift)));
        rated
            .min_by_key(|(rating, _)| *rating)
            .map(|(_, shift)| shift)
    }

    fn best_move(&mut self, shard: u32, overload: Overload, pass: SheddingPass) -> Option<Shift> {
        let count = self.model.brokers.len() as u32;
        let shifts = (self.cursor..count).chain(0..self.cursor).map(|to| Shift {
            shard,
            from: overload.node,
            to,
            is_transfer: false,
        });
        let is_urgent = !pass.copies || self.utilization(overload) > self.harmless;
        let worthwhile = shifts.filter(|shift| is_urgent || self.underused.contains(&shift.to));
        let allowed = worthwhile.filter(|shift| self.model.allows(*shift));
        let rated = allowed.filter_map(|shift| Some((self.rate(shift, overload, pass)?, shift)));
        let best = rated.take(TARGETS_MAX).min_by_key(|(rating, _)| *rating);
        self.cursor = (self.cursor + TARGETS_MAX as u32) % count;
        best.map(|(_, shift)| shift)
    }

    /// The highest utilization that the shift raises; `None` if the pass does not accept the shift.
    fn rate(&self, shift: Shift, overload: Overload, pass: SheddingPass) -> Option<u64> {
        let goal = self.goal(overload.node, pass)[overload.resource];
        let relieved = self.utilization(overload);
        let ceiling = relieved.saturating_sub(goal / PROGRESS_DIVISOR + 1);
        let mut highest = 0;
        for (node, used) in [shift.from, shift.to]
            .into_iter()
            .zip(self.model.used_after(shift))
        {
            let broker = self.model.broker(node);
            let after = broker.scale.utilization(used);
            for resource in Resource::ALL
                .into_iter()
                .filter(|it| used[*it] > broker.used[*it])
            {
                let excess = after[resource].saturating_sub(self.goal(node, pass)[resource]);
                let is_progress = after[resource] <= ceiling && goal + excess <= ceiling;
                if excess > 0 && !(pass.overshoots && is_progress) {
                    return None;
                }
                highest = highest.max(after[resource]);
            }
        }
        Some(highest)
    }
}
