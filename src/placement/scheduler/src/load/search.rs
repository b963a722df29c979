//! Searches for a placement with a lower peak, and decides whether it is worth its moves.

use super::bound::Bound;
use super::large::place_large;
use super::model::{Model, Shift};
use super::shed::shed;
use super::swap::swap;
use super::{OVERLOAD, SIZES, percent_of};
use placement_model::MOVES_MAX;
use placement_model::entity::Resource;
use std::collections::BTreeSet;

/// A replica is large, or medium, if it takes more than a broker's share divided by this.
const LARGE_DIVISOR: u64 = 2;
const MEDIUM_DIVISOR: u64 = 32;
/// A result that is further above the bound, in percent of it, gets a second attempt.
const RETRY_PERCENT: u32 = 3;
/// Up to this many shards, it gets a third one.
const FEW_SHARDS: usize = 10_000;
/// A plan that makes room must lead to a peak that is this many percent lower, and may raise it by half of that.
const DETOUR_PERCENT: u32 = 10;
/// The peak must be reached within this many further plans.
const STAGES_MAX: usize = 8;

/// When brokers count as unbalanced.
#[derive(Clone, Copy)]
pub(super) struct Thresholds {
    pub(super) tolerance_percent: u32,
    /// The utilization below which nothing counts.
    pub(super) idle: u64,
}

/// The model with its load balanced; `None` if that is not worthwhile.
pub(super) fn balanced<'a>(
    model: &Model<'a>,
    bound: &Bound,
    thresholds: Thresholds,
) -> Option<Model<'a>> {
    let attempt = |model: &Model<'a>| {
        let direct = improved(model, bound, thresholds);
        let reached = direct.as_ref().unwrap_or(model);
        let may_gain = reached.lacks_room() && reached.steps.len() < MOVES_MAX;
        let detour = may_gain.then(|| with_room_made(model, bound, thresholds, reached.peak()));
        detour.flatten().or(direct)
    };
    let patient = attempt(model);
    let reached = patient.as_ref().unwrap_or(model);
    if !model.is_patient || reached.peak() <= OVERLOAD {
        return patient;
    }
    let mut urgent = model.clone();
    urgent.is_patient = false;
    let urgent = attempt(&urgent).filter(|urgent| {
        urgent.only_makes_room && patient.is_none()
            || relieves(reached, urgent, OVERLOAD, thresholds)
    });
    urgent.or(patient)
}

/// Whether the peak falls by half the tolerance, or another utilization above `floor` by three times that while no
/// higher one rises much. They are compared by rank, because a shard that is too hot or a disk full of other data may
/// keep the peak where it is. Judging all plans by this one order keeps them from undoing each other.
fn relieves(before: &Model<'_>, after: &Model<'_>, floor: u64, thresholds: Thresholds) -> bool {
    let ranks = before.ranked().into_iter().zip(after.ranked());
    let mut ranks =
        ranks.take_while(|(old, new)| *old >= floor && *new <= old + thresholds.margin(*old) / 2);
    let peak = before.peak();
    ranks.any(|(old, new)| {
        let is_highest = old + thresholds.margin(old) >= peak;
        new + thresholds.margin(old) * if is_highest { 1 } else { 3 } < old
    })
}

impl Thresholds {
    fn margin(self, utilization: u64) -> u64 {
        percent_of(utilization, self.tolerance_percent) / 2
    }

    /// The resources of brokers that are beyond the tolerance.
    pub(super) fn overloads(self, model: &Model<'_>, bound: &Bound) -> Vec<(u32, Resource)> {
        let (goals, harmless) = (bound.goals(model, self.idle), bound.harmless());
        let pairs = model
            .members()
            .flat_map(|node| Resource::ALL.map(|it| (node, it)));
        let overloads = pairs.filter(|(node, resource)| {
            let goal = goals[*node as usize].transfers[*resource].max(harmless);
            let limit = percent_of(goal, 100 + self.tolerance_percent);
            model.broker(*node).utilization()[*resource] > limit.max(self.idle)
        });
        overloads.collect()
    }

    /// The brokers that are nearly unused in a cluster that is not idle.
    pub(super) fn underused(self, model: &Model<'_>, bound: &Bound) -> impl Iterator<Item = u32> {
        let members = model.members();
        members.filter(move |it| {
            bound.levels[*it as usize] >= self.idle && bound.is_underused(model, *it)
        })
    }
}

