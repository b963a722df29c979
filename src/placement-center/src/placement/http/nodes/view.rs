//! A broker as the HTTP API shows it.

use crate::placement::controller::liveness::{LastHeartbeat, Load};
use crate::placement::service::expired::ExpiredLeases;
use scheduler::Intent;
use scheduler::entity::*;
use serde::Serialize;
use utoipa::ToSchema;

/// `state` of a broker, refined by its lease and by how it stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = BrokerStatus)]
#[serde(rename_all = "snake_case")]
pub(crate) enum NodeStatus {
    /// Has registered and does not serve yet.
    Registered,
    /// Holds a valid lease.
    Serving,
    /// Serves, and is being drained.
    Draining,
    /// Serves, and has asked to shut down.
    Stopping,
    /// Has shut down on purpose.
    Stopped,
    /// Its lease has expired, and it is not fenced yet.
    Unresponsive,
    /// Has crashed or is unreachable.
    Fenced,
    /// Was removed, and still has replicas to be replaced.
    Removed,
}

impl NodeStatus {
    pub(crate) fn of(node: &Node, lapses: &ExpiredLeases) -> NodeStatus {
        let is_expired = lapses.is_expired(node);
        match node.liveness {
            Liveness::Removed => NodeStatus::Removed,
            Liveness::Registered => NodeStatus::Registered,
            Liveness::Fenced if node.stopping => NodeStatus::Stopped,
            Liveness::Fenced => NodeStatus::Fenced,
            Liveness::Serving if node.stopping && is_expired => NodeStatus::Stopped,
            Liveness::Serving if node.stopping => NodeStatus::Stopping,
            Liveness::Serving if is_expired => NodeStatus::Unresponsive,
            Liveness::Serving if node.draining => NodeStatus::Draining,
            Liveness::Serving => NodeStatus::Serving,
        }
    }
}

/// A broker, its load, and its last heartbeat as seen by the center's leader.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Node)]
pub(super) struct NodeView {
    id: NodeId,
    alias: String,
    /// In the replicated state; `status` also considers the lease.
    state: NodeState,
    status: NodeStatus,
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
    pub(super) fn of(
        state: &scheduler::State,
        key: NodeKey,
        node: &Node,
        contact: Option<&LastHeartbeat>,
        lapses: &ExpiredLeases,
        intents: &[Intent],
    ) -> Self {
        let identity = state.node_identity(key);
        let declared = |field: fn(&NodeIdentity) -> &String| {
            identity.map(field).filter(|it| !it.is_empty()).cloned()
        };
        let intents = intents.iter().filter(|it| it.node == Some(node.id));
        let tally = state.node_load(key);
        NodeView {
            id: node.id,
            alias: node.alias.clone(),
            state: node.state(),
            status: NodeStatus::of(node, lapses),
            fencing_frozen: lapses.is_frozen(node),
            directory: declared(|it| &it.directory),
            durable: identity.is_some_and(|it| it.durable),
            user: declared(|it| &it.user),
            intents: intents.cloned().collect(),
            hidden: node.run.hidden,
            addresses: node.addresses.clone(),
            labels: node.labels.clone(),
            weight: node.weight,
            caps: node.caps,
            cordoned: node.cordoned,
            draining: node.draining,
            stopping: node.stopping,
            maintenance_until_ms: node.maintenance,
            replicas: tally.replicas,
            leaders: tally.leaders,
            in_sync: tally.in_sync,
            epoch: node.epoch,
            last_contact_ms: contact.map(|contact| contact.silent_ms),
            load: contact.map(|contact| contact.heartbeat.load),
        }
    }
}
