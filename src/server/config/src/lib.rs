//! The server's effective configuration and the constraints between its values. Sources (flags, environment, file,
//! defaults), the range of each key and logging settings are handled in [`settings`].

mod address;
mod auth;
mod backup;
pub mod bump;
mod data_path;
mod dns;
mod placement;
mod ports;
mod set;
pub mod settings;
mod tls;
mod validate;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;

use thiserror::Error;

pub use address::host_of;
pub use address::{Addresses, Advertised};
pub use auth::AuthConfig;
pub use backup::BackupConfig;
pub use dns::DnsConfig;
pub use placement::PlacementConfig;
pub use replica::ClusterToken;
pub use set::short_name;
pub use set::{SET_MEMBERS_MAX, SetConfig};
pub use tls::MemberNames;
pub use tls::{TlsConfig, TlsFiles};
pub use validate::{check_alias, check_reachable};

/// Maximum length of the cluster name and the member alias, in bytes. Both are in every status response.
pub const NAME_BYTES_MAX: usize = state_machine::members::ALIAS_BYTES_MAX;

/// Minimum heartbeats per election timeout. With fewer, one delayed packet would depose a healthy leader.
pub const HEARTBEATS_PER_ELECTION_MIN: u32 = 3;

const MIB: usize = 1024 * 1024;

/// The state is flushed after this many bytes of commands, so a larger write buffer never fills.
pub const WRITE_BUFFER_BYTES_MAX: usize = 64 * MIB;

/// Upper bound of `limits.request_bytes_max`.
pub const REQUEST_BYTES_LIMIT: usize = 12 * MIB;

// A stored record holds up to two keys, or an escaped key and a value, and travels in one snapshot chunk. The response
// to a forwarded transaction holds up to four values and travels in one frame.
const _: () = assert!(4 * REQUEST_BYTES_LIMIT <= storage::CHUNK_BYTES_MAX);
const _: () = assert!(5 * REQUEST_BYTES_LIMIT <= replica::peer::FRAME_BYTES_MAX);

/// Shortest interval between watch progress notifications.
pub const WATCH_PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Shortest interval between two corruption checks, each of which reads the whole state.
pub const CORRUPTION_CHECK_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Everything a server needs to start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Name of the cluster; part of its identity, the same on every member.
    pub cluster_name: String,
    /// This member's id: unique in the cluster, never 0 and never reused.
    pub node_id: u64,
    /// This member's human-readable name.
    pub node_alias: String,
    /// Address that both client listeners bind.
    pub addr: IpAddr,
    /// Address that the peer listener binds. Peers must prove the cluster token.
    pub peer_addr: IpAddr,
    /// Port of the gRPC services.
    pub grpc_port: u16,
    /// Port of the HTTP API.
    pub http_port: u16,
    /// Port on which other members reach this one.
    pub peer_port: u16,
    /// Address that the metrics listener binds.
    pub metrics_addr: IpAddr,
    /// Port of a listener without TLS that serves health and metrics only; `None`: no such listener.
    pub metrics_port: Option<u16>,
    /// Directory of all durable data.
    pub data_path: PathBuf,
    /// Advertised addresses, where they differ from the bound ones.
    pub advertise: AdvertiseConfig,
    /// Initial members: id to `host:peer_port`. Read only when the data directory is new, except by
    /// [`Config::advertised`].
    pub nodes: BTreeMap<u64, String>,
    /// Members to join through, as `host:peer_port`; one reachable member is enough. Used instead of `nodes` until the
    /// data directory holds cluster state.
    pub join: Vec<String>,
    /// Shared secret with which members authenticate each other.
    pub cluster_token: ClusterToken,
    /// Start as the only member of the cluster, to recover from the permanent loss of a majority. Applies to a single
    /// start and is not a key of the configuration file.
    pub force_new_cluster: bool,
    /// How far `force_new_cluster` advances the revisions.
    pub force_bump: state_machine::bump::Bump,
    /// Other origins, such as `https://admin.example`, whose pages may use the HTTP API and the JSON gateway.
    pub allowed_origins: Vec<String>,
    /// Consensus timing and log retention.
    pub raft: RaftConfig,
    /// Memory and disk limits of the stores.
    pub storage: StorageConfig,
    /// Limits on client requests and connections.
    pub limits: LimitsConfig,
    /// TLS of all ports.
    pub tls: TlsConfig,
    /// Authentication tokens.
    pub auth: AuthConfig,
    /// Broker liveness settings.
    pub placement: PlacementConfig,
    /// Lookups over DNS.
    pub dns: DnsConfig,
    /// The member set that this server is part of.
    pub set: SetConfig,
    /// The number of servers in the set that has started this member, or 0. Not a key.
    pub set_size: usize,
    /// Whether that set has a `set.admin`. Not a key.
    pub wants_logins: bool,
    /// Scheduled backups.
    pub backup: BackupConfig,
}

