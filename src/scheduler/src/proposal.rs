//! Adapts between the placement state and the planner, which knows only numbers: builds its input, and converts its
//! moves into a plan.

use std::collections::BTreeMap;

use crate::command::{MOVES_MAX, NewPlan};
use crate::constraints::FailureDomain;
use crate::entity::*;
use crate::planner::{self, Change, Hold, Problem, Racks, Replica, UNLIMITED, WEIGHT_MAX};
use crate::state::State;

/// A cluster as planner input, with the mapping from indexes back to ids.
#[derive(Clone, Debug)]
pub struct PlannerInput {
    /// The problem to plan.
    pub problem: Problem,
    /// Broker ids by node index.
    pub nodes: Vec<NodeId>,
    /// Shard ids by shard index.
    pub shards: Vec<ShardId>,
    /// Rack indexes by domain label.
    pub(crate) domains: BTreeMap<String, u32>,
    cluster: ClusterId,
    base: u64,
}

impl PlannerInput {
    /// Builds the input for a cluster at time `now`. Only groups spread over `domain` are planned; the others count as
    /// load. `None` if the cluster does not exist.
    pub fn new(state: &State, id: ClusterId, domain: Domain, now: Millis) -> Option<PlannerInput> {
        let cluster = state.cluster(id)?;
        let nodes: Vec<&Node> = state.nodes(id).collect();
        let racks = racks(&nodes, domain);
        let wait = cluster.limits.replace_after;
        let labels = nodes.iter().zip(&racks);
        let labels = labels.filter_map(|(node, rack)| Some((node.domain(domain)?.into(), *rack)));
        let domains = labels.collect();
        let rows = nodes.iter().zip(racks);
        let rows = rows.map(|(node, rack)| planner_node(node, rack, now, wait));
        let mut input = PlannerInput {
            problem: Problem {
                nodes: rows.collect(),
                ..Problem::default()
            },
            nodes: nodes.iter().map(|node| node.id).collect(),
            shards: Vec::new(),
            domains,
            cluster: id,
            base: cluster.layout,
        };
        for group in state.groups().filter(|group| group.cluster == id) {
            input.add(state, group, domain);
        }
        Some(input)
    }

    fn add(&mut self, state: &State, group: &Group, domain: Domain) {
        let number = self.problem.groups.len() as u32;
        self.problem.groups.push(planner::Group {
            replicas: u32::from(group.policy.replicas),
            racks: racks_of(&group.policy),
        });
        for (at, shard) in (0..).zip(state.shards(group.id)) {
            let id = ShardId {
                group: group.id,
                number: at,
            };
            // The planner does not see replicas on unknown brokers; the checkers replace them.
            let position = |node: NodeId| self.nodes.binary_search(&node).ok().map(|at| at as u32);
            let known = shard.slots().iter().filter_map(|slot| {
                let in_sync = slot.sync == InSync::Yes;
                position(slot.node).map(|node| Replica { node, in_sync })
            });
            let replicas: Vec<Replica> = known.collect();
            let moves = shard.slots().iter().any(|slot| slot.role != Role::Member);
            let busy = moves
                || shard.recovering
                || group.policy.spread != domain
                || state.operator_of(id).is_some();
            self.problem.shards.push(planner::Shard {
                replicas: &replicas,
                leader: shard.leader.and_then(|leader| position(leader.node)),
                group: number,
                hold: if busy { Hold::Busy } else { Hold::Free },
            });
            self.shards.push(id);
        }
    }

    /// Converts the planner's moves into a plan of at most [`MOVES_MAX`] moves. Omits additions, removals and
    /// elections, which the checkers handle. `None` if no move remains.
    pub fn proposal(&self, plan: &planner::Plan) -> Option<NewPlan> {
        let moves = plan.moves.iter().filter_map(|step| {
            let shard = self.shards[step.shard as usize];
            let node = |at: u32| self.nodes[at as usize];
            match step.change {
                Change::Replica { from, to, .. } => Some(Move::Replica {
                    shard,
                    from: node(from?),
                    to: node(to?),
                }),
                Change::Leader { from, to } => from.map(|_| Move::Leader {
                    shard,
                    to: node(to),
                }),
            }
        });
        let moves: Vec<Move> = moves.take(MOVES_MAX).collect();
        (!moves.is_empty()).then_some(NewPlan {
            cluster: self.cluster,
            base: self.base,
            // The bound of a truncated plan cannot exceed its own cost.
            lower_bound: plan.lower_bound.min(copies(&moves)),
            moves,
        })
    }
}

/// Number of moves that a [proposal](PlannerInput::proposal) omits because of its size limit.
pub fn omitted_moves(plan: &planner::Plan) -> usize {
    let is_proposed = |step: &&planner::Move| match step.change {
        Change::Replica { from, to, .. } => from.is_some() && to.is_some(),
        Change::Leader { from, .. } => from.is_some(),
    };
    let moves = plan.moves.iter().filter(is_proposed).count();
    moves.saturating_sub(MOVES_MAX)
}

/// Number of moves that copy data.
pub(crate) fn copies(moves: &[Move]) -> u64 {
    let copies = moves
        .iter()
        .filter(|part| matches!(part, Move::Replica { .. }));
    copies.count() as u64
}

/// Maps the failure domain of each broker to a rack index.
pub(crate) fn racks(nodes: &[&Node], domain: Domain) -> Vec<u32> {
    let mut numbers = BTreeMap::new();
    let places = nodes.iter().map(|node| FailureDomain::of(node, domain));
    let number = places.map(|place| {
        let next = numbers.len() as u32;
        *numbers.entry(place).or_insert(next)
    });
    number.collect()
}

/// Converts a policy's strictness for the planner.
pub(crate) fn racks_of(policy: &Policy) -> Racks {
    match policy.strictness {
        Strictness::Strict => Racks::Strict,
        Strictness::Preferred => Racks::Preferred,
    }
}

/// Converts a broker for the planner. One that has been down for `wait` counts as lost.
pub(crate) fn planner_node(node: &Node, rack: u32, now: Millis, wait: Millis) -> planner::Node {
    let serves = node.liveness == Liveness::Serving;
    let waited = now.saturating_sub(node.since) >= wait && node.maintenance.is_none();
    planner::Node {
        weight: node.weight.clamp(1, WEIGHT_MAX),
        rack,
        replicas_max: node.caps.replicas.unwrap_or(UNLIMITED),
        leaders_max: node.caps.leaders.unwrap_or(UNLIMITED),
        accepts: !node.cordoned,
        leaves: node.draining
            || node.run.hidden
            || node.liveness == Liveness::Removed
            || (!serves && waited),
        live: serves && !node.stopping && node.maintenance.is_none(),
    }
}
