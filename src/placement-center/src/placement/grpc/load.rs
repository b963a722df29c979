//! The RPCs for load reports, load settings and queries about load.

use super::plans::simulation_from;
use super::translate::{self, cluster_from, shard_id};
use crate::error::ServiceError;
use crate::placement::service::load::LoadStatus;
use crate::placement::service::{Result, Services};
use protocol::placement::v1 as wire;
use scheduler::State;
use scheduler::entity::*;
use scheduler::load::{HOTTEST_MAX, REPORT_SHARDS_MAX, Report};

pub(super) async fn report_load(
    services: Services<'_>,
    request: wire::ReportLoadRequest,
) -> Result<wire::ReportLoadResponse> {
    let report = report_from(&request)?;
    let session = translate::session_from(request.session)?;
    let (needs_full, interval) = services.load().report(&session, report).await?;
    Ok(wire::ReportLoadResponse {
        interval_ms: translate::narrow(interval),
        needs_full,
    })
}

pub(super) async fn get_load(
    services: Services<'_>,
    request: wire::GetLoadRequest,
) -> Result<wire::GetLoadResponse> {
    let hottest = match request.limit as usize {
        0 => None,
        limit @ ..=HOTTEST_MAX => Some(limit),
        _ => return Err(ServiceError::Invalid("limit must be at most 1000")),
    };
    let cluster = cluster_from(request.cluster)?;
    services.load().status(&cluster, hottest, summary).await
}

pub(super) async fn set_load_settings(
    services: Services<'_>,
    request: wire::SetLoadSettingsRequest,
) -> Result<wire::SetLoadSettingsResponse> {
    let settings = (request.settings).ok_or(ServiceError::Invalid("settings are required"))?;
    let (cluster, change) = (cluster_from(request.cluster)?, settings_from(settings));
    let revision = services.load().change_settings(&cluster, change).await?;
    Ok(wire::SetLoadSettingsResponse { revision })
}

pub(super) async fn get_plan_load(
    services: Services<'_>,
    request: wire::GetPlanRequest,
) -> Result<wire::LoadEffect> {
    let (cluster, id) = (cluster_from(request.cluster)?, PlanId(request.id));
    let view = |state: &State, _: &Plan| state.plan_load(id).map(effect);
    let (effect, _) = services.plans().get(&cluster, id, view).await?;
    effect.ok_or_else(|| ServiceError::NotFound(format!("plan {} does not balance load", id.0)))
}

pub(super) async fn simulate_load(
    services: Services<'_>,
    request: wire::SimulateRequest,
) -> Result<wire::LoadEffect> {
    let events = simulation_from(request.spread, request.events)?;
    let cluster = cluster_from(request.cluster)?;
    Ok(effect(&services.load().simulate(&cluster, events).await?))
}

fn report_from(request: &wire::ReportLoadRequest) -> Result<Report> {
    let capacity = request
        .capacity
        .ok_or(ServiceError::Invalid("capacity is required"))?;
    let count = request.groups.iter().map(|group| group.numbers.len()).sum();
    if count > REPORT_SHARDS_MAX {
        return Err(ServiceError::Invalid(
            "a report has at most 65536 shards; send the others in partial reports",
        ));
    }
    let mut shards = Vec::with_capacity(count);
    for group in &request.groups {
        let columns = [
            &group.disk_bytes,
            &group.bytes_in_per_second,
            &group.bytes_out_per_second,
            &group.requests_per_second,
        ];
        if columns
            .iter()
            .any(|column| !column.is_empty() && column.len() != group.numbers.len())
        {
            return Err(ServiceError::Invalid(
                "each list of a group's load must be empty or as long as its numbers",
            ));
        }
        shards.extend(group.numbers.iter().enumerate().map(|(at, number)| {
            let id = ShardId {
                group: GroupId(group.group),
                number: *number,
            };
            let amount = |resource: Resource| columns[resource as usize].get(at).copied();
            (
                id,
                Resources::from_fn(|resource| amount(resource).unwrap_or(0)),
            )
        }));
    }
    Ok(Report {
        capacity: Resources {
            disk: capacity.disk_bytes,
            bytes_in: capacity.bytes_in_per_second,
            bytes_out: capacity.bytes_out_per_second,
            requests: capacity.requests_per_second,
        },
        used: Resources {
            disk: request.disk_used_bytes,
            ..Resources::ZERO
        },
        shards,
        is_partial: request.partial,
    })
}

fn resources(amount: Resources) -> Option<wire::Resources> {
    Some(wire::Resources {
        disk_bytes: amount.disk,
        bytes_in_per_second: amount.bytes_in,
        bytes_out_per_second: amount.bytes_out,
        requests_per_second: amount.requests,
    })
}

fn settings_from(settings: wire::LoadSettings) -> LoadSettingsChange {
    LoadSettingsChange {
        enabled: settings.enabled,
        low_watermark_percent: settings.low_watermark_percent,
        high_watermark_percent: settings.high_watermark_percent,
        tolerance_percent: settings.tolerance_percent,
        idle_percent: settings.idle_percent,
        cooldown_ms: settings.cooldown_ms,
        report_interval_ms: settings.report_interval_ms,
        node_in_bytes: settings.node_in_bytes,
        cluster_bytes: settings.cluster_bytes,
    }
}

fn settings(settings: LoadSettings) -> wire::LoadSettings {
    wire::LoadSettings {
        enabled: Some(settings.enabled),
        low_watermark_percent: Some(settings.low_watermark_percent),
        high_watermark_percent: Some(settings.high_watermark_percent),
        tolerance_percent: Some(settings.tolerance_percent),
        idle_percent: Some(settings.idle_percent),
        cooldown_ms: Some(settings.cooldown_ms),
        report_interval_ms: Some(settings.report_interval_ms),
        node_in_bytes: Some(settings.node_in_bytes),
        cluster_bytes: Some(settings.cluster_bytes),
    }
}

fn summary(_: &State, LoadStatus { load, summary, .. }: LoadStatus) -> wire::GetLoadResponse {
    let nodes = summary.nodes.iter().map(|usage| wire::NodeUsage {
        node: usage.node.0,
        reports: usage.reports.name().to_owned(),
        watermark: usage.watermark.name().to_owned(),
        capacity: resources(usage.capacity),
        used: resources(usage.used),
    });
    let hottest = summary.hottest.iter().map(|hot| wire::HotShard {
        shard: Some(shard_id(hot.shard)),
        leader: hot.leader.0,
        load: resources(hot.load),
        resource: hot.resource.name().to_owned(),
        permille: hot.permille,
        too_hot: hot.too_hot,
    });
    wire::GetLoadResponse {
        by_load: load.by_load,
        peak_permille: summary.peak_permille,
        lower_bound_permille: summary.lower_bound_permille,
        nodes: nodes.collect(),
        hottest: hottest.collect(),
        settings: Some(settings(load.settings)),
        waiting: summary.waiting.unwrap_or_default(),
    }
}

fn effect(effect: &LoadEffect) -> wire::LoadEffect {
    let nodes = effect.nodes.iter().map(|broker| wire::NodeEffect {
        node: broker.node.map_or(0, |node| node.0),
        capacity: resources(broker.capacity),
        before: resources(broker.before),
        after: resources(broker.after),
    });
    wire::LoadEffect {
        before_permille: effect.before_permille,
        after_permille: effect.after_permille,
        lower_bound_permille: effect.lower_bound_permille,
        bytes_moved: effect.bytes_moved,
        nodes: nodes.collect(),
        too_hot: effect.too_hot.iter().copied().map(shard_id).collect(),
    }
}
