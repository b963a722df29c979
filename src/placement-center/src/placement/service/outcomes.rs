//! Converts planner results and stored plans to `placement.v1` messages.

use super::translate::shard_id;
use protocol::placement::v1 as wire;
use scheduler::PlannerInput;
use scheduler::entity::{Move, Plan, PlanState};
use scheduler::planner::{self, Score};

/// Converts the expected outcome of a plan that was computed from `outline`.
pub(super) fn outcome(outline: &PlannerInput, plan: &planner::Plan) -> wire::PlanOutcome {
    let obstacles = plan.blocked.iter().map(|blocked| {
        let example = usize::try_from(blocked.example).ok();
        let example = example.and_then(|at| outline.shards.get(at));
        wire::PlanObstacle {
            reason: blocked.constraint.to_string(),
            shards: blocked.shards,
            example: example.map(|id| shard_id(*id)),
        }
    });
    wire::PlanOutcome {
        copies: plan.copies(),
        lower_bound: plan.lower_bound,
        transfers: plan.transfers(),
        before: Some(score(&plan.before)),
        after: Some(score(&plan.after)),
        obstacles: obstacles.collect(),
    }
}

fn score(score: &Score) -> wire::ClusterScore {
    wire::ClusterScore {
        leaderless: score.leaderless,
        missing: score.missing,
        crowded: score.crowded,
        leaving: score.leaving,
        emptiest_permille: score.replicas.emptiest,
        fullest_permille: score.replicas.fullest,
    }
}

/// Converts a stored plan, optionally with its moves.
pub(super) fn plan(plan: &Plan, with_moves: bool) -> wire::Plan {
    let state = match plan.state {
        PlanState::Proposed => "proposed",
        PlanState::Approved => "approved",
        PlanState::Automatic => "automatic",
        PlanState::Done => "done",
        PlanState::Cancelled => "cancelled",
    };
    let moves = plan.moves.iter().filter(|_| with_moves);
    let moves = moves.map(|part| {
        let (from, to) = match *part {
            Move::Replica { from, to, .. } => (from.0, to.0),
            Move::Leader { to, .. } => (0, to.0),
        };
        wire::Move {
            shard: Some(shard_id(part.shard())),
            from,
            to,
        }
    });
    wire::Plan {
        id: plan.id.0,
        state: state.to_owned(),
        moves: moves.collect(),
        moves_left: plan.moves.len() as u64,
        lower_bound: plan.lower_bound,
        base: plan.base,
        created_ms: plan.created,
    }
}
