//! Chooses the broker for a replica or a leadership: by the filters, then by what only the Raft leader knows
//! ([`Obstacle`]), then by [`Rank`]. Elections, repairs, drains, running plans and the status of blocked work all use
//! it, so they cannot disagree.
//!
//! Only the Raft leader knows the load, so it names its choice in the command. `apply` checks the choice against the
//! replicated state, and never depends on the load.

use crate::hosts;
use crate::load::{BUSY, Figures, Ledger, PERCENT, Unknown};
use mutants::mutant;
use placement_model::constraints::{Candidate, Duty, Rank, TargetCheck, Usage};
use placement_model::entity::*;
use placement_model::{BrokerEntry, Constraint, NewPlan, State};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

/// While the best target is at its limit of moves, a replica goes to another one only if the utilization of that one is
/// at most this much higher. A repair is urgent, and takes any target that is not [`BUSY`].
const GAP_MAX: u64 = 10 * PERCENT;

/// Why a broker cannot take a replica or a leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// A filter rules the broker out.
    #[error("{0}")]
    Constraint(Constraint),
    /// The broker shares its address with one that has a replica.
    #[error("has the same address as broker {0}, which holds the shard")]
    SameAddress(BrokerId),
    /// The broker lacks room for this resource.
    #[error("has no room below the low {} watermark", .0.name())]
    NoRoom(Resource),
    /// A figure that the decision needs is missing.
    #[error("{0}")]
    Unknown(Unknown),
    /// The broker reports its replica as failing, and so could not serve as the leader.
    #[error("has a failing replica of a shard that it is to lead")]
    Failing,
}

/// Whether a change of leader can wait for a broker with room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// The leadership goes only to a broker that measures its memory and has room.
    Relief,
    /// The leadership goes to no broker that lacks room.
    Planned,
    /// The leadership goes to a broker with room if possible.
    Failover,
    /// The shard fails where it is, so it prefers a broker with room, but also tries a suspect.
    Rescue,
}

impl Obstacle {
    pub(crate) fn is_lack_of_room(self) -> bool {
        matches!(
            self,
            Obstacle::NoRoom(_) | Obstacle::Constraint(Constraint::DiskFull)
        )
    }

    /// Whether it ends without an administrator.
    pub fn passes(self) -> bool {
        matches!(self, Obstacle::Unknown(unknown) if unknown.passes())
    }
}

/// Why a replica has no target.
pub enum NoTarget {
    /// The replica waits for moves that use up the cluster's limits.
    Busy,
    /// What rules out each broker, or makes the replica wait for it.
    Blocked(Vec<(BrokerId, Obstacle)>),
}

/// The brokers of a cluster, with what the current pass has given them so far.
#[derive(Clone)]
pub struct Targets<'a> {
    state: &'a State,
    cluster: ClusterId,
    /// The load of each broker.
    pub ledger: Ledger<'a>,
    pub(crate) usage: Usage,
    /// Brokers that send no heartbeats, although they are not fenced yet.
    pub down: BTreeSet<BrokerId>,
    /// Brokers that are the last choice for a leadership, because some followers do not hear them. Unlike being down,
    /// that can last, so nothing waits for it to end.
    pub(crate) cut_off: BTreeSet<BrokerId>,
    /// Brokers that are the last choice for a replica of a shard, because they have refused one.
    pub(crate) refusals: BTreeSet<(ShardId, BrokerId)>,
    /// Replicas that get no leadership, because their state machine is catching up.
    pub(crate) rebuilding: BTreeSet<(ShardId, BrokerId)>,
    /// In-sync replicas that get no leadership, because they are failing. Unlike a rebuild, that can last.
    pub(crate) failing: BTreeSet<(ShardId, BrokerId)>,
    clashes: OnceCell<BTreeMap<BrokerId, BrokerId>>,
}

