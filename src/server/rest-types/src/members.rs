//! The members of the center. Members also send these types to each other.

use crate::Open;
use serde::{Deserialize, Serialize};
use std::fmt;
use utoipa::ToSchema;

/// A member's role in the Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum MemberRole {
    /// The voter that currently leads.
    Leader,
    /// A voting follower.
    Voter,
    /// Receives the log, does not vote.
    Learner,
}

/// How the leader replicates to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReplicationState {
    /// The leader is searching for the last index at which the logs match.
    Probe,
    /// The leader streams entries.
    Replicate,
    /// The leader is sending a snapshot.
    Snapshot,
}

/// A member's replication progress, as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProgressView {
    /// Highest log index known to be durable on the member.
    pub matched: u64,
    /// Entries by which it lags the leader.
    pub lag_entries: u64,
    /// Milliseconds since its last message; `None` before the first.
    pub last_contact_ms: Option<u64>,
    /// How the leader replicates to it.
    #[schema(value_type = ReplicationState)]
    pub state: Open<ReplicationState>,
    /// Snapshot in progress: bytes sent and total bytes.
    pub snapshot: Option<(u64, u64)>,
}

/// One member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberView {
    /// Member id.
    pub id: u64,
    /// Alias; empty if it has none.
    pub alias: String,
    /// Role in the Raft group.
    #[schema(value_type = MemberRole)]
    pub role: Open<MemberRole>,
    /// `host:port` at which other members reach it.
    pub peer_address: String,
    /// URLs of its gRPC API; empty before its first start.
    pub client_urls: Vec<String>,
    /// URL of its HTTP API; empty before its first start.
    pub http_url: String,
    /// Id of its data directory, 32 hexadecimal digits; empty before its first start.
    pub instance: String,
    /// Replication progress. Reported by the leader for the other members.
    pub progress: Option<ProgressView>,
    /// Why the responding member has no connection to it; absent while connected.
    #[serde(default)]
    pub unreachable: Option<String>,
}

/// All members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MembersView {
    /// The leader, once known.
    pub leader: Option<u64>,
    /// The term.
    pub term: u64,
    /// The members, ordered by id.
    pub members: Vec<MemberView>,
}

/// Whether a member can be restarted without the cluster losing its quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestartCheck {
    /// Id of the checked member.
    pub member: u64,
    /// Whether the other voters form a quorum and are nearly up to date.
    pub may_restart: bool,
    /// Reasons against a restart, and warnings.
    pub reasons: Vec<String>,
}

/// The status of one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeStatus {
    /// Member id.
    pub node_id: u64,
    /// Member alias.
    pub alias: String,
    /// Version of the software.
    pub version: String,
    /// Raft role: `leader`, `follower`, `candidate` or `pre_candidate`.
    pub role: String,
    /// The leader it knows.
    pub leader: Option<u64>,
    /// Its term.
    pub term: u64,
    /// First entry of its log.
    pub first_index: u64,
    /// Last entry of its log.
    pub last_index: u64,
    /// Last entry it knows to be committed.
    pub committed_index: u64,
    /// Last entry it has applied.
    pub applied_index: u64,
    /// Age of the oldest entry of its log in milliseconds, if known.
    pub oldest_entry_age_ms: Option<u64>,
    /// Hash over all applied entries; equal on all members at the same applied index.
    pub chain_hash: String,
    /// Revision of the key-value store.
    pub revision: i64,
    /// Statistics.
    #[serde(default)]
    pub figures: Option<MemberStats>,
    /// Alarms and the results of its corruption checks.
    #[serde(default)]
    pub integrity: Option<IntegrityView>,
    /// The data formats that it reads, and further facts for the other members.
    #[serde(default)]
    pub features: Vec<String>,
    /// The data format of its directory, which a binary must support to open it.
    #[serde(default)]
    pub data_format: Option<u8>,
    /// Whether brokers with an earlier registration have called it, although the center never had a cluster.
    #[serde(default)]
    pub orphaned_brokers: bool,
    /// The member's links to the other members.
    #[serde(default)]
    pub links: Vec<LinkProtocol>,
    /// Which of its parts has had work for seconds without finishing any, as on a hung disk; absent if none has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall: Option<String>,
}

