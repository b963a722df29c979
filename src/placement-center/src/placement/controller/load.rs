//! Load balancing on the Raft leader: collects the brokers' reports in memory, samples them once per report interval,
//! and proposes what [`Balancer`] decides. Nothing here outlives the leader's term.

use super::Brokers;
use consensus::ReadError;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use scheduler::entity::*;
use scheduler::load::{
    Balancer, Disks, Layout, LoadExplanation, Report, Reports, Snapshot, Summary,
};
use scheduler::{Command, Missing, NewPlan, Rejection, Session, WhatIf};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Longest sleep of the task, in milliseconds. It bounds the delay for a new cluster or a new leader.
const SLEEP_MAX_MS: u64 = 500;
/// A cluster's next sample waits at least this many times as long as the last one took.
const PAUSE_FACTOR: u64 = 4;

/// The load of all clusters, as collected in one term.
#[derive(Default)]
pub(super) struct Loads {
    term: Option<u64>,
    clusters: BTreeMap<ClusterId, ClusterReports>,
}

#[derive(Default)]
struct ClusterReports {
    reports: Reports,
    /// Locked only on blocking threads, because sampling and planning are slow.
    balancer: Arc<Mutex<Balancer>>,
    latest: Option<Arc<Sample>>,
    /// When the next sample is due, on the session clock.
    due_ms: u64,
}

/// The result of sampling a cluster.
pub(crate) struct Sample {
    snapshot: Snapshot,
    pub(crate) summary: Summary,
    disks: Arc<Disks>,
}

/// A request about load, which only the Raft leader can handle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LoadRequest {
    /// Records a broker's report.
    Report(Session, Report),
    /// Summarizes a cluster, with at most this many shards.
    Summary(ClusterId, usize),
    /// Explains a shard.
    Explain(ClusterId, ShardId),
    /// Computes a plan for approval.
    Plan(ClusterId),
    /// Simulates events, whose labels name this kind of failure domain.
    Simulate(ClusterId, Domain, Vec<WhatIf>),
    /// Drops the moves that would take their target above the low watermark.
    WithinWatermarks(NewPlan),
}

/// The response to the [`LoadRequest`] of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LoadResponse {
    /// Whether the report was recorded; a partial one may need a full one first.
    Report(bool),
    /// `None` before the first sample.
    Summary(Option<Summary>),
    Explain(Option<LoadExplanation>),
    Plan(Option<NewPlan>, LoadEffect),
    Simulate(LoadEffect),
    WithinWatermarks(Option<NewPlan>),
}

