//! Collects the brokers' load reports, and samples them for the [`Balancer`].

use super::{Core, Host, NotLeader};
use crate::entity::*;
use crate::load::{Balancer, Figures, Layout, Report, Reports, Snapshot, Summary};
use crate::{Command, NewPlan, Rejection, Session};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct ClusterReports {
    reports: Reports,
    /// Has a lock of its own, because sampling and planning are slow.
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
    /// Records a broker's report. Returns whether it was recorded; a partial one may need a full one first.
    pub fn record_report(
        &self,
        session @ Session { node: key, epoch }: Session,
        report: Report,
    ) -> Result<Result<bool, Rejection>, NotLeader> {
        self.term().ok_or(NotLeader)?;
        let settings = self.host.read(|state| state.load_settings(key.cluster));
        Ok(self.check_session(session).and_then(|()| {
            let mut loads = self.loads.lock();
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

    /// How often each cluster with load reports is to be sampled. Forgets the reports of deleted clusters.
    pub fn sample_intervals(&self) -> BTreeMap<ClusterId, Millis> {
        let intervals: BTreeMap<_, _> = self.host.read(|state| {
            let interval = |id| Some((id, state.cluster_load(id)?.settings.report_interval_ms));
            (state.clusters().filter_map(|cluster| interval(cluster.id))).collect()
        });
        (self.loads.lock()).retain(|cluster, _| intervals.contains_key(cluster));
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
        let mut loads = self.loads.lock();
        let known = loads.get_mut(&cluster);
        let known = known.filter(|known| Arc::ptr_eq(&known.balancer, &shared))?;
        let previous = known.latest.replace(Arc::clone(&sample));
        drop((loads, previous));
        let (_, chronic) = self.unplannable(cluster);
        let mut commands = balancer.decide(&sample.snapshot.without(&chronic));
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

    pub(super) fn reports(&self, cluster: ClusterId) -> Reports {
        self.loads
            .lock()
            .get(&cluster)
            .map(|known| known.reports.clone())
            .unwrap_or_default()
    }

    /// The last sample of a cluster; `None` if there is none, or this member is not the leader.
    pub fn last_sample(&self, cluster: ClusterId) -> Option<Arc<Sample>> {
        self.loads.lock().get(&cluster)?.latest.clone()
    }

    /// The current layout of a cluster with the load as of the last sample. May wait for a sample in progress.
    pub fn snapshot(&self, cluster: ClusterId) -> Option<Snapshot> {
        let (layout, reports, balancer) = self.planning_inputs(cluster)?;
        let now = self.host.now_ms();
        Some(balancer.lock().snapshot(layout, &reports, now))
    }

    /// The load of each cluster that has been sampled.
    pub(super) fn sampled_figures(&self) -> BTreeMap<ClusterId, Figures> {
        let loads = self.loads.lock();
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
            None if self.host.read(|it| it.cluster_load(cluster).is_some()) => Figures::Awaited,
            None => Figures::Unmeasured,
        }
    }

    /// See [`State::restricted`](crate::State::restricted).
    pub fn within_watermarks(&self, plan: NewPlan) -> Result<Option<NewPlan>, Rejection> {
        let figures = self.figures(plan.cluster);
        self.host.read(|state| state.restricted(&figures, plan))
    }

    /// The current layout and reports of a cluster, and its balancer.
    fn planning_inputs(
        &self,
        cluster: ClusterId,
    ) -> Option<(Layout, Reports, Arc<Mutex<Balancer>>)> {
        self.term()?;
        let now = self.host.log_time_ms();
        let (mut layout, brokers) = self.host.read(|state| {
            let brokers: Vec<NodeId> = state.nodes(cluster).map(|broker| broker.id).collect();
            Some((Layout::of(state, cluster, now)?, brokers))
        })?;
        // Dropping the moves to them afterwards would leave the rest of a plan without its purpose.
        layout.leave_out(&self.unplannable(cluster).0);
        layout.restarted = self.with_health(cluster, |health, _| {
            health.shards.select(|shard| !shard.is_trusted())
        });
        let mut loads = self.loads.lock();
        let known = loads.entry(cluster).or_default();
        (known.reports).retain(|broker| brokers.binary_search(&broker).is_ok());
        Some((layout, known.reports.clone(), Arc::clone(&known.balancer)))
    }
}
