//! Explains the target of a move: why each other node was not chosen.

use std::fmt;

use super::assignment::Assignment;
use super::eligibility::{RejectReason, TargetQuery};
use super::plan::{Change, Solution, Stale};
use super::problem::Problem;

/// How a node was evaluated as the target of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evaluation {
    /// It was chosen.
    Chosen,
    /// A constraint rules it out.
    Excluded(RejectReason),
    /// It cannot lead, because it has no in-sync replica of the shard.
    NotInSync,
    /// It was eligible, but another node was less loaded or a better fit.
    Possible {
        /// Its replica count, or its leader count for a leadership move.
        load: u32,
    },
}

impl fmt::Display for Evaluation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Evaluation::Chosen => write!(f, "chosen"),
            Evaluation::Excluded(reject_reason) => reject_reason.fmt(f),
            Evaluation::NotInSync => write!(f, "has no in-sync replica"),
            Evaluation::Possible { load } => write!(
                f,
                "eligible with a load of {load}, but another was a better fit"
            ),
        }
    }
}

impl Solution {
    /// Evaluates every node as the target of move `at`, in the state just before that move. Empty if the move only
    /// removes a replica or does not exist.
    ///
    /// # Errors
    /// When the plan was not made for this problem.
    pub fn explain(&self, problem: &Problem, at: usize) -> Result<Vec<Evaluation>, Stale> {
        let Some(step) = self.moves.get(at) else {
            return Ok(Vec::new());
        };
        let before = Solution {
            moves: self.moves[..at].to_vec(),
            ..Solution::default()
        };
        let before = before.apply(problem)?;
        let assignment = Assignment::new(&before);
        let shard = step.shard as usize;
        let nodes = 0..before.nodes.len() as u32;
        let evaluations = match step.change {
            Change::Replica { to: None, .. } => Vec::new(),
            Change::Replica {
                from, to: Some(to), ..
            } => {
                let query = TargetQuery {
                    shard,
                    from,
                    any_rack: false,
                };
                let evaluate = |node| match assignment.reject_reason(query, node) {
                    _ if node == to => Evaluation::Chosen,
                    Some(reject_reason) => Evaluation::Excluded(reject_reason),
                    None => Evaluation::Possible {
                        load: assignment.load(node as usize),
                    },
                };
                nodes.map(evaluate).collect()
            }
            Change::Leader { to, .. } => {
                let evaluate = |node: u32| match assignment.node(node) {
                    _ if node == to => Evaluation::Chosen,
                    row if !row.live => Evaluation::Excluded(RejectReason::Down),
                    _ if assignment.leader_candidates(shard).all(|fit| fit != node) => {
                        Evaluation::NotInSync
                    }
                    row if row.leaves => Evaluation::Excluded(RejectReason::Leaves),
                    _ => Evaluation::Possible {
                        load: assignment.leads[node as usize],
                    },
                };
                nodes.map(evaluate).collect()
            }
        };
        Ok(evaluations)
    }
}
