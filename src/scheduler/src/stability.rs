//! Decides when a cluster may be rebalanced automatically: only while no replica is moving, no broker is expected back,
//! and the brokers have been stable for a while. Brokers added in quick succession are thus planned for together, and a
//! restarting broker keeps its replicas. Owners move without a copy, so they wait for that only for a limited time.

use crate::checkers::{Observations, moves};
use crate::command::NewPlan;
use crate::constraints::Targets;
use crate::entity::*;
use crate::load::Figures;
use crate::planner::{self, Motive};
use crate::proposal::PlannerInput;
use crate::state::{NodeEntry, NodeLoad, State};
use std::collections::BTreeSet;

/// How long the brokers must be stable before a rebalance.
const STABLE_PERIOD: Millis = 10_000;
/// How long unstable brokers can delay the balancing of assignment groups among the others.
pub const OWNERS_WAIT_MAX: Millis = 2 * STABLE_PERIOD;

/// Percentage of a broker's replicas that must be in sync before it counts as recovered.
const RECOVERED_PERCENT: u64 = 99;

/// The layout and loads of a cluster. While they are unchanged, planning again gives the same result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadFingerprint {
    layout: u64,
    loads: Vec<NodeLoad>,
    left_out: BTreeSet<NodeId>,
    /// The number of jobs that the plan ignores.
    pub omitted: usize,
}

impl State {
    /// Returns the cluster's fingerprint if it may be rebalanced now. `None` if moves are running or pending, a broker
    /// is not stable and not `left_out`, balancing is manual, or the cluster is balanced by load.
    pub fn stable_fingerprint(
        &self,
        id: ClusterId,
        figures: &Figures,
        left_out: &BTreeSet<NodeId>,
        now: Millis,
    ) -> Option<LoadFingerprint> {
        let cluster = self.cluster(id)?;
        let here = |operator: &Operator| {
            let group = self.group(operator.shard.group);
            group.is_some_and(|group| group.cluster == id)
        };
        let is_idle = self.balance(id) == Balance::Automatic
            && !self.is_balanced_by_load(id)
            && !self.are_moves_paused(id)
            && self.active_plan(id).is_none()
            && !self.running().any(here)
            && self.unstable(id, now).is_subset(left_out);
        if !is_idle {
            return None;
        }
        let mut moves = Vec::new();
        let (observed, mut targets) = (Observations::default(), Targets::new(self, id, figures));
        moves::propose(self, cluster, &observed, &mut targets, now, &mut moves);
        moves.is_empty().then(|| LoadFingerprint {
            layout: cluster.layout,
            left_out: left_out.clone(),
            omitted: 0,
            loads: self.node_entries(id).map(|at| at.node_load).collect(),
        })
    }

    /// The brokers that have just arrived or are expected back.
    pub fn unstable(&self, id: ClusterId, now: Millis) -> BTreeSet<NodeId> {
        let is_unstable = |entry: &&NodeEntry| {
            self.cluster(id)
                .is_some_and(|cluster| !entry.is_stable(cluster, now))
        };
        self.node_entries(id)
            .filter(is_unstable)
            .map(|entry| entry.node.id)
            .collect()
    }

    /// The combinations of options and failure domain among the groups of a cluster. Each is planned by itself.
    pub(crate) fn classes(&self, id: ClusterId) -> BTreeSet<(&GroupOptions, Domain)> {
        let groups = self.groups().filter(|group| group.cluster == id);
        groups
            .map(|group| (self.options(group.id), group.policy.spread))
            .collect()
    }

    /// The planner's inputs for a cluster, one for each class of its groups.
    pub fn planner_inputs(&self, id: ClusterId, now: Millis) -> Vec<PlannerInput> {
        self.planner_inputs_of(id, None, now)
    }

    /// The planner's inputs for `only` the groups of one mode.
    pub fn planner_inputs_of(
        &self,
        id: ClusterId,
        only: Option<GroupMode>,
        now: Millis,
    ) -> Vec<PlannerInput> {
        let inputs = self
            .classes(id)
            .into_iter()
            .filter(|(options, _)| only.is_none_or(|mode| options.mode == mode));
        inputs
            .filter_map(|(options, domain)| {
                PlannerInput::with_options(self, id, domain, options, now)
            })
            .collect()
    }

    /// Those of the [`planner_inputs`](State::planner_inputs) that [`PlannerInput::new`] does not cover: for the groups
    /// spread over `domain` that have rules or are assignment groups.
    pub fn planner_inputs_with_options(
        &self,
        id: ClusterId,
        domain: Domain,
        now: Millis,
    ) -> Vec<PlannerInput> {
        let groups = self
            .groups_with_options(id)
            .filter(|(group, _)| group.policy.spread == domain);
        let classes: BTreeSet<&GroupOptions> = groups.map(|(_, options)| options).collect();
        let inputs = classes.into_iter();
        inputs
            .filter_map(|options| PlannerInput::with_options(self, id, domain, options, now))
            .collect()
    }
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

impl NodeEntry {
    /// Whether the broker is serving steadily, or has been down so long that it is no longer expected back.
    pub(crate) fn is_stable(&self, cluster: &Cluster, now: Millis) -> bool {
        let NodeEntry { node, node_load } = self;
        let age = now.saturating_sub(node.since);
        let waited = age >= cluster.limits.replace_after;
        match node.liveness {
            Liveness::Serving => {
                let (in_sync, replicas) =
                    (u64::from(node_load.in_sync), u64::from(node_load.replicas));
                let is_back = waited || in_sync * 100 >= replicas * RECOVERED_PERCENT;
                age >= STABLE_PERIOD && is_back && !node.stopping && node.maintenance.is_none()
            }
            Liveness::Registered | Liveness::Fenced => {
                node_load.replicas == 0 || waited && node.maintenance.is_none()
            }
            Liveness::Removed => true,
        }
    }
}
