//! The planner's input and its validation. Nodes, racks, groups and shards are identified by index, so a million shards
//! fit into a few flat arrays; the caller keeps the mapping to ids.

use thiserror::Error;

/// Maximum weight of a node, chosen so that the planner's products cannot overflow.
pub const WEIGHT_MAX: u32 = 1_000_000;
/// Maximum replicas per shard.
pub const REPLICAS_MAX: u32 = 64;
/// Maximum nodes in a problem.
pub const NODES_MAX: usize = 65_536;
/// A cap that is never reached.
pub const UNLIMITED: u32 = u32::MAX;

/// A node that may hold replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerInput {
    /// Share relative to other nodes, `1..=WEIGHT_MAX`.
    pub weight: u32,
    /// The node's rack, zone or other failure domain. Any number below the number of nodes.
    pub rack: u32,
    /// The node's machine, if it shares one. A plan keeps as few replicas of a shard there as the racks allow.
    pub host: Option<u32>,
    /// The node's replica cap, or [`UNLIMITED`].
    pub replicas_max: u32,
    /// The node's leader cap. Availability comes first, so an election may exceed it.
    pub leaders_max: u32,
    /// False while cordoned: it keeps its replicas and takes no new ones.
    pub accepts: bool,
    /// Whether all its replicas must move, because it is draining or has been down long enough to count as lost.
    pub leaves: bool,
    /// Whether it is serving. A node that is down but not leaving keeps its replicas.
    pub live: bool,
}

impl BrokerInput {
    /// A healthy node without caps.
    pub const fn new(weight: u32, rack: u32) -> BrokerInput {
        BrokerInput {
            weight,
            rack,
            host: None,
            replicas_max: UNLIMITED,
            leaders_max: UNLIMITED,
            accepts: true,
            leaves: false,
            live: true,
        }
    }

    /// Whether it may receive a new replica, ignoring its cap.
    pub(super) const fn takes_replicas(&self) -> bool {
        self.live && self.accepts && !self.leaves
    }

    /// Whether it should lead shards.
    pub(super) const fn may_lead(&self) -> bool {
        self.live && !self.leaves
    }

    /// Whether it takes part in rebalancing.
    pub(super) const fn balances(&self) -> bool {
        self.live && !self.leaves
    }
}

/// What to do when the replicas of a shard cannot be spread evenly over the racks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Racks {
    /// Leave the shard under-replicated rather than violate the spread.
    Strict,
    /// Violate the spread rather than leave the shard under-replicated, and repair it when possible.
    #[default]
    Preferred,
}

/// The policy shared by the shards of one topic, queue or namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupInput {
    /// Replicas per shard, `1..=REPLICAS_MAX`.
    pub replicas: u32,
    /// Whether the rack spread is required.
    pub racks: Racks,
}

/// One replica of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica {
    pub node: u32,
    /// Whether it has all acknowledged records, so that it may lead and be copied from.
    pub in_sync: bool,
}

/// Which moves the planner may make on a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Hold {
    /// Any move.
    #[default]
    Free,
    /// Moved recently: repairs only, no rebalancing.
    Cooling,
    /// A change is in progress: no moves.
    Busy,
}

/// One shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardInput<'a> {
    /// Distinct nodes, in order of preference.
    pub replicas: &'a [Replica],
    /// The node that leads, one of the replicas.
    pub leader: Option<u32>,
    pub group: u32,
    /// Which moves are allowed.
    pub hold: Hold,
}

/// All shards, in flat arrays.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shards {
    replicas: Vec<Replica>,
    rows: Vec<Row>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Row {
    end: u32,
    leader: Option<u32>,
    group: u32,
    hold: Hold,
}

impl Shards {
    /// Creates an empty list with the given capacity.
    pub fn with_capacity(shards: usize, replicas: usize) -> Shards {
        Shards {
            replicas: Vec::with_capacity(replicas),
            rows: Vec::with_capacity(shards),
        }
    }

    /// Appends a shard; its index is the previous [`len`](Shards::len).
    ///
    /// # Panics
    /// With more than four billion replicas.
    pub fn push(&mut self, shard: ShardInput<'_>) {
        self.replicas.extend_from_slice(shard.replicas);
        let end = u32::try_from(self.replicas.len()).expect("fewer replicas than four billion");
        self.rows.push(Row {
            end,
            leader: shard.leader,
            group: shard.group,
            hold: shard.hold,
        });
    }

    /// The number of shards.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The shard at an index below [`len`](Shards::len).
    pub fn get(&self, shard: usize) -> ShardInput<'_> {
        let row = self.rows[shard];
        let start = shard
            .checked_sub(1)
            .map_or(0, |before| self.rows[before].end);
        ShardInput {
            replicas: &self.replicas[start as usize..row.end as usize],
            leader: row.leader,
            group: row.group,
            hold: row.hold,
        }
    }

    /// Iterates in index order.
    pub fn iter(&self) -> impl Iterator<Item = ShardInput<'_>> {
        (0..self.len()).map(|shard| self.get(shard))
    }
}