/// The balanced model, if that relieves a busy broker or puts a nearly unused one to work.
fn improved<'a>(before: &Model<'a>, bound: &Bound, thresholds: Thresholds) -> Option<Model<'a>> {
    let mut after = before.clone();
    minimize_peak(&mut after, bound, thresholds.idle, MOVES_MAX);
    let floor = thresholds.idle.max(bound.harmless());
    let employs = thresholds.underused(before, bound).any(|node| {
        let peak = |model: &Model<'_>, node| model.broker(node).utilization().peak();
        let low = peak(before, node) + thresholds.margin(bound.levels[node as usize]);
        // Nothing is gained if another broker is left as unused as this one was.
        let unused = |model: &Model<'_>| {
            let members = model.members();
            members.filter(|other| peak(model, *other) <= low).count()
        };
        peak(&after, node) > low && unused(&after) < unused(before)
    });
    // A broker that is stuck above its goal must not turn every gain within the tolerance into a plan.
    let helps = thresholds
        .overloads(before, bound)
        .into_iter()
        .any(|(node, resource)| {
            let [old, new] = [before, &after].map(|it| it.broker(node).utilization()[resource]);
            new + thresholds.margin(old) < old
        });
    let is_worthwhile = employs || helps && relieves(before, &after, floor, thresholds);
    (is_worthwhile && after.peak() <= before.peak()).then_some(after)
}

/// A broker with no room can take a shard only after another one has left. If that leads to a peak well below the
/// one that is `reached` without it, this returns the model after the moves that are safe now. A later plan uses the
/// room.
fn with_room_made<'a>(
    before: &Model<'a>,
    bound: &Bound,
    thresholds: Thresholds,
    reached: u64,
) -> Option<Model<'a>> {
    let wanted = percent_of(reached, 100 - DETOUR_PERCENT);
    if reached < thresholds.idle || wanted < bound.lowest {
        return None;
    }
    let mut goal = before.clone();
    goal.counts_departures = true;
    minimize_peak(&mut goal, bound, thresholds.idle, MOVES_MAX);
    if goal.peak() > wanted {
        return None;
    }
    let highest = percent_of(before.peak(), 100 + DETOUR_PERCENT / 2);
    let steps = goal.steps.split_off(before.steps.len());
    // A shard that has moved in part would have to wait out its cooldown.
    let waiting = replay(&mut before.clone(), steps.clone(), highest);
    let waiting: BTreeSet<u32> = waiting.iter().map(|shift| shift.shard).collect();
    let (later, now): (Vec<Shift>, Vec<Shift>) = steps
        .into_iter()
        .partition(|it| waiting.contains(&it.shard));
    let mut first = before.clone();
    let mut left = [replay(&mut first, now, highest), later].concat();
    // An exchange between two full disks is never possible, in whatever order.
    let mut last = first.clone();
    for _ in 0..STAGES_MAX {
        last.free_departed();
        left = replay(&mut last, left, highest);
    }
    first.only_makes_room = true;
    let frees = |size| {
        first
            .members()
            .any(|broker| first.broker(broker).used[size] < before.broker(broker).used[size])
    };
    (SIZES.into_iter().any(frees) && last.peak() <= wanted).then_some(first)
}

/// Takes the steps that are safe and raise no utilization above `highest`. Returns the others.
fn replay(model: &mut Model<'_>, mut steps: Vec<Shift>, highest: u64) -> Vec<Shift> {
    steps.retain(|shift| {
        // An earlier step of the same shard may have been left out.
        let applies = if shift.is_transfer {
            model.leads(shift.shard, shift.from) && model.holds(shift.shard, shift.to)
        } else {
            model.holds(shift.shard, shift.from)
        };
        let raised = || {
            model
                .broker(shift.to)
                .raised(model.used_after(*shift)[1])
                .peak()
        };
        let is_safe = applies && model.allows(*shift) && raised() <= highest;
        if is_safe {
            model.apply(*shift);
        }
        !is_safe
    });
    steps
}

/// Lowers the highest utilization with at most about `steps_max` changes.
pub(super) fn minimize_peak(model: &mut Model<'_>, bound: &Bound, idle: u64, steps_max: usize) {
    let start = model.clone();
    place_large(model, bound, LARGE_DIVISOR);
    shed(model, bound, idle, steps_max);
    let is_good = |model: &Model<'_>| {
        model.steps.len() >= steps_max
            || model.peak() <= percent_of(bound.peak, 100 + RETRY_PERCENT)
    };
    if !is_good(model) {
        // A medium replica may be stuck beside a large one, because no broker has room for it yet.
        let mut retry = model.clone();
        place_large(&mut retry, bound, MEDIUM_DIVISOR);
        shed(&mut retry, bound, idle, steps_max);
        if percent_of(retry.peak(), 101) < model.peak() {
            *model = retry;
        }
    }
    swap(model, bound, steps_max);
    if !is_good(model) && model.shards.len() <= FEW_SHARDS || model.peak() > start.peak() {
        // Placing the large replicas assumes that the small ones can make room for them, which they may not. That is
        // likely where shards are few.
        let mut direct = start;
        shed(&mut direct, bound, idle, steps_max);
        swap(&mut direct, bound, steps_max);
        if direct.peak() <= model.peak() {
            *model = direct;
        }
    }
}
