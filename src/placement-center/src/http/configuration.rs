//! `GET /v1/config`: how this member is set up, under the names of the configuration file.
//!
//! The configuration is taken apart field by field, so that a new one cannot be forgotten, and a secret one is left out
//! on purpose rather than by luck.

use super::Shared;
use super::error::ApiError;
use super::path::NoQuery;
use super::reference::{Api, about};
use crate::config::{
    AdvertiseConfig, AuthConfig, Config, LimitsConfig, PlacementConfig, RaftConfig, StorageConfig,
    TlsConfig,
};
use axum::Json;
use axum::extract::State;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use utoipa::ToSchema;

const MIB: u64 = 1024 * 1024;

/// The route.
pub(super) fn routes() -> Api<Shared> {
    let text = "Shows how this member is set up, under the names of its configuration file.";
    let about = about("get_config", text).answers::<Configuration>(200);
    Api::section("node").get("/v1/config", config, about)
}

async fn config(State(shared): State<Shared>, _: NoQuery) -> Result<Json<Configuration>, ApiError> {
    Ok(Json(Configuration::of(&shared.parts.config)))
}

fn path(file: Option<&PathBuf>) -> Option<String> {
    Some(file?.to_string_lossy().into_owned())
}

fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// What stands in the configuration file, and what is usual where nothing does.
#[derive(Debug, Serialize, ToSchema)]
struct Configuration {
    cluster_name: String,
    node_id: u64,
    node_alias: String,
    addr: String,
    peer_addr: String,
    grpc_port: u16,
    http_port: u16,
    peer_port: u16,
    metrics_addr: String,
    /// 0: there is no metrics listener.
    metrics_port: u16,
    data_path: String,
    advertise_peer: Option<String>,
    advertise_client: Option<String>,
    advertise_http: Option<String>,
    nodes: BTreeMap<String, String>,
    join: Vec<String>,
    /// A secret: only whether there is one.
    cluster_token_set: bool,
    allowed_origins: Vec<String>,
    raft: RaftTold,
    storage: StorageTold,
    limits: LimitsTold,
    tls: TlsTold,
    auth: AuthTold,
    placement: PlacementTold,
}

impl Configuration {
    fn of(config: &Config) -> Configuration {
        let Config {
            cluster_name,
            node_id,
            node_alias,
            addr,
            peer_addr,
            grpc_port,
            http_port,
            peer_port,
            metrics_addr,
            metrics_port,
            data_path,
            advertise,
            nodes,
            join,
            cluster_token,
            // Asked for on one command line, not configured.
            force_new_cluster: _,
            force_bump: _,
            allowed_origins,
            raft,
            storage,
            limits,
            tls,
            auth,
            placement,
        } = config;
        let AdvertiseConfig { peer, client, http } = advertise;
        let nodes = nodes.iter();
        Configuration {
            cluster_name: cluster_name.clone(),
            node_id: *node_id,
            node_alias: node_alias.clone(),
            addr: addr.to_string(),
            peer_addr: peer_addr.to_string(),
            grpc_port: *grpc_port,
            http_port: *http_port,
            peer_port: *peer_port,
            metrics_addr: metrics_addr.to_string(),
            metrics_port: metrics_port.unwrap_or(0),
            data_path: data_path.to_string_lossy().into_owned(),
            advertise_peer: peer.clone(),
            advertise_client: client.clone(),
            advertise_http: http.clone(),
            nodes: nodes
                .map(|(id, address)| (id.to_string(), address.clone()))
                .collect(),
            join: join.clone(),
            cluster_token_set: cluster_token.is_set(),
            allowed_origins: allowed_origins.clone(),
            raft: RaftTold::of(raft),
            storage: StorageTold::of(storage),
            limits: LimitsTold::of(limits),
            tls: TlsTold::of(tls),
            auth: AuthTold::of(auth),
            placement: PlacementTold::of(placement),
        }
    }
}

/// See `[raft]` of the configuration file.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = RaftConfiguration)]
struct RaftTold {
    heartbeat_ms: u64,
    election_ms: u64,
    log_retention_entries: u64,
    log_retention_mib: u64,
    snapshot_bytes_per_second: u64,
    peer_queue_bytes: usize,
}

impl RaftTold {
    fn of(raft: &RaftConfig) -> RaftTold {
        let RaftConfig {
            heartbeat,
            election,
            log_retention_entries,
            log_retention_bytes,
            snapshot_bytes_per_second,
            peer_queue_bytes,
        } = raft;
        RaftTold {
            heartbeat_ms: ms(*heartbeat),
            election_ms: ms(*election),
            log_retention_entries: *log_retention_entries,
            log_retention_mib: *log_retention_bytes / MIB,
            snapshot_bytes_per_second: *snapshot_bytes_per_second,
            peer_queue_bytes: *peer_queue_bytes,
        }
    }
}

/// See `[storage]` of the configuration file.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = StorageConfiguration)]
struct StorageTold {
    block_cache_mib: u64,
    write_buffer_mib: u64,
    quota_mib: u64,
    auto_compaction_revisions: u64,
    auto_compaction_period_ms: u64,
    corruption_check_interval_ms: u64,
}

