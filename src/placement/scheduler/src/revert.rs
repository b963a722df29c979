//! Builds the plan that undoes a finished plan.

use crate::targets::copies;
use placement_model::entity::*;
use placement_model::{MOVES_MAX, Missing, NewPlan, Rejection, State};
use std::collections::{BTreeMap, BTreeSet};

/// Returns a plan that undoes the moves of a finished plan in reverse order. Skips replicas and leaders that have
/// moved again since.
///
/// # Errors
/// When the plan is unknown, unfinished or has nothing to undo, or when automatic rebalancing is on.
pub fn revert(state: &State, id: PlanId) -> Result<NewPlan, Rejection> {
    let plan = state
        .plan(id)
        .ok_or(Rejection::Unknown(Missing::Plan(id)))?;
    if plan.is_active() || plan.state == PlanState::Proposed {
        let wanted = "the plan has not ended: cancel it first";
        return Err(Rejection::Waiting(wanted.to_owned()));
    }
    if state.balance(plan.cluster) == Balance::Automatic {
        return Err(Rejection::Automatic);
    }
    let unknown = Rejection::Unknown(Missing::Cluster(plan.cluster));
    let base = state.cluster(plan.cluster).ok_or(unknown)?.layout;
    let mut holders: BTreeMap<ShardId, BTreeSet<BrokerId>> = BTreeMap::new();
    let mut moves = Vec::new();
    // The checkers start some copies themselves, to keep within the byte budgets.
    let operators = state.operators().filter(|it| it.plan == Some(id));
    let copies_started = operators.filter_map(|it| {
        let (shard, from, to) = (it.shard, it.from?, it.to?);
        let (plan_move, leader) = (Move::Replica { shard, from, to }, None);
        let is_listed = plan.started.iter().any(|it| it.plan_move == plan_move);
        (!is_listed).then_some(StartedMove { plan_move, leader })
    });
    let unlisted: Vec<StartedMove> = copies_started.collect();
    for StartedMove { plan_move, leader } in unlisted.iter().chain(&plan.started).rev() {
        let Some(now) = state.shard(plan_move.shard()) else {
            continue;
        };
        let slots = || now.slots().iter().map(|slot| slot.node).collect();
        let holders = holders.entry(plan_move.shard()).or_insert_with(slots);
        match (*plan_move, *leader) {
            (Move::Replica { shard, from, to }, _)
                if !holders.contains(&from) && holders.remove(&to) =>
            {
                holders.insert(from);
                let (from, to) = (to, from);
                moves.push(Move::Replica { shard, from, to });
            }
            (Move::Leader { shard, to }, Some(before))
                if now.is_led_by(to)
                    && (holders.contains(&before)
                        || state.options(shard.group).is_assignment()) =>
            {
                moves.push(Move::Leader { shard, to: before });
            }
            _ => {}
        }
    }
    moves.truncate(MOVES_MAX);
    if moves.is_empty() {
        let nothing = "the plan has no moves that can be reverted";
        return Err(Rejection::Invalid(nothing.to_owned()));
    }
    Ok(NewPlan {
        cluster: plan.cluster,
        base,
        lower_bound: copies(&moves),
        moves,
    })
}
