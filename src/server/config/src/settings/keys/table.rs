//! The table of keys, in file order: top-level keys first.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::REQUEST_BYTES_LIMIT;

use super::{Key, Kind, Settings};

const MIB: u64 = 1024 * 1024;

/// Builds the table. The doc comment of a row is the key's help text, which `make reference` copies into the manual.
/// A last sentence that begins with "If not set:" becomes the default there.
macro_rules! keys {
    ($($(#[doc = $help:literal])+ $name:literal => $kind:expr,)+) => {
        &[$(Key { name: $name, kind: $kind, help: concat!($($help),+).trim_ascii_start() }),+]
    };
}

/// A key of any kind but a number, stored in this field of the settings.
macro_rules! field {
    ($kind:ident, $($field:ident).+) => {
        Kind::$kind { field: |s| &mut s.$($field).+ }
    };
}

/// A number, stored in a field of this integer type.
macro_rules! number {
    ($($field:ident).+: $type:ty, $range:expr) => {
        whole($range, stringify!($type), |s| s.$($field).+ as u64, |s, n| s.$($field).+ = n as $type)
    };
}

/// A number of milliseconds, stored as a `Duration`.
macro_rules! millis {
    ($($field:ident).+, $range:expr) => {
        whole($range, "u64", |s| s.$($field).+.as_millis() as u64, |s, n| s.$($field).+ = Duration::from_millis(n))
    };
}

/// A number of MiB, stored in bytes.
macro_rules! mib {
    ($($field:ident).+, $range:expr) => {
        whole($range, "u64", |s| s.$($field).+ as u64 / MIB, |s, n| s.$($field).+ = (n * MIB) as _)
    };
}

const fn whole(
    range: RangeInclusive<u64>,
    type_name: &'static str,
    get: fn(&Settings) -> u64,
    set: fn(&mut Settings, u64),
) -> Kind {
    Kind::Whole {
        min: *range.start(),
        max: *range.end(),
        type_name,
        get,
        set,
    }
}

/// All keys. Each range fits its field, which makes the casts above exact; a test round-trips both ends of every range.
pub const KEYS: &[Key] = keys! {
    /// Name of the center, 1 to 64 bytes without spaces. It is the same on every member, and cannot change once the
    /// data directory exists.
    "cluster_name" => field!(Text, node.cluster_name),
    /// Id of this member: unique in the cluster, never reused.
    "node_id" => number!(node.node_id: u64, 1..=i64::MAX as u64),
    /// Human-readable name of this member, 1 to 64 bytes without spaces. If not set: `node-<node_id>`.
    "node_alias" => field!(Text, node.node_alias),
    /// Address that the client listeners bind. A non-loopback address needs tls.client_ca or insecure_listen.
    "addr" => field!(Address, node.addr),
    /// Address that the peer listener binds. A non-loopback address needs a cluster token, and tls.peer_ca or
    /// insecure_listen. If not set: addr, or 127.0.0.1 if addr is not loopback and there is no token.
    "peer_addr" => field!(Address, node.peer_addr),
    /// Port of the gRPC services (etcd v3 and native API).
    "grpc_port" => number!(node.grpc_port: u16, 1..=65535),
    /// Port of the HTTP API, health and metrics.
    "http_port" => number!(node.http_port: u16, 1..=65535),
    /// Port on which other members of the cluster reach this one.
    "peer_port" => number!(node.peer_port: u16, 1..=65535),
    /// Address that the metrics listener binds. If not set: addr.
    "metrics_addr" => field!(Address, node.metrics_addr),
    /// Port that serves health and metrics only, without TLS, for probes and Prometheus; 0 disables it.
    "metrics_port" => Kind::Whole {
        min: 0,
        max: 65535,
        type_name: "u16",
        get: |s| s.node.metrics_port.map_or(0, u64::from),
        set: |s, n| s.node.metrics_port = (n != 0).then_some(n as u16),
    },
    /// Data directory, relative to the working directory.
    "data_path" => field!(Path, node.data_path),
    /// Initial members and their peer addresses, including this one. After the first start, the list only supplies
    /// addresses. If not set: only this member.
    "nodes" => field!(Members, node.nodes),
    /// Peer addresses of an existing cluster to join, instead of nodes; one is enough. Ignored once data_path holds the
    /// cluster's state.
    "join" => field!(Addresses, node.join),
    /// Secret that all members share, 16 to 1024 printable characters without spaces; required if a member is on
    /// another machine. Other local users can see a flag or variable, so prefer cluster_token_file.
    "cluster_token" => field!(Token, node.cluster_token),
    /// File that contains the cluster token. A token on a second line is accepted too, for a rotation.
    "cluster_token_file" => field!(File, cluster_token_file),
    /// Peer address advertised to other members; needed with join when peer_addr is 0.0.0.0. If not set: the entry in
    /// nodes, else peer_addr and peer_port.
    "advertise_peer" => field!(Target, node.advertise.peer),
    /// gRPC address advertised to clients. If not set: addr and grpc_port.
    "advertise_client" => field!(Target, node.advertise.client),
    /// HTTP address advertised to clients. If not set: addr and http_port.
    "advertise_http" => field!(Target, node.advertise.http),
    /// Browser origins, as `https://host`, allowed to call the HTTP API and the JSON gateway (CORS).
    "allowed_origins" => field!(Origins, node.allowed_origins),
    /// Allow a non-loopback addr or peer_addr without requiring client certificates.
    "insecure_listen" => field!(Switch, insecure_listen),

    /// Server certificate of the client ports, with its intermediates (PEM); makes them TLS-only.
    "tls.cert" => field!(File, node.tls.client.cert),
    /// Private key of tls.cert.
    "tls.key" => field!(File, node.tls.client.key),
    /// CA certificates for clients (PEM); makes a client certificate mandatory.
    "tls.client_ca" => field!(File, node.tls.client.ca),
    /// Revocation lists of tls.client_ca (PEM).
    "tls.client_crl" => field!(File, node.tls.client.crl),
    /// This member's peer certificate (PEM); makes peer connections TLS-only.
    "tls.peer_cert" => field!(File, node.tls.peer.cert),
    /// Private key of tls.peer_cert.
    "tls.peer_key" => field!(File, node.tls.peer.key),
    /// CA certificates for members (PEM); these CAs must not sign anything else.
    "tls.peer_ca" => field!(File, node.tls.peer.ca),
    /// Revocation lists of tls.peer_ca (PEM).
    "tls.peer_crl" => field!(File, node.tls.peer.crl),
    /// DNS name in the certificate of each member; {id} stands for its node_id.
    "tls.peer_name" => field!(Text, node.tls.peer_name),

    /// Public key that verifies user tokens (PEM); switches from random tokens to JWTs.
    "auth.jwt_public_key" => field!(File, node.auth.jwt_public_key),
    /// Private key of auth.jwt_public_key; without it, users must log in at other members.
    "auth.jwt_private_key" => field!(File, node.auth.jwt_private_key),
    /// Lifetime of a user token after its last use; of a JWT, after the login.
    "auth.token_ttl_ms" => millis!(node.auth.token_ttl, 1000..=31_536_000_000),
    /// Serve the Status RPC without a login when authentication is enabled; RabbitMQ calls it before logging in.
    "auth.anonymous_status" => field!(Switch, node.auth.anonymous_status),

    /// log4rs configuration. The default falls back to log4rs.yaml beside the --conf file, then to a built-in copy.
    "log.log_config" => field!(Path, log.config),
    /// Directory of all log files; replaces ${log_path} in the log4rs configuration.
    "log.log_path" => field!(Path, log.path),
    /// Level of the server and raft logs: off, error, warn, info, debug, trace.
    "log.level" => field!(Level, log.level),

    /// Interval of a leader's heartbeats.
    "raft.heartbeat_ms" => millis!(node.raft.heartbeat, 1..=60000),
    /// Election timeout; at least 3 heartbeat intervals.
    "raft.election_ms" => millis!(node.raft.election, 3..=600000),
    /// Applied log entries kept for lagging members.
    "raft.log_retention_entries" => number!(node.raft.log_retention_entries: u64, 1..=1_000_000_000),
    /// Maximum MiB of applied log entries kept, even if they are fewer than raft.log_retention_entries.
    "raft.log_retention_mib" => mib!(node.raft.log_retention_bytes, 1..=1_048_576),
    /// Rate limit for sending a snapshot to one member.
    "raft.snapshot_bytes_per_second" => number!(node.raft.snapshot_bytes_per_second: u64, 65_536..=1_099_511_627_776),
    /// Maximum bytes of messages queued for one member, at least limits.request_bytes_max; further ones are dropped and
    /// resent later. A memory budget can lower the default.
    "raft.peer_queue_bytes" => number!(node.raft.peer_queue_bytes: usize, 1_048_576..=1_099_511_627_776),

    /// Memory budget in MiB, which sizes the caches and queues that are not set; 0 takes 3/4 of the cgroup limit.
    "storage.memory_mib" => mib!(node.storage.memory_bytes, 0..=16_777_216),
    /// Size of the block cache in MiB. A memory budget replaces the default.
    "storage.block_cache_mib" => mib!(node.storage.block_cache_bytes, 1..=1_048_576),
    /// Write buffer of each column family in MiB. A first start refuses more than 64, at which the state is flushed.
    /// A memory budget can lower the default.
    "storage.write_buffer_mib" => mib!(node.storage.write_buffer_bytes, 1..=65_536),
    /// The data format in which a new cluster starts, and at least 5. The lowest value among the members applies. It
    /// has no effect on an existing or restored cluster.
    "storage.initial_format" => number!(node.storage.initial_format: u8, 1..=storage::FORMAT_MAX as u64),
    /// Has no effect: a value of 32 KiB or more is always stored separately.
    "storage.large_values_raise_format" => field!(Switch, node.storage.large_values_raise_format),
    /// MiB of keys and values, old versions included, above which writes that grow the store are rejected.
    "storage.quota_mib" => mib!(node.storage.quota_bytes, 1..=16_777_216),
    /// From 70 % of the quota on, compact the oldest history, even if another setting would keep it.
    "storage.compact_before_quota" => field!(Switch, node.storage.compact_before_quota),
    /// How long no key expires or becomes due after the center has started or has had no leader for five seconds, so
    /// that applications can renew their deadlines.
    "storage.deadline_grace_ms" => millis!(node.storage.deadline_grace, 0..=86_400_000),
    /// Number of latest revisions that auto-compaction keeps; 0 disables it.
    "storage.auto_compaction_revisions" => number!(node.storage.auto_compaction_revisions: u64, 0..=1_000_000_000_000),
    /// Period of history that auto-compaction keeps; 0 disables it.
    "storage.auto_compaction_period_ms" => millis!(node.storage.auto_compaction_period, 0..=31_536_000_000),
    /// How often each member verifies its stored state and the leader compares the members' state hashes; at least 100,
    /// or 0 to disable.
    "storage.corruption_check_interval_ms" => millis!(node.storage.corruption_check_interval, 0..=31_536_000_000),

    /// Maximum request size in bytes, up to 12 MiB; the same on every member.
    "limits.request_bytes_max" => number!(node.limits.request_bytes_max: usize, 1024..=REQUEST_BYTES_LIMIT as u64),
    /// Maximum size of the response to a range or a read-only transaction, at least limits.request_bytes_max; read
    /// larger ranges in pages. The server adapts the default to its memory.
    "limits.range_bytes_max" => number!(node.limits.range_bytes_max: usize, 2_097_152..=4_294_967_295),
    /// MiB for the requests, responses and watch buffers of all clients together, at least 16 times
    /// limits.request_bytes_max. The server adapts the default to its memory.
    "limits.client_memory_mib" => mib!(node.limits.client_memory_bytes, 32..=16_777_216),
    /// Maximum operations in one branch of a transaction, including nested transactions.
    "limits.txn_ops_max" => number!(node.limits.txn_ops_max: usize, 1..=1_000_000),
    /// Maximum number of live leases; each takes about 300 bytes of memory.
    "limits.leases_max" => number!(node.limits.leases_max: usize, 1..=10_000_000),
    /// Maximum pending proposals. Ordinary writes are rejected above three quarters of this; the rest is reserved for
    /// renewals, heartbeats and administration.
    "limits.proposals_count_max" => number!(node.limits.proposals_count_max: usize, 1..=10_000_000),
    /// Maximum bytes of pending proposals, with the same reserve; at least limits.request_bytes_max. A memory budget
    /// can lower the default.
    "limits.proposals_bytes_max" => number!(node.limits.proposals_bytes_max: usize, 1024..=1_099_511_627_776),
    /// Maximum unary requests that one gRPC connection executes at once; further ones wait.
    "limits.concurrent_streams_max" => number!(node.limits.concurrent_streams_max: u32, 1..=1_000_000),
    /// Maximum client connections per listener.
    "limits.connections_max" => number!(node.limits.connections_max: usize, 1..=1_000_000),
    /// Maximum client connections per listener from one IP address or IPv6 /64; further ones are closed.
    "limits.connections_per_address_max" => number!(node.limits.connections_per_address_max: usize, 1..=1_000_000),
    /// Idle time before a gRPC client is pinged, and the time it has to respond.
    "limits.keepalive_ms" => millis!(node.limits.keepalive, 100..=3_600_000),
    /// A gRPC connection without requests or streams is closed after one to two times this period.
    "limits.idle_timeout_ms" => millis!(node.limits.idle_timeout, 100..=31_536_000_000),
    /// Maximum pending TLS handshakes; a new one evicts the oldest.
    "limits.handshakes_max" => number!(node.limits.handshakes_max: usize, 1..=1_000_000),
    /// Maximum operations in flight per Pipeline stream.
    "limits.pipeline_window" => number!(node.limits.pipeline_window: usize, 1..=1_000_000),
    /// Maximum watchers per Watch stream.
    "limits.watchers_per_stream_max" => number!(node.limits.watchers_per_stream_max: usize, 1..=10_000_000),
    /// Maximum watchers on this member.
    "limits.watchers_max" => number!(node.limits.watchers_max: usize, 1..=10_000_000),
    /// Maximum bytes of a watcher's key and range end.
    "limits.watch_key_bytes_max" => number!(node.limits.watch_key_bytes_max: usize, 1..=2_097_152),
    /// Interval of progress notifications for watchers that request them.
    "limits.watch_progress_interval_ms" => millis!(node.limits.watch_progress_interval, 100..=86_400_000),
    /// Default and maximum deadline of a request.
    "limits.request_timeout_ms" => millis!(node.limits.request_timeout, 1..=3_600_000),
    /// Time that requests in flight get to finish when the member stops.
    "limits.shutdown_timeout_ms" => millis!(node.limits.shutdown_timeout, 1..=3_600_000),

    /// How long a broker may lead after a heartbeat. It must be at least twice placement.heartbeat_ms, and should
    /// outlast an election of the center.
    "placement.lease_ms" => millis!(node.placement.lease, 2..=3_600_000),
    /// Heartbeat interval of brokers.
    "placement.heartbeat_ms" => millis!(node.placement.heartbeat, 1..=600_000),
    /// Tolerated clock drift between a broker and the center over one lease.
    "placement.drift_ms" => millis!(node.placement.drift, 0..=600_000),
    /// Grace period after lease expiry for a broker that still accepts connections; 0 disables probing.
    "placement.probe_ms" => millis!(node.placement.probe, 0..=3_600_000),
    /// If more than this percentage of a cluster's brokers is fenced within placement.fence_window_ms, the center
    /// delays replacing the replicas of the further ones. Their shards still fail over.
    "placement.fence_percent" => number!(node.placement.fence_percent: u32, 1..=100),
    /// Time window for placement.fence_percent.
    "placement.fence_window_ms" => millis!(node.placement.fence_window, 0..=86_400_000),
    /// How long a shard waits for a complete replica before an unclean election, if its group allows one.
    "placement.unclean_wait_ms" => millis!(node.placement.unclean_wait, 0..=86_400_000),
    /// How long a change of leader waits for asynchronous replicas to report their positions or catch up.
    "placement.position_wait_ms" => millis!(node.placement.position_wait, 100..=600_000),
    /// Let a request raise the data format above 5, which ends downgrades. With false, such a request is refused. Also
    /// named placement.failover_raises_format.
    "placement.auto_raise_format" => field!(Switch, node.placement.auto_raise_format),

    /// Address that the DNS listener binds. If not set: addr.
    "dns.addr" => field!(Address, node.dns.addr),
    /// UDP and TCP port for looking up shards and services over DNS; 0 disables it.
    "dns.port" => number!(node.dns.port: u16, 0..=65535),
    /// The DNS zone.
    "dns.domain" => field!(Text, node.dns.domain),
    /// The broker clusters that DNS serves, to anyone who reaches its port.
    "dns.clusters" => field!(Clusters, node.dns.clusters),
    /// How long resolvers may keep an answer, in seconds.
    "dns.ttl_seconds" => number!(node.dns.ttl_seconds: u32, 0..=3600),
    /// How long a member without a leader answers from its last known state; 0: not at all.
    "dns.stale_ms" => millis!(node.dns.stale, 0..=604_800_000),
    /// Clients that may get UDP responses of more than 1232 bytes, as HAProxy needs them. Loopback always may.
    "dns.trusted_networks" => field!(Networks, node.dns.trusted_networks),

    /// Peer addresses of all servers, at most 10 and the same list on each, instead of node_id, nodes and join. The
    /// servers then bootstrap, join and replace themselves.
    "set.members" => field!(Addresses, node.set.members),
    /// Whether the first of set.members creates a cluster when none of them has data.
    "set.bootstrap" => field!(Switch, node.set.bootstrap),
    /// Whether a stop waits until the quorum can spare this member; a second signal ends the wait.
    "set.safe_stop" => field!(Switch, node.set.safe_stop),
    /// If set, a new cluster starts with authentication enabled, and this user has the role root.
    "set.admin" => field!(Text, node.set.admin),
    /// File with the password of set.admin; without it, that user needs a certificate.
    "set.admin_password_file" => field!(File, node.set.admin_password_file),

    /// Directory for scheduled backups, outside data_path; without it, none are saved.
    "backup.path" => field!(File, node.backup.path),
    /// Age of the newest backup at which the next one is saved.
    "backup.interval_ms" => millis!(node.backup.interval, 1000..=31_536_000_000),
    /// Number of this cluster's backups that are kept.
    "backup.keep" => number!(node.backup.keep: usize, 1..=100_000),
};