/// Rebalancing settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tuning {
    /// Deviation from a node's share, in thousandths, that triggers a rebalance. Once triggered, the rebalance runs to
    /// completion. Avoids moves for small differences.
    pub tolerance: u32,
    /// Whether leaders are also spread within each group.
    pub spread_groups: bool,
}

impl Default for Tuning {
    fn default() -> Tuning {
        Tuning {
            tolerance: 20,
            spread_groups: true,
        }
    }
}

/// Everything a plan depends on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Problem {
    /// The nodes, which replicas refer to by index.
    pub nodes: Vec<BrokerInput>,
    /// The groups, which shards refer to by index.
    pub groups: Vec<GroupInput>,
    pub shards: Shards,
    /// Rebalancing settings.
    pub tuning: Tuning,
}

/// Why a problem is invalid.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum Invalid {
    /// Too many nodes.
    #[error("{0} nodes, more than {NODES_MAX}")]
    Nodes(usize),
    /// A weight is out of range. To empty a node, drain it instead of giving it weight 0.
    #[error("node {node}: weight {weight} is not within 1..={WEIGHT_MAX}")]
    Weight { node: usize, weight: u32 },
    /// A rack number out of range.
    #[error("node {node}: rack {rack} is not below the number of nodes")]
    Rack { node: usize, rack: u32 },
    /// A group's replica count is out of range.
    #[error("group {group}: {replicas} replicas are not within 1..={REPLICAS_MAX}")]
    Replicas {
        group: usize,
        /// The group's replica count.
        replicas: u32,
    },
    /// A shard of a group that does not exist.
    #[error("shard {shard}: there is no group {group}")]
    UnknownGroup {
        shard: usize,
        /// The group it names.
        group: u32,
    },
    /// A replica on a node that does not exist.
    #[error("shard {shard}: there is no node {node}")]
    UnknownNode {
        shard: usize,
        /// The node it names.
        node: u32,
    },
    /// Two replicas of a shard on one node.
    #[error("shard {shard}: node {node} holds it twice")]
    Duplicate {
        shard: usize,
        /// The node that is named twice.
        node: u32,
    },
    /// A shard has more than [`REPLICAS_MAX`] replicas.
    #[error("shard {shard}: more than {REPLICAS_MAX} replicas")]
    Crowd { shard: usize },
    /// An event names an unknown node.
    #[error("there is no node {node}")]
    NoNode {
        /// The node it names.
        node: u32,
    },
    /// An event names a rack without nodes.
    #[error("there is no node in rack {rack}")]
    NoRack {
        /// The rack it names.
        rack: u32,
    },
    /// A leader that holds no replica.
    #[error("shard {shard}: leader {node} holds no replica of it")]
    Leader {
        shard: usize,
        /// The leader.
        node: u32,
    },
}

impl Problem {
    /// Validates the problem.
    ///
    /// # Errors
    /// The first invalid value found.
    pub fn check(&self) -> Result<(), Invalid> {
        check_brokers(&self.nodes)?;
        for (group, wanted) in self.groups.iter().enumerate() {
            check_replicas(group, wanted.replicas)?;
        }
        for (shard, row) in self.shards.iter().enumerate() {
            self.check_shard(shard, &row)?;
        }
        Ok(())
    }

    fn check_shard(&self, shard: usize, row: &ShardInput<'_>) -> Result<(), Invalid> {
        let group = row.group;
        if group as usize >= self.groups.len() {
            return Err(Invalid::UnknownGroup { shard, group });
        }
        if row.replicas.len() > REPLICAS_MAX as usize {
            return Err(Invalid::Crowd { shard });
        }
        for (at, replica) in row.replicas.iter().enumerate() {
            let node = replica.node;
            if node as usize >= self.nodes.len() {
                return Err(Invalid::UnknownNode { shard, node });
            }
            if row.replicas[..at].iter().any(|other| other.node == node) {
                return Err(Invalid::Duplicate { shard, node });
            }
        }
        match row.leader {
            Some(node) if row.replicas.iter().all(|replica| replica.node != node) => {
                Err(Invalid::Leader { shard, node })
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn check_brokers(nodes: &[BrokerInput]) -> Result<(), Invalid> {
    if nodes.len() > NODES_MAX {
        return Err(Invalid::Nodes(nodes.len()));
    }
    for (node, row) in nodes.iter().enumerate() {
        if !(1..=WEIGHT_MAX).contains(&row.weight) {
            let weight = row.weight;
            return Err(Invalid::Weight { node, weight });
        }
        if row.rack as usize >= nodes.len() {
            let rack = row.rack;
            return Err(Invalid::Rack { node, rack });
        }
    }
    Ok(())
}

pub(super) fn check_replicas(group: usize, replicas: u32) -> Result<(), Invalid> {
    if (1..=REPLICAS_MAX).contains(&replicas) {
        return Ok(());
    }
    Err(Invalid::Replicas { group, replicas })
}
