//! Reports what a plan could not repair. One constraint usually blocks many shards, so they are counted, with one
//! example, instead of listed.

use std::collections::BTreeMap;
use std::fmt;

use super::assignment::NONE;
use super::eligibility::{RejectReason, TargetQuery};
use super::problem::Hold;
use super::run::Planning;
use crate::{counted, counted_as};

/// A constraint and the shards that it blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Blocked {
    pub constraint: Shortage,
    /// Whether the shards have a leader and all their replicas, and lack only a better spread.
    pub is_replicated: bool,
    /// Number of blocked shards.
    pub shards: u64,
    /// The first of them.
    pub example: u32,
}

/// Why a shard cannot be fully replicated and spread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shortage {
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

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Shortage::NoSource => {
                write!(
                    f,
                    "no serving broker has an in-sync replica; bring one back"
                )
            }
            Shortage::Nodes { wanted, nodes } => {
                write!(
                    f,
                    "{} required, but only {} can hold one",
                    counted_as(wanted, "replica is", "replicas are"),
                    counted(nodes, "broker")
                )
            }
            Shortage::Full => {
                write!(f, "all brokers that could take a replica are at their caps")
            }
            Shortage::Racks => {
                write!(
                    f,
                    "all remaining brokers are in racks that have enough replicas of the shard"
                )
            }
            Shortage::Closed => {
                write!(
                    f,
                    "all brokers that could take a replica are down, cordoned, suspect or short of disk space"
                )
            }
        }
    }
}

/// Collects the shards that still need repair after planning.
pub(super) fn blocked(run: &Planning<'_>) -> Vec<Blocked> {
    let mut found: BTreeMap<(bool, Shortage), Blocked> = BTreeMap::new();
    for shard in run.to_repair.iter().copied() {
        let is_replicated = is_replicated(run, shard);
        if is_replicated && run.assignment.crowded(shard) == 0 {
            continue;
        }
        let Some(constraint) = constraint(run, shard) else {
            continue;
        };
        let entry = found.entry((is_replicated, constraint)).or_insert(Blocked {
            constraint,
            is_replicated,
            shards: 0,
            example: shard as u32,
        });
        entry.shards += 1;
    }
    found.into_values().collect()
}

fn is_replicated(run: &Planning<'_>, shard: usize) -> bool {
    let assignment = &run.assignment;
    let leader = assignment.leader(shard);
    let is_led = leader != NONE && assignment.node(leader).live;
    let staying = assignment
        .holders(shard)
        .filter(|it| !assignment.node(*it).leaves);
    is_led && staying.count() as u32 >= assignment.wanted(shard)
}

fn constraint(run: &Planning<'_>, shard: usize) -> Option<Shortage> {
    let assignment = &run.assignment;
    let wanted = assignment.wanted(shard);
    if assignment.holders(shard).next().is_some()
        && assignment.leader_candidates(shard).next().is_none()
    {
        return Some(Shortage::NoSource);
    }
    // A change is in progress; evaluate the shard when it is done.
    if assignment.hold(shard) == Hold::Busy {
        return None;
    }
    let nodes = assignment.limits.nodes();
    if wanted > nodes {
        return Some(Shortage::Nodes { wanted, nodes });
    }
    let query = TargetQuery {
        shard,
        from: None,
        any_rack: false,
    };
    let reasons = 0..assignment.problem.nodes.len() as u32;
    let reasons: Vec<RejectReason> = reasons
        .filter_map(|node| assignment.reject_reason(query, node))
        .collect();
    let any = |test: fn(&RejectReason) -> bool| reasons.iter().any(test);
    if any(|it| matches!(it, RejectReason::Full)) {
        Some(Shortage::Full)
    } else if any(|it| matches!(it, RejectReason::Down | RejectReason::Cordoned)) {
        Some(Shortage::Closed)
    } else {
        Some(Shortage::Racks)
    }
}
