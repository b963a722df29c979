//! Chooses the broker for a replica or a leadership. [`Targets::obstacle`] says whether a broker may take a replica,
//! and why not; [`Targets::rank`] orders those that may. Elections, repairs, drains, running plans and the status of
//! blocked work all use these, so they cannot disagree.
//!
//! Only the Raft leader knows the load, so it names its choice in the command. `apply` checks the choice against the
//! replicated state, and never depends on the load.

use super::{Duty, Rank, TargetCheck, Usage};
use crate::command::NewPlan;
use crate::entity::*;
use crate::load::{BUSY, Figures, Ledger, PERCENT, Unknown};
use crate::mutation::mutant;
use crate::proposal::copies;
use crate::reply::Constraint;
use crate::state::{NodeEntry, State};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

/// While the best target is at its limit of moves, a replica goes to another one only if the utilization of that one is
/// at most this much higher. A repair is urgent, and takes any target that is not [`BUSY`].
const GAP_MAX: u64 = 10 * PERCENT;

/// Why a broker cannot take a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("{0}")]
    Constraint(Constraint),
    #[error("has the same address as broker {0}, which holds the shard")]
    SameAddress(NodeId),
    #[error("{0}")]
    Unknown(Unknown),
}

impl Obstacle {
    /// Whether it ends without an administrator.
    pub(crate) fn passes(self) -> bool {
        matches!(self, Obstacle::Unknown(unknown) if unknown.passes())
    }
}

/// Why a replica has no target.
pub(crate) enum NoTarget {
    /// It waits for moves that use up the cluster's limits.
    Busy,
    /// What rules out each broker, or makes the replica wait for it.
    Blocked(Vec<(NodeId, Obstacle)>),
}

/// The brokers of a cluster, with what the current pass has given them so far.
#[derive(Clone)]
pub(crate) struct Targets<'a> {
    state: &'a State,
    cluster: ClusterId,
    pub(crate) ledger: Ledger<'a>,
    pub(crate) usage: Usage,
    /// Brokers that are known to be down, although they are not fenced yet.
    pub(crate) down: BTreeSet<NodeId>,
    /// Brokers that are the last choice for a replica of a shard, because they have refused one.
    pub(crate) refusals: BTreeSet<(ShardId, NodeId)>,
    clashes: OnceCell<BTreeMap<NodeId, NodeId>>,
}

