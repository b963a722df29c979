//! Load reports, load settings and queries about load, for gRPC and REST. The reports are kept by the Raft leader.

use super::PlacementService;
use super::load_messages::{effect, report_from, settings_from, summary};
use super::planning::check_plan;
use super::plans::simulation_from;
use crate::error::ServiceError;
use crate::placement::controller::load::{LoadRequest, LoadResponse, no_reports};
use crate::placement::controller::{BrokerRequest, BrokerResponse};
use crate::raft::Deadline;
use protocol::placement::v1 as wire;
use scheduler::entity::*;
use scheduler::load::{HOTTEST_MAX, LoadExplanation, Summary};
use scheduler::{Command, NewPlan, State, WhatIf};
use state::placement::Placed;
use std::time::Duration;

/// Hottest shards in a summary, unless the request gives a number.
pub(crate) const HOTTEST_DEFAULT: usize = 20;
/// How long an explanation waits for the Raft leader. It is useful without the load.
const EXPLAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The load of a cluster with its replicated settings.
pub(crate) struct LoadStatus {
    pub(crate) load: ClusterLoad,
    pub(crate) summary: Summary,
}

impl PlacementService {
    /// Sends a request to the Raft leader; `None` if the cluster has no load state. Only that state proves that the
    /// leader understands the request.
    async fn load_request(
        &self,
        cluster: ClusterId,
        request: LoadRequest,
        deadline: Deadline,
    ) -> Result<Option<LoadResponse>, ServiceError> {
        if self
            .placement()
            .read(|state| state.cluster_load(cluster).is_none())
        {
            return Ok(None);
        }
        match self
            .broker_request(&BrokerRequest::Load(request), deadline)
            .await?
        {
            BrokerResponse::Load(response) => Ok(Some(response?)),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }

    pub(crate) async fn change_load_settings(
        &self,
        cluster: ClusterId,
        change: LoadSettingsChange,
        deadline: Deadline,
    ) -> Result<Placed, ServiceError> {
        self.require_scheduling(deadline).await?;
        self.propose_placement(&Command::SetLoadSettings(cluster, change), deadline)
            .await
    }

    /// The load of a cluster, with at most `hottest` shards.
    pub(crate) async fn load_status(
        &self,
        cluster: ClusterId,
        hottest: usize,
        deadline: Deadline,
    ) -> Result<LoadStatus, ServiceError> {
        let read = |state: &State| state.cluster_load(cluster).copied();
        let load = self.read_placement(deadline, read).await?;
        let request = LoadRequest::Summary(cluster, hottest);
        let summary = match self.load_request(cluster, request, deadline).await? {
            Some(LoadResponse::Summary(Some(summary))) => summary,
            _ => Summary {
                waiting: Some("no broker has reported its load".to_owned()),
                ..Summary::default()
            },
        };
        let load = load.unwrap_or_default();
        Ok(LoadStatus { load, summary })
    }

    /// The part that load plays in a shard's placement; `None` without reports or without a leader of the center.
    pub(crate) async fn explain_load(
        &self,
        shard: ShardId,
        deadline: Deadline,
    ) -> Option<LoadExplanation> {
        let cluster = self
            .placement()
            .read(|state| Some(state.group(shard.group)?.cluster))?;
        let deadline = deadline.no_later_than(EXPLAIN_TIMEOUT);
        match self
            .load_request(cluster, LoadRequest::Explain(cluster, shard), deadline)
            .await
        {
            Ok(Some(LoadResponse::Explain(explanation))) => {
                explanation.filter(|it| !it.nodes.is_empty())
            }
            _ => None,
        }
    }

    /// Computes a plan that balances the load, if one is worthwhile, and its effect.
    pub(super) async fn plan_by_load(
        &self,
        cluster: ClusterId,
        deadline: Deadline,
    ) -> Result<(Option<NewPlan>, LoadEffect), ServiceError> {
        match self
            .load_request(cluster, LoadRequest::Plan(cluster), deadline)
            .await?
        {
            Some(LoadResponse::Plan(plan, effect)) => Ok((plan, effect)),
            _ => Err(no_reports().into()),
        }
    }

    /// Drops the moves that would take their target above the low watermark; `None` if none remains.
    pub(super) async fn within_watermarks(
        &self,
        plan: NewPlan,
        deadline: Deadline,
    ) -> Result<Option<NewPlan>, ServiceError> {
        let request = LoadRequest::WithinWatermarks(plan.clone());
        match self.load_request(plan.cluster, request, deadline).await? {
            Some(LoadResponse::WithinWatermarks(kept)) => Ok(kept),
            _ => Ok(Some(plan)),
        }
    }

    /// Predicts the load after `events`.
    ///
    /// # Errors
    /// [`scheduler::Rejection::Waiting`] without fresh reports.
    pub(crate) async fn simulate_by_load(
        &self,
        cluster: ClusterId,
        spread: Domain,
        events: Vec<WhatIf>,
        deadline: Deadline,
    ) -> Result<LoadEffect, ServiceError> {
        let request = LoadRequest::Simulate(cluster, spread, events);
        match self.load_request(cluster, request, deadline).await? {
            Some(LoadResponse::Simulate(effect)) => Ok(effect),
            _ => Err(no_reports().into()),
        }
    }

    pub(crate) async fn report_load(
        &self,
        request: wire::ReportLoadRequest,
        deadline: Deadline,
    ) -> Result<wire::ReportLoadResponse, ServiceError> {
        let report = report_from(&request)?;
        let session = self.session(request.session, deadline).await?;
        let cluster = session.node.cluster;
        if self
            .placement()
            .read(|state| state.cluster_load(cluster).is_none())
        {
            // The cluster's first report, and the only one that causes a log entry.
            let stored =
                self.change_load_settings(cluster, LoadSettingsChange::default(), deadline);
            self.wait_for_placement(stored.await?.revision, deadline)
                .await?;
        }
        let recorded = self.load_request(cluster, LoadRequest::Report(session, report), deadline);
        let needs_full = recorded.await? != Some(LoadResponse::Report(true));
        let settings = self.placement().read(|state| state.load_settings(cluster));
        Ok(wire::ReportLoadResponse {
            interval_ms: u32::try_from(settings.report_interval_ms).unwrap_or(u32::MAX),
            needs_full,
        })
    }

    pub(crate) async fn get_load(
        &self,
        request: wire::GetLoadRequest,
        deadline: Deadline,
    ) -> Result<wire::GetLoadResponse, ServiceError> {
        let hottest = match request.limit as usize {
            0 => HOTTEST_DEFAULT,
            limit @ ..=HOTTEST_MAX => limit,
            _ => return Err(ServiceError::Invalid("limit must be at most 1000")),
        };
        let cluster = self.cluster(request.cluster, deadline).await?;
        Ok(summary(self.load_status(cluster, hottest, deadline).await?))
    }

    pub(crate) async fn set_load_settings(
        &self,
        request: wire::SetLoadSettingsRequest,
        deadline: Deadline,
    ) -> Result<wire::SetLoadSettingsResponse, ServiceError> {
        let settings = request
            .settings
            .ok_or(ServiceError::Invalid("settings are required"))?;
        let cluster = self.cluster(request.cluster, deadline).await?;
        let placed = self.change_load_settings(cluster, settings_from(settings), deadline);
        let revision = placed.await?.revision;
        Ok(wire::SetLoadSettingsResponse { revision })
    }

    pub(crate) async fn get_plan_load(
        &self,
        request: wire::GetPlanRequest,
        deadline: Deadline,
    ) -> Result<wire::LoadEffect, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        let id = PlanId(request.id);
        self.read_placement(deadline, |state| {
            check_plan(state, cluster, id)?;
            let by_count =
                || ServiceError::NotFound(format!("plan {} does not balance load", id.0));
            state.plan_load(id).map(effect).ok_or_else(by_count)
        })
        .await?
    }

    pub(crate) async fn simulate_load(
        &self,
        request: wire::SimulateRequest,
        deadline: Deadline,
    ) -> Result<wire::LoadEffect, ServiceError> {
        let (spread, events) = simulation_from(request.spread, request.events)?;
        let cluster = self.cluster(request.cluster, deadline).await?;
        self.raft.read_barrier(deadline).await?;
        let simulated = self.simulate_by_load(cluster, spread, events, deadline);
        Ok(effect(&simulated.await?))
    }
}
