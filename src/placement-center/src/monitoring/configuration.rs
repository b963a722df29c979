//! `GET /v1/config`: this member's configuration, with the key names of the configuration file.
//!
//! The structs are destructured exhaustively, so that a new field cannot be forgotten and a secret is omitted
//! deliberately.

use super::Shared;
use crate::config::{
    AdvertiseConfig, AuthConfig, Config, LimitsConfig, PlacementConfig, RaftConfig, StorageConfig,
    TlsConfig,
};
use crate::server::http::error::ApiError;
use crate::server::http::path::NoQuery;
use crate::server::http::reference::{Api, about};
use axum::Json;
use axum::extract::State;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use utoipa::ToSchema;

const MIB: u64 = 1024 * 1024;

/// The route.
pub(crate) fn routes() -> Api<Shared> {
    let text = "Shows this member's configuration, with the key names of the configuration file.";
    let about = about("get_config", text).returns::<Configuration>(200);
    Api::section("node").get("/v1/config", config, about)
}

async fn config(State(shared): State<Shared>, _: NoQuery) -> Result<Json<Configuration>, ApiError> {
    Ok(Json(Configuration::of(&shared.service.config)))
}

fn path(file: Option<&PathBuf>) -> Option<String> {
    Some(file?.to_string_lossy().into_owned())
}

fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The effective configuration, including defaults.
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
    /// Whether a cluster token is set; the token itself is secret.
    cluster_token_set: bool,
    allowed_origins: Vec<String>,
    raft: RaftView,
    storage: StorageView,
    limits: LimitsView,
    tls: TlsView,
    auth: AuthView,
    placement: PlacementView,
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
            // Command-line flags of a single start, not configuration.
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
            raft: RaftView::of(raft),
            storage: StorageView::of(storage),
            limits: LimitsView::of(limits),
            tls: TlsView::of(tls),
            auth: AuthView::of(auth),
            placement: PlacementView::of(placement),
        }
    }
}

/// See `[raft]` of the configuration file.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = RaftConfiguration)]
struct RaftView {
    heartbeat_ms: u64,
    election_ms: u64,
    log_retention_entries: u64,
    log_retention_mib: u64,
    snapshot_bytes_per_second: u64,
    peer_queue_bytes: usize,
}

impl RaftView {
    fn of(raft: &RaftConfig) -> RaftView {
        let RaftConfig {
            heartbeat,
            election,
            log_retention_entries,
            log_retention_bytes,
            snapshot_bytes_per_second,
            peer_queue_bytes,
        } = raft;
        RaftView {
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
struct StorageView {
    block_cache_mib: u64,
    write_buffer_mib: u64,
    quota_mib: u64,
    auto_compaction_revisions: u64,
    auto_compaction_period_ms: u64,
    corruption_check_interval_ms: u64,
}

impl StorageView {
    fn of(storage: &StorageConfig) -> StorageView {
        let StorageConfig {
            block_cache_bytes,
            write_buffer_bytes,
            quota_bytes,
            auto_compaction_revisions,
            auto_compaction_period,
            corruption_check_interval,
        } = storage;
        StorageView {
            block_cache_mib: *block_cache_bytes as u64 / MIB,
            write_buffer_mib: *write_buffer_bytes as u64 / MIB,
            quota_mib: *quota_bytes / MIB,
            auto_compaction_revisions: *auto_compaction_revisions,
            auto_compaction_period_ms: ms(*auto_compaction_period),
            corruption_check_interval_ms: ms(*corruption_check_interval),
        }
    }
}

/// File paths only, never their contents.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = TlsConfiguration)]
struct TlsView {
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

impl TlsView {
    fn of(tls: &TlsConfig) -> TlsView {
        let TlsConfig {
            client,
            peer,
            peer_name,
        } = tls;
        TlsView {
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
struct AuthView {
    jwt_public_key: Option<String>,
    jwt_private_key: Option<String>,
    token_ttl_ms: u64,
    anonymous_status: bool,
}

impl AuthView {
    fn of(auth: &AuthConfig) -> AuthView {
        let AuthConfig {
            jwt_public_key,
            jwt_private_key,
            token_ttl,
            anonymous_status,
        } = auth;
        AuthView {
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
struct PlacementView {
    lease_ms: u64,
    heartbeat_ms: u64,
    drift_ms: u64,
    probe_ms: u64,
    fence_percent: u32,
    fence_window_ms: u64,
    unclean_wait_ms: u64,
}

impl PlacementView {
    fn of(placement: &PlacementConfig) -> PlacementView {
        let PlacementConfig {
            lease,
            heartbeat,
            drift,
            probe,
            fence_percent,
            fence_window,
            unclean_wait,
        } = placement;
        PlacementView {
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
struct LimitsView {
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

impl LimitsView {
    fn of(limits: &LimitsConfig) -> LimitsView {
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
        LimitsView {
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
