//! The Raft leader's side of the calls about load. Those that take long run on a blocking thread, one at a time.

use super::{Controller, Member};
use controller::{Core, NotLeader};
use placement_model::entity::{ClusterId, Domain, LoadEffect, Resources, ShardId};
use placement_model::unlogged::load::{LoadExplanation, Report, Summary};
use placement_model::unlogged::what_if::WhatIf;
use placement_model::{NewPlan, Rejection, Session};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

pub(super) enum LoadFailure {
    /// The caller tries again at the next leader.
    NotLeader,
    Rejected(Rejection),
}

impl From<NotLeader> for LoadFailure {
    fn from(_: NotLeader) -> Self {
        LoadFailure::NotLeader
    }
}

impl From<Rejection> for LoadFailure {
    fn from(rejection: Rejection) -> Self {
        LoadFailure::Rejected(rejection)
    }
}

/// The rejection of a request that needs load reports, in a cluster without any.
pub fn no_reports() -> Rejection {
    Rejection::Waiting("no broker has reported its load".to_owned())
}

impl Controller {
    pub(super) fn record_load(
        &self,
        session: Session,
        report: Report,
    ) -> Result<bool, LoadFailure> {
        let recorded = self.core.record_report(session, report)?;
        let counter = match recorded {
            Ok(_) => &self.counters.load_reports,
            Err(_) => &self.counters.load_reports_rejected,
        };
        counter.fetch_add(1, Relaxed);
        Ok(recorded?)
    }

    pub(super) fn load_summary(&self, cluster: ClusterId, hottest: usize) -> Option<Summary> {
        let mut summary = self.core.last_sample(cluster)?.summary.clone();
        summary.hottest.truncate(hottest);
        Some(summary)
    }

    pub(super) fn leader_loads(
        &self,
        cluster: ClusterId,
        shards: &[ShardId],
    ) -> BTreeMap<ShardId, Resources> {
        let sample = self.core.last_sample(cluster);
        let load = |id: &ShardId| Some((*id, sample.as_ref()?.snapshot.leader_load(*id)?));
        shards.iter().filter_map(load).collect()
    }

    pub(super) async fn explain_load(
        &self,
        cluster: ClusterId,
        shard: ShardId,
    ) -> Result<Option<LoadExplanation>, LoadFailure> {
        self.compute(move |core| {
            let sample = core.last_sample(cluster);
            Ok(sample.and_then(|sample| sample.snapshot.explain(shard)))
        })
        .await
    }

    pub(super) async fn plan_load(
        &self,
        cluster: ClusterId,
    ) -> Result<(Option<NewPlan>, LoadEffect), LoadFailure> {
        self.compute(move |core| core.snapshot(cluster).ok_or_else(no_reports)?.manual_plan())
            .await
    }

    pub(super) async fn simulate_load(
        &self,
        cluster: ClusterId,
        spread: Domain,
        events: Vec<WhatIf>,
    ) -> Result<LoadEffect, LoadFailure> {
        self.compute(move |core| {
            let snapshot = core.snapshot(cluster).ok_or_else(no_reports)?;
            snapshot.simulate(spread, &events)
        })
        .await
    }

    async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Core<Member>) -> Result<T, Rejection> + Send + 'static,
    ) -> Result<T, LoadFailure> {
        let permit = Arc::clone(&self.load_planning).acquire_owned().await;
        // The permit is held until the work ends, even if the request was abandoned.
        let working = self.blocking(move |core| (work(core), permit).0);
        // After a panic, the caller retries as after a change of leader.
        Ok(working.await.ok_or(NotLeader)??)
    }
}
