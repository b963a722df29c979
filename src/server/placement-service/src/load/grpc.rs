//! The RPCs for load reports, load settings and queries about load.

use super::service::LoadStatus;
use crate::grpc::translate::{self, cluster_from, shard_id};
use crate::{Result, Services};
use frontend::error::ServiceError;
use placement_model::State;
use placement_model::entity::*;
use placement_model::unlogged::load::Report;
use protocol::placement::v1;
use scheduler::load::{HOTTEST_MAX, REPORT_SHARDS_MAX};

pub(crate) async fn report_load(
    services: Services<'_>,
    mut request: v1::ReportLoadRequest,
) -> Result<v1::ReportLoadResponse> {
    let report = report_from(&mut request)?;
    let session = translate::session_from(request.session)?;
    let receipt = services.load().report(&session, report).await?;
    Ok(v1::ReportLoadResponse {
        interval_ms: translate::narrow(receipt.interval),
        needs_full: receipt.needs_full,
        recorded: Resource::ALL
            .iter()
            .map(|resource| resource.name().to_owned())
            .collect(),
    })
}

pub(crate) async fn get_load(
    services: Services<'_>,
    request: v1::GetLoadRequest,
) -> Result<v1::GetLoadResponse> {
    let hottest = match request.limit as usize {
        0 => None,
        limit @ ..=HOTTEST_MAX => Some(limit),
        _ => return Err(ServiceError::Invalid("limit must be at most 1000")),
    };
    let cluster = cluster_from(request.cluster)?;
    services.load().status(&cluster, hottest, summary).await
}

pub(crate) async fn set_load_settings(
    services: Services<'_>,
    request: v1::SetLoadSettingsRequest,
) -> Result<v1::SetLoadSettingsResponse> {
    let settings = (request.settings).ok_or(ServiceError::Invalid("settings are required"))?;
    let (cluster, change) = (cluster_from(request.cluster)?, settings_from(settings));
    let revision = services.load().change_settings(&cluster, change).await?;
    Ok(v1::SetLoadSettingsResponse { revision })
}

fn report_from(request: &mut v1::ReportLoadRequest) -> Result<Report> {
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
    for group in &mut request.groups {
        let columns = protocol::resource::columns(group).map(std::mem::take);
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
        capacity: Resources::from_fn(|resource| {
            protocol::resource::amounts(capacity)[resource as usize]
        }),
        used: Resources {
            disk: request.disk_used_bytes,
            memory: request.memory_used_bytes,
            ..Resources::ZERO
        },
        shards,
        is_partial: request.partial,
    })
}

fn resources(amount: Resources) -> Option<v1::Resources> {
    Some(protocol::resource::resources(
        Resource::ALL.map(|resource| amount[resource]),
    ))
}

fn settings_from(settings: v1::LoadSettings) -> LoadSettingsChange {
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

fn settings(settings: LoadSettings) -> v1::LoadSettings {
    v1::LoadSettings {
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

fn summary(_: &State, LoadStatus { load, summary, .. }: LoadStatus) -> v1::GetLoadResponse {
    let nodes = summary.nodes.iter().map(|usage| v1::NodeUsage {
        node: usage.node.0,
        reports: usage.reports.name().to_owned(),
        watermark: usage.watermark.name().to_owned(),
        capacity: resources(usage.capacity),
        used: resources(usage.used),
    });
    let hottest = summary.hottest.iter().map(|hot| v1::HotShard {
        shard: Some(shard_id(hot.shard)),
        leader: hot.leader.0,
        load: resources(hot.load),
        resource: hot.resource.name().to_owned(),
        permille: hot.permille,
        too_hot: hot.too_hot,
    });
    v1::GetLoadResponse {
        by_load: load.by_load,
        peak_permille: summary.peak_permille,
        lower_bound_permille: summary.lower_bound_permille,
        nodes: nodes.collect(),
        hottest: hottest.collect(),
        settings: Some(settings(load.settings)),
        waiting: summary.waiting.unwrap_or_default(),
    }
}

pub(crate) fn effect(effect: &LoadEffect) -> v1::LoadEffect {
    let nodes = effect.nodes.iter().map(|broker| v1::NodeEffect {
        node: broker.node.map_or(0, |node| node.0),
        capacity: resources(broker.capacity),
        before: resources(broker.before),
        after: resources(broker.after),
    });
    v1::LoadEffect {
        before_permille: effect.before_permille,
        after_permille: effect.after_permille,
        lower_bound_permille: effect.lower_bound_permille,
        bytes_moved: effect.bytes_moved,
        nodes: nodes.collect(),
        too_hot: effect.too_hot.iter().copied().map(shard_id).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wire_lists_the_resources_in_the_order_of_the_model() {
        let on_wire: Vec<_> = protocol::resource::Resource::ALL
            .iter()
            .map(|resource| resource.name())
            .collect();
        assert_eq!(on_wire, Resource::ALL.map(Resource::name));
    }
}
