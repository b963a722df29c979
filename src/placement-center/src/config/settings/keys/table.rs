//! The table of keys, in file order: top-level keys first.

use std::time::Duration;

use crate::config::REQUEST_BYTES_LIMIT;

use super::{Key, Kind};

const MIB: u64 = 1024 * 1024;

/// All keys. Each range fits its field, which makes the casts below exact; a test round-trips both ends of every range.
pub const KEYS: &[Key] = &[
    Key {
        name: "cluster_name",
        kind: Kind::Text {
            field: |s| &mut s.node.cluster_name,
        },
        help: "Name of the cluster, part of its identity: the same on every member, never changed.",
    },
    Key {
        name: "node_id",
        kind: Kind::Whole {
            min: 1,
            max: i64::MAX as u64,
            get: |s| s.node.node_id,
            set: |s, n| s.node.node_id = n,
        },
        help: "Id of this member: unique in the cluster, never reused.",
    },
    Key {
        name: "node_alias",
        kind: Kind::Text {
            field: |s| &mut s.node.node_alias,
        },
        help: "Human-readable name of this member; node-<node_id> if not set.",
    },
    Key {
        name: "addr",
        kind: Kind::Address {
            field: |s| &mut s.node.addr,
        },
        help: "Address that the client listeners bind.",
    },
    Key {
        name: "peer_addr",
        kind: Kind::Address {
            field: |s| &mut s.node.peer_addr,
        },
        help: "Address that the peer listener binds. If not set: addr, or 127.0.0.1 without a cluster token.",
    },
    Key {
        name: "grpc_port",
        kind: Kind::Whole {
            min: 1,
            max: 65535,
            get: |s| s.node.grpc_port as u64,
            set: |s, n| s.node.grpc_port = n as u16,
        },
        help: "Port of the gRPC services (etcd v3 and native API).",
    },
    Key {
        name: "http_port",
        kind: Kind::Whole {
            min: 1,
            max: 65535,
            get: |s| s.node.http_port as u64,
            set: |s, n| s.node.http_port = n as u16,
        },
        help: "Port of the HTTP API, health and metrics.",
    },
    Key {
        name: "peer_port",
        kind: Kind::Whole {
            min: 1,
            max: 65535,
            get: |s| s.node.peer_port as u64,
            set: |s, n| s.node.peer_port = n as u16,
        },
        help: "Port on which other members of the cluster reach this one.",
    },
    Key {
        name: "metrics_addr",
        kind: Kind::Address {
            field: |s| &mut s.node.metrics_addr,
        },
        help: "Address that the metrics listener binds. If not set: addr.",
    },
    Key {
        name: "metrics_port",
        kind: Kind::Whole {
            min: 0,
            max: 65535,
            get: |s| s.node.metrics_port.map_or(0, u64::from),
            set: |s, n| s.node.metrics_port = (n != 0).then_some(n as u16),
        },
        help: "Port that serves health and metrics only, without TLS, for probes and Prometheus; 0 disables it.",
    },
    Key {
        name: "data_path",
        kind: Kind::Path {
            field: |s| &mut s.node.data_path,
        },
        help: "Data directory, relative to the working directory.",
    },
    Key {
        name: "nodes",
        kind: Kind::Members {
            field: |s| &mut s.node.nodes,
        },
        help: "Initial members and their peer addresses, including this one; if not set, only this member. \
               Read once, when data_path is new; see advertise_peer.",
    },
    Key {
        name: "join",
        kind: Kind::Addresses {
            field: |s| &mut s.node.join,
        },
        help: "Peer addresses of an existing cluster to join, instead of nodes; one is enough. Ignored once data_path \
               holds the cluster's state.",
    },
    Key {
        name: "cluster_token",
        kind: Kind::Token {
            field: |s| &mut s.node.cluster_token,
        },
        help: "Secret that all members share, 16 characters or more. A flag or variable is visible to others on \
               the machine: prefer cluster_token_file.",
    },
    Key {
        name: "cluster_token_file",
        kind: Kind::File {
            field: |s| &mut s.cluster_token_file,
        },
        help: "File that contains the cluster token.",
    },
    Key {
        name: "advertise_peer",
        kind: Kind::Target {
            field: |s| &mut s.node.advertise.peer,
        },
        help: "Peer address advertised to other members. If not set: the entry in nodes, else peer_addr and peer_port.",
    },
    Key {
        name: "advertise_client",
        kind: Kind::Target {
            field: |s| &mut s.node.advertise.client,
        },
        help: "gRPC address advertised to clients. If not set: addr and grpc_port.",
    },
    Key {
        name: "advertise_http",
        kind: Kind::Target {
            field: |s| &mut s.node.advertise.http,
        },
        help: "HTTP address advertised to clients. If not set: addr and http_port.",
    },
    Key {
        name: "allowed_origins",
        kind: Kind::Origins {
            field: |s| &mut s.node.allowed_origins,
        },
        help: "Browser origins allowed to call the HTTP API and the JSON gateway (CORS).",
    },
    Key {
        name: "insecure_listen",
        kind: Kind::Switch {
            field: |s| &mut s.insecure_listen,
        },
        help: "Allow a non-loopback addr or peer_addr without requiring client certificates.",
    },
    Key {
        name: "tls.cert",
        kind: Kind::File {
            field: |s| &mut s.node.tls.client.cert,
        },
        help: "Server certificate of the client ports (PEM); makes them TLS-only.",
    },
    Key {
        name: "tls.key",
        kind: Kind::File {
            field: |s| &mut s.node.tls.client.key,
        },
        help: "Private key of tls.cert.",
    },
    Key {
        name: "tls.client_ca",
        kind: Kind::File {
            field: |s| &mut s.node.tls.client.ca,
        },
        help: "CA certificates for clients (PEM); makes a client certificate mandatory.",
    },
    Key {
        name: "tls.client_crl",
        kind: Kind::File {
            field: |s| &mut s.node.tls.client.crl,
        },
        help: "Revocation lists of tls.client_ca (PEM).",
    },
    Key {
        name: "tls.peer_cert",
        kind: Kind::File {
            field: |s| &mut s.node.tls.peer.cert,
        },
        help: "This member's peer certificate (PEM); makes peer connections TLS-only.",
    },
    Key {
        name: "tls.peer_key",
        kind: Kind::File {
            field: |s| &mut s.node.tls.peer.key,
        },
        help: "Private key of tls.peer_cert.",
    },
    Key {
        name: "tls.peer_ca",
        kind: Kind::File {
            field: |s| &mut s.node.tls.peer.ca,
        },
        help: "CA certificates for members (PEM); these CAs must not sign anything else.",
    },
    Key {
        name: "tls.peer_crl",
        kind: Kind::File {
            field: |s| &mut s.node.tls.peer.crl,
        },
        help: "Revocation lists of tls.peer_ca (PEM).",
    },
    Key {
        name: "tls.peer_name",
        kind: Kind::Text {
            field: |s| &mut s.node.tls.peer_name,
        },
        help: "DNS name in the certificate of each member; {id} stands for its node_id.",
    },
    Key {
        name: "auth.jwt_public_key",
        kind: Kind::File {
            field: |s| &mut s.node.auth.jwt_public_key,
        },
        help: "Public key that verifies user tokens (PEM); switches from random tokens to JWTs.",
    },
    Key {
        name: "auth.jwt_private_key",
        kind: Kind::File {
            field: |s| &mut s.node.auth.jwt_private_key,
        },
        help: "Private key of auth.jwt_public_key; without it, users must log in at other members.",
    },
    Key {
        name: "auth.token_ttl_ms",
        kind: Kind::Whole {
            min: 1000,
            max: 31_536_000_000,
            get: |s| s.node.auth.token_ttl.as_millis() as u64,
            set: |s, n| s.node.auth.token_ttl = Duration::from_millis(n),
        },
        help: "Lifetime of a user token after its last use; of a JWT, after the login.",
    },
    Key {
        name: "auth.anonymous_status",
        kind: Kind::Switch {
            field: |s| &mut s.node.auth.anonymous_status,
        },
        help: "Serve the Status RPC without a login when authentication is enabled; RabbitMQ calls it before logging in.",
    },
    Key {
        name: "log.log_config",
        kind: Kind::Path {
            field: |s| &mut s.log.config,
        },
        help: "log4rs configuration. If the default file is missing, a built-in copy is used.",
    },
    Key {
        name: "log.log_path",
        kind: Kind::Path {
            field: |s| &mut s.log.path,
        },
        help: "Directory of all log files; replaces ${log_path} in the log4rs configuration.",
    },
    Key {
        name: "log.level",
        kind: Kind::Level {
            field: |s| &mut s.log.level,
        },
        help: "Level of the server and raft logs: off, error, warn, info, debug, trace.",
    },
    Key {
        name: "raft.heartbeat_ms",
        kind: Kind::Whole {
            min: 1,
            max: 60000,
            get: |s| s.node.raft.heartbeat.as_millis() as u64,
            set: |s, n| s.node.raft.heartbeat = Duration::from_millis(n),
        },
        help: "Interval of a leader's heartbeats.",
    },
    Key {
        name: "raft.election_ms",
        kind: Kind::Whole {
            min: 3,
            max: 600000,
            get: |s| s.node.raft.election.as_millis() as u64,
            set: |s, n| s.node.raft.election = Duration::from_millis(n),
        },
        help: "Election timeout; at least 3 heartbeat intervals.",
    },
    Key {
        name: "raft.log_retention_entries",
        kind: Kind::Whole {
            min: 1,
            max: 1_000_000_000,
            get: |s| s.node.raft.log_retention_entries,
            set: |s, n| s.node.raft.log_retention_entries = n,
        },
        help: "Applied log entries kept for lagging members.",
    },
    Key {
        name: "raft.log_retention_mib",
        kind: Kind::Whole {
            min: 1,
            max: 1_048_576,
            get: |s| s.node.raft.log_retention_bytes / MIB,
            set: |s, n| s.node.raft.log_retention_bytes = n * MIB,
        },
        help: "Maximum MiB of applied log entries kept.",
    },
    Key {
        name: "raft.snapshot_bytes_per_second",
        kind: Kind::Whole {
            min: 65_536,
            max: 1_099_511_627_776,
            get: |s| s.node.raft.snapshot_bytes_per_second,
            set: |s, n| s.node.raft.snapshot_bytes_per_second = n,
        },
        help: "Rate limit for sending a snapshot to one member.",
    },
    Key {
        name: "raft.peer_queue_bytes",
        kind: Kind::Whole {
            min: 1_048_576,
            max: 1_099_511_627_776,
            get: |s| s.node.raft.peer_queue_bytes as u64,
            set: |s, n| s.node.raft.peer_queue_bytes = n as usize,
        },
        help: "Maximum bytes of messages queued for one member; further ones are dropped and resent later.",
    },
    Key {
        name: "storage.block_cache_mib",
        kind: Kind::Whole {
            min: 1,
            max: 1_048_576,
            get: |s| s.node.storage.block_cache_bytes as u64 / MIB,
            set: |s, n| s.node.storage.block_cache_bytes = (n * MIB) as usize,
        },
        help: "Size of the block cache in MiB.",
    },
    Key {
        name: "storage.write_buffer_mib",
        kind: Kind::Whole {
            min: 1,
            max: 65_536,
            get: |s| s.node.storage.write_buffer_bytes as u64 / MIB,
            set: |s, n| s.node.storage.write_buffer_bytes = (n * MIB) as usize,
        },
        help: "Write buffer of each column family in MiB; capped at 64.",
    },
    Key {
        name: "storage.quota_mib",
        kind: Kind::Whole {
            min: 1,
            max: 16_777_216,
            get: |s| s.node.storage.quota_bytes / MIB,
            set: |s, n| s.node.storage.quota_bytes = n * MIB,
        },
        help: "MiB of keys and values, old versions included, above which writes that grow the store are rejected.",
    },
    Key {
        name: "storage.auto_compaction_revisions",
        kind: Kind::Whole {
            min: 0,
            max: 1_000_000_000_000,
            get: |s| s.node.storage.auto_compaction_revisions,
            set: |s, n| s.node.storage.auto_compaction_revisions = n,
        },
        help: "Number of latest revisions that auto-compaction keeps; 0 disables it.",
    },
    Key {
        name: "storage.auto_compaction_period_ms",
        kind: Kind::Whole {
            min: 0,
            max: 31_536_000_000,
            get: |s| s.node.storage.auto_compaction_period.as_millis() as u64,
            set: |s, n| s.node.storage.auto_compaction_period = Duration::from_millis(n),
        },
        help: "Period of history that auto-compaction keeps; 0 disables it.",
    },
    Key {
        name: "storage.corruption_check_interval_ms",
        kind: Kind::Whole {
            min: 0,
            max: 31_536_000_000,
            get: |s| s.node.storage.corruption_check_interval.as_millis() as u64,
            set: |s, n| s.node.storage.corruption_check_interval = Duration::from_millis(n),
        },
        help: "How often each member verifies its stored state and the leader compares the members' state hashes; \
               at least 100, or 0 to disable.",
    },
    Key {
        name: "limits.request_bytes_max",
        kind: Kind::Whole {
            min: 1024,
            max: REQUEST_BYTES_LIMIT as u64,
            get: |s| s.node.limits.request_bytes_max as u64,
            set: |s, n| s.node.limits.request_bytes_max = n as usize,
        },
        help: "Maximum request size in bytes, up to 12 MiB; the same on every member.",
    },
    Key {
        name: "limits.range_bytes_max",
        kind: Kind::Whole {
            min: 2_097_152,
            max: 4_294_967_295,
            get: |s| s.node.limits.range_bytes_max as u64,
            set: |s, n| s.node.limits.range_bytes_max = n as usize,
        },
        help: "Maximum size of one range response; read larger ranges in pages.",
    },
    Key {
        name: "limits.txn_ops_max",
        kind: Kind::Whole {
            min: 1,
            max: 1_000_000,
            get: |s| s.node.limits.txn_ops_max as u64,
            set: |s, n| s.node.limits.txn_ops_max = n as usize,
        },
        help: "Maximum operations in one branch of a transaction, including nested transactions.",
    },
    Key {
        name: "limits.leases_max",
        kind: Kind::Whole {
            min: 1,
            max: 10_000_000,
            get: |s| s.node.limits.leases_max as u64,
            set: |s, n| s.node.limits.leases_max = n as usize,
        },
        help: "Maximum number of live leases; each takes about 300 bytes of memory.",
    },
    Key {
        name: "limits.proposals_count_max",
        kind: Kind::Whole {
            min: 1,
            max: 10_000_000,
            get: |s| s.node.limits.proposals_count_max as u64,
            set: |s, n| s.node.limits.proposals_count_max = n as usize,
        },
        help: "Maximum pending proposals; ordinary writes are rejected above three quarters of this.",
    },
    Key {
        name: "limits.proposals_bytes_max",
        kind: Kind::Whole {
            min: 1024,
            max: 1_099_511_627_776,
            get: |s| s.node.limits.proposals_bytes_max as u64,
            set: |s, n| s.node.limits.proposals_bytes_max = n as usize,
        },
        help: "Maximum bytes of pending proposals; at least limits.request_bytes_max.",
    },
    Key {
        name: "limits.concurrent_streams_max",
        kind: Kind::Whole {
            min: 1,
            max: 1_000_000,
            get: |s| s.node.limits.concurrent_streams_max as u64,
            set: |s, n| s.node.limits.concurrent_streams_max = n as u32,
        },
        help: "Maximum concurrent requests per client connection.",
    },
    Key {
        name: "limits.connections_max",
        kind: Kind::Whole {
            min: 1,
            max: 1_000_000,
            get: |s| s.node.limits.connections_max as u64,
            set: |s, n| s.node.limits.connections_max = n as usize,
        },
        help: "Maximum client connections per listener.",
    },
    Key {
        name: "limits.connections_per_address_max",
        kind: Kind::Whole {
            min: 1,
            max: 1_000_000,
            get: |s| s.node.limits.connections_per_address_max as u64,
            set: |s, n| s.node.limits.connections_per_address_max = n as usize,
        },
        help: "Maximum client connections per listener from one IP address.",
    },
    Key {
        name: "limits.keepalive_ms",
        kind: Kind::Whole {
            min: 100,
            max: 3_600_000,
            get: |s| s.node.limits.keepalive.as_millis() as u64,
            set: |s, n| s.node.limits.keepalive = Duration::from_millis(n),
        },
        help: "Idle time before a gRPC client is pinged, and the time it has to respond.",
    },
    Key {
        name: "limits.idle_timeout_ms",
        kind: Kind::Whole {
            min: 100,
            max: 31_536_000_000,
            get: |s| s.node.limits.idle_timeout.as_millis() as u64,
            set: |s, n| s.node.limits.idle_timeout = Duration::from_millis(n),
        },
        help: "Time after which a gRPC connection without requests or streams is closed.",
    },
    Key {
        name: "limits.handshakes_max",
        kind: Kind::Whole {
            min: 1,
            max: 1_000_000,
            get: |s| s.node.limits.handshakes_max as u64,
            set: |s, n| s.node.limits.handshakes_max = n as usize,
        },
        help: "Maximum pending TLS handshakes; a new one evicts the oldest.",
    },
    Key {
        name: "limits.pipeline_window",
        kind: Kind::Whole {
            min: 1,
            max: 1_000_000,
            get: |s| s.node.limits.pipeline_window as u64,
            set: |s, n| s.node.limits.pipeline_window = n as usize,
        },
        help: "Maximum operations in flight per Pipeline stream.",
    },
    Key {
        name: "limits.watchers_per_stream_max",
        kind: Kind::Whole {
            min: 1,
            max: 10_000_000,
            get: |s| s.node.limits.watchers_per_stream_max as u64,
            set: |s, n| s.node.limits.watchers_per_stream_max = n as usize,
        },
        help: "Maximum watchers per Watch stream.",
    },
    Key {
        name: "limits.watchers_max",
        kind: Kind::Whole {
            min: 1,
            max: 10_000_000,
            get: |s| s.node.limits.watchers_max as u64,
            set: |s, n| s.node.limits.watchers_max = n as usize,
        },
        help: "Maximum watchers on this member.",
    },
    Key {
        name: "limits.watch_key_bytes_max",
        kind: Kind::Whole {
            min: 1,
            max: 2_097_152,
            get: |s| s.node.limits.watch_key_bytes_max as u64,
            set: |s, n| s.node.limits.watch_key_bytes_max = n as usize,
        },
        help: "Maximum bytes of a watcher's key and range end.",
    },
    Key {
        name: "limits.watch_progress_interval_ms",
        kind: Kind::Whole {
            min: 100,
            max: 86_400_000,
            get: |s| s.node.limits.watch_progress_interval.as_millis() as u64,
            set: |s, n| s.node.limits.watch_progress_interval = Duration::from_millis(n),
        },
        help: "Interval of progress notifications for watchers that request them.",
    },
    Key {
        name: "limits.request_timeout_ms",
        kind: Kind::Whole {
            min: 1,
            max: 3_600_000,
            get: |s| s.node.limits.request_timeout.as_millis() as u64,
            set: |s, n| s.node.limits.request_timeout = Duration::from_millis(n),
        },
        help: "Default and maximum deadline of a request.",
    },
    Key {
        name: "limits.shutdown_timeout_ms",
        kind: Kind::Whole {
            min: 1,
            max: 3_600_000,
            get: |s| s.node.limits.shutdown_timeout.as_millis() as u64,
            set: |s, n| s.node.limits.shutdown_timeout = Duration::from_millis(n),
        },
        help: "Time that requests in flight get to finish when the node stops.",
    },
    Key {
        name: "placement.lease_ms",
        kind: Kind::Whole {
            min: 2,
            max: 3_600_000,
            get: |s| s.node.placement.lease.as_millis() as u64,
            set: |s, n| s.node.placement.lease = Duration::from_millis(n),
        },
        help: "How long a broker may lead after a heartbeat; at least twice placement.heartbeat_ms.",
    },
    Key {
        name: "placement.heartbeat_ms",
        kind: Kind::Whole {
            min: 1,
            max: 600_000,
            get: |s| s.node.placement.heartbeat.as_millis() as u64,
            set: |s, n| s.node.placement.heartbeat = Duration::from_millis(n),
        },
        help: "Heartbeat interval of brokers.",
    },
    Key {
        name: "placement.drift_ms",
        kind: Kind::Whole {
            min: 0,
            max: 600_000,
            get: |s| s.node.placement.drift.as_millis() as u64,
            set: |s, n| s.node.placement.drift = Duration::from_millis(n),
        },
        help: "Tolerated clock drift between a broker and the center over one lease.",
    },
    Key {
        name: "placement.probe_ms",
        kind: Kind::Whole {
            min: 0,
            max: 3_600_000,
            get: |s| s.node.placement.probe.as_millis() as u64,
            set: |s, n| s.node.placement.probe = Duration::from_millis(n),
        },
        help: "Grace period after lease expiry for a broker that still accepts connections; 0 disables probing.",
    },
    Key {
        name: "placement.fence_percent",
        kind: Kind::Whole {
            min: 1,
            max: 100,
            get: |s| s.node.placement.fence_percent as u64,
            set: |s, n| s.node.placement.fence_percent = n as u32,
        },
        help: "Percentage of a cluster's brokers that may be fenced within placement.fence_window_ms.",
    },
    Key {
        name: "placement.fence_window_ms",
        kind: Kind::Whole {
            min: 0,
            max: 86_400_000,
            get: |s| s.node.placement.fence_window.as_millis() as u64,
            set: |s, n| s.node.placement.fence_window = Duration::from_millis(n),
        },
        help: "Time window for placement.fence_percent.",
    },
    Key {
        name: "placement.unclean_wait_ms",
        kind: Kind::Whole {
            min: 0,
            max: 86_400_000,
            get: |s| s.node.placement.unclean_wait.as_millis() as u64,
            set: |s, n| s.node.placement.unclean_wait = Duration::from_millis(n),
        },
        help: "How long a shard waits for a complete replica before an unclean election, if its group allows one.",
    },
];
