//! The state of one planning run: the assignment, each node's share, and the moves so far. Every move goes through
//! here, which keeps the assignment and the move list consistent.

use super::assignment::{Assignment, NONE};
use super::eligibility::TargetQuery;
use super::motive::Motive;
use super::plan::{Change, PlannedMove};
use super::problem::{Hold, Problem, REPLICAS_MAX};
use super::targets::{BrokerCapacity, Target, limit, water_fill, water_fill_racks};

pub(super) struct Planning<'a> {
    pub(super) assignment: Assignment<'a>,
    pub(super) moves: Vec<PlannedMove>,
    /// Broker -> replicas it should hold.
    pub(super) targets: Vec<Target>,
    /// Broker -> load relative to its target.
    pub(super) fills: Vec<u64>,
    /// Broker -> shards it should lead.
    pub(super) leader_targets: Vec<Target>,
    /// Whether replicas are to be rebalanced. Stays set for the rest of the run.
    pub(super) unbalanced: bool,
    /// Shards that needed repair at the start. Rebalancing never adds any.
    pub(super) to_repair: Vec<usize>,
    /// Replica count -> number of shards with it.
    wants: Vec<u64>,
}

impl<'a> Planning<'a> {
    pub(super) fn new(problem: &'a Problem) -> Planning<'a> {
        let mut wants = vec![0; REPLICAS_MAX as usize + 1];
        for shard in problem.shards.iter() {
            wants[problem.groups[shard.group as usize].replicas as usize] += 1;
        }
        let mut run = Planning {
            assignment: Assignment::new(problem),
            moves: Vec::new(),
            targets: Vec::new(),
            fills: Vec::new(),
            leader_targets: Vec::new(),
            unbalanced: false,
            to_repair: Vec::new(),
            wants,
        };
        let shards = 0..run.assignment.shards();
        run.to_repair = shards
            .filter(|shard| run.assignment.needs_repair(*shard))
            .collect();
        run.compute_targets(true);
        run.unbalanced = run.is_unbalanced();
        run.compute_leader_targets(true);
        run
    }

    /// Computes the replica targets. With `complete`, for the final state in which all shards are fully replicated and
    /// leaving nodes are empty; otherwise for the replicas that the staying nodes hold now.
    pub(super) fn compute_targets(&mut self, complete: bool) {
        let nodes = &self.assignment.problem.nodes;
        let shards = self.assignment.shards() as u64;
        let mut capacity: Vec<u64> = (0..self.assignment.limits.len())
            .map(|rack| {
                let wants = self.wants.iter().enumerate();
                wants
                    .map(|(wanted, count)| {
                        self.assignment.limits.capacity(rack, wanted as u32, *count)
                    })
                    .sum()
            })
            .collect();
        let mut total = 0;
        if complete {
            let wants = self.wants.iter().enumerate();
            total = wants.map(|(wanted, count)| wanted as u64 * count).sum();
        }
        let mut targets = vec![Target::default(); nodes.len()];
        let mut caps = Vec::new();
        for (at, node) in nodes.iter().enumerate() {
            let load = self.assignment.load(at);
            if node.balances() {
                let max = if node.takes_replicas() {
                    limit(node.replicas_max, shards)
                } else {
                    node.replicas_max.min(load)
                };
                let weight = node.weight;
                caps.push(BrokerCapacity {
                    node: at,
                    weight,
                    max,
                });
                total += if complete { 0 } else { u64::from(load) };
            } else if !node.leaves {
                // Temporarily down: it keeps its replicas, and the others share the rest.
                targets[at] = Target::whole(load);
                let rack = &mut capacity[node.rack as usize];
                *rack = rack.saturating_sub(u64::from(load));
                total = total.saturating_sub(if complete { u64::from(load) } else { 0 });
            }
        }
        water_fill_racks(total, &caps, (nodes, &capacity), &mut targets);
        self.targets = targets;
        self.fills = (0..nodes.len()).map(|node| self.fill(node)).collect();
    }

    /// Computes the leader targets: for the final state with `complete`, otherwise for the current assignment.
    pub(super) fn compute_leader_targets(&mut self, complete: bool) {
        let nodes = &self.assignment.problem.nodes;
        let mut led = if complete {
            self.assignment.shards() as u64
        } else {
            0
        };
        let mut targets = vec![Target::default(); nodes.len()];
        let mut caps = Vec::new();
        for (at, node) in nodes.iter().enumerate() {
            if node.may_lead() {
                let replicas = if complete {
                    self.targets[at].high
                } else {
                    led += u64::from(self.assignment.leads[at]);
                    self.assignment.load(at)
                };
                caps.push(BrokerCapacity {
                    node: at,
                    weight: node.weight,
                    max: node.leaders_max.min(replicas),
                });
            }
        }
        water_fill(led, &caps, &mut targets);
        self.leader_targets = targets;
    }

    fn fill(&self, node: usize) -> u64 {
        self.targets[node].fill(self.assignment.load(node))
    }

    /// Moves, adds or removes the replica of a slot. Leadership moves with it.
    pub(super) fn relocate(&mut self, slot: usize, to: u32, reason: Motive) {
        let shard = self.assignment.owner(slot);
        let from = self.assignment.at(slot);
        let leads = from != NONE && self.assignment.leader(shard) == from;
        self.assignment.put(slot, to);
        if leads {
            self.assignment.lead(shard, to);
        }
        for node in [from, to] {
            if node != NONE {
                self.fills[node as usize] = self.fill(node as usize);
            }
        }
        let node = |node: u32| (node != NONE).then_some(node);
        self.moves.push(PlannedMove {
            shard: shard as u32,
            change: Change::Replica {
                from: node(from),
                to: node(to),
                leads,
            },
            reason,
        });
    }

    /// Transfers the leadership of a shard to one of its replicas.
    pub(super) fn lead(&mut self, shard: usize, to: u32, reason: Motive) {
        let from = self.assignment.leader(shard);
        self.assignment.lead(shard, to);
        self.moves.push(PlannedMove {
            shard: shard as u32,
            change: Change::Leader {
                from: (from != NONE).then_some(from),
                to,
            },
            reason,
        });
    }

    /// The least loaded node that can take a replica. Ties are broken by a hash of the shard, so that one node's shards
    /// have their other replicas on many nodes.
    pub(super) fn best(&self, query: TargetQuery) -> Option<u32> {
        let shard = query.shard;
        let group = self.assignment.group(shard);
        let nodes = 0..self.assignment.problem.nodes.len() as u32;
        nodes
            .filter(|node| self.assignment.reject_reason(query, *node).is_none())
            .min_by_key(|node| {
                let at = *node as usize;
                let crowd = if query.any_rack {
                    self.assignment
                        .in_rack(shard, self.assignment.node(*node).rack)
                } else {
                    0
                };
                (
                    crowd,
                    self.assignment.on_host(shard, *node, query.from),
                    self.targets[at].fill(self.assignment.load(at) + 1),
                    self.assignment.spread.get(group, at),
                    mix(shard as u64, u64::from(*node)),
                )
            })
    }

    /// Whether a replica may be moved for rebalancing (`balance`) or to help repair another shard.
    pub(super) fn is_free(&self, slot: usize, balance: bool) -> bool {
        match self.assignment.hold(self.assignment.owner(slot)) {
            Hold::Free => true,
            Hold::Cooling => !balance,
            Hold::Busy => false,
        }
    }
}

/// A deterministic pseudo-random hash of two numbers.
pub(super) fn mix(one: u64, other: u64) -> u64 {
    let word = one
        .wrapping_mul(0x9e37_79b9_7f4a_7c15)
        .wrapping_add(other.wrapping_mul(0xd6e8_feb8_6659_fd93))
        .wrapping_add(0x2545_f491_4f6c_dd1d);
    let word = (word ^ (word >> 32)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 29)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 32)
}
