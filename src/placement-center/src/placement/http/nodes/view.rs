//! A broker as the HTTP API shows it.

use crate::placement::service::brokers::{BrokerInfo, BrokerStatus};
use scheduler::Intent;
use scheduler::controller::liveness::Load;
use scheduler::entity::*;
use serde::Serialize;
use utoipa::ToSchema;

/// A broker, its load, and its last heartbeat as seen by the center's leader.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Node)]
pub(super) struct NodeView {
    id: NodeId,
    alias: String,
    /// In the replicated state; `status` also considers the lease.
    state: NodeState,
    status: BrokerStatus,
    /// It is unresponsive, and `fence_percent` keeps it from being fenced.
    fencing_frozen: bool,
    /// The id of its data directory, if it presented one.
    directory: Option<String>,
    /// It syncs before it acknowledges, so its replicas stay eligible to lead after a crash.
    durable: bool,
    /// The user that it presented when it registered.
    user: Option<String>,
    /// The intents that concern it.
    intents: Vec<Intent>,
    /// An observer: it reads and watches, but never serves.
    hidden: bool,
    addresses: Vec<String>,
    labels: Labels,
    weight: u32,
    caps: Caps,
    /// Gets no new replicas.
    cordoned: bool,
    /// Is being drained permanently.
    draining: bool,
    /// Has asked to shut down.
    stopping: bool,
    /// End of the maintenance window, in Unix milliseconds.
    maintenance_until_ms: Option<Millis>,
    /// Number of replicas.
    replicas: u32,
    /// Number of shards that it leads.
    leaders: u32,
    /// Number of in-sync replicas.
    in_sync: u32,
    /// Epoch of its registration.
    epoch: NodeEpoch,
    /// Milliseconds since its last heartbeat.
    last_contact_ms: Option<u64>,
    load: Option<Load>,
}

impl NodeView {
    pub(super) fn of(info: BrokerInfo<'_>, intents: &[Intent]) -> Self {
        let BrokerInfo {
            broker,
            identity,
            counts,
            contact,
            ..
        } = info;
        let declared = |field: fn(&NodeIdentity) -> &String| {
            identity.map(field).filter(|text| !text.is_empty()).cloned()
        };
        let intents = intents
            .iter()
            .filter(|intent| intent.node == Some(broker.id));
        NodeView {
            id: broker.id,
            alias: broker.alias.clone(),
            state: broker.state(),
            status: info.status,
            fencing_frozen: info.is_frozen,
            directory: declared(|identity| &identity.directory),
            durable: identity.is_some_and(|identity| identity.durable),
            user: declared(|identity| &identity.user),
            intents: intents.cloned().collect(),
            hidden: broker.run.hidden,
            addresses: broker.addresses.clone(),
            labels: broker.labels.clone(),
            weight: broker.weight,
            caps: broker.caps,
            cordoned: broker.cordoned,
            draining: broker.draining,
            stopping: broker.stopping,
            maintenance_until_ms: broker.maintenance,
            replicas: counts.replicas,
            leaders: counts.leaders,
            in_sync: counts.in_sync,
            epoch: broker.epoch,
            last_contact_ms: contact.map(|contact| contact.silent_ms),
            load: contact.map(|contact| contact.heartbeat.load),
        }
    }
}
