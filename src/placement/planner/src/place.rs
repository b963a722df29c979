//! Places the shards of a new group. Each node gets its weighted share of the group, so a newly added node does not
//! receive a whole busy topic; remainders go to the least loaded nodes.
//!
//! [`place`] runs inside the state machine's `apply`, so its heuristics are part of the log's format.

use thiserror::Error;

use super::deal::deal;
use super::initial_leaders::choose_leaders;
use super::problem::{BrokerInput, Invalid, Racks, check_brokers, check_replicas};
use super::racks::RackLimits;
use super::targets::{BrokerCapacity, Target, limit, water_fill_racks};
use crate::{counted, counted_as};

/// A candidate node with its current load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerForGroup {
    pub node: BrokerInput,
    /// Replicas hosted.
    pub replicas: u32,
    /// Shards led.
    pub leaders: u32,
}

/// A group to be placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupToPlace {
    /// Number of shards.
    pub shards: u32,
    /// Replicas per shard, `1..=REPLICAS_MAX`.
    pub replicas: u32,
    /// Whether the rack spread is required.
    pub racks: Racks,
    /// Varies the placement, so that groups do not all use the same sets of nodes.
    pub seed: u64,
}

/// Why a group cannot be placed.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum Unplaceable {
    /// The input is invalid.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// Fewer nodes than replicas.
    #[error(
        "not enough brokers for {}: {} room",
        counted(replicas, "replica"),
        counted_as(
            nodes,
            "is serving, uncordoned and has",
            "are serving, uncordoned and have"
        )
    )]
    Nodes {
        /// Replicas per shard.
        replicas: u32,
        /// Nodes that can take one.
        nodes: u32,
    },
    /// The nodes' caps leave too little room.
    #[error("the limits of brokers and racks leave no room for {lacking} of {wanted} replicas")]
    Room {
        /// Replicas that do not fit.
        lacking: u64,
        /// Replicas of the whole group.
        wanted: u64,
    },
}

/// Returns `replicas` nodes per shard, concatenated, with each shard's leader first.
///
/// The placement state machine calls this function inside `apply`: a log entry that creates shards need not name their
/// brokers, and every member computes them for itself. The heuristics here and in all that this function calls (`deal`,
/// `initial_leaders`, `racks`, `targets` and `run::mix`) are therefore part of the log's format, down to how they break
/// ties. If a build gave another result for the same input, members of different versions would diverge, and so would a
/// replay of an old log. To place shards better, choose the brokers before the proposal and put them into the command,
/// as the scheduler's `place_by_load` does.
///
/// # Errors
/// When the request is invalid or the nodes cannot hold the group.
pub fn place(candidates: &[BrokerForGroup], group: GroupToPlace) -> Result<Vec<u32>, Unplaceable> {
    let nodes: Vec<BrokerInput> = candidates.iter().map(|candidate| candidate.node).collect();
    check_brokers(&nodes)?;
    check_replicas(0, group.replicas)?;
    let (quotas, most) = quotas(candidates, nodes, group)?;
    let mut placed = deal(candidates, &quotas, group, most);
    choose_leaders(candidates, group, &mut placed);
    Ok(placed)
}

/// Each node's quota of the group's replicas, and the per-rack limit for one shard.
fn quotas(
    candidates: &[BrokerForGroup],
    mut nodes: Vec<BrokerInput>,
    group: GroupToPlace,
) -> Result<(Vec<u32>, u32), Unplaceable> {
    for (node, candidate) in nodes.iter_mut().zip(candidates) {
        // Treat a node that takes no replicas as having no room.
        node.replicas_max = if node.takes_replicas() {
            node.replicas_max.saturating_sub(candidate.replicas)
        } else {
            0
        };
    }
    let limits = RackLimits::new(&nodes, |_| true);
    let (replicas, usable) = (group.replicas, limits.nodes());
    if replicas > usable {
        return Err(Unplaceable::Nodes {
            replicas,
            nodes: usable,
        });
    }
    let shards = u64::from(group.shards);
    let capacity = (0..limits.len()).map(|rack| limits.capacity(rack, replicas, shards));
    let wanted = shards * u64::from(replicas);
    let mut shares = Shares {
        candidates,
        nodes: &nodes,
        shards,
        quotas: vec![0; candidates.len()],
    };
    let mut lacking = shares.add(wanted, capacity.collect());
    if lacking > 0 && group.racks == Racks::Preferred {
        lacking = shares.add(lacking, vec![u64::MAX; limits.len()]);
    }
    if lacking > 0 {
        return Err(Unplaceable::Room { lacking, wanted });
    }
    Ok((shares.quotas, limits.most(replicas)))
}

/// The quotas being computed.
struct Shares<'s> {
    candidates: &'s [BrokerForGroup],
    /// The nodes, with their remaining room as the cap.
    nodes: &'s [BrokerInput],
    shards: u64,
    /// Broker -> replicas.
    quotas: Vec<u32>,
}

impl Shares<'_> {
    /// Distributes `wanted` more replicas: shares are rounded down, and the remainder goes to the least loaded nodes
    /// with a fractional share. `room` is each rack's capacity. Returns how many did not fit.
    fn add(&mut self, wanted: u64, mut room: Vec<u64>) -> u64 {
        let cap = |(node, row): (usize, &BrokerInput)| BrokerCapacity {
            node,
            weight: row.weight,
            max: limit(row.replicas_max, self.shards).saturating_sub(self.quotas[node]),
        };
        let caps: Vec<BrokerCapacity> = self.nodes.iter().enumerate().map(cap).collect();
        let mut targets = vec![Target::default(); self.nodes.len()];
        water_fill_racks(wanted, &caps, (self.nodes, &room), &mut targets);
        let mut rest = wanted;
        for (node, target) in targets.iter().enumerate() {
            let share = u64::from(target.low);
            let room = &mut room[self.nodes[node].rack as usize];
            (*room, rest) = (room.saturating_sub(share), rest.saturating_sub(share));
            self.quotas[node] += target.low;
        }
        for node in self.emptiest(&targets) {
            let room = &mut room[self.nodes[node].rack as usize];
            if rest > 0 && *room > 0 {
                (*room, rest) = (*room - 1, rest - 1);
                self.quotas[node] += 1;
            }
        }
        rest
    }

    /// The nodes with a fractional share, least loaded first.
    fn emptiest(&self, targets: &[Target]) -> Vec<usize> {
        let nodes = 0..targets.len();
        let mut fractions: Vec<usize> = nodes
            .filter(|node| targets[*node].high > targets[*node].low)
            .collect();
        fractions.sort_by_key(|node| {
            let candidate = &self.candidates[*node];
            let load = u64::from(candidate.replicas) + u64::from(self.quotas[*node]) + 1;
            (load * 1_000_000 / u64::from(candidate.node.weight), *node)
        });
        fractions
    }
}