impl NodeStatus {
    /// The entry of `features` while clients' writes wait for a new set to form.
    pub const FORMING: &str = "forming";
    /// The entry of `features` while the member admits peers without a secret.
    pub const OPEN_PEER_PORT: &str = "open-peer-port";
    /// The entry of `features` while authentication is disabled although the member has a `set.admin`.
    pub const LACKS_LOGINS: &str = "lacks-logins";

    /// Whether the member makes clients' writes wait.
    pub fn is_forming(&self) -> bool {
        self.lists(Self::FORMING)
    }

    /// Whether the member admits peers without a secret.
    pub fn has_open_peer_port(&self) -> bool {
        self.lists(Self::OPEN_PEER_PORT)
    }

    /// Whether the member is configured for logins, which are off.
    pub fn lacks_logins(&self) -> bool {
        self.lists(Self::LACKS_LOGINS)
    }

    fn lists(&self, feature: &str) -> bool {
        self.features.iter().any(|name| name == feature)
    }
}

/// The protocol name that a connected link reports.
pub const LINK_PROTOCOL: &str = "grpc";

/// The protocol of a member's link to another member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LinkProtocol {
    /// The other member's id.
    pub id: u64,
    /// `grpc`; absent while the link is not connected.
    pub protocol: Option<String>,
}

/// A member's statistics since its start. Subtract two samples to get rates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Figures)]
pub struct MemberStats {
    /// Milliseconds since its start.
    pub uptime_ms: u64,
    /// Syncs of the log.
    pub syncs: u64,
    /// Total duration of these syncs, in microseconds.
    pub sync_micros: u64,
    /// Active key watchers.
    pub watchers: u64,
    /// Lag of the slowest watcher, in revisions; absent if the measurement timed out.
    pub watch_lag: Option<u64>,
}

/// A member to add.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = NewMember)]
#[serde(deny_unknown_fields)]
pub struct Addition {
    /// An id that was never used.
    #[schema(minimum = 1, maximum = 9_223_372_036_854_775_807_u64)]
    pub id: u64,
    /// A human-readable name.
    #[serde(default)]
    pub alias: String,
    /// `host:port` at which other members will reach it.
    pub peer_address: String,
}

/// The center's leader.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Leader {
    pub leader: u64,
    pub term: u64,
    pub member: Option<MemberView>,
}

/// A leadership transfer. Without `to`, the most up-to-date voter takes over.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = LeaderTransfer)]
#[serde(deny_unknown_fields)]
pub struct Transfer {
    #[serde(default)]
    pub to: Option<Target>,
}

/// A member id or alias.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = MemberName)]
#[serde(untagged)]
pub enum Target {
    Id(u64),
    Name(String),
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Transferred {
    pub leader: u64,
}

/// The data format of the cluster.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DataFormat {
    #[schema(minimum = 1)]
    pub format: u8,
}

/// What a member knows of its integrity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Integrity)]
pub struct IntegrityView {
    /// Why this member refuses client requests; absent while it is not known to be corrupt.
    pub corruption: Option<String>,
    /// The newest hash of its state, once one was computed.
    pub state_hash: Option<StateHash>,
    /// The active alarms of all members.
    #[schema(value_type = Vec<Alarm>)]
    pub alarms: Vec<Open<Alarm>>,
}

/// A hash of keys, history, leases, users, placement and registry; equal on all members at the same index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StateHash {
    /// The applied log index that it was computed at.
    pub index: u64,
    /// 16 hexadecimal digits.
    pub hash: String,
}

/// What an alarm reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum AlarmKind {
    /// All members refuse writes that grow the store.
    Nospace,
    /// The member refuses client requests.
    Corrupt,
}

/// An active alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Alarm {
    /// The member it is about; 0 for all members.
    pub member_id: u64,
    /// What it reports.
    pub kind: AlarmKind,
}

/// The text that etcd's tools print for an alarm.
impl fmt::Display for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            AlarmKind::Nospace => "NOSPACE",
            AlarmKind::Corrupt => "CORRUPT",
        };
        write!(f, "memberID:{} alarm:{kind}", self.member_id)
    }
}
