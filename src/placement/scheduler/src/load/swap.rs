//! Relieves the brokers that no single move can, by exchanging one shard for another.
//!
//! For example, one broker leads shards of 40 % and 30 %, and another one shards of 25 % and 15 %. Moving 30 % only
//! turns 70 / 40 into 40 / 70, but exchanging it for 15 % gives 55 / 55. Each step lowers the highest utilization that
//! can be lowered, and raises no other to where that was. So the search ends, and passes over a broker that is stuck.

use super::bound::{Bound, Goals};
use super::model::{Model, Shift};
use super::percent_of;
use placement_model::entity::*;
use std::collections::BTreeSet;

/// A broker is left alone within this many percent of its goal.
const SLACK_PERCENT: u32 = 3;
/// Two jobs are stopped for an exchange only if it gains this many percent, which noise does not.
const STOP_GAIN_PERCENT: u32 = 5;
/// Most brokers that are tried as the other side, and most shards on each side.
const PARTNERS_MAX: usize = 12;
const SHARDS_MAX: usize = 32;
/// Most exchanges that one search compares: about a tenth of a second.
const COMPARISONS_MAX: usize = 2_000_000;

/// Stops once the model has `steps_max` changes.
pub(super) fn swap(model: &mut Model<'_>, bound: &Bound, steps_max: usize) {
    let (goals, harmless) = (bound.goals(model, 0), bound.harmless());
    let has_only_owners = model.classes.iter().all(|class| class.is_assignment);
    let (mut stuck, mut comparisons) = (BTreeSet::new(), 0);
    while comparisons < COMPARISONS_MAX && model.steps.len() < steps_max {
        let pairs = model
            .members()
            .flat_map(|node| Resource::ALL.map(|it| (node, it)));
        let overloads = pairs
            .filter(|it| !stuck.contains(it))
            .filter_map(|(node, resource)| {
                let Goals { copies, transfers } = goals[node as usize];
                let goal = if has_only_owners { transfers } else { copies }[resource].max(harmless);
                let utilization = model.broker(node).utilization()[resource];
                let is_over = utilization > percent_of(goal, 100 + SLACK_PERCENT);
                is_over.then_some((utilization, node, resource))
            });
        let Some((_, node, resource)) = overloads.max() else {
            return;
        };
        match best_exchange(model, node, resource, &mut comparisons) {
            Some((given, taken)) => {
                [given]
                    .into_iter()
                    .chain(taken)
                    .for_each(|it| model.apply(it));
                stuck.clear();
            }
            None => drop(stuck.insert((node, resource))),
        }
    }
}

/// A shift away from the broker, and possibly one back to it.
type Exchange = (Shift, Option<Shift>);

fn best_exchange(
    model: &Model<'_>,
    node: u32,
    resource: Resource,
    comparisons: &mut usize,
) -> Option<Exchange> {
    let source = model.broker(node);
    let before = source.utilization()[resource];
    let mut partners: Vec<u32> = model.members().filter(|it| *it != node).collect();
    partners.sort_by_key(|it| model.broker(*it).utilization()[resource]);
    let mut best: Option<(u64, Exchange)> = None;
    for partner in partners.into_iter().take(PARTNERS_MAX) {
        let target = model.broker(partner);
        *comparisons += source.hosted.len() + target.hosted.len();
        let returns = shifts(model, partner, node);
        for given in shifts(model, node, partner) {
            let [own, other] = model.used_after(given);
            let relief = before.saturating_sub(source.scale.utilization(own)[resource]);
            let returns = returns.iter().copied().filter(|it| it.shard != given.shard);
            for taken in [None]
                .into_iter()
                .chain(returns.map(Some))
                .filter(|_| relief > 0)
            {
                *comparisons += 1;
                let back = taken.map_or([target.used, source.used], |it| model.used_after(it));
                let (own, other) = (own + back[1] - source.used, other + back[0] - target.used);
                let raised = source.raised(own).peak().max(target.raised(other).peak());
                let highest = raised.max(source.scale.utilization(own)[resource]);
                // Each copy has to pay for itself, so among equals the cheaper exchange wins.
                let copies = [given]
                    .into_iter()
                    .chain(taken)
                    .filter(|it| copied(model, *it) > 0);
                let rating = highest + (relief / 8).min(before / 100) * (1 + copies.count() as u64);
                if rating < best.map_or(before, |(rating, _)| rating)
                    && match taken {
                        None => model.allows(given),
                        Some(taken) => {
                            let swaps_slots = can_wait(model, given)
                                && can_wait(model, taken)
                                && percent_of(highest, 100 + STOP_GAIN_PERCENT) < before;
                            model.allows_in_exchange(given, &model.added(taken), swaps_slots)
                                && model.allows_in_exchange(taken, &model.added(given), swaps_slots)
                        }
                    }
                {
                    best = Some((rating, (given, taken)));
                }
            }
        }
    }
    best.map(|(_, exchange)| exchange)
}

/// The shifts from one broker to another that an exchange may allow; of many, an even sample.
fn shifts(model: &Model<'_>, from: u32, to: u32) -> Vec<Shift> {
    let hosted = model.broker(from).hosted.iter().copied();
    let movable = hosted.filter(|shard| model.holds(*shard, from) && model.is_movable(*shard));
    let shifts = movable.map(|shard| Shift {
        shard,
        from,
        to,
        is_transfer: model.holds(shard, to),
    });
    let shifts = shifts.filter(|it| !it.is_transfer || model.leads(it.shard, from));
    let shifts: Vec<Shift> = shifts
        .filter(|shift| {
            model.allows_in_exchange(
                *shift,
                &Resources::from_fn(|_| u64::MAX),
                can_wait(model, *shift),
            )
        })
        .collect();
    let stride = shifts.len().div_ceil(SHARDS_MAX).max(1);
    shifts.into_iter().step_by(stride).collect()
}

/// Whether the shard can be stopped first, and wait for a slot.
fn can_wait(model: &Model<'_>, shift: Shift) -> bool {
    model.snapshot.layout.enforces_caps && model.class(shift.shard).is_assignment
}

/// The bytes that a shift copies.
fn copied(model: &Model<'_>, shift: Shift) -> u64 {
    model.load(shift.shard).leader.disk * u64::from(!shift.is_transfer)
}
