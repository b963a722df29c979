//! Cluster health: which shards accept writes, which brokers are down, what is under way, and the remedies.

use super::alike::Kinds;
use super::outages::Outages;
use super::{caveats, domains, intents, load, problems, remedies, reported};
use crate::Result;
use crate::leader::Leader;
use crate::load::service::Load;
use crate::names::ClusterName;
use crate::shards::problems::{ProblemChecker, ShardProblem};
use crate::store::Store;
use frontend::error::ServiceError;
use frontend::raft::last_known;
use futures::future::BoxFuture;
use placement_model::entity::{BrokerId, BrokerKey, ClusterId, GroupId, Shard, ShardId};
use placement_model::unlogged::health::{Readiness, ShardCounts, ShardState};
use placement_model::unlogged::intents::{Intent, IntentState};
use planner::{FailoverSimulator, Succession};
use rest_types::health::{Report, WorstLoss};
use scheduler::{Exposure, Loss};
use state_machine::placement::Scan;
use std::collections::{BTreeMap, BTreeSet};

/// Brokers that the forecast compares as the next owner of an assignment shard.
const SUCCESSORS_MAX: usize = 8;

/// The hottest shards, among which one that is too hot is looked for to name it.
const HOTTEST_MAX: usize = 20;

/// Shards scanned between yields; takes one or two milliseconds.
const SCAN_BATCH: usize = 5_000;

/// Accumulates the effect of losing each broker during the shard scan.
struct LossForecast {
    cluster: ClusterId,
    nodes: Vec<BrokerId>,
    losses: FailoverSimulator,
    /// The succession of each [kind](Kinds) in the current batch of the scan; `None` in an assignment group.
    successions: Vec<Option<Succession>>,
    /// The last assignment group in the scan, and the positions of the brokers that may own its shards.
    owners: (Option<GroupId>, Vec<u32>),
}

impl LossForecast {
    fn new(state: &placement_model::State, cluster: ClusterId) -> LossForecast {
        let weighed = state.brokers(cluster).map(|node| {
            let node_key = BrokerKey {
                cluster,
                node: node.id,
            };
            // A suspect takes over only what no other broker can.
            let is_willing = node.may_lead() && node.suspicion.is_none();
            let weight = if is_willing { node.weight } else { 0 };
            (weight, state.broker_counts(node_key).leaders)
        });
        LossForecast {
            cluster,
            owners: (None, Vec::new()),
            successions: Vec::new(),
            losses: FailoverSimulator::new(weighed),
            nodes: state.brokers(cluster).map(|node| node.id).collect(),
        }
    }

    fn count(&mut self, state: &placement_model::State, id: ShardId, shard: &Shard, kind: usize) {
        let nodes = &self.nodes;
        // Brokers that registered after the scan began are ignored.
        let position = |node: BrokerId| u32::try_from(nodes.binary_search(&node).ok()?).ok();
        let leader = || shard.leader.and_then(|leader| position(leader.node));
        if kind == self.successions.len() {
            let is_replicated = !state.options(id.group).is_assignment();
            let isr = shard.isr().filter_map(position);
            let succession = is_replicated.then(|| self.losses.succession(leader(), isr));
            self.successions.push(succession);
        }
        if let Some(succession) = &self.successions[kind] {
            return self.losses.add(succession);
        }
        if self.owners.0 != Some(id.group) {
            let (brokers, options) = (state.brokers(self.cluster), state.options(id.group));
            let eligible = brokers.filter(|broker| broker.may_own(&options.rules));
            self.owners = (
                Some(id.group),
                eligible.filter_map(|it| position(it.id)).collect(),
            );
        }
        let owners = &self.owners.1;
        let turns = (id.number as usize..).take(owners.len().min(SUCCESSORS_MAX));
        self.losses
            .count(leader(), turns.map(|turn| owners[turn % owners.len()]));
    }
}

pub struct Health<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) leader: Leader<'a>,
    pub(crate) load: Load<'a>,
}

impl<'a> Health<'a> {
    /// A cluster's intents, including its newest rolling restart.
    pub async fn intents(self, cluster: &ClusterName) -> Result<Vec<Intent>> {
        require_leader()?;
        let cluster = self.store.cluster(cluster).await?;
        let unresponsive = self.leader.unresponsive_brokers(cluster).await?;
        let mut intents = intents::of(self.load, cluster, &unresponsive).await?;
        self.store
            .local()
            .read(|state| remedies::of_intents(state, cluster, &mut intents));
        Ok(intents)
    }

    /// Names the fenced brokers that a rolling restart leaves out, if it is the cluster's newest.
    pub async fn left_out_of(self, cluster: &ClusterName, id: u64) -> Result<Option<String>> {
        let cluster = self.store.known_cluster(cluster).await?;
        let restart =
            intents::newest_restart(self.store, cluster).filter(|(newest, _)| *newest == id);
        let local = self.store.local();
        Ok(restart.and_then(|(_, restart)| {
            local.read(|state| caveats::left_out(state, cluster, &restart))
        }))
    }

