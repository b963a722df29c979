//! The status of the center, and its events.

use crate::members::{MemberView, NodeStatus, ProgressView};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A member with its status, or the reason why that is unavailable.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct MemberStatus {
    pub member: MemberView,
    pub status: Option<NodeStatus>,
    pub error: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Status {
    pub cluster_name: String,
    /// In hexadecimal, because JavaScript cannot represent every 64-bit integer.
    pub cluster_id: String,
    pub node_id: u64,
    pub node_alias: String,
    /// `leader`, `follower`, `pre-candidate` or `candidate`.
    pub role: String,
    pub leader: Option<u64>,
    pub term: u64,
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
    /// The outgoing voters of a membership change in progress.
    pub outgoing_voters: Vec<u64>,
    /// Replication progress of the other members; empty unless this member is the leader.
    pub peers: Vec<Peer>,
    /// This member's peer connections.
    pub links: Vec<Link>,
    pub index: Indexes,
    /// Age of the oldest entry of the log.
    pub oldest_entry_age_ms: Option<u64>,
    /// Proposals that wait for a quorum.
    pub proposals_pending: usize,
    pub kv: Store,
    /// Disk usage of the state, if it could be measured.
    pub disk_bytes: Option<u64>,
    pub addresses: Addresses,
    pub versions: Versions,
    pub uptime_seconds: u64,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Peer {
    pub id: u64,
    #[serde(flatten)]
    pub progress: ProgressView,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Link {
    pub id: u64,
    pub address: String,
    /// `connecting`, `connected` or `failed`.
    pub state: String,
    /// `grpc`; absent unless connected.
    pub protocol: Option<String>,
    /// The member's version; absent unless connected.
    pub version: Option<String>,
    /// Why it failed.
    pub reason: Option<String>,
    /// Messages dropped since the start because there was no connection or the queue was full.
    pub messages_dropped: u64,
    pub snapshot: Option<Transfer>,
}

/// A snapshot transfer in progress.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = SnapshotTransfer)]
pub struct Transfer {
    pub sent_bytes: u64,
    /// Estimated total size.
    pub total_bytes: u64,
}

/// Raft log indexes.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Indexes {
    pub first: u64,
    pub last: u64,
    pub persisted: u64,
    pub committed: u64,
    pub applied: u64,
    pub flushed: u64,
}

/// The key-value store.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Store {
    pub revision: i64,
    pub compacted_revision: i64,
    pub keys: u64,
    pub logical_bytes: u64,
    pub quota_bytes: u64,
    pub over_quota: bool,
    /// Whether this member compacts history when it leads.
    #[schema(value_type = bool, required)]
    pub auto_compaction: Option<bool>,
    /// The live leases.
    #[schema(value_type = u64, required)]
    pub leases: Option<u64>,
    /// The number of leases at which grants are refused.
    #[schema(value_type = u64, required)]
    pub leases_max: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Addresses {
    pub grpc: String,
    pub http: String,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Versions {
    pub placement_center: String,
    pub etcd_api: String,
}

/// The data of a server-sent event. Events of the center itself have no cluster and no revision.
#[derive(Debug, Serialize, Deserialize)]
pub struct EventView {
    pub time_ms: u64,
    pub kind: String,
    pub text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
}