/// Advertised addresses, as `host:port`. Absent ones are derived from the listeners.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AdvertiseConfig {
    /// Where other members reach this node.
    pub peer: Option<String>,
    /// Where clients reach its gRPC services.
    pub client: Option<String>,
    /// Where clients reach its HTTP API.
    pub http: Option<String>,
}

/// Consensus timing and log retention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftConfig {
    /// Interval between the heartbeats of a leader.
    pub heartbeat: Duration,
    /// Election timeout. Each member picks a random value between one and two times this.
    pub election: Duration,
    /// Applied log entries kept for followers that lag.
    pub log_retention_entries: u64,
    /// Bytes of applied log entries kept at most.
    pub log_retention_bytes: u64,
    /// Rate limit of a snapshot transfer, so that it does not starve log replication.
    pub snapshot_bytes_per_second: u64,
    /// Size of the send queue for one member. Excess messages are dropped, and Raft resends them.
    pub peer_queue_bytes: usize,
}

/// Memory and disk limits of the stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageConfig {
    /// The memory budget, which sizes the caches and queues that are not configured; 0 takes it from the cgroup.
    pub memory_bytes: usize,
    /// Cache of uncompressed blocks, shared by all stores.
    pub block_cache_bytes: usize,
    /// The file descriptors that the stores may use, if they could need more. Not a key: the system's limit decides it.
    pub open_files_max: Option<usize>,
    /// Write buffer size of each column family of the state; see [`WRITE_BUFFER_BYTES_MAX`].
    pub write_buffer_bytes: usize,
    /// The data format that a new cluster takes.
    pub initial_format: u8,
    /// Has no effect. Configuration files may name it.
    pub large_values_raise_format: bool,
    /// Logical bytes of all retained versions above which writes that grow the store are refused.
    pub quota_bytes: u64,
    /// Whether history is compacted, whatever its retention, before the quota would refuse a write.
    pub compact_before_quota: bool,
    /// How long no key expires or becomes due after an outage of the center.
    pub deadline_grace: Duration,
    /// Revisions that auto-compaction retains; 0 retains all.
    pub auto_compaction_revisions: u64,
    /// How long auto-compaction retains history; zero retains it forever.
    pub auto_compaction_period: Duration,
    /// How often each member verifies its stored state and the leader compares the members' state hashes; zero: never.
    pub corruption_check_interval: Duration,
}

