//! Cluster health: which shards accept writes, which brokers are down, what is under way, and the remedies.

mod intents;
mod problems;

use super::Result;
use super::brokers::BrokerStatus;
use super::leader::{ExpiredLeases, Leader};
use super::load::Load;
use super::names::ClusterName;
use super::shard_problems::{ProblemChecker, ShardProblem};
use super::store::Store;
use problems::Problem;
use scheduler::controller::readiness::ShardState;
use scheduler::entity::{ClusterId, GroupId, Node, NodeId, NodeKey, Shard, ShardId};
use scheduler::planner::{FailoverLoad, FailoverSimulator};
use scheduler::{Intent, IntentState, ShardCounts};
use serde::Serialize;
use state::placement::Scan;
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// Brokers that the forecast compares as the next owner of an assignment shard.
const SUCCESSORS_MAX: usize = 8;

/// The hottest shards, among which one that is too hot is looked for to name it.
const HOTTEST_MAX: usize = 20;

/// Shards scanned between yields; takes one or two milliseconds.
const SCAN_BATCH: usize = 5_000;

/// The health of a cluster.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = ClusterHealth)]
pub(crate) struct Report {
    /// There are no problems.
    healthy: bool,
    /// Most severe first.
    problems: Vec<Problem>,
    /// Total shards: the sum of `writable`, `unavailable`, `under_min_isr` and `stalled`.
    shards: u64,
    /// Shards that accept writes.
    writable: u64,
    /// Shards without a leader whose lease is valid, or whose leader is recovering, starting or failing.
    unavailable: u64,
    /// Shards that have a leader and refuse writes, because fewer than `min_isr` live replicas are in sync.
    under_min_isr: u64,
    /// Shards whose writes wait until the leader removes a dead replica from the ISR.
    stalled: u64,
    /// Shards with fewer live in-sync replicas than their policy requires.
    under_replicated: u64,
    /// Shards with more replicas than necessary in one rack, zone or host.
    crowded: u64,
    /// Shards that a broker reports as failing. Absent if no broker reports on its shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    failing: Option<usize>,
    /// The same for those that are starting.
    #[serde(skip_serializing_if = "Option::is_none")]
    starting: Option<usize>,
    /// The ids of the brokers without a valid lease.
    nodes_not_serving: Vec<NodeId>,
    /// Among them, those that shut down on purpose.
    nodes_stopped: Vec<NodeId>,
    /// Among them, those that `fence_percent` keeps from being fenced.
    nodes_frozen: Vec<NodeId>,
    /// Work that is progressing or blocked.
    intents: Vec<Intent>,
    /// The worst-case effect of losing one more broker, before any replica is moved.
    one_more_lost: WorstLoss,
}

/// Brokers that do not serve, by cause.
#[derive(Debug, Default)]
struct Outages {
    not_serving: Vec<NodeId>,
    stopped: Vec<NodeId>,
    frozen: Vec<NodeId>,
    /// Fenced or unresponsive without having asked to shut down.
    failed: Vec<NodeId>,
}

impl Outages {
    fn of<'a>(nodes: impl Iterator<Item = &'a Node>, expired: &ExpiredLeases) -> Outages {
        let mut outages = Outages::default();
        // Hidden brokers never serve.
        for node in nodes.filter(|node| !node.run.hidden) {
            match BrokerStatus::of(node, expired) {
                BrokerStatus::Serving | BrokerStatus::Draining | BrokerStatus::Stopping => continue,
                BrokerStatus::Stopped => outages.stopped.push(node.id),
                BrokerStatus::Fenced | BrokerStatus::Unresponsive => outages.failed.push(node.id),
                BrokerStatus::Registered | BrokerStatus::Removed => {}
            }
            outages.not_serving.push(node.id);
            outages
                .frozen
                .extend(expired.is_frozen(node).then_some(node.id));
        }
        outages
    }
}

/// Accumulates the effect of losing each broker during the shard scan.
struct LossForecast {
    cluster: ClusterId,
    nodes: Vec<NodeId>,
    losses: FailoverSimulator,
    /// The last assignment group in the scan, and the positions of the brokers that may own its shards.
    owners: (Option<GroupId>, Vec<u32>),
}

impl LossForecast {
    fn new(state: &scheduler::State, cluster: ClusterId) -> LossForecast {
        let weighed = state.nodes(cluster).map(|node| {
            let node_key = NodeKey {
                cluster,
                node: node.id,
            };
            let weight = if node.may_lead() { node.weight } else { 0 };
            (weight, state.node_load(node_key).leaders)
        });
        LossForecast {
            cluster,
            owners: (None, Vec::new()),
            losses: FailoverSimulator::new(weighed),
            nodes: state.nodes(cluster).map(|node| node.id).collect(),
        }
    }

