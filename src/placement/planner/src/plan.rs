//! The planner's entry point and its result: ordered moves, a lower bound, scores before and after, and what stayed
//! blocked. Also applies plans.

use thiserror::Error;

use super::blocked::{Blocked, blocked};
use super::motive::Motive;
use super::problem::{Invalid, Problem, Replica, ShardInput, Shards};
use super::run::Planning;
use super::score::{Score, lower_bound, score};

/// One step of a plan. Each is valid once all earlier ones are done and makes nothing worse, so a plan can be stopped
/// anywhere. The caller limits how many run concurrently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    pub shard: u32,
    pub change: Change,
    /// Why it is made.
    pub reason: Motive,
}

/// What a move changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Moves a replica; adds one if `from` is `None`, removes one if `to` is `None`.
    Replica {
        /// The source, whose replica is removed once the new one is in sync.
        from: Option<u32>,
        /// The target.
        to: Option<u32>,
        /// Whether the source leads the shard, in which case leadership moves with the replica.
        leads: bool,
    },
    /// Another replica takes over the leadership.
    Leader {
        /// The old leader; `None` if the shard was leaderless.
        from: Option<u32>,
        /// The new leader.
        to: u32,
    },
}

/// The planner's result.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Solution {
    /// The moves, in execution order.
    pub moves: Vec<PlannedMove>,
    /// Minimum number of replica copies that any plan would need; see [`Solution::copies`].
    pub lower_bound: u64,
    /// The score before the plan.
    pub before: Score,
    /// The score after all moves.
    pub after: Score,
    /// What could not be repaired, and why.
    pub blocked: Vec<Blocked>,
}

/// A plan was applied to a problem other than the one it was made for.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("move {at}: shard {shard} is not in the state it was planned for")]
pub struct Stale {
    /// Index of the first move that does not apply.
    pub at: usize,
    pub shard: u32,
}

/// Computes a plan. The goals, by priority: live leaders, full replica counts, rack spread, drained nodes, balanced
/// replicas, balanced leaders, and leaders spread within groups. Planning again after applying it gives an empty plan.
///
/// # Errors
/// When the problem is invalid.
pub fn plan(problem: &Problem) -> Result<Solution, Invalid> {
    problem.check()?;
    let mut run = Planning::new(problem);
    let before = score(&run);
    let lower_bound = lower_bound(&run);
    run.spread_hosts();
    // A later phase can unblock an earlier one, so iterate to a fixed point. That also makes a second plan empty.
    loop {
        let moves = run.moves.len();
        run.elect();
        run.repair_replica_counts();
        run.spread_racks();
        run.drain();
        run.balance();
        if run.moves.len() == moves {
            break;
        }
    }
    loop {
        let moves = run.moves.len();
        run.balance_leaders();
        run.spread_groups();
        if run.moves.len() == moves {
            break;
        }
    }
    Ok(Solution {
        lower_bound,
        before,
        after: score(&run),
        blocked: blocked(&run),
        moves: run.moves,
    })
}

/// Scores a valid problem without planning.
pub fn score_of(problem: &Problem) -> Score {
    score(&Planning::new(problem))
}

impl Solution {
    /// Number of replicas copied, which is the cost of the plan.
    pub fn copies(&self) -> u64 {
        let copied =
            |step: &&PlannedMove| matches!(step.change, Change::Replica { to: Some(_), .. });
        self.moves.iter().filter(copied).count() as u64
    }

    /// Number of leadership transfers that copy no data.
    pub fn transfers(&self) -> u64 {
        let transfer = |step: &&PlannedMove| matches!(step.change, Change::Leader { .. });
        self.moves.iter().filter(transfer).count() as u64
    }

    /// Returns the problem after all moves.
    ///
    /// # Errors
    /// When a move does not fit, because the plan was made for another state.
    pub fn apply(&self, problem: &Problem) -> Result<Problem, Stale> {
        let mut rows: Vec<(Vec<Replica>, Option<u32>)> = problem
            .shards
            .iter()
            .map(|shard| (shard.replicas.to_vec(), shard.leader))
            .collect();
        for (at, step) in self.moves.iter().enumerate() {
            let shard = step.shard;
            let stale = Stale { at, shard };
            let (replicas, leader) = rows.get_mut(shard as usize).ok_or(stale)?;
            change(replicas, leader, step.change).ok_or(stale)?;
        }
        let mut shards = Shards::with_capacity(rows.len(), rows.len() * 3);
        for (before, (replicas, leader)) in problem.shards.iter().zip(&rows) {
            shards.push(ShardInput {
                replicas,
                leader: *leader,
                ..before
            });
        }
        Ok(Problem {
            nodes: problem.nodes.clone(),
            groups: problem.groups.clone(),
            tuning: problem.tuning,
            shards,
        })
    }
}

/// Applies a change to one shard; `None` if it does not fit.
fn change(replicas: &mut Vec<Replica>, leader: &mut Option<u32>, change: Change) -> Option<()> {
    let find = |replicas: &[Replica], node| replicas.iter().position(|it| it.node == node);
    match change {
        Change::Replica { from, to, leads } => {
            let fresh = to.map(|node| Replica {
                node,
                in_sync: true,
            });
            if leads != (from.is_some() && *leader == from)
                || to.is_some_and(|node| find(replicas, node).is_some())
            {
                return None;
            }
            match (from, fresh) {
                (Some(from), Some(fresh)) => {
                    let at = find(replicas, from)?;
                    replicas[at] = fresh;
                }
                (Some(from), None) => {
                    let at = find(replicas, from)?;
                    replicas.remove(at);
                }
                (None, Some(fresh)) => replicas.push(fresh),
                (None, None) => return None,
            }
            if leads {
                *leader = to;
            }
        }
        Change::Leader { from, to } => {
            let at = find(replicas, to)?;
            if *leader != from || !replicas[at].in_sync {
                return None;
            }
            *leader = Some(to);
        }
    }
    Some(())
}
