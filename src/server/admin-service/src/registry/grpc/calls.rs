//! The unary RPCs.

use super::translate::{self, holder_from, purpose_from};
use crate::registry::service::claims::Bid;
use crate::registry::service::{Registry, discovery};
use frontend::error::ServiceError;
use placement_service::grpc::translate::{cluster_from, limit_from, session_from};
use placement_service::{Result, Services};
use protocol::placement::v1::*;
use registry::entity::RestartMode;
use registry::entity::{Ack, Process};

pub(super) async fn acquire(
    services: Services<'_>,
    request: AcquireRequest,
) -> Result<AcquireResponse> {
    let (registry, cluster) = (
        Registry::for_programs(services),
        cluster_from(request.cluster)?,
    );
    let purpose = purpose_from(request.kind)?;
    let bid = Bid {
        purpose,
        name: request.name.clone(),
        holder: holder_from(request.holder)?,
        wait_ms: request.wait_ms,
        hold_ms: request.hold_ms,
    };
    let ((acquired, claim), revision) = registry.claims().acquire(&cluster, bid).await?;
    Ok(AcquireResponse {
        acquired,
        claim: claim.map(|claim| translate::claim(purpose, &request.name, &claim)),
        revision,
    })
}

pub(super) async fn release(
    services: Services<'_>,
    request: ReleaseRequest,
) -> Result<ReleaseResponse> {
    let (registry, cluster) = (
        Registry::for_programs(services),
        cluster_from(request.cluster)?,
    );
    let (claim, holder) = (
        (purpose_from(request.kind)?, request.name),
        holder_from(request.holder)?,
    );
    let token = (request.token != 0).then_some(request.token);
    let (released, revision) = registry
        .claims()
        .release(&cluster, claim, holder, token)
        .await?;
    Ok(ReleaseResponse { released, revision })
}

pub(super) async fn register_instance(
    services: Services<'_>,
    request: RegisterInstanceRequest,
) -> Result<RegisterInstanceResponse> {
    let (registry, cluster) = (
        Registry::for_programs(services),
        cluster_from(request.cluster)?,
    );
    let instance = (request.instance).ok_or(ServiceError::Invalid("instance is required"))?;
    let owner = instance.owner.map(translate::owner_from).transpose()?;
    let weight = discovery::weight(instance.weight)?;
    let incarnation = translate::incarnation_from(&instance.incarnation)?;
    let describe = |cluster, service, id| registry::Registration {
        cluster,
        service,
        id,
        owner,
        address: instance.address,
        weight,
        metadata: instance.metadata.into_iter().collect(),
        process: Process {
            id: instance.process_id,
            started: instance.started_ms,
        },
        gather: request.gather,
        incarnation,
    };
    let name = (instance.service, instance.id);
    let (epoch, revision) = registry
        .discovery()
        .register(&cluster, name, describe)
        .await?;
    Ok(RegisterInstanceResponse { epoch, revision })
}

pub(super) async fn unregister_instance(
    services: Services<'_>,
    request: UnregisterInstanceRequest,
) -> Result<UnregisterInstanceResponse> {
    let (registry, cluster) = (
        Registry::for_programs(services),
        cluster_from(request.cluster)?,
    );
    let (name, epoch) = ((request.service, request.id), request.epoch);
    let revision = registry
        .discovery()
        .unregister(&cluster, name, epoch)
        .await?;
    Ok(UnregisterInstanceResponse { revision })
}

pub(super) async fn set_service(
    services: Services<'_>,
    request: SetServiceRequest,
) -> Result<SetServiceResponse> {
    let (registry, cluster) = (
        Registry::for_programs(services),
        cluster_from(request.cluster)?,
    );
    let check = request.check.map(translate::check_from).transpose()?;
    let setting =
        (registry.discovery()).configure(&cluster, request.name, check, request.protect_percent);
    let revision = setting.await?;
    Ok(SetServiceResponse { revision })
}

pub(super) async fn add_counter(
    services: Services<'_>,
    request: AddCounterRequest,
) -> Result<AddCounterResponse> {
    let (registry, cluster) = (
        Registry::for_programs(services),
        cluster_from(request.cluster)?,
    );
    let adding = (registry.fleet()).add(&cluster, request.name, request.add, request.expected);
    let (value, revision) = adding.await?;
    Ok(AddCounterResponse { value, revision })
}

pub(super) async fn publish(
    services: Services<'_>,
    request: PublishRequest,
) -> Result<PublishResponse> {
    let (registry, cluster) = (
        Registry::for_programs(services),
        cluster_from(request.cluster)?,
    );
    let (message, timeout) = ((request.subject, request.payload), request.timeout_ms);
    let (id, revision) = registry.fleet().publish(&cluster, message, timeout).await?;
    Ok(PublishResponse { id, revision })
}

pub(super) async fn acknowledge(
    services: Services<'_>,
    request: AcknowledgeRequest,
) -> Result<AcknowledgeResponse> {
    let (fleet, session) = (
        Registry::for_programs(services).fleet(),
        session_from(request.session)?,
    );
    let ack = if !request.error.is_empty() {
        Ack::Failed(request.error)
    } else if !request.result.is_empty() {
        Ack::Answered(request.result)
    } else {
        Ack::Applied
    };
    let revision = fleet.acknowledge(&session, request.broadcast, ack).await?;
    Ok(AcknowledgeResponse { revision })
}

pub(super) async fn start_restart(
    services: Services<'_>,
    request: StartRestartRequest,
) -> Result<StartRestartResponse> {
    let (registry, cluster) = (
        Registry::for_programs(services),
        cluster_from(request.cluster)?,
    );
    let mode = if request.force {
        RestartMode::Forced
    } else {
        RestartMode::Watched
    };
    let starting =
        (registry.fleet()).start_restart(&cluster, &request.nodes, request.node_timeout_ms, mode);
    let (id, revision) = starting.await?;
    Ok(StartRestartResponse { id, revision })
}

pub(super) async fn stop_restart(
    services: Services<'_>,
    request: StopRestartRequest,
) -> Result<StopRestartResponse> {
    let (registry, cluster) = (
        Registry::for_programs(services),
        cluster_from(request.cluster)?,
    );
    let stopping = (registry.fleet()).stop_restart(&cluster, request.id, request.reason);
    let revision = stopping.await?;
    Ok(StopRestartResponse { revision })
}

pub(super) async fn list_registry(
    services: Services<'_>,
    request: ListRegistryRequest,
) -> Result<ListRegistryResponse> {
    let (registry, cluster) = (
        Registry::for_programs(services),
        cluster_from(request.cluster)?,
    );
    let filter = translate::filter_from(request.filter)?;
    let after = request.after.map(translate::key_from).transpose()?;
    let limit = limit_from(request.limit)?;
    let (page, revision) = registry.list(&cluster, &filter, after, limit).await?;
    let entries = (page.entries.iter()).map(|(place, entry)| translate::entry(&place.key, entry));
    Ok(ListRegistryResponse {
        entries: entries.collect(),
        more: page.more,
        last: page.last.as_ref().map(translate::entry_id),
        revision,
    })
}