impl<'a> Targets<'a> {
    /// Starts from the placement in `state`, with no broker down.
    pub fn new(state: &'a State, cluster: ClusterId, figures: &'a Figures) -> Targets<'a> {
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
            cut_off: BTreeSet::new(),
            refusals: BTreeSet::new(),
            rebuilding: BTreeSet::new(),
            failing: BTreeSet::new(),
            clashes: OnceCell::new(),
        }
    }

    /// Why a broker cannot take a replica of a shard; `None` if it can.
    fn obstacle(
        &self,
        id: ShardId,
        kind: Kind,
        from: Option<BrokerId>,
        check: &TargetCheck<'_>,
        entry: &BrokerEntry,
    ) -> Option<Obstacle> {
        let is_down = self.down.contains(&entry.node.id);
        let constraint = check
            .entry_constraint(entry)
            .or(is_down.then_some(Constraint::NotServing));
        let to = entry.node.id;
        let of_move = || match self.state.options(id.group).mode {
            GroupMode::Replicated => self.copy_obstacle(id, from, to),
            GroupMode::Assignment => {
                let key = BrokerKey {
                    cluster: self.cluster,
                    node: to,
                };
                let constraint = self
                    .state
                    .leader_constraint(id.group, check.shard, key)
                    .filter(|_| kind != Kind::Repair);
                constraint.map(Obstacle::Constraint).or_else(|| {
                    self.ledger
                        .lead_obstacle(id, to)
                        .filter(|_| self.ledger.has_memory())
                })
            }
        };
        let of_relief = || (kind == Kind::Memory).then(|| self.ledger.relief_obstacle(to))?;
        // A suspect is better than no replica, but not better than one that runs, unless that has to go.
        let source = from.and_then(|node| {
            self.state.broker(BrokerKey {
                cluster: self.cluster,
                node,
            })
        });
        let is_needed = source.is_none_or(|source| source.liveness != Liveness::Serving)
            || kind != Kind::Repair && entry.node.symptom() < Some(Symptom::Isolated);
        constraint
            .or((entry.node.suspicion.is_some() && !is_needed).then_some(Constraint::Suspect))
            .map(Obstacle::Constraint)
            .or_else(of_move)
            .or_else(of_relief)
    }

    /// The part of [`Targets::obstacle`] that `apply` does not check.
    pub(crate) fn copy_obstacle(
        &self,
        id: ShardId,
        from: Option<BrokerId>,
        to: BrokerId,
    ) -> Option<Obstacle> {
        let clashes = self
            .clashes
            .get_or_init(|| self.state.address_clashes(self.cluster));
        let twin = clashes.get(&to).and_then(|first| {
            let mut holders = self.state.shard(id)?.slots().iter().map(|slot| slot.node);
            holders.find(|node| *node != to && clashes.get(node) == Some(first))
        });
        twin.map(Obstacle::SameAddress)
            .or_else(|| self.ledger.replica_obstacle(id, from, to))
    }

    /// Picks the target for a replica that replaces the one on `from`, in a domain and then on a host with the
    /// fewest replicas of the shard. If the brokers there are only busy, it waits for them rather than go where it
    /// would have to move again.
    pub(crate) fn replica(
        &self,
        id: ShardId,
        kind: Kind,
        from: Option<BrokerId>,
    ) -> Result<BrokerId, NoTarget> {
        let check = TargetCheck::of(self.state, id, from).ok_or(NoTarget::Busy)?;
        let cluster = self.cluster;
        let brokers = self.state.broker_entries(cluster);
        let brokers =
            brokers.map(|entry| (&entry.node, self.obstacle(id, kind, from, &check, entry)));
        let brokers: Vec<(&Broker, Option<Obstacle>)> = brokers.collect();
        let is_awaited = |obstacle: Obstacle| {
            obstacle.passes() || mutant!(WaitsForFullRack) && obstacle.is_lack_of_room()
        };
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
        let doubt = |node: &Broker| (self.refusals.contains(&(id, node.id)), node.symptom());
        let least = open.iter().map(|(node, _)| doubt(node)).min();
        open.retain(|(node, _)| Some(doubt(node)) == least);
        let others = hosts::staying(self.state, cluster, check.shard, from);
        let near = |node: &Broker| {
            let on_host = hosts::count_beside(node, others.iter().copied(), Domain::Host);
            (check.near(node), on_host)
        };
        let nearest = open.iter().map(|(node, _)| near(node)).min();
        open.retain(|(node, it)| Some(near(node)) == nearest && (it.is_none() || is_blind));
        if open.is_empty() {
            let obstacles = brokers
                .iter()
                .filter_map(|(node, it)| Some((node.id, (*it)?)));
            return Err(NoTarget::Blocked(obstacles.collect()));
        }
        let load = self.ledger.load(id);
        let leads = check.shard.slots().len() == 1 && from.is_some();
        let added = if leads { load.leader } else { load.follower };
        let rank = |broker: &Broker| {
            let utilization = self.ledger.utilization_with(broker.id, id, added);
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

    fn is_within_limits(&self, id: ShardId, from: Option<BrokerId>, to: BrokerId) -> bool {
        let exceeded = self
            .usage
            .exceeded(self.state, self.cluster, from, Some(to));
        exceeded.is_none() && self.has_budget(id, to)
    }

    /// Whether the byte budgets allow a copy.
    pub(crate) fn has_budget(&self, id: ShardId, to: BrokerId) -> bool {
        let bytes = self.ledger.size(id).unwrap_or(0);
        self.usage.has_budget(self.state, self.cluster, to, bytes)
    }

    /// Accounts for a replica move that is about to start.
    pub(crate) fn book(&mut self, id: ShardId, from: Option<BrokerId>, to: Option<BrokerId>) {
        self.usage.add(self.state, self.cluster, from, to);
        if let Some(to) = to {
            self.usage.add_bytes(to, self.ledger.size(id).unwrap_or(0));
        }
        self.ledger.book_move(id, from, to);
    }

    /// Whether a replica is rebuilding its state or is failing, and so could not serve as the leader now.
    fn is_unfit(&self, id: ShardId, node: BrokerId) -> bool {
        self.rebuilding.contains(&(id, node)) || self.failing.contains(&(id, node))
    }

    /// Whether an in-sync replica of a shard is rebuilding or failing. `apply` does not know that, and might elect it.
    pub(crate) fn has_unfit(&self, id: ShardId) -> bool {
        if self.rebuilding.is_empty() && self.failing.is_empty() {
            return false;
        }
        let shard = self.state.shard(id);
        shard.is_some_and(|shard| shard.isr().any(|node| self.is_unfit(id, node)))
    }

    /// Whether a broker is silent to the center or to its followers. `apply` does not know that, and might elect it.
    pub(crate) fn has_silent(&self) -> bool {
        !self.down.is_empty() || !self.cut_off.is_empty()
    }

    /// Picks the next leader or owner of a shard by load, and accounts for it. `None` if `apply` knows enough to
    /// elect one, or no broker is fully suitable.
    pub(crate) fn leader(&mut self, id: ShardId, urgency: Urgency) -> Option<BrokerId> {
        let is_known = self.ledger.is_by_load() || self.ledger.has_memory();
        let is_needed = is_known || self.has_silent() || self.has_unfit(id);
        is_needed.then(|| self.leader_by(id, urgency, |_| Some(())))?
    }

    /// Like [`Targets::leader`], but also by counts. Brokers with a lower `penalty` come first, and `None` rules one
    /// out.
    pub fn leader_by<P: Ord>(
        &mut self,
        id: ShardId,
        urgency: Urgency,
        penalty: impl Fn(BrokerId) -> Option<P>,
    ) -> Option<BrokerId> {
        let (state, cluster) = (self.state, self.cluster);
        let shard = state.shard(id)?;
        let options = state.options(id.group);
        let nodes: Vec<BrokerId> = match options.mode {
            GroupMode::Assignment => state.brokers(cluster).map(|node| node.id).collect(),
            GroupMode::Replicated => shard
                .isr()
                .filter(|it| shard.removing().all(|node| node != *it))
                .collect(),
        };
        let added = self.ledger.leadership(id);
        let candidates = nodes.into_iter().filter_map(|node| {
            let broker = state
                .broker(BrokerKey { cluster, node })
                .filter(|_| !self.down.contains(&node) && !self.is_unfit(id, node))?;
            let tally = self.ledger.tally(node);
            let mut candidate = state
                .leader_candidate(cluster, &options.rules, shard, broker)
                .holding(tally.replicas, tally.leaders);
            candidate.is_suspect &=
                urgency != Urgency::Rescue || broker.symptom() == Some(Symptom::Unreachable);
            let mut rank = candidate
                .rank(Duty::leading(options), tally.leaders)
                .filter(|rank| !rank.is_last_resort)?;
            rank.utilization = self.ledger.utilization_with(node, id, added);
            rank.lacks_room = self.ledger.lead_obstacle(id, node).is_some()
                || urgency == Urgency::Relief && self.ledger.relief_obstacle(node).is_some();
            if rank.lacks_room && matches!(urgency, Urgency::Relief | Urgency::Planned) {
                return None;
            }
            Some((penalty(node)?, self.cut_off.contains(&node), rank, node))
        });
        let (.., to) = candidates.min()?;
        self.ledger.book_leader(id, to);
        Some(to)
    }

    /// The obstacle to a move of a plan, among those that `apply` does not check.
    pub(crate) fn move_obstacle(&self, step: Move) -> Option<(BrokerId, Obstacle)> {
        match step {
            Move::Replica { shard, from, to } => {
                Some((to, self.copy_obstacle(shard, Some(from), to)?))
            }
            Move::Leader { shard, to } if self.failing.contains(&(shard, to)) => {
                Some((to, Obstacle::Failing))
            }
            Move::Leader { shard, to } => Some((to, self.ledger.lead_obstacle(shard, to)?)),
        }
    }

    /// Accounts for the room that a move of a plan takes.
    pub(crate) fn reserve(&mut self, step: Move) {
        match step {
            Move::Replica { shard, from, to } => self.ledger.book_move(shard, Some(from), Some(to)),
            Move::Leader { shard, to } => self.ledger.promise_lead(shard, to),
        }
    }

    /// Drops the moves of a plan that have an [obstacle](Targets::move_obstacle), and the later moves of their shards.
    /// Returns the obstacles. If the plan `may_wait`, those that pass do not count.
    pub fn restrict(mut self, plan: &mut NewPlan, may_wait: bool) -> Vec<(BrokerId, Obstacle)> {
        let (mut dropped, mut obstacles) = (BTreeSet::new(), Vec::new());
        plan.moves.retain(|step| {
            if dropped.contains(&step.shard()) {
                return false;
            }
            let obstacle = self.move_obstacle(*step).filter(|(node, obstacle)| {
                // `apply` has a better message for a broker that is unknown or down.
                let target = self.state.broker(BrokerKey {
                    cluster: self.cluster,
                    node: *node,
                });
                let matters = target.is_some_and(|broker| match step {
                    Move::Replica { .. } => broker.may_receive(),
                    Move::Leader { .. } => broker.may_lead() && self.ledger.guards_leaders(),
                });
                matters && !(may_wait && obstacle.passes())
            });
            match obstacle {
                Some(obstacle) => {
                    dropped.insert(step.shard());
                    obstacles.push(obstacle);
                }
                None => self.reserve(*step),
            }
            obstacle.is_none()
        });
        plan.lower_bound = plan.lower_bound.min(copies(&plan.moves));
        obstacles
    }
}

/// Whether any broker can receive one more replica.
pub(crate) fn has_capacity(usage: &Usage, state: &State, cluster: ClusterId) -> bool {
    state.broker_entries(cluster).any(|entry| {
        let to = Some(entry.node.id);
        let candidate =
            Candidate::without_rules(&entry.node).holding(entry.broker_counts.replicas, 0);
        candidate.if_need_be().passes(Duty::Replica)
            && usage.exceeded(state, cluster, None, to).is_none()
    })
}

/// Number of moves that copy data.
pub(crate) fn copies(moves: &[Move]) -> u64 {
    let copies = moves
        .iter()
        .filter(|part| matches!(part, Move::Replica { .. }));
    copies.count() as u64
}
