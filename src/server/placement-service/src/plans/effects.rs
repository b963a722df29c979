//! Counts the replicas and the leaderships that each broker will have after a plan.

use placement_model::State;
use placement_model::entity::{BrokerId, BrokerKey, Move, Plan, PlanState, Shard, ShardId};
use rest_types::moves::BrokerChange;
use std::collections::{BTreeMap, BTreeSet};

/// Where a shard is.
struct Position {
    replicas: BTreeSet<BrokerId>,
    leader: Option<BrokerId>,
}

impl Position {
    fn of(shard: &Shard) -> Position {
        Position {
            replicas: shard.slots().iter().map(|slot| slot.node).collect(),
            leader: shard.leader.map(|leader| leader.node),
        }
    }

    /// Within a plan, the leadership follows its replica. A move that has begun is not counted twice.
    fn move_replica(&mut self, from: Option<BrokerId>, to: Option<BrokerId>) {
        self.replicas.retain(|node| Some(*node) != from);
        self.replicas.extend(to);
        if from.is_some() && self.leader == from {
            self.leader = to;
        }
    }
}

/// The shards that the running operators and the remaining moves change, each at its final position.
fn final_positions(state: &State, plan: &Plan) -> BTreeMap<ShardId, Position> {
    let goes_on = !matches!(plan.state, PlanState::Done | PlanState::Cancelled);
    let running = Vec::from_iter(state.running().filter(|operator| {
        let group = state.group(operator.shard.group);
        operator.plan == Some(plan.id)
            || goes_on && group.is_some_and(|group| group.cluster == plan.cluster)
    }));
    let remaining: &[Move] = if goes_on { &plan.moves } else { &[] };
    let touched =
        (running.iter().map(|operator| operator.shard)).chain(remaining.iter().map(Move::shard));
    let mut positions: BTreeMap<ShardId, Position> = touched
        .filter_map(|id| Some((id, Position::of(state.shard(id)?))))
        .collect();
    for operator in running {
        if let Some(position) = positions.get_mut(&operator.shard) {
            position.move_replica(operator.from, operator.to);
        }
    }
    for step in remaining {
        let Some(position) = positions.get_mut(&step.shard()) else {
            continue;
        };
        match *step {
            Move::Replica { from, to, .. } => position.move_replica(Some(from), Some(to)),
            Move::Leader { shard, to } => {
                // The only replica of an assignment shard is its owner.
                if state.options(shard.group).is_assignment() {
                    position.replicas = BTreeSet::from([to]);
                }
                position.leader = Some(to);
            }
        }
    }
    positions
}

/// The brokers whose counts change, by id.
pub(super) fn broker_changes(state: &State, plan: &Plan) -> Vec<BrokerChange> {
    let mut gains: BTreeMap<BrokerId, (i32, i32)> = BTreeMap::new();
    let mut count = |position: &Position, sign: i32| {
        for node in &position.replicas {
            gains.entry(*node).or_default().0 += sign;
        }
        if let Some(node) = position.leader {
            gains.entry(node).or_default().1 += sign;
        }
    };
    for (id, position) in final_positions(state, plan) {
        if let Some(shard) = state.shard(id) {
            count(&Position::of(shard), -1);
            count(&position, 1);
        }
    }
    let changed = gains.into_iter().filter(|(_, gain)| *gain != (0, 0));
    let changes = changed.map(|(node, (replicas, leaders))| {
        let cluster = plan.cluster;
        let now = state.broker_counts(BrokerKey { cluster, node });
        BrokerChange {
            node,
            replicas: now.replicas,
            replicas_after: now.replicas.saturating_add_signed(replicas),
            leaders: now.leaders,
            leaders_after: now.leaders.saturating_add_signed(leaders),
        }
    });
    changes.collect()
}
