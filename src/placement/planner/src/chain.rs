//! Finds chains of moves for a replica that has no direct target: one node passes a replica on to make room for
//! another. Breadth-first search finds a chain if one exists, and the moves of a shortest chain never conflict.

use super::assignment::NONE;
use super::eligibility::TargetQuery;
use super::motive::Motive;
use super::run::Planning;

/// The parameters of a search.
pub(super) struct Search<'s> {
    /// Nodes that have, or would have, one replica too many.
    pub(super) starts: &'s [u32],
    /// Nodes that can take one more.
    pub(super) goals: &'s [bool],
    /// Whether the search is for rebalancing rather than repair.
    pub(super) balance: bool,
}

/// How a node was reached.
#[derive(Clone, Copy)]
struct ChainLink {
    from: u32,
    slot: u32,
}

/// The moves of a chain in execution order, as slot and target node.
pub(super) type Chain = Vec<(usize, u32)>;

impl Planning<'_> {
    /// The shortest chain from a start to a goal, with its start node.
    pub(super) fn chain(&self, search: &Search<'_>) -> Option<(u32, Chain)> {
        let nodes = self.assignment.problem.nodes.len();
        let mut steps = vec![None; nodes];
        let mut unseen: Vec<u32> = (0..nodes as u32)
            .filter(|node| !search.starts.contains(node))
            .filter(|node| {
                self.assignment.node(*node).takes_replicas() && !self.assignment.is_over(*node)
            })
            .collect();
        let mut queue = search.starts.to_vec();
        let mut head = 0;
        while let Some(from) = queue.get(head).copied() {
            head += 1;
            let seen = queue.len();
            self.expand(from, search.balance, &mut unseen, |to, slot| {
                steps[to as usize] = Some(ChainLink { from, slot });
                queue.push(to);
            });
            let goal = queue[seen..].iter().find(|to| search.goals[**to as usize]);
            if let Some(goal) = goal {
                return Some(trace(&steps, *goal));
            }
        }
        None
    }

    /// Visits the unseen nodes that can take some replica of `from`.
    fn expand(
        &self,
        from: u32,
        balance: bool,
        unseen: &mut Vec<u32>,
        mut reach: impl FnMut(u32, u32),
    ) {
        let rack = self.assignment.node(from).rack;
        let open = |to: &u32| {
            let other = self.assignment.node(*to).rack;
            other == rack || !self.assignment.is_closed(from as usize, other)
        };
        let mut left = unseen.iter().filter(|to| open(to)).count();
        for slot in self.assignment.hosted(from as usize) {
            if left == 0 {
                break;
            }
            if !self.is_free(*slot as usize, balance) {
                continue;
            }
            let query = TargetQuery {
                shard: self.assignment.owner(*slot as usize),
                from: Some(from),
                any_rack: false,
            };
            unseen.retain(|to| {
                let reached = self.assignment.hard_reject_reason(query, *to).is_none();
                if reached {
                    reach(*to, *slot);
                    left -= 1;
                }
                !reached
            });
        }
    }

    /// Applies the moves of a chain, which make room for the move that follows.
    pub(super) fn apply_chain(&mut self, chain: Chain) {
        for (slot, to) in chain {
            self.relocate(slot, to, Motive::Room);
        }
    }

    /// Makes room on a node that is ruled out only by its cap, and returns that node.
    pub(super) fn make_room(&mut self, query: TargetQuery) -> Option<u32> {
        let nodes = self.assignment.problem.nodes.len() as u32;
        let starts: Vec<u32> = (0..nodes)
            .filter(|node| {
                self.assignment.hard_reject_reason(query, *node).is_none()
                    && !self.assignment.is_over(*node)
            })
            .collect();
        let goals: Vec<bool> = (0..nodes)
            .map(|node| !self.assignment.is_full(node))
            .collect();
        let search = Search {
            starts: &starts,
            goals: &goals,
            balance: false,
        };
        let (start, chain) = self.chain(&search)?;
        self.apply_chain(chain);
        Some(start)
    }
}

/// Traces the steps back from a goal. The last hop comes first, because it makes room for the one before it.
fn trace(steps: &[Option<ChainLink>], goal: u32) -> (u32, Chain) {
    let mut chain = Chain::new();
    let mut at = goal;
    while let Some(step) = steps[at as usize] {
        chain.push((step.slot as usize, at));
        at = step.from;
    }
    debug_assert_ne!(at, NONE, "a chain starts at a node");
    (at, chain)
}
