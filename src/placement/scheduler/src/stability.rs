//! Decides when a cluster may be rebalanced automatically: only while no replica is moving, no broker is expected back,
//! and the brokers have been stable for a while. Brokers added in quick succession are thus planned for together, and a
//! restarting broker keeps its replicas. Leaders and owners move without a copy, so they wait only for a limited time.

use crate::checkers::{Observations, moves};
use crate::load::Figures;
use crate::proposal::PlannerInput;
use crate::steady::{STABLE_PERIOD, is_stable};
use crate::targets::Targets;
use placement_model::entity::*;
use placement_model::{BrokerCounts, BrokerEntry, NewPlan, State};
use planner::{self, Motive};
use std::collections::BTreeSet;

/// How long unstable brokers can delay the balancing of leaders and owners among the others.
pub const OWNERS_WAIT_MAX: Millis = 2 * STABLE_PERIOD;

/// The layout and loads of a cluster. While they are unchanged, planning again gives the same result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadFingerprint {
    layout: u64,
    loads: Vec<BrokerCounts>,
    left_out: BTreeSet<BrokerId>,
    /// The number of jobs and replicas that the plan ignores.
    pub omitted: usize,
}

/// Returns the cluster's fingerprint if it may be rebalanced now. `None` if moves are running or pending, a broker
/// is not stable and not `left_out`, balancing is manual, or the cluster is balanced by load.
pub fn stable_fingerprint(
    state: &State,
    id: ClusterId,
    figures: &Figures,
    left_out: &BTreeSet<BrokerId>,
    now: Millis,
) -> Option<LoadFingerprint> {
    let cluster = state.cluster(id)?;
    let here = |operator: &Operator| {
        let group = state.group(operator.shard.group);
        group.is_some_and(|group| group.cluster == id)
    };
    let is_idle = state.balance(id) == Balance::Automatic
        && !state.is_balanced_by_load(id)
        && !state.are_moves_paused(id)
        && state.active_plan(id).is_none()
        && !state.running().any(here)
        && unstable_brokers(state, id, now).is_subset(left_out);
    if !is_idle {
        return None;
    }
    let mut moves = Vec::new();
    let (observed, mut targets) = (Observations::default(), Targets::new(state, id, figures));
    moves::propose(state, cluster, &observed, &mut targets, now, &mut moves);
    moves.is_empty().then(|| LoadFingerprint {
        layout: cluster.layout,
        left_out: left_out.clone(),
        omitted: 0,
        loads: state
            .broker_entries(id)
            .map(|at| at.broker_counts)
            .collect(),
    })
}

/// The brokers that have just arrived or are expected back.
pub fn unstable_brokers(state: &State, id: ClusterId, now: Millis) -> BTreeSet<BrokerId> {
    let is_unstable = |entry: &&BrokerEntry| {
        state
            .cluster(id)
            .is_some_and(|cluster| !is_stable(entry, cluster, now))
    };
    state
        .broker_entries(id)
        .filter(is_unstable)
        .map(|entry| entry.node.id)
        .collect()
}

/// The combinations of options and failure domain among the groups of a cluster. Each is planned by itself.
pub(crate) fn classes(state: &State, id: ClusterId) -> BTreeSet<(&GroupOptions, Domain)> {
    let groups = state.groups().filter(|group| group.cluster == id);
    groups
        .map(|group| (state.options(group.id), group.policy.spread))
        .collect()
}

/// The planner's inputs for a cluster, one for each class of its groups.
pub fn planner_inputs(state: &State, id: ClusterId, now: Millis) -> Vec<PlannerInput> {
    classes(state, id)
        .into_iter()
        .filter_map(|(options, domain)| PlannerInput::with_options(state, id, domain, options, now))
        .collect()
}

/// The [`planner_inputs`] that [`PlannerInput::new`] does not cover: for the groups spread over `domain` that have
/// rules or are assignment groups.
pub fn planner_inputs_with_options(
    state: &State,
    id: ClusterId,
    domain: Domain,
    now: Millis,
) -> Vec<PlannerInput> {
    let groups = state
        .groups_with_options(id)
        .filter(|(group, _)| group.policy.spread == domain);
    let classes: BTreeSet<&GroupOptions> = groups.map(|(_, options)| options).collect();
    let inputs = classes.into_iter();
    inputs
        .filter_map(|options| PlannerInput::with_options(state, id, domain, options, now))
        .collect()
}

impl PlannerInput {
    /// Computes an automatic rebalance; `None` if the cluster is balanced enough. Takes seconds for a million shards.
    pub fn rebalance(&self) -> Option<NewPlan> {
        let plan = planner::plan(&self.problem).ok()?;
        // Every leader change disturbs clients, so spreading leaders within groups does not justify a plan by itself.
        let is_cosmetic = |reason| matches!(reason, Motive::GroupLeaders);
        if plan
            .moves
            .iter()
            .all(|plan_move| is_cosmetic(plan_move.reason))
        {
            return None;
        }
        self.proposal(&plan)
    }
}
