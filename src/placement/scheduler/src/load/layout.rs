//! A copy of one cluster's placement, so that smoothing and planning do not block the apply thread.

use super::permille;
use super::{OVERLOAD, START_INTERVALS};
use crate::steady::is_stable;
use placement_model::State;
use placement_model::entity::*;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};

/// The placement of a cluster once its running moves are complete. Brokers are referred to by index.
#[derive(Clone, Debug)]
pub struct Layout {
    pub(super) cluster: ClusterId,
    /// See [`Plan::base`].
    pub(super) base: u64,
    pub(super) load: ClusterLoad,
    /// The log time of the copy.
    pub(super) time: Millis,
    /// The newest operator that the layout reflects.
    pub(super) last_operator: OperatorId,
    /// By id.
    pub(super) nodes: Vec<Broker>,
    /// One per broker.
    pub(super) watermarks: Vec<Watermark>,
    /// See [`State::address_clashes`].
    pub(super) clashes: BTreeMap<BrokerId, BrokerId>,
    pub(super) classes: Vec<Class>,
    /// By id.
    pub(super) shards: Vec<ShardLayout>,
    /// Whether an automatic plan may start: balancing is automatic, and no approved plan runs.
    pub(super) may_rebalance: bool,
    /// Whether no broker has just arrived or is expected back. Otherwise a copy might soon have to be undone.
    pub(super) is_stable: bool,
    pub(super) has_active_plan: bool,
    /// Whether repairs, drains or manual moves are running. A plan then leaves the copying to them.
    pub(super) is_repairing: bool,
    /// See [`Cluster::enforces_caps`].
    pub(super) enforces_caps: bool,
    /// The shards that are down, or are not trusted yet after a failure.
    pub restarted: BTreeSet<ShardId>,
}

/// What the groups with the same placement constraints have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Class {
    pub(super) options: GroupOptions,
    pub(super) spread: Domain,
    pub(super) is_strict: bool,
    pub(super) replicas: u8,
}

#[derive(Clone, Debug)]
pub(super) struct ShardLayout {
    pub(super) id: ShardId,
    pub(super) class: u32,
    /// Includes learners, and omits replicas that are being removed.
    pub(super) replicas: SmallVec<u32, 4>,
    /// One of `replicas`.
    pub(super) leader: Option<u32>,
    pub(super) leader_epoch: u64,
    pub(super) shard_epoch: u64,
    /// The broker that leads now.
    pub(super) current_leader: Option<u32>,
    /// The in-sync replica that is being removed.
    pub(super) leaving: Option<u32>,
    /// Bit `n` is set if `replicas[n]` is in sync.
    pub(super) in_sync: u64,
    /// Whether it has a leader that takes requests, so that its rates are typical.
    pub(super) is_serving: bool,
    /// Whether a plan may change it: `leader` leads now, and no replica is moving.
    pub(super) is_steady: bool,
    /// Whether all replicas are in sync and none is moving.
    pub(super) is_healthy: bool,
    /// Whether a load plan has moved it within the cooldown.
    pub(super) is_cooling: bool,
}

impl Layout {
    /// Copies a cluster at log time `now`. `None` if it does not exist or has no [`ClusterLoad`].
    pub fn of(state: &State, id: ClusterId, now: Millis) -> Option<Layout> {
        let (cluster, load) = (state.cluster(id)?, *state.cluster_load(id)?);
        let nodes: Vec<Broker> = state.brokers(id).cloned().collect();
        let watermark = |node: &Broker| {
            state.watermark(BrokerKey {
                cluster: id,
                node: node.id,
            })
        };
        let plan = state.active_plan(id);
        let is_repair = |operator: &Operator| {
            let group = state.group(operator.shard.group);
            operator.plan.is_none() && group.is_some_and(|group| group.cluster == id)
        };
        let mut layout = Layout {
            cluster: id,
            base: cluster.layout,
            load,
            time: now,
            clashes: state.address_clashes(id),
            last_operator: state.last_operator(),
            watermarks: nodes.iter().map(watermark).collect(),
            nodes,
            classes: Vec::new(),
            shards: Vec::new(),
            may_rebalance: state.balance(id) == Balance::Automatic
                && plan.is_none_or(|plan| plan.state == PlanState::Automatic),
            is_stable: state
                .broker_entries(id)
                .all(|entry| entry.node.is_ephemeral || is_stable(entry, cluster, now)),
            has_active_plan: plan.is_some(),
            enforces_caps: cluster.enforces_caps,
            restarted: BTreeSet::new(),
            is_repairing: state.running().any(is_repair),
        };
        layout.add_shards(state, &cooling(state, id, now));
        Some(layout)
    }

    fn add_shards(&mut self, state: &State, cooling: &BTreeSet<ShardId>) {
        let mut numbers = BTreeMap::new();
        let cluster = self.cluster;
        let ids: Vec<BrokerId> = self.nodes.iter().map(|node| node.id).collect();
        for group in state.groups().filter(|group| group.cluster == cluster) {
            let class = Class {
                options: state.options(group.id).clone(),
                spread: group.policy.spread,
                is_strict: group.policy.strictness == Strictness::Strict,
                replicas: group.policy.replicas,
            };
            let class = *numbers.entry(class).or_insert_with_key(|class| {
                self.classes.push(class.clone());
                self.classes.len() as u32 - 1
            });
            for (number, shard) in state.numbered(group.id) {
                let id = ShardId {
                    group: group.id,
                    number,
                };
                self.shards.push(ShardLayout {
                    is_healthy: !state.is_unhealthy(id),
                    is_cooling: cooling.contains(&id),
                    ..ShardLayout::new(id, class, shard, &ids)
                });
            }
        }
    }

