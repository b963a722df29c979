//! The planner's working assignment of replicas and leaders to nodes, with the counts that make queries cheap. Makes no
//! decisions itself.

use std::ops::Range;

use super::count_table::CountTable;
use super::problem::{BrokerInput, Hold, Problem, Racks};
use super::racks::RackLimits;

/// No node.
pub(super) const NONE: u32 = u32::MAX;

/// The assignment being planned. Data that is read together is stored together, because with a million shards nearly
/// every access is a cache miss.
pub(super) struct Assignment<'a> {
    pub(super) problem: &'a Problem,
    pub(super) limits: RackLimits,
    /// One per shard, plus a sentinel that ends the last shard's slots.
    rows: Vec<ShardRow>,
    slots: Vec<ReplicaRow>,
    /// Broker -> slots on it.
    hosted: Vec<Vec<u32>>,
    /// Broker -> shards it leads.
    pub(super) leads: Vec<u32>,
    /// Broker and rack -> replicas on the node whose shard has no room in the rack.
    closed: CountTable,
    /// Group and node -> replica count.
    pub(super) spread: CountTable,
}

#[derive(Clone, Copy)]
struct ShardRow {
    /// The shard's first slot.
    start: u32,
    group: u32,
    leader: u32,
    /// Target replica count.
    wanted: u8,
    /// Which moves are allowed.
    hold: Hold,
}

/// One replica of one shard, or room for a missing one.
#[derive(Clone, Copy)]
struct ReplicaRow {
    node: u32,
    shard: u32,
    /// The replica's index in `hosted`.
    position: u32,
    /// Whether the replica may lead.
    in_sync: bool,
}

