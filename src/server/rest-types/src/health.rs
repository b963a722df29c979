//! The health of a cluster, and its long-running work.

use crate::Open;
use placement_model::entity::{BrokerId, Domain};
use placement_model::unlogged::intents::{Intent, IntentKind, IntentState};
use planner::FailoverLoad;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The health of a cluster.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ClusterHealth)]
pub struct Report {
    /// There are no problems.
    #[schema(value_type = bool, required)]
    pub healthy: Option<bool>,
    /// Most severe first.
    #[schema(value_type = Vec<Problem>, required)]
    pub problems: Option<Vec<Problem>>,
    /// What is worth knowing but is no problem, such as a stored setting that has no effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// Total shards: the sum of `writable`, `unavailable`, `under_min_isr` and `stalled`.
    pub shards: u64,
    /// Shards that accept writes.
    #[schema(value_type = u64, required)]
    pub writable: Option<u64>,
    /// Shards without a leader whose lease is valid, or whose leader is recovering, starting or failing.
    pub unavailable: u64,
    /// Shards that have a leader and refuse writes, because fewer than `min_isr` live replicas are in sync.
    #[schema(value_type = u64, required)]
    pub under_min_isr: Option<u64>,
    /// Shards whose writes wait until the leader removes a dead replica from the ISR.
    #[schema(value_type = u64, required)]
    pub stalled: Option<u64>,
    /// Shards with fewer live in-sync replicas than their policy requires.
    pub under_replicated: u64,
    /// Shards with more replicas than necessary in one rack, zone or host.
    pub crowded: u64,
    /// Shards that a broker reports as failing. Absent if no broker reports on its shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failing: Option<usize>,
    /// Shards that a broker reports as starting; absent if no broker reports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub starting: Option<usize>,
    /// The ids of the brokers without a valid lease.
    pub nodes_not_serving: Vec<BrokerId>,
    /// Among them, those that shut down on purpose.
    #[schema(value_type = Vec<BrokerId>, required)]
    pub nodes_stopped: Option<Vec<BrokerId>>,
    /// Among them, those whose repair `fence_percent` delays.
    #[schema(value_type = Vec<BrokerId>, required)]
    pub nodes_frozen: Option<Vec<BrokerId>>,
    /// Work that is progressing or blocked.
    #[serde(default)]
    #[schema(required)]
    pub intents: Vec<IntentView>,
    /// The worst-case effect of losing one more broker, before any replica is moved.
    pub one_more_lost: WorstLoss,
    /// The worst effect of losing one rack, zone or host, by each group's `spread`, or else by shared hosts. Absent
    /// unless that would stop shards that outlast the loss of any one broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub one_domain_lost: Option<DomainLoss>,
}

/// The effect of losing a failure domain.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct DomainLoss {
    #[schema(value_type = Domain)]
    pub domain: Open<Domain>,
    /// The failure domain's label.
    pub name: String,
    /// The shards that would stop taking writes, besides those that one broker's loss can stop.
    pub unwritable: u64,
}

/// The worst-case effect of losing one more broker.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Strain)]
pub struct WorstLoss {
    /// The broker whose loss is worst.
    pub node: Option<BrokerId>,
    /// Most shards that one remaining broker would lead.
    pub most_leaders: u32,
    /// That load in thousandths of the fair share.
    pub permille_of_fair: u64,
    /// Shards that would have no leader.
    pub leaderless: u32,
    /// Shards that take writes now and would stop, for lack of a leader or of `min_isr`. Absent in a simulation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unwritable: Option<u64>,
}

impl WorstLoss {
    /// `nodes` maps the planner's indexes to broker ids.
    pub fn of(strain: &FailoverLoad, nodes: &[BrokerId]) -> WorstLoss {
        WorstLoss {
            node: nodes.get(strain.lost as usize).copied(),
            most_leaders: strain.leaders,
            permille_of_fair: strain.thousandths,
            leaderless: strain.leaderless,
            unwritable: None,
        }
    }
}

/// Something that makes a cluster unhealthy.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ClusterProblem)]
pub struct Problem {
    #[schema(value_type = Severity)]
    pub severity: Open<Severity>,
    /// A stable identifier: `unavailable`, `under_min_isr`, `stalled`, `fencing_frozen`, `brokers_down`, `suspect`,
    /// `under_replicated`, `blocked`, `address_clash`, `overloaded`, `too_hot`, `load_unknown`, `failing`,
    /// `broker_warning`, `brokers_unheard`,
    /// `starting`, `spread_broken`, `no_capacity`, `paused`, `not_split`,
    /// `group_lost`, `restarting` or `avoided`.
    pub code: String,
    pub message: String,
    pub remedy: String,
}

/// `critical`: writes fail or failover has stopped. `warning`: redundancy is reduced, work is blocked, or load is too
/// high or unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[schema(as = ProblemSeverity)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    Critical,
    Warning,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Intents {
    /// A repair or a change of the replica count is not listed once it is done.
    pub intents: Vec<IntentView>,
}

/// Work that was accepted and takes time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Intent)]
pub struct IntentView {
    /// What kind of work it is.
    #[schema(value_type = IntentKind)]
    pub kind: Open<IntentKind>,
    /// The id of the broker, group, plan, operator or restart, by kind.
    pub id: u64,
    /// The broker concerned; for a rolling restart, the one that is restarting.
    pub node: Option<BrokerId>,
    /// Names the work, such as `drain broker 3`.
    pub title: String,
    /// Its progress.
    #[schema(value_type = IntentState)]
    pub state: Open<IntentState>,
    /// What is left to do, counted in `unit`.
    pub remaining: u64,
    /// `replicas`, `leaderships`, `moves`, `shards` or `brokers`.
    pub unit: String,
    /// The constraint that blocks it, why it was cancelled, or what a rolling restart is waiting for.
    pub reason: Option<String>,
    /// What an administrator can do about that.
    pub remedy: Option<String>,
    /// Set while it copies replicas, if the brokers report on that or copies are limited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy: Option<placement_model::unlogged::intents::CopyStatus>,
}

impl From<Intent> for IntentView {
    fn from(intent: Intent) -> Self {
        IntentView {
            kind: intent.kind.into(),
            id: intent.id,
            node: intent.node,
            title: intent.title,
            state: intent.state.into(),
            remaining: intent.remaining,
            unit: intent.unit,
            reason: intent.reason,
            remedy: intent.remedy,
            copy: intent.copy,
        }
    }
}