impl<'a> Targets<'a> {
    pub(crate) fn new(state: &'a State, cluster: ClusterId, figures: &'a Figures) -> Targets<'a> {
        let (ledger, mut usage) = (
            Ledger::new(state, cluster, figures),
            Usage::of(state, cluster),
        );
        // The usage has only the sizes that load plans have recorded.
        for operator in state.running() {
            let is_counted = operator
                .plan
                .is_some_and(|it| state.plan_load(it).is_some());
            if let Some(to) = operator.to.filter(|_| !is_counted) {
                usage.add_bytes(to, ledger.size(operator.shard).unwrap_or(0));
            }
        }
        Targets {
            state,
            cluster,
            ledger,
            usage,
            down: BTreeSet::new(),
            refusals: BTreeSet::new(),
            clashes: OnceCell::new(),
        }
    }

    /// Why a broker cannot take a replica of a shard; `None` if it can.
    fn obstacle(
        &self,
        id: ShardId,
        check: &TargetCheck<'_>,
        entry: &NodeEntry,
    ) -> Option<Obstacle> {
        let is_down = self.down.contains(&entry.node.id);
        let constraint = check
            .entry_constraint(entry)
            .or(is_down.then_some(Constraint::NotServing));
        let is_copied = !self.state.options(id.group).is_assignment();
        let of_copy = || is_copied.then(|| self.copy_obstacle(id, entry.node.id))?;
        constraint.map(Obstacle::Constraint).or_else(of_copy)
    }

    /// The part of [`Targets::obstacle`] that `apply` does not check.
    pub(crate) fn copy_obstacle(&self, id: ShardId, to: NodeId) -> Option<Obstacle> {
        let clashes = self
            .clashes
            .get_or_init(|| self.state.address_clashes(self.cluster));
        let twin = clashes.get(&to).and_then(|first| {
            let mut holders = self.state.shard(id)?.slots().iter().map(|slot| slot.node);
            holders.find(|node| *node != to && clashes.get(node) == Some(first))
        });
        twin.map(Obstacle::SameAddress)
            .or(match self.ledger.has_room(to, id) {
                Ok(true) => None,
                Ok(false) => Some(Obstacle::Constraint(Constraint::DiskFull)),
                Err(unknown) => Some(Obstacle::Unknown(unknown)),
            })
    }

    /// Picks the target for a replica that replaces the one on `from`, in a domain with the fewest replicas of the
    /// shard. If the brokers there are only busy, it waits for them rather than go where it would have to move again.
    pub(crate) fn replica(
        &self,
        id: ShardId,
        kind: Kind,
        from: Option<NodeId>,
    ) -> Result<NodeId, NoTarget> {
        let check = TargetCheck::of(self.state, id, from).ok_or(NoTarget::Busy)?;
        let cluster = self.cluster;
        let brokers = self.state.node_entries(cluster);
        let brokers = brokers.map(|entry| (&entry.node, self.obstacle(id, &check, entry)));
        let brokers: Vec<(&Node, Option<Obstacle>)> = brokers.collect();
        let is_full = |obstacle| obstacle == Obstacle::Constraint(Constraint::DiskFull);
        let is_awaited = |it: Obstacle| it.passes() || mutant!(WaitsForFullRack) && is_full(it);
        let mut open: Vec<_> = brokers
            .iter()
            .filter(|(_, it)| it.is_none_or(is_awaited))
            .collect();
        // Losing the last copy is worse than filling a disk, which also cancels the copy as soon as it is reported.
        let in_sync = check.shard.isr().count();
        let is_at_risk = in_sync <= 1 || in_sync < usize::from(check.group.policy.min_isr);
        let is_blind = open.is_empty() && kind == Kind::Repair && is_at_risk;
        if is_blind {
            open.extend(brokers.iter().filter(|(node, it)| {
                matches!(it, Some(Obstacle::Unknown(_))) && !self.ledger.had_no_room(node.id, id)
            }));
        }
        let accepts = |node: &Node| !self.refusals.contains(&(id, node.id));
        if open.iter().any(|(node, _)| accepts(node)) {
            open.retain(|(node, _)| accepts(node));
        }
        let nearest = open.iter().map(|(node, _)| check.near(node)).min();
        open.retain(|(node, it)| Some(check.near(node)) == nearest && (it.is_none() || is_blind));
        if open.is_empty() {
            let obstacles = brokers
                .iter()
                .filter_map(|(node, it)| Some((node.id, (*it)?)));
            return Err(NoTarget::Blocked(obstacles.collect()));
        }
        let load = self.ledger.load(id);
        let leads = check.shard.slots().len() == 1 && from.is_some();
        let added = if leads { load.leader } else { load.follower };
        let rank = |broker: &Node| {
            let utilization = self.ledger.utilization_with(broker.id, added);
            Rank::new(
                broker,
                utilization,
                self.ledger.tally(broker.id).replicas + 1,
            )
        };
        let mut ranked: Vec<_> = open.iter().map(|(node, _)| (rank(node), node.id)).collect();
        ranked.sort_unstable();
        let best = ranked.first().map_or(0, |(rank, _)| rank.utilization);
        let highest = (best + GAP_MAX).max(if kind == Kind::Repair { BUSY } else { 0 });
        let good = ranked
            .into_iter()
            .take_while(|(rank, _)| rank.utilization <= highest);
        let free = good.map(|(_, node)| node).find(|node| {
            self.is_within_limits(id, from, *node) && !(is_blind && self.usage.receives(*node))
        });
        free.ok_or(NoTarget::Busy)
    }

    fn is_within_limits(&self, id: ShardId, from: Option<NodeId>, to: NodeId) -> bool {
        let exceeded = self
            .usage
            .exceeded(self.state, self.cluster, from, Some(to));
        exceeded.is_none() && self.has_budget(id, to)
    }

    /// Whether the byte budgets allow a copy.
    pub(crate) fn has_budget(&self, id: ShardId, to: NodeId) -> bool {
        let bytes = self.ledger.size(id).unwrap_or(0);
        self.usage.has_budget(self.state, self.cluster, to, bytes)
    }

    /// Accounts for a replica move that is about to start.
    pub(crate) fn book(&mut self, id: ShardId, from: Option<NodeId>, to: Option<NodeId>) {
        self.usage.add(self.state, self.cluster, from, to);
        if let Some(to) = to {
            self.usage.add_bytes(to, self.ledger.size(id).unwrap_or(0));
        }
        self.ledger.book_move(id, from, to);
    }

    /// Picks the next leader or owner of a shard by load, and accounts for it. `None` if the load is not known or no
    /// broker is fully suitable; `apply` then elects by counts.
    pub(crate) fn leader(&mut self, id: ShardId) -> Option<NodeId> {
        self.ledger
            .is_by_load()
            .then(|| self.leader_by(id, |_| Some(())))?
    }

    /// Like [`Targets::leader`], but also by counts. Brokers with a lower `penalty` come first, and `None` rules one
    /// out.
    pub(crate) fn leader_by<P: Ord>(
        &mut self,
        id: ShardId,
        penalty: impl Fn(NodeId) -> Option<P>,
    ) -> Option<NodeId> {
        let (state, cluster) = (self.state, self.cluster);
        let shard = state.shard(id)?;
        let options = state.options(id.group);
        let nodes: Vec<NodeId> = match options.mode {
            GroupMode::Assignment => state.nodes(cluster).map(|node| node.id).collect(),
            GroupMode::Replicated => shard
                .isr()
                .filter(|it| shard.removing().all(|node| node != *it))
                .collect(),
        };
        let added = self.ledger.leadership(id);
        let candidates = nodes.into_iter().filter_map(|node| {
            let broker = state
                .node(NodeKey { cluster, node })
                .filter(|_| !self.down.contains(&node))?;
            let tally = self.ledger.tally(node);
            let candidate = state
                .leader_candidate(cluster, &options.rules, shard, broker)
                .holding(tally.replicas, tally.leaders);
            let mut rank = candidate
                .rank(Duty::leading(options), tally.leaders)
                .filter(|rank| !rank.is_last_resort)?;
            rank.utilization = self.ledger.utilization_with(node, added);
            Some((penalty(node)?, rank, node))
        });
        let (.., to) = candidates.min()?;
        self.ledger.book_leader(id, to);
        Some(to)
    }

    /// Drops the copies of a plan that have an [obstacle](Targets::copy_obstacle), and the later moves of their shards.
    /// Returns the obstacles. If the plan `may_wait`, those that pass do not count.
    pub(crate) fn restrict(
        mut self,
        plan: &mut NewPlan,
        may_wait: bool,
    ) -> Vec<(NodeId, Obstacle)> {
        let (mut dropped, mut obstacles) = (BTreeSet::new(), Vec::new());
        plan.moves.retain(|step| match *step {
            _ if dropped.contains(&step.shard()) => false,
            Move::Leader { .. } => true,
            Move::Replica { shard, from, to } => {
                // `apply` has a better message for a broker that is unknown or down.
                let target = self.state.node(NodeKey {
                    cluster: self.cluster,
                    node: to,
                });
                let obstacle = target
                    .filter(|it| it.may_receive())
                    .and_then(|_| self.copy_obstacle(shard, to));
                let obstacle = obstacle.filter(|it| !(may_wait && it.passes()));
                match obstacle {
                    Some(obstacle) => {
                        dropped.insert(shard);
                        obstacles.push((to, obstacle));
                    }
                    None => self.ledger.book_move(shard, Some(from), Some(to)),
                }
                obstacle.is_none()
            }
        });
        plan.lower_bound = plan.lower_bound.min(copies(&plan.moves));
        obstacles
    }
}