impl<'a> Assignment<'a> {
    /// Builds the assignment of a validated problem.
    pub(super) fn new(problem: &'a Problem) -> Assignment<'a> {
        let shards = problem.shards.len();
        let nodes = problem.nodes.len();
        let limits = RackLimits::new(&problem.nodes, |node| !node.leaves);
        let mut assignment = Assignment {
            problem,
            rows: Vec::with_capacity(shards + 1),
            slots: Vec::with_capacity(shards * 3),
            hosted: vec![Vec::new(); nodes],
            leads: vec![0; nodes],
            closed: CountTable::new(nodes, limits.len()),
            spread: CountTable::new(problem.groups.len(), nodes),
            limits,
        };
        for shard in 0..shards {
            assignment.add(shard);
        }
        assignment.rows.push(ShardRow {
            start: assignment.slots.len() as u32,
            group: 0,
            leader: NONE,
            wanted: 0,
            hold: Hold::Busy,
        });
        for shard in 0..shards {
            assignment.count_closed(shard, true);
        }
        assignment
    }

    fn add(&mut self, shard: usize) {
        let row = self.problem.shards.get(shard);
        let wanted = self.problem.groups[row.group as usize].replicas;
        let start = self.slots.len() as u32;
        for at in 0..row.replicas.len().max(wanted as usize) {
            let replica = row.replicas.get(at);
            let slot = self.slots.len() as u32;
            let mut position = 0;
            if let Some(replica) = replica {
                let hosted = &mut self.hosted[replica.node as usize];
                position = hosted.len() as u32;
                hosted.push(slot);
                self.spread
                    .add(row.group as usize, replica.node as usize, true);
            }
            self.slots.push(ReplicaRow {
                node: replica.map_or(NONE, |replica| replica.node),
                shard: shard as u32,
                position,
                in_sync: replica.is_some_and(|it| it.in_sync),
            });
        }
        let leader = row.leader.unwrap_or(NONE);
        if leader != NONE {
            self.leads[leader as usize] += 1;
        }
        // Without a live in-sync replica there is nothing to copy from. The replicas that are down may hold the only
        // data, so none of them is dropped.
        let nodes = &self.problem.nodes;
        let source = |node: u32| nodes[node as usize].live;
        let replicas = row.replicas.iter();
        let has_source = replicas.filter(|it| it.in_sync).any(|it| source(it.node));
        let stuck = !has_source && !row.replicas.is_empty();
        self.rows.push(ShardRow {
            start,
            group: row.group,
            leader,
            wanted: u8::try_from(wanted).expect("a checked problem wants at most 64"),
            hold: if stuck { Hold::Busy } else { row.hold },
        });
    }

    pub(super) fn node(&self, node: u32) -> &BrokerInput {
        &self.problem.nodes[node as usize]
    }

    pub(super) fn shards(&self) -> usize {
        self.rows.len() - 1
    }

    pub(super) fn slots(&self, shard: usize) -> Range<usize> {
        self.rows[shard].start as usize..self.rows[shard + 1].start as usize
    }

    pub(super) fn at(&self, slot: usize) -> u32 {
        self.slots[slot].node
    }

    /// Whether the replica in a slot is in sync.
    pub(super) fn in_sync(&self, slot: usize) -> bool {
        self.slots[slot].in_sync
    }

    pub(super) fn owner(&self, slot: usize) -> usize {
        self.slots[slot].shard as usize
    }

    /// The slots of the replicas on a node, in arbitrary order.
    pub(super) fn hosted(&self, node: usize) -> &[u32] {
        &self.hosted[node]
    }

    /// Number of replicas on a node.
    pub(super) fn load(&self, node: usize) -> u32 {
        self.hosted[node].len() as u32
    }

    /// Nodes that hold a shard.
    pub(super) fn holders(&self, shard: usize) -> impl Iterator<Item = u32> {
        let slots = self.slots[self.slots(shard)].iter();
        slots.map(|slot| slot.node).filter(|node| *node != NONE)
    }

    /// The live in-sync replicas of a shard, which could lead at once.
    pub(super) fn leader_candidates(&self, shard: usize) -> impl Iterator<Item = u32> {
        let slots = self.slots[self.slots(shard)].iter();
        slots
            .filter(|slot| slot.node != NONE && slot.in_sync)
            .map(|slot| slot.node)
            .filter(|node| self.node(*node).live)
    }

    pub(super) fn leader(&self, shard: usize) -> u32 {
        self.rows[shard].leader
    }

    pub(super) fn hold(&self, shard: usize) -> Hold {
        self.rows[shard].hold
    }

    pub(super) fn group(&self, shard: usize) -> usize {
        self.rows[shard].group as usize
    }

    pub(super) fn wanted(&self, shard: usize) -> u32 {
        u32::from(self.rows[shard].wanted)
    }

    pub(super) fn strict(&self, shard: usize) -> bool {
        self.problem.groups[self.group(shard)].racks == Racks::Strict
    }

    /// Number of a shard's replicas in a rack, excluding those on leaving nodes.
    pub(super) fn in_rack(&self, shard: usize, rack: u32) -> u32 {
        let here = self.holders(shard).map(|node| self.node(node));
        here.filter(|node| node.rack == rack && !node.leaves)
            .count() as u32
    }

    /// Whether a shard needs repair.
    pub(super) fn needs_repair(&self, shard: usize) -> bool {
        let leader = self.leader(shard);
        let mut held = 0;
        let mut leaves = false;
        for holder in self.holders(shard) {
            held += 1;
            leaves |= self.node(holder).leaves;
        }
        leader == NONE
            || !self.node(leader).live
            || leaves
            || held != self.wanted(shard)
            || self.crowded(shard) > 0
    }

    /// Number of a shard's replicas above the per-rack limit. 0 while a change is in progress.
    pub(super) fn crowded(&self, shard: usize) -> u32 {
        if self.rows[shard].hold == Hold::Busy {
            return 0;
        }
        let most = self.limits.most(self.wanted(shard));
        let mut extra = 0;
        let staying = |node: &u32| !self.node(*node).leaves;
        for (at, node) in self.holders(shard).enumerate() {
            if staying(&node) {
                let rack = self.node(node).rack;
                let earlier = self.holders(shard).take(at).filter(staying);
                let beside = earlier.filter(|other| self.node(*other).rack == rack);
                extra += u32::from(beside.count() as u32 >= most);
            }
        }
        extra
    }

    /// Whether every replica on `node` belongs to a shard that has no room in `rack`.
    pub(super) fn is_closed(&self, node: usize, rack: u32) -> bool {
        self.closed
            .get(node, rack as usize)
            .is_some_and(|closed| closed >= self.load(node))
    }

    /// Moves, removes or creates the replica of a slot. A new replica counts as in sync, because a move does not finish
    /// before it is.
    pub(super) fn put(&mut self, slot: usize, to: u32) {
        let shard = self.owner(slot);
        let group = self.group(shard);
        self.count_closed(shard, false);
        let from = self.at(slot);
        if from != NONE {
            let position = self.slots[slot].position as usize;
            let hosted = &mut self.hosted[from as usize];
            hosted.swap_remove(position);
            if let Some(moved) = hosted.get(position) {
                self.slots[*moved as usize].position = position as u32;
            }
            self.spread.add(group, from as usize, false);
        }
        if to != NONE {
            let hosted = &mut self.hosted[to as usize];
            self.slots[slot].position = hosted.len() as u32;
            hosted.push(slot as u32);
            self.spread.add(group, to as usize, true);
        }
        self.slots[slot].node = to;
        self.slots[slot].in_sync = to != NONE;
        self.count_closed(shard, true);
    }

    /// Makes a node the leader of a shard.
    pub(super) fn lead(&mut self, shard: usize, to: u32) {
        let from = std::mem::replace(&mut self.rows[shard].leader, to);
        if from != NONE {
            self.leads[from as usize] -= 1;
        }
        if to != NONE {
            self.leads[to as usize] += 1;
        }
    }

    /// Adds a shard to `closed`, or subtracts it.
    fn count_closed(&mut self, shard: usize, add: bool) {
        let most = self.limits.most(self.wanted(shard));
        let slots = self.slots(shard);
        for at in slots.clone() {
            let node = self.at(at);
            if node == NONE {
                continue;
            }
            let rack = self.node(node).rack;
            let mut earlier = self.slots[slots.start..at].iter();
            let seen = earlier.any(|it| it.node != NONE && self.node(it.node).rack == rack);
            if seen || self.in_rack(shard, rack) < most {
                continue;
            }
            for holder in slots.clone() {
                let holder = self.at(holder);
                if holder != NONE {
                    self.closed.add(holder as usize, rack as usize, add);
                }
            }
        }
    }
}