/// Runs the load balancer until `stop` is cancelled.
pub async fn run_load_balancer(
    brokers: Arc<Brokers>,
    stop: CancellationToken,
) -> Result<(), Infallible> {
    let running = async {
        loop {
            let pause = brokers.sample_due_clusters().await;
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
    };
    stop.run_until_cancelled(running).await;
    Ok(())
}

impl Brokers {
    /// The reports of this term; an error if this member is not the leader.
    fn loads(
        &self,
    ) -> Result<MappedMutexGuard<'_, BTreeMap<ClusterId, ClusterReports>>, ReadError> {
        let term = self.sessions.lock().term();
        let mut loads = self.loads.lock();
        if std::mem::replace(&mut loads.term, term) != term {
            loads.clusters.clear();
        }
        term.ok_or(ReadError::LeaderChanged)?;
        Ok(MutexGuard::map(loads, |loads| &mut loads.clusters))
    }

    /// The last sample of a cluster; `None` if there is none, or this member is not the leader.
    pub(crate) fn load_sample(&self, cluster: ClusterId) -> Option<Arc<Sample>> {
        self.loads().ok()?.get(&cluster)?.latest.clone()
    }

    /// The disk space and replica sizes of each cluster that has been sampled.
    pub(super) fn disks(&self) -> BTreeMap<ClusterId, Arc<Disks>> {
        let Ok(loads) = self.loads() else {
            return BTreeMap::new();
        };
        let sampled = loads
            .iter()
            .filter_map(|(id, cluster)| Some((*id, Arc::clone(&cluster.latest.as_ref()?.disks))));
        sampled.collect()
    }

    /// See [`Disks::within_watermarks`]. Without a sample, every move is kept.
    pub(super) fn within_watermarks(&self, plan: NewPlan) -> Option<NewPlan> {
        match self.load_sample(plan.cluster) {
            Some(sample) => self
                .published
                .read(|state| sample.disks.within_watermarks(state, plan)),
            None => Some(plan),
        }
    }

    /// Samples the clusters that are due, and returns the time until the next one is, in milliseconds.
    async fn sample_due_clusters(self: &Arc<Self>) -> u64 {
        let term = self.sessions.lock().term();
        let intervals: BTreeMap<ClusterId, Millis> = self.published.read(|state| {
            let loads = state
                .clusters()
                .filter_map(|it| Some((it.id, state.cluster_load(it.id)?)));
            loads
                .map(|(id, load)| (id, load.settings.report_interval_ms))
                .collect()
        });
        let mut next = self.now_ms() + SLEEP_MAX_MS;
        let _ = self
            .loads()
            .map(|mut loads| loads.retain(|id, _| intervals.contains_key(id)));
        for (cluster, interval) in intervals {
            let due = self
                .loads()
                .map(|mut loads| loads.entry(cluster).or_default().due_ms);
            let (Some(term), Ok(due), started) = (term, due, self.now_ms()) else {
                break;
            };
            // A shorter interval takes effect at once.
            if (started + 1..=started + interval * PAUSE_FACTOR).contains(&due) {
                next = next.min(due);
                continue;
            }
            let brokers = Arc::clone(self);
            // A panic has already been logged; the next sample retries.
            let sampled = tokio::task::spawn_blocking(move || brokers.sample(cluster)).await;
            let pause = (self.now_ms() - started).min(interval) * PAUSE_FACTOR;
            let due = started + interval.max(pause);
            let _ = self
                .loads()
                .map(|mut loads| loads.entry(cluster).or_default().due_ms = due);
            next = next.min(due);
            if let Ok(Some(commands)) = sampled {
                self.propose_batch(term, &commands).await;
            }
        }
        next.saturating_sub(self.now_ms())
    }

    /// Takes one sample of a cluster, and returns the commands to propose.
    fn sample(&self, cluster: ClusterId) -> Option<Vec<Command>> {
        let (layout, reports, shared) = self.planning_inputs(cluster)?;
        let mut balancer = shared.lock();
        let snapshot = balancer.sample(layout, &reports, self.now_ms());
        let sample = Arc::new(Sample {
            summary: snapshot.summary(),
            disks: Arc::new(snapshot.disks()),
            snapshot,
        });
        // The term may have changed meanwhile, and with it the balancer.
        let mut loads = self.loads().ok()?;
        let known = loads
            .get_mut(&cluster)
            .filter(|it| Arc::ptr_eq(&it.balancer, &shared))?;
        let previous = known.latest.replace(Arc::clone(&sample));
        drop((loads, previous));
        Some(balancer.decide(&sample.snapshot))
    }

    /// The current layout and reports of a cluster, and its balancer.
    fn planning_inputs(
        &self,
        cluster: ClusterId,
    ) -> Option<(Layout, Reports, Arc<Mutex<Balancer>>)> {
        let now = self.handle.time_ms();
        let (layout, nodes) = self.published.read(|state| {
            let nodes: Vec<NodeId> = state.nodes(cluster).map(|node| node.id).collect();
            Some((Layout::of(state, cluster, now)?, nodes))
        })?;
        let mut loads = self.loads().ok()?;
        let known = loads.entry(cluster).or_default();
        known
            .reports
            .retain(|node| nodes.binary_search(&node).is_ok());
        Some((layout, known.reports.clone(), Arc::clone(&known.balancer)))
    }

    /// Handles a request about load.
    ///
    /// # Errors
    /// This member is not the leader.
    pub(super) async fn handle_load_request(
        &self,
        request: &LoadRequest,
    ) -> Result<Result<LoadResponse, Rejection>, ReadError> {
        drop(self.loads()?);
        match request.clone() {
            LoadRequest::Report(session, report) => self.record_report(session, report),
            LoadRequest::Summary(cluster, limit) => {
                let mut summary = self.load_sample(cluster).map(|it| it.summary.clone());
                summary.iter_mut().for_each(|it| it.hottest.truncate(limit));
                Ok(Ok(LoadResponse::Summary(summary)))
            }
            LoadRequest::WithinWatermarks(plan) => Ok(Ok(LoadResponse::WithinWatermarks(
                self.within_watermarks(plan),
            ))),
            LoadRequest::Explain(cluster, shard) => {
                let sample = self.load_sample(cluster);
                let explain = move || sample.and_then(|it| it.snapshot.explain(shard));
                self.compute(move || Ok(LoadResponse::Explain(explain())))
                    .await
            }
            LoadRequest::Plan(cluster) => {
                self.compute_on_snapshot(cluster, |snapshot| {
                    let (plan, effect) = snapshot.manual_plan()?;
                    Ok(LoadResponse::Plan(plan, effect))
                })
                .await
            }
            LoadRequest::Simulate(cluster, spread, events) => {
                self.compute_on_snapshot(cluster, move |snapshot| {
                    snapshot
                        .simulate(spread, &events)
                        .map(LoadResponse::Simulate)
                })
                .await
            }
        }
    }

    fn record_report(
        &self,
        Session { node: key, epoch }: Session,
        report: Report,
    ) -> Result<Result<LoadResponse, Rejection>, ReadError> {
        let (known, settings) = self.published.read(|state| {
            (
                state.node(key).map(|it| it.epoch),
                state.load_settings(key.cluster),
            )
        });
        let (node, interval) = (key.node, settings.report_interval_ms);
        let recorded = match known {
            None => Err(Rejection::Unknown(Missing::Node(node))),
            Some(current) if current != epoch => Err(Rejection::StaleNodeEpoch { node, current }),
            Some(_) => {
                let mut loads = self.loads()?;
                let reports = &mut loads.entry(key.cluster).or_default().reports;
                reports.record(node, epoch, report, interval, self.now_ms())
            }
        };
        let counter = match recorded {
            Ok(_) => &self.counters.load_reports,
            Err(_) => &self.counters.load_reports_rejected,
        };
        counter.fetch_add(1, Relaxed);
        Ok(recorded.map(LoadResponse::Report))
    }

    /// Runs `work` on the current layout with the smoothed load.
    async fn compute_on_snapshot(
        &self,
        cluster: ClusterId,
        work: impl FnOnce(Snapshot) -> Result<LoadResponse, Rejection> + Send + 'static,
    ) -> Result<Result<LoadResponse, Rejection>, ReadError> {
        let (inputs, now) = (self.planning_inputs(cluster), self.now_ms());
        self.compute(move || {
            let (layout, reports, balancer) = inputs.ok_or_else(no_reports)?;
            let snapshot = balancer.lock().snapshot(layout, &reports, now);
            work(snapshot)
        })
        .await
    }

    /// Runs `work` on a blocking thread, for one request at a time.
    async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ReadError> {
        let permit = Arc::clone(&self.load_planning).acquire_owned().await;
        let working = tokio::task::spawn_blocking(move || {
            // Held until the work ends, even if the request was abandoned.
            let _permit = permit;
            work()
        });
        // A panic has already been logged. The caller retries as after a change of leader.
        working.await.map_err(|_| ReadError::LeaderChanged)
    }
}

/// The rejection of a request that needs load reports, in a cluster without any.
pub(crate) fn no_reports() -> Rejection {
    Rejection::Waiting("no broker has reported its load".to_owned())
}
