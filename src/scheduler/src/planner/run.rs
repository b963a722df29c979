//! The state of one planning run: the assignment, each node's share, and the moves so far. Every move goes through
//! here, which keeps the assignment and the move list consistent.

use super::board::{Board, NONE};
use super::obstacle::Seeker;
use super::plan::{Change, Move};
use super::problem::{Hold, Problem, REPLICAS_MAX};
use super::reason::{Reason, Uneven};
use super::targets::{Target, Vessel, limit, pour, pour_racks};

pub(super) struct Run<'a> {
    pub(super) board: Board<'a>,
    pub(super) moves: Vec<Move>,
    /// Node -> replicas it should hold.
    pub(super) targets: Vec<Target>,
    /// Node -> load relative to its target.
    pub(super) fills: Vec<u64>,
    /// Node -> shards it should lead.
    pub(super) leader_targets: Vec<Target>,
    /// Whether replicas are to be rebalanced. Stays set for the rest of the run.
    pub(super) uneven: bool,
    /// Shards that needed repair at the start. Rebalancing never adds any.
    pub(super) troubled: Vec<usize>,
    /// Replica count -> number of shards with it.
    wants: Vec<u64>,
}

impl<'a> Run<'a> {
    pub(super) fn new(problem: &'a Problem) -> Run<'a> {
        let mut wants = vec![0; REPLICAS_MAX as usize + 1];
        for shard in problem.shards.iter() {
            wants[problem.groups[shard.group as usize].replicas as usize] += 1;
        }
        let mut run = Run {
            board: Board::new(problem),
            moves: Vec::new(),
            targets: Vec::new(),
            fills: Vec::new(),
            leader_targets: Vec::new(),
            uneven: false,
            troubled: Vec::new(),
            wants,
        };
        let shards = 0..run.board.shards();
        run.troubled = shards
            .filter(|shard| run.board.is_troubled(*shard))
            .collect();
        run.aim(true);
        run.uneven = run.is_uneven();
        run.aim_leaders(true);
        run
    }

    /// Computes the replica targets. With `complete`, for the final state in which all shards are fully replicated and
    /// leaving nodes are empty; otherwise for the replicas that the staying nodes hold now.
    pub(super) fn aim(&mut self, complete: bool) {
        let nodes = &self.board.problem.nodes;
        let shards = self.board.shards() as u64;
        let mut capacity: Vec<u64> = (0..self.board.limits.len())
            .map(|rack| {
                let wants = self.wants.iter().enumerate();
                wants
                    .map(|(wanted, count)| self.board.limits.capacity(rack, wanted as u32, *count))
                    .sum()
            })
            .collect();
        let mut total = 0;
        if complete {
            let wants = self.wants.iter().enumerate();
            total = wants.map(|(wanted, count)| wanted as u64 * count).sum();
        }
        let mut targets = vec![Target::default(); nodes.len()];
        let mut vessels = Vec::new();
        for (at, node) in nodes.iter().enumerate() {
            let load = self.board.load(at);
            if node.balances() {
                let max = if node.takes_replicas() {
                    limit(node.replicas_max, shards)
                } else {
                    node.replicas_max.min(load)
                };
                let weight = node.weight;
                vessels.push(Vessel {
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
        pour_racks(total, &vessels, (nodes, &capacity), &mut targets);
        self.targets = targets;
        self.fills = (0..nodes.len()).map(|node| self.fill(node)).collect();
    }

    /// Computes the leader targets: for the final state with `complete`, otherwise for the current assignment.
    pub(super) fn aim_leaders(&mut self, complete: bool) {
        let nodes = &self.board.problem.nodes;
        let mut led = if complete {
            self.board.shards() as u64
        } else {
            0
        };
        let mut targets = vec![Target::default(); nodes.len()];
        let mut vessels = Vec::new();
        for (at, node) in nodes.iter().enumerate() {
            if node.may_lead() {
                let replicas = if complete {
                    self.targets[at].high
                } else {
                    led += u64::from(self.board.leads[at]);
                    self.board.load(at)
                };
                vessels.push(Vessel {
                    node: at,
                    weight: node.weight,
                    max: node.leaders_max.min(replicas),
                });
            }
        }
        pour(led, &vessels, &mut targets);
        self.leader_targets = targets;
    }

    fn fill(&self, node: usize) -> u64 {
        self.targets[node].fill(self.board.load(node))
    }

    /// Moves, adds or removes the replica of a slot. Leadership moves with it.
    pub(super) fn relocate(&mut self, slot: usize, to: u32, reason: Reason) {
        let shard = self.board.owner(slot);
        let from = self.board.at(slot);
        let leads = from != NONE && self.board.leader(shard) == from;
        self.board.put(slot, to);
        if leads {
            self.board.lead(shard, to);
        }
        for node in [from, to] {
            if node != NONE {
                self.fills[node as usize] = self.fill(node as usize);
            }
        }
        let node = |node: u32| (node != NONE).then_some(node);
        self.moves.push(Move {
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
    pub(super) fn lead(&mut self, shard: usize, to: u32, reason: Reason) {
        let from = self.board.leader(shard);
        self.board.lead(shard, to);
        self.moves.push(Move {
            shard: shard as u32,
            change: Change::Leader {
                from: (from != NONE).then_some(from),
                to,
            },
            reason,
        });
    }

    /// The reason for a rebalancing move between two nodes.
    pub(super) fn compare(&self, from: u32, to: u32) -> Reason {
        Reason::Replicas(Uneven {
            from: self.board.load(from as usize),
            from_share: self.targets[from as usize].high,
            to: self.board.load(to as usize),
            to_share: self.targets[to as usize].high,
        })
    }

    /// The least loaded node that can take a replica. Ties are broken by a hash of the shard, so that one node's shards
    /// have their other replicas on many nodes.
    pub(super) fn best(&self, seeker: Seeker) -> Option<u32> {
        let shard = seeker.shard;
        let group = self.board.group(shard);
        let nodes = 0..self.board.problem.nodes.len() as u32;
        nodes
            .filter(|node| self.board.obstacle(seeker, *node).is_none())
            .min_by_key(|node| {
                let at = *node as usize;
                let crowd = match seeker.any_rack {
                    true => self.board.in_rack(shard, self.board.node(*node).rack),
                    false => 0,
                };
                (
                    crowd,
                    self.targets[at].fill(self.board.load(at) + 1),
                    self.board.spread.get(group, at),
                    mix(shard as u64, u64::from(*node)),
                )
            })
    }

    /// Whether a replica may be moved for rebalancing (`balance`) or to help repair another shard.
    pub(super) fn is_free(&self, slot: usize, balance: bool) -> bool {
        match self.board.hold(self.board.owner(slot)) {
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
