//! A broker as the HTTP API shows it.

use crate::placement::{Contact, Load};
use crate::service::Lapses;
use scheduler::Intent;
use scheduler::entity::*;
use serde::Serialize;
use utoipa::ToSchema;

/// `state` of a broker, refined by its lease and by how it stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = BrokerStatus)]
#[serde(rename_all = "snake_case")]
pub(in crate::http::clusters) enum NodeStatus {
    /// Has registered and does not serve yet.
    Registered,
    /// Holds a valid lease.
    Serving,
    /// Serves, and is being emptied.
    Draining,
    /// Serves, and has asked to shut down.
    Stopping,
    /// Has shut down on purpose.
    Stopped,
    /// Its lease has expired, and it is not fenced yet.
    Unresponsive,
    /// Has crashed or is cut off.
    Fenced,
    /// Was removed, and still has replicas to be replaced.
    Removed,
}

impl NodeStatus {
    pub(in crate::http::clusters) fn of(node: &Node, lapses: &Lapses) -> NodeStatus {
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

/// A broker, what it carries, and what the leader of the center heard of it last.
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
    /// The work that concerns it.
    intents: Vec<Intent>,
    /// Looks and watches, and never serves.
    hidden: bool,
    addresses: Vec<String>,
    labels: Labels,
    weight: u32,
    caps: Caps,
    /// Gets no new copies.
    cordoned: bool,
    /// Is being emptied for good.
    draining: bool,
    /// Has asked to shut down.
    stopping: bool,
    /// Milliseconds since 1970.
    maintenance_until_ms: Option<Millis>,
    /// Copies that it has.
    replicas: u32,
    /// Shards that it leads.
    leaders: u32,
    /// Copies of it that are in sync.
    in_sync: u32,
    /// Its registration.
    epoch: NodeEpoch,
    /// Since its last heartbeat.
    last_contact_ms: Option<u64>,
    load: Option<Load>,
}

impl NodeView {
    pub(super) fn of(
        state: &scheduler::State,
        (key, node): (NodeKey, &Node),
        contact: Option<&Contact>,
        lapses: &Lapses,
        intents: &[Intent],
    ) -> Self {
        let identity = state.node_identity(key);
        let declared = |field: fn(&NodeIdentity) -> &String| {
            identity.map(field).filter(|it| !it.is_empty()).cloned()
        };
        let intents = intents.iter().filter(|it| it.node == Some(node.id));
        let tally = state.tally(key);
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
            load: contact.map(|contact| contact.pulse.load),
        }
    }
}