    fn count(&mut self, state: &scheduler::State, id: ShardId, shard: &Shard) {
        let nodes = &self.nodes;
        // Brokers that registered after the scan began are ignored.
        let position = |node: NodeId| u32::try_from(nodes.binary_search(&node).ok()?).ok();
        let leader = shard.leader.and_then(|leader| position(leader.node));
        let options = state.options(id.group);
        if !options.is_assignment() {
            return self.losses.count(leader, shard.isr().filter_map(position));
        }
        if self.owners.0 != Some(id.group) {
            let brokers = state.nodes(self.cluster);
            let eligible =
                brokers.filter(|it| it.may_receive() && options.rules.allows(&it.labels));
            self.owners = (
                Some(id.group),
                eligible.filter_map(|it| position(it.id)).collect(),
            );
        }
        let owners = &self.owners.1;
        let turns = (id.number as usize..).take(owners.len().min(SUCCESSORS_MAX));
        self.losses
            .count(leader, turns.map(|turn| owners[turn % owners.len()]));
    }
}

/// The worst-case effect of losing one more broker.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Strain)]
pub(crate) struct WorstLoss {
    /// The broker whose loss is worst.
    node: Option<NodeId>,
    /// Most shards that one remaining broker would lead.
    most_leaders: u32,
    /// That load in thousandths of the fair share.
    permille_of_fair: u64,
    /// Shards that would have no leader.
    leaderless: u32,
}

impl WorstLoss {
    /// `nodes` maps the planner's indexes to broker ids.
    pub(crate) fn of(strain: &FailoverLoad, nodes: &[NodeId]) -> WorstLoss {
        WorstLoss {
            node: nodes.get(strain.lost as usize).copied(),
            most_leaders: strain.leaders,
            permille_of_fair: strain.thousandths,
            leaderless: strain.leaderless,
        }
    }
}

pub(crate) struct Health<'a> {
    pub(super) store: Store<'a>,
    pub(super) leader: Leader<'a>,
    pub(super) load: Load<'a>,
}

impl Health<'_> {
    /// A cluster's intents, including its newest rolling restart.
    pub(crate) async fn intents(self, cluster: &ClusterName) -> Result<Vec<Intent>> {
        let cluster = self.store.cluster(cluster).await?;
        let expired = self.leader.expired_leases(cluster).await?;
        intents::of(self.load, cluster, &expired).await
    }

    pub(crate) async fn report(self, cluster: &ClusterName) -> Result<Report> {
        let cluster = self.store.cluster(cluster).await?;
        let expired = self.leader.expired_leases(cluster).await?;
        let readiness = self.leader.readiness(cluster, true).await?;
        let mut scan = Scan::new(cluster, None, None);
        let (mut counts, mut crowded) = (ShardCounts::default(), 0);
        let mut broken_spreads = BTreeMap::new();
        let placement = self.store.local();
        let (mut forecast, down, outages) = placement.read(|state| {
            let outages = Outages::of(state.nodes(cluster), &expired);
            (
                LossForecast::new(state, cluster),
                expired.down(state).with(&readiness),
                outages,
            )
        });
        let mut read = |state: &scheduler::State| {
            let mut checker = ProblemChecker::new(state, &down, &readiness);
            scan.step(state, SCAN_BATCH, |id, shard| {
                forecast.count(state, id, shard);
                crowded += u64::from(checker.has(id, shard, ShardProblem::Crowded));
                if let Some(group) = state.group(id.group) {
                    counts.add(&down, id, shard, &group.policy);
                    if checker.spread(group).is_broken(shard) {
                        *broken_spreads.entry(id.group).or_default() += 1;
                    }
                }
                true
            })
        };
        while placement.read(&mut read) {
            // Lets other tasks run, and ends the scan if the client has disconnected.
            tokio::task::yield_now().await;
        }
        let mut intents = intents::of(self.load, cluster, &expired).await?;
        intents.retain(|intent| {
            matches!(
                intent.state,
                IntentState::Progressing | IntentState::Blocked
            )
        });
        let mut problems = problems::find(&counts, &readiness, &outages, &intents);
        let summary = self.load.summary(cluster, HOTTEST_MAX).await?;
        placement.read(|state| {
            problems.extend(problems::of_readiness(state, &readiness));
            problems.extend(problems::of_spread(state, &broken_spreads));
            problems.extend(problems::address_clashes(state, cluster));
            problems.extend(problems::of_load(state, cluster, summary.as_ref()));
        });
        problems.sort_by_key(|it| it.severity);
        let count =
            |state| (!readiness.reporting.is_empty()).then(|| readiness.shards(state).count());
        Ok(Report {
            healthy: problems.is_empty(),
            problems,
            shards: counts.total(),
            writable: counts.writable,
            unavailable: counts.unavailable,
            under_min_isr: counts.under_min_isr,
            stalled: counts.stalled,
            under_replicated: counts.under_replicated,
            crowded,
            failing: count(ShardState::Failing),
            starting: count(ShardState::Starting),
            nodes_not_serving: outages.not_serving,
            nodes_stopped: outages.stopped,
            nodes_frozen: outages.frozen,
            intents,
            one_more_lost: WorstLoss::of(&forecast.losses.worst(), &forecast.nodes),
        })
    }
}
