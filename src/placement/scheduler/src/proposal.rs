//! Adapts between the placement state and the planner, which knows only numbers: builds its input, and converts its
//! moves into a plan.

use crate::hosts::Hosts;
use placement_model::constraints::{planner_broker, planner_cap, racks, racks_of};
use std::collections::{BTreeMap, BTreeSet};

use crate::load::Figures;
use crate::targets::{Obstacle, Targets, copies};
use placement_model::constraints::{Candidate, Duty, Spare};
use placement_model::entity::*;
use placement_model::{MOVES_MAX, NewPlan, Rejection, State};
use planner::{self, Change, Hold, Problem, Replica};

/// A cluster as planner input, with the mapping from indexes back to ids.
#[derive(Clone, Debug)]
pub struct PlannerInput {
    /// The problem to plan.
    pub problem: Problem,
    /// Broker ids by node index.
    pub nodes: Vec<BrokerId>,
    /// Shard ids by shard index.
    pub shards: Vec<ShardId>,
    /// The mode of the planned groups.
    pub(crate) mode: GroupMode,
    cluster: ClusterId,
    base: u64,
}

impl PlannerInput {
    /// Builds the input for a cluster at time `now`. Only replicated groups without rules that are spread over `domain`
    /// are planned; the other replicated groups count as load. `None` if the cluster does not exist.
    pub fn new(state: &State, id: ClusterId, domain: Domain, now: Millis) -> Option<PlannerInput> {
        PlannerInput::with_options(state, id, domain, &GroupOptions::default(), now)
    }

    /// Builds the input for the groups with these options. Groups with rules and assignment groups are balanced among
    /// the brokers that they may use, regardless of other groups.
    pub(crate) fn with_options(
        state: &State,
        id: ClusterId,
        domain: Domain,
        options: &GroupOptions,
        now: Millis,
    ) -> Option<PlannerInput> {
        let cluster = state.cluster(id)?;
        let nodes: Vec<&Broker> = state.brokers(id).collect();
        let hosts = Hosts::among(nodes.iter().copied(), &options.rules)
            .filter(|_| !options.is_assignment());
        let planned = hosts.as_ref().map_or(domain, |hosts| hosts.domain(domain));
        let racks = racks(&nodes, planned);
        let wait = cluster.limits.replace_after;
        let rows = nodes.iter().zip(racks);
        let rows = rows.map(|(node, rack)| planner_broker(node, rack, now, wait));
        let mut input = PlannerInput {
            problem: Problem {
                nodes: rows.collect(),
                ..Problem::default()
            },
            nodes: nodes.iter().map(|node| node.id).collect(),
            shards: Vec::new(),
            mode: options.mode,
            cluster: id,
            base: cluster.layout,
        };
        let is_default = *options == GroupOptions::default();
        for group in state.groups().filter(|group| group.cluster == id) {
            let own = state.options(group.id);
            if own == options || is_default && !own.is_assignment() {
                input.add(
                    state,
                    group,
                    own == options && group.policy.spread == domain,
                );
            }
        }
        if hosts.is_some() {
            for (row, host) in input.problem.nodes.iter_mut().zip(Hosts::numbers(&nodes)) {
                row.host = Some(host);
            }
        }
        // A strict spread binds only the domain that the policy names.
        for group in input
            .problem
            .groups
            .iter_mut()
            .filter(|_| planned != domain)
        {
            group.racks = planner::Racks::Preferred;
        }
        input.restrict(state, &nodes, options);
        Some(input)
    }

    /// All groups of a cluster, with no rules applied: for showing the result of several plans, not for planning.
    pub(crate) fn of_all_groups(
        state: &State,
        id: ClusterId,
        domain: Domain,
        now: Millis,
    ) -> Option<PlannerInput> {
        let mut input = PlannerInput::new(state, id, domain, now)?;
        (input.shards, input.problem.shards, input.problem.groups) = Default::default();
        for group in state.groups().filter(|group| group.cluster == id) {
            input.add(state, group, true);
        }
        Some(input)
    }

    /// Applies the filters, and the room that omitted groups leave under the caps.
    fn restrict(&mut self, state: &State, brokers: &[&Broker], options: &GroupOptions) {
        let cluster = self.cluster;
        let has_preferred = brokers.iter().any(|broker| {
            let candidate = Candidate::for_group(broker, options);
            candidate.passes(Duty::Replica) && candidate.is_preferred()
        });
        let included = planner::loads(&self.problem);
        for ((row, broker), included) in self.problem.nodes.iter_mut().zip(brokers).zip(included) {
            let node = broker.id;
            let all = state.broker_counts(BrokerKey { cluster, node });
            let omitted_replicas = all.replicas - included.replicas;
            let spare = Spare::of(
                broker.caps,
                omitted_replicas,
                all.leaders - included.leaders,
            );
            row.replicas_max = planner_cap(spare.replicas);
            row.leaders_max = planner_cap(spare.leaders);
            if broker.suspicion.is_some() {
                // It gains none. The checkers take those that it has to give up.
                row.leaders_max = row.leaders_max.min(included.leaders);
            }
            mask(
                row,
                &state.candidate(cluster, options, broker),
                options,
                has_preferred,
            );
        }
    }

