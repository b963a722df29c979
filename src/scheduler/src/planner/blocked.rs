//! Reports what a plan could not repair. One constraint usually blocks many shards, so they are counted, with one
//! example, instead of listed.

use std::collections::BTreeMap;
use std::fmt;

use super::board::NONE;
use super::obstacle::{Obstacle, Seeker};
use super::problem::Hold;
use super::run::Run;

/// A constraint and the shards that it blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Blocked {
    /// The constraint.
    pub constraint: Constraint,
    /// Number of blocked shards.
    pub shards: u64,
    /// The first of them.
    pub example: u32,
}

/// Why a shard cannot be fully replicated and spread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Constraint {
    /// No live node has an in-sync replica to copy from or to elect.
    NoSource,
    /// The group needs more replicas than there are nodes.
    Nodes {
        /// Replicas wanted.
        wanted: u32,
        /// Nodes that can hold replicas.
        nodes: u32,
    },
    /// The nodes that could take a replica are at their caps.
    Full,
    /// The group is strict about racks, and every remaining node is in a rack that has its share of the shard.
    Racks,
    /// The nodes that could take a replica are down or cordoned.
    Closed,
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Constraint::NoSource => {
                write!(f, "no serving node holds a replica in sync; bring one back")
            }
            Constraint::Nodes { wanted, nodes } => {
                write!(
                    f,
                    "{wanted} replicas are wanted, but {nodes} nodes can hold one"
                )
            }
            Constraint::Full => {
                write!(f, "all nodes that could take a replica are at their limits")
            }
            Constraint::Racks => {
                write!(
                    f,
                    "all nodes that are left are in racks that hold enough of the shard"
                )
            }
            Constraint::Closed => {
                write!(
                    f,
                    "all nodes that could take a replica are down or cordoned"
                )
            }
        }
    }
}

/// Collects the shards that still need repair after planning.
pub(super) fn blocked(run: &Run<'_>) -> Vec<Blocked> {
    let mut found: BTreeMap<Constraint, Blocked> = BTreeMap::new();
    for shard in run.troubled.iter().copied() {
        let Some(constraint) = constraint(run, shard) else {
            continue;
        };
        let entry = found.entry(constraint).or_insert(Blocked {
            constraint,
            shards: 0,
            example: shard as u32,
        });
        entry.shards += 1;
    }
    found.into_values().collect()
}

fn constraint(run: &Run<'_>, shard: usize) -> Option<Constraint> {
    let board = &run.board;
    let leader = board.leader(shard);
    let unled = leader == NONE || !board.node(leader).live;
    let staying = board.holders(shard).filter(|it| !board.node(*it).leaves);
    let wanted = board.wanted(shard);
    let complete = staying.count() as u32 >= wanted;
    if complete && !unled && board.crowded(shard) == 0 {
        return None;
    }
    if board.holders(shard).next().is_some() && board.successors(shard).next().is_none() {
        return Some(Constraint::NoSource);
    }
    // A change is in progress; evaluate the shard when it is done.
    if board.hold(shard) == Hold::Busy {
        return None;
    }
    let nodes = board.limits.nodes();
    if wanted > nodes {
        return Some(Constraint::Nodes { wanted, nodes });
    }
    let seeker = Seeker {
        shard,
        from: None,
        any_rack: false,
    };
    let obstacles = 0..board.problem.nodes.len() as u32;
    let obstacles: Vec<Obstacle> = obstacles
        .filter_map(|node| board.obstacle(seeker, node))
        .collect();
    let any = |test: fn(&Obstacle) -> bool| obstacles.iter().any(test);
    if any(|it| matches!(it, Obstacle::Full { .. })) {
        Some(Constraint::Full)
    } else if any(|it| matches!(it, Obstacle::Down | Obstacle::Cordoned)) {
        Some(Constraint::Closed)
    } else {
        Some(Constraint::Racks)
    }
}
