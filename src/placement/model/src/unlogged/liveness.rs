//! Heartbeats, and the leases that they renew.

use crate::command::Session;
use crate::entity::BrokerLifecycle;
use serde::{Deserialize, Serialize};

/// A broker's heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The sender.
    pub session: Session,
    /// Newest placement revision that the broker has applied.
    pub applied_revision: u64,
    /// Configuration version that the broker has applied.
    pub config_version: u64,
    /// The broker's resource usage, which is shown to administrators and not used for failure detection.
    pub load: Load,
}

/// Resource usage as reported by the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Load {
    /// CPU usage across all cores, in percent.
    pub cpu_percent: u32,
    /// Bytes used on the disk that holds its logs.
    pub disk_used_bytes: u64,
    /// Capacity of that disk, in bytes.
    pub disk_total_bytes: u64,
    /// Inbound bytes per second.
    pub bytes_in_per_second: u64,
    /// Outbound bytes per second.
    pub bytes_out_per_second: u64,
}

/// The response to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatAck {
    /// How long the broker may lead, counted from when it sent the heartbeat. With 0, the broker must not lead.
    pub lease_ms: u64,
    pub state: BrokerLifecycle,
    /// Number of shards that the broker leads.
    pub leaders: u32,
    /// Newest version of the broker's configuration.
    pub config_version: u64,
}

/// A broker's last heartbeat. Known only to the Raft leader; not replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastHeartbeat {
    /// Time since the broker's session was last renewed, in milliseconds.
    pub silent_ms: u64,
    pub heartbeat: Heartbeat,
}

/// A broker that serves according to the replicated state, and has stopped leading because its lease has expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpiredLease {
    /// The broker.
    pub session: Session,
    /// Always false. The layout of the message between members has it.
    pub frozen: bool,
}