    /// Lets a broker that an obstacle has stopped gain no more than it does by the `fitting` moves.
    pub fn limit_gains(&mut self, broker: BrokerId, fitting: &[Move], lacks_memory: bool) {
        let Ok(at) = self.nodes.binary_search(&broker) else {
            return;
        };
        let copies = fitting
            .iter()
            .filter(|step| matches!(step, Move::Replica { to, .. } if *to == broker))
            .count() as u32;
        let leads = fitting
            .iter()
            .filter(|step| matches!(step, Move::Leader { to, .. } if *to == broker))
            .count() as u32;
        let replicas = if self.mode == GroupMode::Assignment {
            leads
        } else {
            copies
        };
        let now = planner::loads(&self.problem)[at];
        let row = &mut self.problem.nodes[at];
        row.replicas_max = row.replicas_max.min(now.replicas + replicas);
        row.accepts &= replicas > 0;
        if lacks_memory {
            row.leaders_max = row.leaders_max.min(now.leaders + leads);
            // An exchange of leaderships keeps the counts, but needs room too.
            self.problem.tuning.spread_groups = false;
        }
    }

    /// Plans as if these jobs took only their slots.
    pub fn omit(&mut self, jobs: &BTreeSet<ShardId>) {
        if self.mode != GroupMode::Assignment || jobs.is_empty() {
            return;
        }
        let all = std::mem::take(&mut self.problem.shards);
        for (at, id) in std::mem::take(&mut self.shards).into_iter().enumerate() {
            let shard = all.get(at);
            if let Some(owner) = shard.leader.filter(|_| jobs.contains(&id)) {
                let row = &mut self.problem.nodes[owner as usize];
                row.replicas_max = row.replicas_max.saturating_sub(1);
                row.leaders_max = row.leaders_max.saturating_sub(1);
            } else {
                self.problem.shards.push(shard);
                self.shards.push(id);
            }
        }
    }

    /// Gives some brokers no further leaderships, so that the others are balanced without them.
    pub fn leave_out(&mut self, brokers: &BTreeSet<BrokerId>) {
        let loads = planner::loads(&self.problem);
        let rows = self.problem.nodes.iter_mut().zip(loads).zip(&self.nodes);
        for ((row, load), _) in rows.filter(|(_, id)| brokers.contains(id)) {
            row.leaders_max = row.leaders_max.min(load.leaders);
            if self.mode == GroupMode::Assignment {
                row.replicas_max = row.replicas_max.min(load.replicas);
                row.accepts = false;
            }
        }
    }

    /// Plans as if these followers were out of sync, so that they get no leadership.
    pub fn pass_over(&mut self, followers: &BTreeSet<(ShardId, BrokerId)>) {
        if followers.is_empty() {
            return;
        }
        let all = std::mem::take(&mut self.problem.shards);
        for (shard, id) in all.iter().zip(&self.shards) {
            let mut replicas = shard.replicas.to_vec();
            for replica in &mut replicas {
                let broker = self.nodes[replica.node as usize];
                replica.in_sync &=
                    shard.leader == Some(replica.node) || !followers.contains(&(*id, broker));
            }
            self.problem.shards.push(planner::ShardInput {
                replicas: &replicas,
                ..shard
            });
        }
    }

    /// Leaves the replicas of replicated groups where they are, so that only their leaders are balanced.
    pub fn keep_replicas(&mut self) {
        if self.mode == GroupMode::Replicated {
            for row in &mut self.problem.nodes {
                row.accepts = false;
            }
        }
    }

