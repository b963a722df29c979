//! Advances the active plan. `AdvancePlan` starts moves by the replicated state alone, which has no usage and, for
//! a plan that balances counts, no sizes. So it is proposed only if all that it could start is safe.

use crate::targets::{Obstacle, Targets};
use placement_model::entity::*;
use placement_model::{Command, Constraint, MoveRequest, PLAN_WINDOW, State};
use std::collections::BTreeSet;

pub(super) fn propose_step(
    state: &State,
    cluster: ClusterId,
    targets: &Targets<'_>,
    commands: &mut Vec<Command>,
) {
    let Some(plan) = state
        .active_plan(cluster)
        .filter(|it| state.can_advance(it))
    else {
        return;
    };
    // A silent broker is soon heard again or fenced.
    let goes_to_silent =
        |(Move::Replica { to, .. } | Move::Leader { to, .. })| targets.down.contains(&to);
    if !targets.down.is_empty() && next_moves(state, plan).any(goes_to_silent) {
        return;
    }
    let awaits_state = |step| matches!(step, Move::Leader { shard, to } if targets.rebuilding.contains(&(shard, to)));
    if !targets.rebuilding.is_empty() && next_moves(state, plan).any(awaits_state) {
        return;
    }
    // `AdvancePlan` would drop the rest of a swap.
    if planned_owners(state, cluster).any(|(id, _)| state.shard(id).is_some_and(Shard::is_waiting))
    {
        return;
    }
    let obstacle = first_obstacle(state, plan, targets.clone());
    if obstacle.is_none()
        && let Some(stops) = swap(state, cluster)
    {
        return commands.extend(stops);
    }
    match obstacle {
        Some((_, obstacle)) if obstacle.passes() => {}
        // No command cancels an automatic plan, but a change of a broker does. The next plan then avoids this one.
        Some((node, _))
            if plan.state == PlanState::Automatic && state.cluster_load(cluster).is_some() =>
        {
            let mark = |watermark| Command::SetWatermark(BrokerKey { cluster, node }, watermark);
            let current = state.watermark(BrokerKey { cluster, node });
            let other = if current == Watermark::Low {
                Watermark::High
            } else {
                Watermark::Low
            };
            commands.extend([other, current].map(mark));
        }
        obstacle => match safe_copies(state, plan, targets.clone()) {
            (_, true) if obstacle.is_none() => {
                commands.push(Command::AdvancePlan { plan: plan.id })
            }
            // The plan drops these as obsolete once it advances again.
            (moves, _) => commands.extend(moves.into_iter().map(Command::StartMove)),
        },
    }
}

/// The next moves of the active plan whose shards can wait for a slot.
pub(super) fn planned_owners(
    state: &State,
    cluster: ClusterId,
) -> impl Iterator<Item = (ShardId, BrokerId)> {
    let plan = state
        .active_plan(cluster)
        .filter(|_| state.enforces_caps(cluster));
    plan.into_iter()
        .flat_map(|plan| next_moves(state, plan))
        .filter_map(|step| match step {
            Move::Leader { shard, to } if state.options(shard.group).is_assignment() => {
                Some((shard, to))
            }
            _ => None,
        })
}

/// Stops the shards of a cycle of moves through a full broker. `pool` then starts each at its target.
fn swap(state: &State, cluster: ClusterId) -> Option<Vec<Command>> {
    let moves = Vec::from_iter(planned_owners(state, cluster).filter_map(|(id, node)| {
        let shard = state.shard(id)?;
        let is_full = match state.leader_constraint(id.group, shard, BrokerKey { cluster, node }) {
            None => false,
            Some(Constraint::ReplicaCap | Constraint::LeaderCap) => true,
            Some(_) => return None,
        };
        Some((
            shard.leader?.node,
            node,
            is_full,
            Command::Preempt(id, shard.shard_epoch),
        ))
    }));
    moves
        .iter()
        .filter(|(_, _, is_full, _)| *is_full)
        .find_map(|first| {
            let mut path = vec![first];
            for _ in &moves {
                let (_, end, ..) = path.last()?;
                if let Some(start) = path.iter().position(|(from, ..)| from == end) {
                    return Some(
                        path[start..]
                            .iter()
                            .map(|(.., stop)| stop.clone())
                            .collect(),
                    );
                }
                path.push(moves.iter().find(|(from, ..)| from == end)?);
            }
            None
        })
}

/// The moves that the next `AdvancePlan` could start.
fn next_moves<'a>(state: &'a State, plan: &'a Plan) -> impl Iterator<Item = Move> + 'a {
    let mut seen = BTreeSet::new();
    let firsts = plan
        .moves
        .iter()
        .copied()
        .take(PLAN_WINDOW)
        .filter(move |step| seen.insert(step.shard()));
    firsts.filter(|step| match *step {
        Move::Replica { shard, from, to } => {
            state
                .shard(shard)
                .is_some_and(|shard| shard.slot(from).is_some())
                && state.replica_constraint(shard, Some(from), to).is_none()
        }
        // An earlier transfer of the same command may free a cap, so the constraints of the moment do not count.
        Move::Leader { to: node, .. } => state
            .broker(BrokerKey {
                cluster: plan.cluster,
                node,
            })
            .is_some_and(Broker::may_lead),
    })
}

/// The first target that has no room for its next moves any more, or does not say.
pub(crate) fn first_obstacle(
    state: &State,
    plan: &Plan,
    mut targets: Targets<'_>,
) -> Option<(BrokerId, Obstacle)> {
    next_moves(state, plan).find_map(|step| {
        let obstacle = targets.move_obstacle(step);
        targets.reserve(step);
        obstacle
    })
}

/// The copies that can start now, and whether the byte budgets allow all that `AdvancePlan` would start.
fn safe_copies(state: &State, plan: &Plan, mut targets: Targets<'_>) -> (Vec<MoveRequest>, bool) {
    let (mut moves, mut is_within_budgets) = (Vec::new(), true);
    for step in next_moves(state, plan) {
        let Move::Replica { shard, from, to } = step else {
            continue;
        };
        let waits = state.must_wait(plan.id, &step, &targets.usage, false);
        if waits || targets.move_obstacle(step).is_some() {
            continue;
        }
        if !targets.has_budget(shard, to) {
            is_within_budgets = false;
            continue;
        }
        targets.book(shard, Some(from), Some(to));
        moves.extend(state.shard(shard).map(|current| MoveRequest {
            shard,
            expected: current.shard_epoch,
            kind: state.kind_of_move(shard, from),
            from: Some(from),
            to: Some(to),
            plan: Some(plan.id),
        }));
    }
    (moves, is_within_budgets)
}
