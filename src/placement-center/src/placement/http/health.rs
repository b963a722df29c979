//! Cluster health: which shards accept writes, which brokers are down, and the remedies.

mod problems;

use super::Shared;
use super::names::{Named, named};
use super::nodes::NodeStatus;
use super::planning::WorstLoss;
use super::shard_problems::{ProblemChecker, ShardProblem};
use crate::placement::service::expired::ExpiredLeases;
use crate::server::http::ApiError;
use crate::server::http::decode::Query;
use crate::server::http::reference::{Api, about};
use axum::Json;
use axum::extract::State;
use http::Uri;
use problems::Problem;
use scheduler::entity::{ClusterId, GroupId, Node, NodeId, NodeKey, Shard, ShardId};
use scheduler::planner::FailoverSimulator;
use scheduler::{Intent, IntentState, ShardCounts};
use serde::Serialize;
use state::placement::Scan;
use utoipa::ToSchema;

/// Brokers that the forecast compares as the next owner of an assignment shard.
const SUCCESSORS_MAX: usize = 8;

/// Shards scanned between yields; takes one or two milliseconds.
const SCAN_BATCH: usize = 5_000;

pub(super) fn routes() -> Api<Shared> {
    let text = "Reports a cluster's problems and the worst-case effect of losing one more broker.";
    let about = about("get_cluster_health", text);
    let path = "/v1/clusters/{cluster}/health";
    Api::section("clusters").get(path, health, about.returns::<Health>(200))
}

/// The health of a cluster.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = ClusterHealth)]
struct Health {
    /// There are no problems.
    healthy: bool,
    /// Most severe first.
    problems: Vec<Problem>,
    /// Total shards: the sum of `writable`, `unavailable`, `under_min_isr` and `stalled`.
    shards: u64,
    /// Shards that accept writes.
    writable: u64,
    /// Shards without a leader whose lease is valid, or whose leader is still recovering.
    unavailable: u64,
    /// Shards that have a leader and refuse writes, because fewer than `min_isr` live replicas are in sync.
    under_min_isr: u64,
    /// Shards whose writes wait until the leader removes a dead replica from the ISR.
    stalled: u64,
    /// Shards with fewer live in-sync replicas than their policy requires.
    under_replicated: u64,
    /// Shards with more replicas than necessary in one rack, zone or host.
    crowded: u64,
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
    fn of<'a>(nodes: impl Iterator<Item = &'a Node>, lapses: &ExpiredLeases) -> Outages {
        let mut outages = Outages::default();
        // Hidden brokers never serve.
        for node in nodes.filter(|node| !node.run.hidden) {
            match NodeStatus::of(node, lapses) {
                NodeStatus::Serving | NodeStatus::Draining | NodeStatus::Stopping => continue,
                NodeStatus::Stopped => outages.stopped.push(node.id),
                NodeStatus::Fenced | NodeStatus::Unresponsive => outages.failed.push(node.id),
                NodeStatus::Registered | NodeStatus::Removed => {}
            }
            outages.not_serving.push(node.id);
            outages
                .frozen
                .extend(lapses.is_frozen(node).then_some(node.id));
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

async fn health(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
) -> Result<Json<Health>, ApiError> {
    Query::parse(&uri, &[])?;
    let (cluster, lapses) = shared.lapses(&named(name)?).await?;
    let mut scan = Scan::new(cluster, None, None);
    let (mut counts, mut crowded) = (ShardCounts::default(), 0);
    let placement = shared.service.placement();
    let (mut forecast, down, outages) = placement.read(|state| {
        let outages = Outages::of(state.nodes(cluster), &lapses);
        (
            LossForecast::new(state, cluster),
            lapses.down(state),
            outages,
        )
    });
    let mut read = |state: &scheduler::State| {
        let mut checker = ProblemChecker::new(state, &down);
        scan.step(state, SCAN_BATCH, |id, shard| {
            forecast.count(state, id, shard);
            crowded += u64::from(checker.has(id, shard, ShardProblem::Crowded));
            if let Some(group) = state.group(id.group) {
                counts.add(&down, shard, &group.policy);
            }
            true
        })
    };
    while placement.read(&mut read) {
        // Lets other tasks run, and ends the scan if the client has disconnected.
        tokio::task::yield_now().await;
    }
    let mut intents = shared.intents(cluster, &lapses);
    intents.retain(|it| matches!(it.state, IntentState::Progressing | IntentState::Blocked));
    let problems = problems::find(&counts, &outages, &intents);
    Ok(Json(Health {
        healthy: problems.is_empty(),
        problems,
        shards: counts.total(),
        writable: counts.writable,
        unavailable: counts.unavailable,
        under_min_isr: counts.under_min_isr,
        stalled: counts.stalled,
        under_replicated: counts.under_replicated,
        crowded,
        nodes_not_serving: outages.not_serving,
        nodes_stopped: outages.stopped,
        nodes_frozen: outages.frozen,
        intents,
        one_more_lost: WorstLoss::of(&forecast.losses.worst(), &forecast.nodes),
    }))
}
