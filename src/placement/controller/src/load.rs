//! Collects the brokers' load reports, and samples them for the [`Balancer`].

use super::{Core, Host, NotLeader};
use parking_lot::Mutex;
use placement_model::entity::*;
use placement_model::unlogged::load::{Report, Summary};
use placement_model::{Command, NewPlan, Rejection, Session};
use scheduler::load::{Balancer, Figures, Layout, Reports, Snapshot};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The load reports of one cluster, and what has been derived from them.
#[derive(Default)]
pub(super) struct ClusterReports {
    reports: Reports,
    /// The balancer has a lock of its own, because sampling and planning are slow.
    balancer: Arc<Mutex<Balancer>>,
    latest: Option<Arc<Sample>>,
}

/// The result of sampling a cluster.
pub struct Sample {
    /// The layout with the smoothed load.
    pub snapshot: Arc<Snapshot>,
    /// The load as it is shown to people.
    pub summary: Summary,
}

impl<H: Host> Core<H> {
    /// Records a broker's load report. Returns false if the report is partial and the broker has to send a full report
    /// first.
    pub fn record_report(
        &self,
        session @ Session { node: key, epoch }: Session,
        report: Report,
    ) -> Result<Result<bool, Rejection>, NotLeader> {
        self.term().ok_or(NotLeader)?;
        let settings = self.host.read(|state| state.load_settings(key.cluster));
        Ok(self.check_session(session).and_then(|()| {
            let memory = self.memory();
            let mut loads = memory.loads.lock();
            let reports = &mut loads.entry(key.cluster).or_default().reports;
            reports.record(
                key.node,
                epoch,
                report,
                settings.report_interval_ms,
                self.host.now_ms(),
            )
        }))
    }

    /// How often each cluster with load reports is to be sampled. Drops the reports of deleted clusters.
    pub fn sample_intervals(&self) -> BTreeMap<ClusterId, Millis> {
        let intervals: BTreeMap<_, _> = self.host.read(|state| {
            let interval = |id| Some((id, state.cluster_load(id)?.settings.report_interval_ms));
            state
                .clusters()
                .filter_map(|cluster| interval(cluster.id))
                .collect()
        });
        self.memory()
            .loads
            .lock()
            .retain(|cluster, _| intervals.contains_key(cluster));
        intervals
    }

    /// Takes one sample of a cluster, and returns the commands to propose. Takes up to a second for 100,000 shards.
    pub fn sample(&self, cluster: ClusterId) -> Option<Vec<Command>> {
        let (layout, reports, shared) = self.planning_inputs(cluster)?;
        let mut balancer = shared.lock();
        let snapshot = balancer.sample(layout, &reports, self.host.now_ms());
        let sample = Arc::new(Sample {
            summary: snapshot.summary(),
            snapshot: Arc::new(snapshot),
        });
        // The term may have changed meanwhile, and with it the balancer.
        let memory = self.memory();
        let mut loads = memory.loads.lock();
        let known = loads
            .get_mut(&cluster)
            .filter(|known| Arc::ptr_eq(&known.balancer, &shared))?;
        let previous = known.latest.replace(Arc::clone(&sample));
        // The lock is released first, because freeing a large sample takes time.
        drop((loads, previous));
        let chronic_jobs = self.exclusions(cluster).chronic_jobs;
        let mut commands = balancer.decide(&sample.snapshot.without(&chronic_jobs));
        commands.retain_mut(|command| {
            let Command::StoreLoadPlan(new) = command else {
                return true;
            };
            self.restrict(&mut new.plan);
            !new.plan.moves.is_empty()
        });
        commands.extend(self.scale(cluster));
        Some(commands)
    }

    /// The current load reports of a cluster.
    pub(super) fn reports(&self, cluster: ClusterId) -> Reports {
        self.memory()
            .loads
            .lock()
            .get(&cluster)
            .map(|known| known.reports.clone())
            .unwrap_or_default()
    }

    /// The last sample of a cluster; `None` if there is none, or this member is not the leader.
    pub fn last_sample(&self, cluster: ClusterId) -> Option<Arc<Sample>> {
        self.memory().loads.lock().get(&cluster)?.latest.clone()
    }

    /// The current layout of a cluster with the load as of the last sample. May wait for a sample in progress.
    pub fn snapshot(&self, cluster: ClusterId) -> Option<Snapshot> {
        let (layout, reports, balancer) = self.planning_inputs(cluster)?;
        let now = self.host.now_ms();
        Some(balancer.lock().snapshot(layout, &reports, now))
    }

    /// The load of each cluster that has been sampled.
    pub(super) fn sampled_figures(&self) -> BTreeMap<ClusterId, Figures> {
        let memory = self.memory();
        let loads = memory.loads.lock();
        let sampled = loads.iter().filter_map(|(id, cluster)| {
            let snapshot = Arc::clone(&cluster.latest.as_ref()?.snapshot);
            Some((*id, Figures::Sampled(snapshot)))
        });
        sampled.collect()
    }

    /// What this member knows about the load of a cluster.
    pub(super) fn figures(&self, cluster: ClusterId) -> Figures {
        match self.last_sample(cluster) {
            Some(sample) => Figures::Sampled(Arc::clone(&sample.snapshot)),
            None if self
                .host
                .read(|state| state.cluster_load(cluster).is_some()) =>
            {
                Figures::Awaited
            }
            None => Figures::Unmeasured,
        }
    }

    /// Restricts a plan to the moves that keep their targets within the watermarks; see
    /// [`scheduler::restricted_plan`].
    pub fn within_watermarks(&self, plan: NewPlan) -> Result<Option<NewPlan>, Rejection> {
        let figures = self.figures(plan.cluster);
        self.host
            .read(|state| scheduler::restricted_plan(state, &figures, plan))
    }

    /// The current layout and reports of a cluster, and its balancer.
    fn planning_inputs(
        &self,
        cluster: ClusterId,
    ) -> Option<(Layout, Reports, Arc<Mutex<Balancer>>)> {
        self.term()?;
        let now = self.host.log_time_ms();
        let (mut layout, brokers) = self.host.read(|state| {
            let brokers: Vec<BrokerId> = state.brokers(cluster).map(|broker| broker.id).collect();
            Some((Layout::of(state, cluster, now)?, brokers))
        })?;
        // Avoided brokers are left out before planning. Dropping the moves to them afterwards would leave the rest of a
        // plan without its purpose.
        layout.leave_out(&self.exclusions(cluster).brokers);
        layout.restarted = self.with_health(cluster, |health, _| {
            health.shards.select(|shard| !shard.is_trusted())
        });
        let memory = self.memory();
        let mut loads = memory.loads.lock();
        let known = loads.entry(cluster).or_default();
        known
            .reports
            .retain(|broker| brokers.binary_search(&broker).is_ok());
        Some((layout, known.reports.clone(), Arc::clone(&known.balancer)))
    }
}
