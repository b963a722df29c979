//! The RPCs that register, list, update, shut down and remove brokers.

pub(crate) mod heartbeats;

use super::service::{BrokerChange, BrokerInfo};
use crate::grpc::translate::{self, caps_from, cluster_from, labels_from};
use crate::names::broker_id;
use crate::{Result, Services, WEIGHT};
use frontend::error::ServiceError;
use placement_model::Registration;
use placement_model::entity::{BrokerId, IdentityClaim, Run};
use placement_model::unlogged::edit::BrokerEdit;
use protocol::placement::v1::*;

pub(crate) async fn register_node(
    services: Services<'_>,
    request: RegisterNodeRequest,
    user: String,
) -> Result<RegisterNodeResponse> {
    let broker = match request.ephemeral {
        false => broker_id(request.node)?,
        true if request.node == 0 && request.directory.is_none() => BrokerId::default(),
        true => {
            return Err(ServiceError::Invalid(
                "an ephemeral worker has neither a node id nor a data directory",
            ));
        }
    };
    request
        .addresses
        .iter()
        .try_for_each(|address| crate::plain_text::check_address(address))?;
    let incarnation = translate::incarnation_from(&request.incarnation)?;
    let cluster = translate::cluster_parts(request.cluster)?;
    let describe = |node| Registration {
        node,
        incarnation,
        alias: request.alias,
        addresses: request.addresses,
        peer_key: request.peer_key,
        compares_logs: request.compares_logs,
        seals_shards: request.seals_shards,
        listeners: request.listeners.into_iter().collect(),
        labels: labels_from(request.labels.unwrap_or_default()),
        weight: match request.weight {
            0 => WEIGHT,
            weight => weight,
        },
        caps: caps_from(request.caps.unwrap_or_default()),
        clean_shutdown_of: Some(request.clean_shutdown_of).filter(|epoch| *epoch != 0),
        run: Run {
            process_id: request.process_id,
            started: request.started_ms,
            hidden: request.hidden,
            labels: None,
        },
        identity: None,
        is_ephemeral: request.ephemeral,
    };
    let claim = claim(request.directory, user);
    let registering = (services.registration()).register(
        cluster,
        broker,
        claim,
        request.replaces_epoch,
        describe,
    );
    let (registered, times) = (registering.await?, services.leader().lease_times());
    Ok(RegisterNodeResponse {
        node: registered.node.0,
        epoch: registered.epoch,
        state: translate::liveness(registered.liveness).into(),
        revision: registered.epoch,
        lease_ms: times.lease,
        heartbeat_ms: times.heartbeat,
        drift_ms: times.drift,
        cluster_uuid: registered.cluster_uuid,
    })
}

/// Builds a broker's identity claim; `None` if it has neither a data directory nor a login.
fn claim(directory: Option<DataDirectory>, user: String) -> Option<IdentityClaim> {
    if directory.is_none() && user.is_empty() {
        return None;
    }
    let directory = directory.unwrap_or_default();
    Some(IdentityClaim {
        directory: directory.id,
        cluster_uuid: directory.cluster_uuid,
        last_epoch: directory.last_epoch,
        has_replicas: directory.has_replicas,
        durable: directory.durable,
        adopt: directory.adopt,
        user,
    })
}

pub(crate) async fn request_shutdown(
    services: Services<'_>,
    request: RequestShutdownRequest,
) -> Result<RequestShutdownResponse> {
    let session = translate::session_from(request.session)?;
    let shutdown = services.registration().request_shutdown(&session).await?;
    Ok(RequestShutdownResponse {
        may_stop: shutdown.may_stop,
        offline_shards: translate::narrow(shutdown.offline_shards),
        leaders_left: shutdown.dependents.leaders,
        in_sync_left: shutdown.dependents.in_sync,
    })
}

pub(crate) async fn unregister_node(
    services: Services<'_>,
    request: UnregisterNodeRequest,
) -> Result<UnregisterNodeResponse> {
    let (broker, cluster) = (broker_id(request.node)?, cluster_from(request.cluster)?);
    let force = request.force;
    let removal = [BrokerChange::Remove { force }];
    let revision = services.brokers().change(&cluster, broker, removal).await?;
    Ok(UnregisterNodeResponse { revision })
}

pub(crate) async fn list_nodes(
    services: Services<'_>,
    request: ListNodesRequest,
) -> Result<ListNodesResponse> {
    let cluster = cluster_from(request.cluster)?;
    let view = |info: BrokerInfo<'_>| {
        let mut entry = Node {
            replicas: info.counts.replicas,
            leaders: info.counts.leaders,
            lease_expired: info.is_expired,
            fencing_frozen: info.is_frozen,
            ..translate::node(info.broker)
        };
        if let Some(contact) = info.contact {
            translate::add_contact(&mut entry, contact);
        }
        entry
    };
    let (nodes, revision) = services.brokers().list(&cluster, None, view).await?;
    Ok(ListNodesResponse { nodes, revision })
}

pub(crate) async fn update_node(
    services: Services<'_>,
    request: UpdateNodeRequest,
) -> Result<UpdateNodeResponse> {
    let broker = broker_id(request.node)?;
    let removed = request.remove_labels.into_iter().map(|name| (name, None));
    let set = request
        .set_labels
        .into_iter()
        .map(|(name, value)| (name, Some(value)));
    let edit = BrokerEdit {
        weight: request.weight,
        labels: request.labels.map(labels_from),
        caps: request.caps.map(caps_from),
        set_labels: removed.chain(set).collect(),
        ..BrokerEdit::default()
    };
    // Changes that can be rejected come first, so that a rejection changes nothing.
    let changes = [
        (edit != BrokerEdit::default()).then_some(BrokerChange::Edit(edit)),
        request.maintenance_ms.map(BrokerChange::Maintenance),
        request.cordoned.map(BrokerChange::Cordon),
        request.draining.map(BrokerChange::Drain),
    ];
    let changes: Vec<_> = changes.into_iter().flatten().collect();
    if request.maintenance_ms.is_some() && changes.len() > 1 {
        return Err(ServiceError::Invalid(
            "maintenance cannot be combined with other changes",
        ));
    }
    let cluster = cluster_from(request.cluster)?;
    let revision = services.brokers().change(&cluster, broker, changes).await?;
    Ok(UpdateNodeResponse { revision })
}
