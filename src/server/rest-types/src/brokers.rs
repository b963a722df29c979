//! Brokers, and the changes that an administrator makes to them.

use crate::Open;
use crate::fields::{known_fields, object, present};
use crate::health::IntentView;
use placement_model::entity::{
    BrokerEpoch, BrokerId, BrokerLifecycle, Caps, Labels, Millis, Symptom,
};
use placement_model::unlogged::liveness::Load;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The default weight of a broker.
pub const WEIGHT: u32 = 100;

/// A broker, its load, and its last heartbeat as seen by the center's leader.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Node)]
pub struct BrokerView {
    pub id: BrokerId,
    pub alias: String,
    /// In the replicated state; `status` also considers the lease.
    #[schema(value_type = BrokerLifecycle)]
    pub state: Open<BrokerLifecycle>,
    #[schema(value_type = BrokerStatus, required)]
    pub status: Option<Open<BrokerStatus>>,
    /// It is down, and `fence_percent` delays the replacement of its replicas.
    #[serde(default)]
    #[schema(required)]
    pub fencing_frozen: bool,
    /// Set while it gets only what no other broker can take.
    pub suspect: Option<SuspectView>,
    /// It replicates asynchronously, so a change of leader compares log positions.
    #[serde(default)]
    #[schema(required)]
    pub asynchronous: bool,
    /// The id of its data directory, if it presented one.
    pub directory: Option<String>,
    /// It syncs before it acknowledges, so its replicas stay eligible to lead after a crash.
    #[serde(default)]
    #[schema(required)]
    pub durable: bool,
    /// The user that it presented when it registered.
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<String>)]
    pub user: Option<Option<String>>,
    /// The intents that concern it.
    #[serde(default)]
    #[schema(required)]
    pub intents: Vec<IntentView>,
    /// An observer: it reads and watches, but never serves.
    pub hidden: bool,
    /// A worker without data, whose id the center has chosen.
    #[serde(default)]
    pub ephemeral: bool,
    pub addresses: Vec<String>,
    /// Its named addresses. Absent if there are none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub listeners: BTreeMap<String, String>,
    #[serde(deserialize_with = "known_fields")]
    pub labels: Labels,
    pub weight: u32,
    #[serde(deserialize_with = "known_fields")]
    pub caps: Caps,
    /// Gets no new replicas.
    pub cordoned: bool,
    /// Is being drained permanently.
    pub draining: bool,
    /// Has asked to shut down.
    pub stopping: bool,
    /// End of the maintenance window, in Unix milliseconds.
    pub maintenance_until_ms: Option<Millis>,
    /// Number of replicas.
    pub replicas: u32,
    /// Number of shards that it leads.
    pub leaders: u32,
    /// Number of in-sync replicas.
    pub in_sync: u32,
    /// Epoch of its registration.
    pub epoch: BrokerEpoch,
    /// Milliseconds since its last heartbeat.
    pub last_contact_ms: Option<u64>,
    pub load: Option<Load>,
}

/// `state` of a broker, refined by its lease and by how it stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum BrokerStatus {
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

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Nodes)]
pub struct Brokers {
    pub nodes: Vec<BrokerView>,
}

/// Omitted fields are unchanged.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = NodeChange)]
#[serde(deny_unknown_fields)]
pub struct BrokerPatch {
    /// Relative share of the load; the default is 100.
    #[schema(minimum = 1)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
    #[serde(default, deserialize_with = "object")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub labels: Option<Labels>,
    #[serde(default, deserialize_with = "object")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub caps: Option<Caps>,
    /// Sets `rack`, `zone`, `host` or any other label, and keeps the rest; `null` removes a label.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub set_labels: BTreeMap<String, Option<String>>,
    /// Sets only the cap on replicas; `null` removes it.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u32>)]
    pub replica_cap: Option<Option<u32>>,
    /// Sets only the cap on leaders; `null` removes it.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u32>)]
    pub leader_cap: Option<Option<u32>>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Maintenance {
    #[schema(minimum = 1, maximum = 44_640)]
    pub minutes: u64,
}

/// Why a broker is suspect.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Suspect)]
pub struct SuspectView {
    #[schema(value_type = Symptom)]
    pub symptom: Open<Symptom>,
    pub reason: String,
    /// In Unix milliseconds.
    pub since_ms: Millis,
    /// How long it must serve without the symptom to be trusted again.
    pub probation_ms: Millis,
}