impl StorageTold {
    fn of(storage: &StorageConfig) -> StorageTold {
        let StorageConfig {
            block_cache_bytes,
            write_buffer_bytes,
            quota_bytes,
            auto_compaction_revisions,
            auto_compaction_period,
            corruption_check_interval,
        } = storage;
        StorageTold {
            block_cache_mib: *block_cache_bytes as u64 / MIB,
            write_buffer_mib: *write_buffer_bytes as u64 / MIB,
            quota_mib: *quota_bytes / MIB,
            auto_compaction_revisions: *auto_compaction_revisions,
            auto_compaction_period_ms: ms(*auto_compaction_period),
            corruption_check_interval_ms: ms(*corruption_check_interval),
        }
    }
}

/// Names of files; what stands in them stays there.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = TlsConfiguration)]
struct TlsTold {
    cert: Option<String>,
    key: Option<String>,
    client_ca: Option<String>,
    client_crl: Option<String>,
    peer_cert: Option<String>,
    peer_key: Option<String>,
    peer_ca: Option<String>,
    peer_crl: Option<String>,
    peer_name: String,
}

impl TlsTold {
    fn of(tls: &TlsConfig) -> TlsTold {
        let TlsConfig {
            client,
            peer,
            peer_name,
        } = tls;
        TlsTold {
            cert: path(client.cert.as_ref()),
            key: path(client.key.as_ref()),
            client_ca: path(client.ca.as_ref()),
            client_crl: path(client.crl.as_ref()),
            peer_cert: path(peer.cert.as_ref()),
            peer_key: path(peer.key.as_ref()),
            peer_ca: path(peer.ca.as_ref()),
            peer_crl: path(peer.crl.as_ref()),
            peer_name: peer_name.clone(),
        }
    }
}

/// See `[auth]` of the configuration file.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = AuthConfiguration)]
struct AuthTold {
    jwt_public_key: Option<String>,
    jwt_private_key: Option<String>,
    token_ttl_ms: u64,
    anonymous_status: bool,
}

impl AuthTold {
    fn of(auth: &AuthConfig) -> AuthTold {
        let AuthConfig {
            jwt_public_key,
            jwt_private_key,
            token_ttl,
            anonymous_status,
        } = auth;
        AuthTold {
            jwt_public_key: path(jwt_public_key.as_ref()),
            jwt_private_key: path(jwt_private_key.as_ref()),
            token_ttl_ms: ms(*token_ttl),
            anonymous_status: *anonymous_status,
        }
    }
}

/// See `[placement]` of the configuration file.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = PlacementConfiguration)]
struct PlacementTold {
    lease_ms: u64,
    heartbeat_ms: u64,
    drift_ms: u64,
    probe_ms: u64,
    fence_percent: u32,
    fence_window_ms: u64,
    unclean_wait_ms: u64,
}

impl PlacementTold {
    fn of(placement: &PlacementConfig) -> PlacementTold {
        let PlacementConfig {
            lease,
            heartbeat,
            drift,
            probe,
            fence_percent,
            fence_window,
            unclean_wait,
        } = placement;
        PlacementTold {
            lease_ms: ms(*lease),
            heartbeat_ms: ms(*heartbeat),
            drift_ms: ms(*drift),
            probe_ms: ms(*probe),
            fence_percent: *fence_percent,
            fence_window_ms: ms(*fence_window),
            unclean_wait_ms: ms(*unclean_wait),
        }
    }
}

/// See `[limits]` of the configuration file.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = LimitsConfiguration)]
struct LimitsTold {
    request_bytes_max: usize,
    range_bytes_max: usize,
    txn_ops_max: usize,
    leases_max: usize,
    proposals_count_max: usize,
    proposals_bytes_max: usize,
    concurrent_streams_max: u32,
    connections_max: usize,
    connections_per_address_max: usize,
    keepalive_ms: u64,
    idle_timeout_ms: u64,
    handshakes_max: usize,
    pipeline_window: usize,
    watchers_per_stream_max: usize,
    watchers_max: usize,
    watch_key_bytes_max: usize,
    watch_progress_interval_ms: u64,
    request_timeout_ms: u64,
    shutdown_timeout_ms: u64,
}

impl LimitsTold {
    fn of(limits: &LimitsConfig) -> LimitsTold {
        let LimitsConfig {
            request_bytes_max,
            range_bytes_max,
            txn_ops_max,
            leases_max,
            proposals_count_max,
            proposals_bytes_max,
            concurrent_streams_max,
            connections_max,
            connections_per_address_max,
            keepalive,
            idle_timeout,
            handshakes_max,
            pipeline_window,
            watchers_per_stream_max,
            watchers_max,
            watch_key_bytes_max,
            watch_progress_interval,
            request_timeout,
            shutdown_timeout,
        } = limits;
        LimitsTold {
            request_bytes_max: *request_bytes_max,
            range_bytes_max: *range_bytes_max,
            txn_ops_max: *txn_ops_max,
            leases_max: *leases_max,
            proposals_count_max: *proposals_count_max,
            proposals_bytes_max: *proposals_bytes_max,
            concurrent_streams_max: *concurrent_streams_max,
            connections_max: *connections_max,
            connections_per_address_max: *connections_per_address_max,
            keepalive_ms: ms(*keepalive),
            idle_timeout_ms: ms(*idle_timeout),
            handshakes_max: *handshakes_max,
            pipeline_window: *pipeline_window,
            watchers_per_stream_max: *watchers_per_stream_max,
            watchers_max: *watchers_max,
            watch_key_bytes_max: *watch_key_bytes_max,
            watch_progress_interval_ms: ms(*watch_progress_interval),
            request_timeout_ms: ms(*request_timeout),
            shutdown_timeout_ms: ms(*shutdown_timeout),
        }
    }
}