/// Limits on client requests and connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitsConfig {
    /// Largest encoded request (etcd: 1.5 MiB).
    pub request_bytes_max: usize,
    /// Memory limit of one response to a range request or a read-only transaction.
    pub range_bytes_max: usize,
    /// Memory for the requests, responses and watch buffers of all clients together.
    pub client_memory_bytes: usize,
    /// The most memory that applying one write may take. Not a setting: it follows the memory of the cgroup or machine.
    pub apply_bytes_max: usize,
    /// Operations in one branch of a transaction, including nested transactions.
    pub txn_ops_max: usize,
    /// Concurrent leases.
    pub leases_max: usize,
    /// Pending proposals; further ones are rejected immediately.
    pub proposals_count_max: usize,
    /// Total bytes of pending proposals.
    pub proposals_bytes_max: usize,
    /// Concurrent requests on one HTTP/2 connection.
    pub concurrent_streams_max: u32,
    /// Client connections of each listener.
    pub connections_max: usize,
    /// Further gRPC connections, which only brokers can keep. Not a setting: it follows the limit on open files.
    pub connections_reserved: usize,
    /// Client connections from one address.
    pub connections_per_address_max: usize,
    /// Idle time after which a gRPC client is pinged, and the timeout of that ping.
    pub keepalive: Duration,
    /// How long a gRPC connection without requests stays open.
    pub idle_timeout: Duration,
    /// Pending TLS handshakes.
    pub handshakes_max: usize,
    /// Operations of one Pipeline stream that are read ahead of their responses.
    pub pipeline_window: usize,
    /// Watchers of one stream.
    pub watchers_per_stream_max: usize,
    /// Watchers of this node.
    pub watchers_max: usize,
    /// Key and range end of one watcher, in bytes.
    pub watch_key_bytes_max: usize,
    /// Interval of progress notifications, for watchers that requested them.
    pub watch_progress_interval: Duration,
    /// Deadline of a request whose client set none, and the longest one granted.
    pub request_timeout: Duration,
    /// Time that requests in flight get to finish when the node stops.
    pub shutdown_timeout: Duration,
}

impl LimitsConfig {
    /// Longest gRPC message that is decoded. As in etcd it exceeds the request limit by 512 KiB, so that a request
    /// just over the limit gets "request is too large"; a lower request limit does not reduce it below 2 MiB.
    pub fn message_bytes_max(&self) -> usize {
        (self.request_bytes_max + MIB / 2).max(2 * MIB)
    }
}

impl Config {
    /// Minimum lease TTL in seconds: one and a half election timeouts, rounded up, as in etcd. A lease must outlast an
    /// election, during which it cannot be renewed.
    pub fn lease_ttl_min(&self) -> i64 {
        let ms = self.raft.election.as_millis().saturating_mul(3).div_ceil(2);
        i64::try_from(ms.div_ceil(1000)).unwrap_or(i64::MAX)
    }
}

impl Default for Config {
    fn default() -> Self {
        Config {
            cluster_name: "placement-center".to_owned(),
            node_id: 1,
            node_alias: "node-1".to_owned(),
            addr: IpAddr::V4(Ipv4Addr::LOCALHOST),
            peer_addr: IpAddr::V4(Ipv4Addr::LOCALHOST),
            grpc_port: 8871,
            http_port: 8971,
            peer_port: 8872,
            metrics_addr: IpAddr::V4(Ipv4Addr::LOCALHOST),
            metrics_port: None,
            data_path: PathBuf::from("./data"),
            advertise: AdvertiseConfig::default(),
            nodes: BTreeMap::from([(1, "127.0.0.1:8872".to_owned())]),
            join: Vec::new(),
            cluster_token: ClusterToken::default(),
            force_new_cluster: false,
            force_bump: state_machine::bump::Bump::default(),
            allowed_origins: Vec::new(),
            raft: RaftConfig::default(),
            storage: StorageConfig::default(),
            limits: LimitsConfig::default(),
            tls: TlsConfig::default(),
            auth: AuthConfig::default(),
            placement: PlacementConfig::default(),
            dns: DnsConfig::default(),
            set: SetConfig::default(),
            set_size: 0,
            wants_logins: false,
            backup: BackupConfig::default(),
        }
    }
}

impl Default for RaftConfig {
    fn default() -> Self {
        RaftConfig {
            heartbeat: Duration::from_millis(100),
            election: Duration::from_millis(1000),
            log_retention_entries: 100_000,
            log_retention_bytes: 256 * MIB as u64,
            snapshot_bytes_per_second: 32 * MIB as u64,
            peer_queue_bytes: 32 * MIB,
        }
    }
}

