//! Explains the target of a move: why each other node was not chosen.

use std::fmt;

use super::board::Board;
use super::obstacle::{Obstacle, Seeker};
use super::plan::{Change, Plan, Stale};
use super::problem::Problem;

/// How a node was evaluated as the target of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It was chosen.
    Chosen,
    /// A constraint rules it out.
    Excluded(Obstacle),
    /// It cannot lead, because it has no in-sync replica of the shard.
    NotInSync,
    /// It was eligible, but another node was less loaded or a better fit.
    Possible {
        /// Its replica count, or its leader count for a leadership move.
        load: u32,
    },
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Verdict::Chosen => write!(f, "chosen"),
            Verdict::Excluded(obstacle) => obstacle.fmt(f),
            Verdict::NotInSync => write!(f, "holds no replica in sync"),
            Verdict::Possible { load } => write!(
                f,
                "possible with a load of {load}, but another suited better"
            ),
        }
    }
}

impl Plan {
    /// Evaluates every node as the target of move `at`, in the state just before that move. Empty if the move only
    /// removes a replica or does not exist.
    ///
    /// # Errors
    /// When the plan was not made for this problem.
    pub fn explain(&self, problem: &Problem, at: usize) -> Result<Vec<Verdict>, Stale> {
        let Some(step) = self.moves.get(at) else {
            return Ok(Vec::new());
        };
        let before = Plan {
            moves: self.moves[..at].to_vec(),
            ..Plan::default()
        };
        let before = before.apply(problem)?;
        let board = Board::new(&before);
        let shard = step.shard as usize;
        let nodes = 0..before.nodes.len() as u32;
        let verdicts = match step.change {
            Change::Replica { to: None, .. } => Vec::new(),
            Change::Replica {
                from, to: Some(to), ..
            } => {
                let seeker = Seeker {
                    shard,
                    from,
                    any_rack: false,
                };
                let judge = |node| match board.obstacle(seeker, node) {
                    _ if node == to => Verdict::Chosen,
                    Some(obstacle) => Verdict::Excluded(obstacle),
                    None => Verdict::Possible {
                        load: board.load(node as usize),
                    },
                };
                nodes.map(judge).collect()
            }
            Change::Leader { to, .. } => {
                let judge = |node: u32| match board.node(node) {
                    _ if node == to => Verdict::Chosen,
                    row if !row.live => Verdict::Excluded(Obstacle::Down),
                    _ if board.successors(shard).all(|fit| fit != node) => Verdict::NotInSync,
                    row if row.leaves => Verdict::Excluded(Obstacle::Leaves),
                    _ => Verdict::Possible {
                        load: board.leads[node as usize],
                    },
                };
                nodes.map(judge).collect()
            }
        };
        Ok(verdicts)
    }
}
