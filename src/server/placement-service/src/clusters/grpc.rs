//! The RPCs for clusters, their limits and their broker configuration.

use crate::grpc::translate::{self, cluster_from, narrow};
use crate::names::any_broker;
use crate::{Result, Services};
use frontend::error::ServiceError;
use protocol::placement::v1::*;
use std::collections::BTreeMap;

pub(crate) async fn get_api_level(
    _: Services<'_>,
    _: GetApiLevelRequest,
) -> Result<GetApiLevelResponse> {
    Ok(GetApiLevelResponse {
        level: protocol::API_LEVEL,
    })
}

pub(crate) async fn create_cluster(
    services: Services<'_>,
    request: CreateClusterRequest,
) -> Result<CreateClusterResponse> {
    let (kind, name) = translate::cluster_parts(request.cluster)?;
    let (id, revision) = services.clusters().create(kind, name).await?;
    Ok(CreateClusterResponse { id: id.0, revision })
}

pub(crate) async fn delete_cluster(
    services: Services<'_>,
    request: DeleteClusterRequest,
) -> Result<DeleteClusterResponse> {
    let cluster = cluster_from(request.cluster)?;
    let revision = services.clusters().delete(&cluster, request.force).await?;
    Ok(DeleteClusterResponse { revision })
}

pub(crate) async fn list_clusters(
    services: Services<'_>,
    _: ListClustersRequest,
) -> Result<ListClustersResponse> {
    let (summaries, revision) = services.clusters().list().await?;
    let mut clusters = Vec::new();
    for summary in summaries {
        let counts = services.clusters().count_shards(summary.cluster.id).await?;
        let (kind, name) = (summary.cluster.kind, summary.cluster.name);
        clusters.push(Cluster {
            name: Some(ClusterName { kind, name }),
            id: summary.cluster.id.0,
            limits: Some(translate::limits(&summary.cluster.limits)),
            nodes: narrow(summary.brokers),
            groups: narrow(summary.groups),
            shards_ailing: narrow(summary.unhealthy).max(narrow(counts.under_replicated)),
            shards_unavailable: narrow(counts.unavailable),
            shards_under_min_isr: narrow(counts.under_min_isr),
            uuid: summary.uuid.unwrap_or_default(),
            balance: translate::balance(summary.balance).into(),
        });
    }
    Ok(ListClustersResponse { clusters, revision })
}

pub(crate) async fn set_limits(
    services: Services<'_>,
    request: SetLimitsRequest,
) -> Result<SetLimitsResponse> {
    let limits = (request.limits).ok_or(ServiceError::Invalid("limits are required"))?;
    let limits = translate::limits_from(&limits);
    let cluster = cluster_from(request.cluster)?;
    let revision = services.clusters().set_limits(&cluster, limits).await?;
    Ok(SetLimitsResponse { revision })
}

pub(crate) async fn set_balance(
    services: Services<'_>,
    request: SetBalanceRequest,
) -> Result<SetBalanceResponse> {
    let balance = translate::balance_from(request.balance)?;
    let cluster = cluster_from(request.cluster)?;
    let revision = services.clusters().set_balance(&cluster, balance).await?;
    Ok(SetBalanceResponse { revision })
}

pub(crate) async fn get_config(
    services: Services<'_>,
    request: GetConfigRequest,
) -> Result<GetConfigResponse> {
    let (cluster, broker) = (cluster_from(request.cluster)?, any_broker(request.node));
    let rollout = services.clusters().config(&cluster, broker).await?;
    Ok(GetConfigResponse {
        config: Some(translate::config(broker, &rollout.config)),
        in_force: rollout.in_force,
        pending: rollout.pending,
    })
}

pub(crate) async fn set_config(
    services: Services<'_>,
    request: SetConfigRequest,
) -> Result<SetConfigResponse> {
    let (cluster, broker) = (cluster_from(request.cluster)?, any_broker(request.node));
    let mut values: BTreeMap<_, _> = request
        .remove
        .into_iter()
        .map(|name| (name, None))
        .collect();
    for (name, value) in request.set {
        if values.insert(name, Some(value)).is_some() {
            return Err(ServiceError::Invalid("a setting is both set and removed"));
        }
    }
    let setting =
        (services.clusters()).set_config(&cluster, broker, values, request.expected_version);
    let changed = setting.await?;
    Ok(SetConfigResponse {
        version: changed.version,
        revision: changed.revision,
    })
}
