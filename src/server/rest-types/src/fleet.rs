//! Broadcasts and rolling restarts.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A message broadcast to all brokers.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Broadcast)]
pub struct BroadcastView {
    pub id: u64,
    pub subject: String,
    pub payload: String,
    pub published_ms: u64,
    /// Deadline for acknowledgements, in Unix milliseconds.
    pub until_ms: u64,
    /// No more acknowledgements are awaited.
    pub closed: bool,
    /// Brokers that have applied it.
    pub applied: Vec<u32>,
    /// Brokers that have not responded.
    pub pending: Vec<u32>,
    pub failed: Vec<FailureView>,
    /// The answers of those brokers in `applied` that have sent one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub results: Vec<ResultView>,
}

/// A broker's answer to the broadcast.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = BroadcastResult)]
pub struct ResultView {
    pub node: u32,
    pub result: String,
}

/// A broker that failed to apply the broadcast.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = FailedBroadcast)]
pub struct FailureView {
    pub node: u32,
    pub error: String,
}

/// A rolling restart of brokers.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Restart)]
pub struct RestartView {
    pub id: u64,
    /// `running`, `done` or `stopped`.
    pub state: String,
    /// Why it was stopped.
    pub reason: Option<String>,
    /// The broker being restarted.
    pub node: Option<u64>,
    /// When that broker's restart began, in Unix milliseconds.
    pub since_ms: Option<u64>,
    pub done: Vec<u32>,
    pub waiting: Vec<u32>,
    /// The broker whose turn it was when the restart was stopped. It is in neither list, and may have restarted. Absent
    /// if there was none, or if the responding member has itself restarted since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interrupted: Option<u32>,
    pub node_timeout_ms: u64,
    /// Why it is running and cannot proceed, as in its intent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked_by: Option<String>,
    /// What an administrator can do about that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
    /// Names the brokers that are down and have no turn in it. Only in the newest restart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left_out: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Message {
    pub subject: String,
    #[serde(default)]
    pub payload: String,
    /// How long brokers may take to acknowledge; 0 uses the default.
    #[serde(default)]
    pub timeout_ms: u64,
}

#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = NewRestart)]
#[serde(default, deny_unknown_fields)]
pub struct Start {
    /// Brokers to restart, in order; by default all serving brokers.
    pub nodes: Vec<u32>,
    /// Timeout per broker; 0 uses the default.
    pub node_timeout_ms: u64,
    /// Stop each broker even if shards then refuse writes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// How long each broker is watched; by default the cluster's `placement.restart_soak_ms`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub soak_ms: Option<u64>,
}

#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = RestartEnd)]
#[serde(default, deny_unknown_fields)]
pub struct Stop {
    pub reason: String,
}

/// The broadcast or rolling restart that was started.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Begun)]
pub struct Started {
    pub id: u64,
    pub revision: u64,
}