    pub fn report(self, cluster: &'a ClusterName) -> BoxFuture<'a, Result<Report>> {
        Box::pin(self.scan(cluster))
    }

    async fn scan(self, cluster: &ClusterName) -> Result<Report> {
        require_leader()?;
        let cluster = self.store.cluster(cluster).await?;
        let unresponsive = self.leader.unresponsive_brokers(cluster).await?;
        let readiness = self.leader.readiness(cluster, true).await?;
        let contacts = self.leader.contacts(cluster).await?;
        let mut scan = Scan::new(cluster, None, None);
        let (mut counts, mut crowded) = (ShardCounts::default(), 0_u64);
        let mut exposure = Exposure::default();
        let mut domains = domains::DomainForecast::default();
        let mut broken_spreads = BTreeMap::<GroupId, u64>::new();
        let placement = self.store.local();
        let (mut forecast, down, outages) = placement.read(|state| {
            let outages = Outages::of(state.brokers(cluster), &unresponsive, &contacts);
            (
                LossForecast::new(state, cluster),
                unresponsive
                    .down(state)
                    .with(controller::health::unready_shards(&readiness)),
                outages,
            )
        });
        let with_reports = shards_with_reports(&readiness);
        let mut read = |state: &placement_model::State| {
            let mut kinds = Kinds::new(&with_reports);
            forecast.successions.clear();
            let has_more = scan.step(state, SCAN_BATCH, |id, shard| {
                forecast.count(state, id, shard, kinds.add(id, shard));
                true
            });
            let mut checker = ProblemChecker::new(state, &down, &readiness);
            for alike in kinds.all() {
                let (id, shard, count) = (alike.id, &alike.shard, alike.count);
                exposure.add(state, &down, &readiness, id, shard, count);
                crowded += count * u64::from(checker.has(id, shard, ShardProblem::Crowded));
                if let Some(group) = state.group(id.group) {
                    domains.add(state, &down, checker.domain(group), alike);
                    down.count(&mut counts, id, shard, &group.policy, count);
                    if checker.spread(group).is_broken(shard) {
                        *broken_spreads.entry(id.group).or_default() += count;
                    }
                }
            }
            has_more
        };
        while placement.read(&mut read) {
            // Lets other tasks run, and ends the scan if the client has disconnected.
            tokio::task::yield_now().await;
        }
        let mut intents = intents::of(self.load, cluster, &unresponsive).await?;
        intents.retain(|intent| {
            matches!(
                intent.state,
                IntentState::Progressing | IntentState::Blocked
            )
        });
        let mut problems = placement.read(|state| {
            problems::find(&counts, &readiness, &outages, &intents, (state, cluster))
        });
        let summary = self.load.summary(cluster, HOTTEST_MAX).await?;
        placement.read(|state| {
            problems.extend(problems::of_capacity(state, cluster));
            problems.extend(problems::of_suspects(state, cluster));
            problems.extend(problems::of_runs(state, cluster, &readiness));
            problems.extend(problems::of_readiness(state, cluster, &readiness, &intents));
            problems.extend(problems::of_pause(state, cluster));
            problems.extend(problems::of_elastic(state, cluster));
            problems.extend(problems::of_spread(state, &broken_spreads));
            problems.extend(problems::address_clashes(state, cluster));
            problems.extend(load::problems(state, cluster, summary.as_ref()));
        });
        problems.sort_by_key(|problem| problem.severity.known());
        let count =
            |state| (!readiness.reporting.is_empty()).then(|| readiness.shards(state).count());
        let mut one_more_lost = WorstLoss::of(&forecast.losses.worst(), &forecast.nodes);
        let shortage = placement.read(|state| scheduler::shortage_after_loss(state, cluster));
        let shortage = shortage.map(|(largest, waiting)| {
            let loss = Loss {
                unwritable: waiting
                    .saturating_sub(counts.unavailable)
                    .min(counts.writable),
                leaderless: waiting,
            };
            (largest, loss)
        });
        let losses = exposure.worst().into_iter().chain(shortage);
        let worst = losses.max_by_key(|(_, loss)| *loss);
        let loss = worst.map(|(_, loss)| loss).unwrap_or_default();
        one_more_lost.node = worst.map(|(node, _)| node).or(one_more_lost.node);
        one_more_lost.leaderless = loss.leaderless.try_into().unwrap_or(u32::MAX);
        one_more_lost.unwritable = Some(loss.unwritable);
        let mut report = Report {
            healthy: Some(problems.is_empty()),
            problems: Some(problems),
            notes: placement.read(|state| reported::notes(state, cluster, &readiness)),
            shards: counts.total(),
            writable: Some(counts.writable),
            unavailable: counts.unavailable,
            under_min_isr: Some(counts.under_min_isr),
            stalled: Some(counts.stalled),
            under_replicated: counts.under_replicated,
            crowded,
            failing: count(ShardState::Failing),
            starting: count(ShardState::Starting),
            nodes_not_serving: outages.not_serving,
            nodes_stopped: Some(outages.stopped),
            nodes_frozen: Some(outages.frozen),
            intents: intents.into_iter().map(Into::into).collect(),
            one_more_lost,
            one_domain_lost: domains.worst(),
        };
        placement.read(|state| remedies::of_report(state, cluster, &mut report));
        Ok(report)
    }
}

/// The shards whose health depends on what brokers report about them, and not only on their replicas.
fn shards_with_reports(readiness: &Readiness) -> BTreeSet<ShardId> {
    let replicas = readiness.unready.iter().map(|report| report.shard);
    replicas
        .chain(controller::health::unready_shards(readiness))
        .collect()
}

/// The last known state is no evidence of health or progress.
fn require_leader() -> Result<()> {
    if last_known::is_accepted() {
        Err(ServiceError::NoLeader)
    } else {
        Ok(())
    }
}