impl Default for StorageConfig {
    fn default() -> Self {
        StorageConfig {
            memory_bytes: 0,
            block_cache_bytes: 64 * MIB,
            open_files_max: None,
            write_buffer_bytes: 32 * MIB,
            initial_format: storage::FORMAT_MAX,
            large_values_raise_format: true,
            compact_before_quota: true,
            deadline_grace: Duration::from_secs(30),
            quota_bytes: 8192 * MIB as u64,
            auto_compaction_revisions: 0,
            auto_compaction_period: Duration::ZERO,
            corruption_check_interval: Duration::from_secs(300),
        }
    }
}

impl LimitsConfig {
    /// The largest range that fits in the memory for clients. It is held twice, in the three quarters that large reads
    /// may use, less the eighth that connections may keep of responses that are not read.
    pub fn range_bytes_fitting(&self) -> usize {
        self.client_memory_bytes / 16 * 5
    }

    /// The most list elements in one request. Decoded, they take up to a quarter of the memory for clients.
    pub fn request_elements_max(&self) -> usize {
        const BUDGET_BYTES_PER_ELEMENT: usize = 1024;
        /// The comparisons and two branches.
        const LISTS_PER_TXN: usize = 3;
        (self.client_memory_bytes / BUDGET_BYTES_PER_ELEMENT).max(LISTS_PER_TXN * self.txn_ops_max)
    }

    /// The least memory for clients in which the largest value can be written and read.
    pub fn client_memory_bytes_min(&self) -> usize {
        (16 * self.request_bytes_max).max(32 * MIB)
    }

    /// The size of one stream's buffers and chunks, which is lower than `usual` where memory is short.
    pub fn stream_bytes(&self, usual: usize) -> usize {
        usual.min(self.client_memory_bytes / 1024)
    }

    /// The sizes of the watch buffers.
    pub fn watch_tuning(&self) -> state_machine::watch::Tuning {
        let usual = state_machine::watch::Tuning::default();
        state_machine::watch::Tuning {
            recent_bytes_max: usual.recent_bytes_max.min(self.client_memory_bytes / 8),
            outbox_bytes_max: self.stream_bytes(usual.outbox_bytes_max),
            step_bytes_max: self.stream_bytes(usual.step_bytes_max),
            revision_bytes_max: state_machine::kv::EVENT_COPIES_MAX * self.range_bytes_fitting(),
            ..usual
        }
    }

    /// The limits that the watch hub enforces.
    pub fn watches(&self) -> state_machine::watch::Limits {
        state_machine::watch::Limits {
            watchers_per_stream_max: self.watchers_per_stream_max,
            watchers_max: self.watchers_max,
            key_bytes_max: self.watch_key_bytes_max,
            progress_interval: self.watch_progress_interval,
        }
    }
}

impl Default for LimitsConfig {
    fn default() -> Self {
        LimitsConfig {
            request_bytes_max: 3 * MIB / 2,
            range_bytes_max: 256 * MIB,
            client_memory_bytes: 1024 * MIB,
            apply_bytes_max: usize::MAX,
            txn_ops_max: 128,
            leases_max: 1_000_000,
            proposals_count_max: 8192,
            proposals_bytes_max: 64 * MIB,
            concurrent_streams_max: 1024,
            connections_max: 4096,
            connections_reserved: 1024,
            connections_per_address_max: 2048,
            keepalive: Duration::from_secs(10),
            idle_timeout: Duration::from_secs(3600),
            handshakes_max: 1024,
            pipeline_window: 1024,
            watchers_per_stream_max: 10_000,
            watchers_max: 200_000,
            watch_key_bytes_max: 16 * 1024,
            watch_progress_interval: Duration::from_secs(600),
            request_timeout: Duration::from_secs(5),
            shutdown_timeout: Duration::from_secs(4),
        }
    }
}

/// An invalid configuration value, with its key as written in the configuration file.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{key} = {value} is not allowed: {allowed}")]
pub struct Invalid {
    /// Dotted key, for example `raft.election_ms`.
    pub key: &'static str,
    /// The value as the user would write it.
    pub value: String,
    /// What would be allowed, and why.
    pub allowed: String,
}

#[cfg(test)]
mod tests;