    fn add(&mut self, state: &State, group: &Group, is_planned: bool) {
        let number = self.problem.groups.len() as u32;
        self.problem.groups.push(planner::GroupInput {
            replicas: u32::from(group.policy.replicas),
            racks: racks_of(&group.policy),
        });
        for (at, shard) in state.numbered(group.id) {
            let id = ShardId {
                group: group.id,
                number: at,
            };
            // The planner does not see replicas on unknown brokers; the checkers replace them.
            let position =
                |node: BrokerId| self.nodes.binary_search(&node).ok().map(|at| at as u32);
            let known = shard.slots().iter().filter_map(|slot| {
                let in_sync = slot.sync == InSync::Yes;
                position(slot.node).map(|node| Replica { node, in_sync })
            });
            let replicas: Vec<Replica> = known.collect();
            let moves = shard.slots().iter().any(|slot| slot.role != Role::Member);
            let busy = moves
                || shard.is_waiting()
                || shard.recovering
                || !is_planned
                || state.operator_of(id).is_some();
            self.problem.shards.push(planner::ShardInput {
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
    pub fn proposal(&self, plan: &planner::Solution) -> Option<NewPlan> {
        let moves = plan.moves.iter().filter_map(|step| {
            let shard = self.shards[step.shard as usize];
            let node = |at: u32| self.nodes[at as usize];
            match step.change {
                Change::Replica { to, .. } if self.mode == GroupMode::Assignment => {
                    Some(Move::Leader {
                        shard,
                        to: node(to?),
                    })
                }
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

impl PlannerInput {
    /// Scores the replica counts before and after moves that the load planner chose. Moves of assignment shards are
    /// listed but do not affect the scores.
    pub fn outcome_of(&self, moves: &[Move]) -> planner::Solution {
        let mut plan = planner::Solution::default();
        let mut leaders: BTreeMap<usize, Option<u32>> = BTreeMap::new();
        let node = |id: BrokerId| self.nodes.binary_search(&id).ok().map(|at| at as u32);
        let mut others = Vec::new();
        for step in moves {
            let reason = planner::Motive::Load;
            let Ok(at) = self.shards.binary_search(&step.shard()) else {
                let change = Change::Leader { from: None, to: 0 };
                others.push(planner::PlannedMove {
                    shard: 0,
                    change,
                    reason,
                });
                continue;
            };
            let leader = leaders
                .entry(at)
                .or_insert(self.problem.shards.get(at).leader);
            let change = match *step {
                Move::Replica { from, to, .. } => {
                    let (from, to) = (node(from), node(to));
                    let leads = *leader == from;
                    *leader = if leads { to } else { *leader };
                    Change::Replica { from, to, leads }
                }
                Move::Leader { to, .. } => Change::Leader {
                    from: std::mem::replace(leader, node(to)),
                    to: node(to).unwrap_or_default(),
                },
            };
            plan.moves.push(planner::PlannedMove {
                shard: at as u32,
                change,
                reason,
            });
        }
        plan.before = planner::score_of(&self.problem);
        let after = plan.apply(&self.problem);
        plan.after = after.map_or(plan.before, |after| planner::score_of(&after));
        plan.moves.extend(others);
        plan
    }
}

/// Number of moves that a [proposal](PlannerInput::proposal) omits because of its size limit.
pub fn omitted_moves(plan: &planner::Solution) -> usize {
    let is_proposed = |step: &&planner::PlannedMove| match step.change {
        Change::Replica { from, to, .. } => from.is_some() && to.is_some(),
        Change::Leader { from, .. } => from.is_some(),
    };
    let moves = plan.moves.iter().filter(is_proposed).count();
    moves.saturating_sub(MOVES_MAX)
}

/// Closes a broker of the planner to what the filters rule out. `has_preferred`: the group's zones can be kept.
pub(crate) fn mask(
    row: &mut planner::BrokerInput,
    candidate: &Candidate<'_>,
    options: &GroupOptions,
    has_preferred: bool,
) {
    let is_outside_zones = has_preferred && !candidate.is_preferred();
    row.accepts &= candidate.passes(Duty::Replica);
    row.leaves |= !options.rules.allows(&candidate.broker.labels)
        || candidate.needs_storage && candidate.broker.is_ephemeral
        || is_outside_zones && options.is_assignment();
    if is_outside_zones || !candidate.if_need_be().passes(Duty::Leader) {
        row.leaders_max = 0;
    }
}

/// Drops the moves of a plan that would take their target above the low watermark, go where the room is unknown,
/// or put a shard on two brokers with one address. `None` if no move remains.
///
/// # Errors
/// If none remains for another reason than a full disk. A stored plan can wait for reports that are on their
/// way, but a single move, which has no `base`, cannot.
pub fn restricted_plan(
    state: &State,
    figures: &Figures,
    mut plan: NewPlan,
) -> Result<Option<NewPlan>, Rejection> {
    let may_wait = plan.base > 0;
    let obstacles = Targets::new(state, plan.cluster, figures).restrict(&mut plan, may_wait);
    let is_refusal =
        |obstacle| plan.moves.is_empty() && obstacle != Obstacle::NoRoom(Resource::Disk);
    match obstacles
        .into_iter()
        .find(|(_, obstacle)| is_refusal(*obstacle))
    {
        Some((node, obstacle)) => Err(Rejection::Waiting(format!("broker {node} {obstacle}"))),
        None => Ok((!plan.moves.is_empty()).then_some(plan)),
    }
}