    /// Gives some brokers no further leaderships, so that the others are balanced without them.
    pub fn leave_out(&mut self, brokers: &BTreeSet<BrokerId>) {
        for broker in self
            .nodes
            .iter_mut()
            .filter(|broker| brokers.contains(&broker.id))
        {
            broker.caps.leaders = Some(0);
        }
    }

    /// The index of a shard.
    pub(super) fn position(&self, id: ShardId) -> Option<usize> {
        self.shards.binary_search_by_key(&id, |shard| shard.id).ok()
    }

    /// The index of a broker.
    pub(super) fn broker(&self, id: BrokerId) -> Option<usize> {
        self.nodes.binary_search_by_key(&id, |node| node.id).ok()
    }

    /// Whether a shard belongs to an assignment group.
    pub(super) fn is_assignment(&self, shard: &ShardLayout) -> bool {
        self.classes[shard.class as usize].options.is_assignment()
    }
}

impl ShardLayout {
    /// The replicas that are in sync, including one that is being removed.
    pub(super) fn isr(&self) -> impl Iterator<Item = u32> {
        let in_sync = (0..)
            .zip(&self.replicas)
            .filter(|(at, _)| self.in_sync >> at & 1 == 1);
        in_sync.map(|(_, broker)| *broker).chain(self.leaving)
    }

    /// The part of the shard's load that falls on one of its replicas.
    #[inline]
    pub(super) fn load_on<'a>(&self, broker: u32, load: &'a ShardLoad) -> &'a Resources {
        if self.leader == Some(broker) {
            &load.leader
        } else {
            &load.follower
        }
    }

    /// `nodes` are the cluster's brokers, sorted.
    fn new(id: ShardId, class: u32, shard: &Shard, nodes: &[BrokerId]) -> ShardLayout {
        let index = |node: BrokerId| nodes.binary_search(&node).ok().map(|at| at as u32);
        let (mut replicas, mut in_sync) = (SmallVec::new(), 0);
        let staying = shard.slots().iter().filter(|it| it.role != Role::Removing);
        for slot in staying.take(u64::BITS as usize) {
            in_sync |= u64::from(slot.sync == InSync::Yes) << replicas.len();
            replicas.extend(index(slot.node));
        }
        let current = shard.leader.and_then(|leader| index(leader.node));
        let staying = current.filter(|leader| replicas.contains(leader));
        // Leadership follows a replica that moves, and the new replica is the last.
        let leader = staying.or_else(|| current.and(replicas.last().copied()));
        ShardLayout {
            id,
            class,
            replicas,
            leader,
            leader_epoch: shard.leader_epoch,
            shard_epoch: shard.shard_epoch,
            current_leader: current,
            leaving: (shard
                .removing()
                .find(|it| shard.isr().any(|node| node == *it)))
            .and_then(index),
            in_sync,
            is_serving: shard.acting_leader().is_some() && !shard.recovering,
            is_steady: staying.is_some()
                && shard.handover.is_none()
                && !shard.recovering
                && shard.slots().iter().all(|slot| slot.role == Role::Member),
            is_healthy: false,
            is_cooling: false,
        }
    }
}

/// The shards that load plans have moved within the cooldown. Derived from replicated state, so it survives a change
/// of the Raft leader.
fn cooling(state: &State, cluster: ClusterId, now: Millis) -> BTreeSet<ShardId> {
    let cooldown = state.load_settings(cluster).cooldown_ms;
    let is_recent = |time: Millis| now.saturating_sub(time) < cooldown;
    let is_by_load = |plan: PlanId| state.plan_load(plan).is_some();
    let plans = state.plans().filter(|plan| plan.cluster == cluster);
    let plans = plans.filter(|plan| is_by_load(plan.id) && is_recent(plan.created));
    let last_arrival = state
        .brokers(cluster)
        .filter(|broker| broker.may_receive())
        .map(|broker| broker.since)
        .max();
    let warm_up = START_INTERVALS * state.load_settings(cluster).report_interval_ms;
    let started = plans.flat_map(|plan| {
        // Saturated brokers understate their load, and a plan leaves out those that have not reported enough. Owners
        // move without a copy, so the next plan may correct such a plan at once.
        let is_provisional = state
            .plan_load(plan.id)
            .is_some_and(|effect| effect.before_permille > permille(OVERLOAD))
            || last_arrival.is_some_and(|arrival| plan.created < arrival + warm_up);
        let shards = plan.started.iter().map(|started| started.plan_move.shard());
        shards.filter(move |shard| !(is_provisional && state.options(shard.group).is_assignment()))
    });
    // A copy can start long after its plan was made.
    let operators = state.operators();
    let operators = operators.filter(|it| it.plan.is_some_and(is_by_load) && is_recent(it.created));
    started.chain(operators.map(|it| it.shard)).collect()
}
