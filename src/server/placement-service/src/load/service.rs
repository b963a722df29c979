//! Load reports, load settings and queries about load. The reports are kept by the Raft leader.

use crate::Result;
use crate::controller::calls::{self, LoadCall};
use crate::controller::no_reports;
use crate::leader::Leader;
use crate::names::{ClusterName, SessionName};
use crate::store::Store;
use frontend::audit::{audit_change, wording};
use placement_model::entity::*;
use placement_model::unlogged::intents::Intent;
use placement_model::unlogged::load::{LoadExplanation, Report, Summary};
use placement_model::unlogged::what_if::WhatIf;
use placement_model::{Command, NewPlan, State};
use scheduler::load::Figures;
use std::time::Duration;

/// Hottest shards in a summary, unless the request gives a number.
const HOTTEST_DEFAULT: usize = 20;
/// How long an explanation waits for the Raft leader. It is useful without the load.
const EXPLAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The response to a report.
pub struct Receipt {
    /// The report was partial, and a full one is needed first.
    pub needs_full: bool,
    /// The time between reports.
    pub interval: Millis,
}

/// The load of a cluster with its replicated settings.
pub struct LoadStatus {
    pub cluster: ClusterId,
    pub load: ClusterLoad,
    pub summary: Summary,
}

#[derive(Clone, Copy)]
pub struct Load<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) leader: Leader<'a>,
}

impl Load<'_> {
    /// Records a broker's report.
    pub async fn report(self, session: &SessionName, report: Report) -> Result<Receipt> {
        let session = self.store.session(session).await?;
        let cluster = session.node.cluster;
        if !self.has_load_state(cluster) {
            // The cluster's first report, and the only one that causes a log entry.
            let revision = self
                .store_settings(cluster, LoadSettingsChange::default())
                .await?;
            self.store.read_at(revision, |_| ()).await?;
        }
        let is_recorded = self
            .ask(cluster, calls::report_load(session, report))
            .await?;
        let settings = self
            .store
            .local()
            .read(|state| state.load_settings(cluster));
        Ok(Receipt {
            needs_full: is_recorded != Some(true),
            interval: settings.report_interval_ms,
        })
    }

    pub async fn change_settings(
        self,
        cluster: &ClusterName,
        change: LoadSettingsChange,
    ) -> Result<u64> {
        let what = format!(
            "change the load settings of {cluster}: {}",
            wording::value(&change)
        );
        let changing = async {
            self.store_settings(self.store.cluster(cluster).await?, change)
                .await
        };
        audit_change(&what, changing).await
    }

    async fn store_settings(self, cluster: ClusterId, change: LoadSettingsChange) -> Result<u64> {
        self.store
            .change(Command::SetLoadSettings(cluster, change))
            .await
    }

    /// The load of a cluster, with at most `hottest` shards.
    pub async fn status<T>(
        self,
        cluster: &ClusterName,
        hottest: Option<usize>,
        view: impl FnOnce(&State, LoadStatus) -> T,
    ) -> Result<T> {
        let cluster = self.store.cluster(cluster).await?;
        let summary = self
            .summary(cluster, hottest.unwrap_or(HOTTEST_DEFAULT))
            .await?;
        let summary = summary.unwrap_or_else(|| Summary {
            waiting: Some("no broker has reported its load".to_owned()),
            ..Summary::default()
        });
        Ok(self.store.local().read(|state| {
            let load = state.cluster_load(cluster).copied().unwrap_or_default();
            view(
                state,
                LoadStatus {
                    cluster,
                    load,
                    summary,
                },
            )
        }))
    }

    /// The last sample, with at most `hottest` shards; `None` if there is none.
    pub(crate) async fn summary(
        self,
        cluster: ClusterId,
        hottest: usize,
    ) -> Result<Option<Summary>> {
        let summary = self.ask(cluster, calls::load_summary(cluster, hottest));
        Ok(summary.await?.flatten())
    }

    /// The cluster's intents as the Raft leader sees them, which knows whether a replica fits anywhere, and whether
    /// balancing is paused. `None` if no leader responds.
    pub(crate) async fn intents(self, cluster: ClusterId) -> Result<Option<Vec<Intent>>> {
        let call = calls::intents(cluster, self.store.local().revision());
        let response = self.leader.ask_once(&calls::load(call.request)).await?;
        response
            .and_then(|response| response.ok())
            .map(|response| call.reader.result(response))
            .transpose()
    }

    /// Predicts the load after `events`.
    ///
    /// # Errors
    /// [`placement_model::Rejection::Waiting`] without fresh reports.
    pub async fn simulate(
        self,
        cluster: &ClusterName,
        (spread, events): (Domain, Vec<WhatIf>),
    ) -> Result<LoadEffect> {
        let cluster = self.store.cluster(cluster).await?;
        let effect = self.ask(cluster, calls::simulate_load(cluster, spread, events));
        Ok(effect.await?.ok_or_else(no_reports)?)
    }

    /// The part that load plays in a shard's placement; `None` without reports or without a leader of the center.
    pub(crate) async fn explain(mut self, shard: ShardId) -> Option<LoadExplanation> {
        let cluster = (self.store.local()).read(|state| Some(state.group(shard.group)?.cluster))?;
        self.leader.deadline = self.leader.deadline.no_later_than(EXPLAIN_TIMEOUT);
        let explaining = self.ask(cluster, calls::explain_load(cluster, shard));
        let explanation: Option<LoadExplanation> = explaining.await.ok()??;
        explanation.filter(|explanation| !explanation.nodes.is_empty())
    }

    /// Computes a plan that balances the load, if one is worthwhile, and its effect.
    pub(crate) async fn plan(self, cluster: ClusterId) -> Result<(Option<NewPlan>, LoadEffect)> {
        let planned = self.ask(cluster, calls::plan_load(cluster)).await?;
        Ok(planned.ok_or_else(no_reports)?)
    }

    /// See [`scheduler::restricted_plan`].
    pub(crate) async fn within_watermarks(self, plan: NewPlan) -> Result<Option<NewPlan>> {
        let kept = self.ask(plan.cluster, calls::within_watermarks(plan.clone()));
        let unmeasured =
            |state: &State| scheduler::restricted_plan(state, &Figures::Unmeasured, plan);
        match kept.await? {
            Some(kept) => Ok(kept),
            None => Ok(self.store.local().read(unmeasured)?),
        }
    }

    /// Calls the Raft leader; `None` if the cluster has no load state.
    async fn ask<T>(self, cluster: ClusterId, call: LoadCall<T>) -> Result<Option<T>> {
        if !self.has_load_state(cluster) {
            return Ok(None);
        }
        let response = self.leader.ask(calls::load(call.request)).await??;
        call.reader.result(response).map(Some)
    }

    pub(crate) fn has_load_state(self, cluster: ClusterId) -> bool {
        (self.store.local()).read(|state| state.cluster_load(cluster).is_some())
    }
}
