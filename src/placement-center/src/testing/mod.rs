//! An in-process member for the service tests: storage in a temporary directory, a single-member Raft group, and the
//! gRPC listener on a free port.

pub(crate) mod audit;
#[path = "../../../server/frontend/src/tls/testing.rs"]
#[allow(dead_code, reason = "the unit tests of TLS use the rest")]
pub(crate) mod certificates;
pub(crate) mod http_client;
pub(crate) mod log_level;
pub(crate) mod node;

use crate::node::services::{Parts, Services};
use crate::testing::log_level::FacadeLevel;
use admin_service::members::Cluster;
use admin_service::registry::controller::RegistryController;
use admin_service::registry::controller::run_registry_controller;
use axum::routing::get;
use axum::{Json, Router};
use bytes::Bytes;
use config::{Config, LimitsConfig, PlacementConfig};
use consensus::Priority;
use frontend::auth::jwt::Jwt;
use frontend::lease::controller::Leases;
use frontend::lease::controller::{run_lease_expiry, write_checkpoints};
use frontend::memory::{Budget, evict_slow_clients};
use frontend::raft::Identity;
use frontend::raft::peers::Requester;
use frontend::raft::{LONG_READS_MAX, Raft};
use frontend::server::grpc;
use frontend::tls::ClientAcceptor;
use placement_service::controller::Controller;
use placement_service::controller::{run_controller, run_load_balancer};
use protocol::etcdserverpb::cluster_client::ClusterClient;
use protocol::etcdserverpb::kv_client::KvClient;
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::maintenance_client::MaintenanceClient;
use protocol::etcdserverpb::watch_client::WatchClient;
use protocol::etcdserverpb::{PutRequest, RangeRequest};
use protocol::placement::v1::coordination_service_client::CoordinationServiceClient;
use protocol::placement::v1::kv_service_client::KvServiceClient;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use serde_json::json;
use state_machine::machine::{self, Machine};
use state_machine::watch;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use storage::{DataDir, OpenOptions};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

/// The limit of every wait in these tests; generous even on a busy machine.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(30);
/// A timeout that no test outlasts. Code that waited for it would fail the test, however fast the machine is.
pub(crate) const NEVER: Duration = Duration::from_secs(3600);
const OPEN: OpenOptions = OpenOptions {
    state_families: machine::FAMILIES,
    block_cache_bytes: 8 << 20,
    write_buffer_bytes: 8 << 20,
    open_files_max: None,
};

pub(crate) const CLUSTER_ID: u64 = 0xc1;
pub(crate) const NODE_ID: u64 = 7;

pub(crate) struct Fixture {
    pub(crate) raft: Arc<Raft>,
    pub(crate) services: Services,
    pub(crate) address: SocketAddr,
    pub(crate) stop: CancellationToken,
    server: JoinSet<()>,
    group: consensus::Group,
    _directory: TempDir,
}

/// The settings that a test can override.
pub(crate) struct Options {
    pub(crate) limits: LimitsConfig,
    pub(crate) quota_bytes: u64,
    pub(crate) lease_ttl_min: i64,
    pub(crate) placement: PlacementConfig,
    pub(crate) jwt: Option<Jwt>,
    pub(crate) acceptor: ClientAcceptor,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            // A slow response on a busy machine must not become a timeout.
            limits: LimitsConfig {
                request_timeout: TEST_TIMEOUT,
                ..LimitsConfig::default()
            },
            quota_bytes: u64::MAX,
            lease_ttl_min: 1,
            placement: PlacementConfig::default(),
            jwt: None,
            acceptor: ClientAcceptor::default(),
        }
    }
}

impl Fixture {
    pub(crate) async fn start() -> Fixture {
        Fixture::start_with(Options::default()).await
    }

    pub(crate) async fn with_limits(limits: LimitsConfig) -> Fixture {
        let options = Options {
            limits,
            ..Options::default()
        };
        Fixture::start_with(options).await
    }

    pub(crate) async fn with_quota(quota_bytes: u64) -> Fixture {
        let options = Options {
            quota_bytes,
            ..Options::default()
        };
        Fixture::start_with(options).await
    }

    pub(crate) async fn start_with(options: Options) -> Fixture {
        let directory = TempDir::new().unwrap();
        let (data_dir, stores) = DataDir::open(directory.path(), &OPEN).unwrap();
        let state = stores.state.clone();
        let (machine, published) = Machine::open(&state).unwrap();
        let config = group_config(&options.limits);
        let election = config.election;
        let links = consensus::Links::none();
        let started = frontend::raft::start_group(config, data_dir, stores, machine, links);
        let (handle, group) = started.unwrap();
        bounded(handle.leader_known()).await;
        let cluster = Cluster {
            formed: cancelled(),
            is_peer_port_open: false,
            wants_logins: false,
            node_id: NODE_ID,
            cluster_id: CLUSTER_ID,
            cluster_name: "test".to_owned(),
            handle: handle.clone(),
            state: state.clone(),
            published: published.clone(),
            requester: Requester::default(),
            request_timeout: TEST_TIMEOUT,
            heartbeat: Config::default().raft.heartbeat,
            started: tokio::time::Instant::now(),
            watches: std::sync::OnceLock::new(),
            audit_log: Arc::new(FacadeLevel),
            initial_format: storage::FORMAT_BASE,
            removed: CancellationToken::new(),
        };
        let stop = CancellationToken::new();
        let mut server = JoinSet::new();
        let (watches, watching) = watch::Hub::new(watch::Parts {
            state: state.clone(),
            published: Arc::clone(&published.kv),
            recent: Arc::clone(&published.recent),
            limits: options.limits.watches(),
            tuning: options.limits.watch_tuning(),
        });
        let hub_stop = stop.clone();
        let vital = handle.with_priority(Priority::Vital);
        let leases = Leases::new(vital.clone(), Arc::clone(&published.leases), election);
        let leases = Arc::new(leases);
        let brokers = Arc::new(Controller::new(vital, &published, &options.placement));
        let memory = Budget::within(options.limits.client_memory_bytes, None);
        let evicting = evict_slow_clients(Arc::clone(&memory), stop.clone());
        server.spawn(async move { evicting.await.unwrap() });
        let raft = Arc::new(Raft {
            handle,
            state,
            published,
            peers: Requester::default(),
            identity: identity(),
            limits: options.limits,
            quota_bytes: options.quota_bytes,
            leader_wait: TEST_TIMEOUT,
            long_reads: Arc::new(Semaphore::new(LONG_READS_MAX)),
            memory: Arc::clone(&memory),
            formed: cancelled(),
            draining: CancellationToken::new(),
            abort: CancellationToken::new(),
        });
        let parts = Parts {
            raft: Arc::clone(&raft),
            admin: Arc::new(cluster),
            watches,
            leases: Arc::clone(&leases),
            brokers: Arc::clone(&brokers),
            jwt: options.jwt,
            lease_ttl_min: options.lease_ttl_min,
        };
        let config = Config {
            placement: options.placement,
            ..Config::default()
        };
        let services = Services::new(&config, parts);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        server.spawn(async move {
            let Ok(()) = frontend::watch::run_hub(watching, hub_stop).await;
        });
        let serving = grpc::serve(
            listener,
            options.acceptor,
            Arc::clone(&services.frontend),
            services.grpc(),
            pages(),
            stop.clone(),
        );
        server.spawn(async move { serving.await.unwrap() });
        let registry_controller = run_registry_controller(
            RegistryController::new(&services.placement),
            stop.child_token(),
        );
        server.spawn(async move { registry_controller.await.unwrap() });
        let balancer = run_load_balancer(brokers.clone(), stop.child_token());
        server.spawn(async move { balancer.await.unwrap() });
        let controller = run_controller(Arc::clone(&services.placement), stop.child_token());
        server.spawn(async move { controller.await.unwrap() });
        let ending = run_lease_expiry(
            Arc::clone(&leases),
            Requester::default(),
            stop.child_token(),
        );
        server.spawn(async move { ending.await.unwrap() });
        let writing = write_checkpoints(Arc::clone(&leases), stop.child_token());
        server.spawn(async move { writing.await.unwrap() });
        // Wait for the takeover, because leases granted before it get a new leader's extra time.
        until(|| leases.published().deadlines().term().is_some()).await;
        Fixture {
            raft,
            services,
            address,
            stop,
            server,
            group,
            _directory: directory,
        }
    }

    pub(crate) async fn channel(&self) -> Channel {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.address)).unwrap();
        bounded(endpoint.connect()).await.unwrap()
    }

    pub(crate) async fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel().await)
    }

    pub(crate) async fn watch(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channel().await)
    }

    pub(crate) async fn lease(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel().await)
    }

    pub(crate) async fn cluster(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel().await)
    }

    pub(crate) async fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel().await)
    }

    pub(crate) async fn placement(&self) -> PlacementServiceClient<Channel> {
        PlacementServiceClient::new(self.channel().await)
    }

    pub(crate) async fn coordination(&self) -> CoordinationServiceClient<Channel> {
        CoordinationServiceClient::new(self.channel().await)
    }

    pub(crate) async fn native(&self) -> KvServiceClient<Channel> {
        KvServiceClient::new(self.channel().await)
    }

    /// Writes `count` keys with a prefix, in order.
    pub(crate) async fn fill(&self, prefix: &str, count: usize, value_bytes: usize) {
        let mut kv = self.kv().await;
        let value = Bytes::from(vec![b'v'; value_bytes]);
        for number in 0..count {
            let key = Bytes::from(format!("{prefix}{number:05}"));
            bounded(kv.put(PutRequest {
                key,
                value: value.clone(),
                ..PutRequest::default()
            }))
            .await
            .unwrap();
        }
    }

    /// Waits until the listener and the background tasks have returned.
    pub(crate) async fn stopped(&mut self) {
        while let Some(ended) = bounded(self.server.join_next()).await {
            ended.unwrap();
        }
    }

    /// Stops the Raft group while the listener keeps running.
    pub(crate) async fn stop_group(self) -> (Services, JoinSet<()>) {
        bounded(self.group.shutdown(TEST_TIMEOUT)).await.unwrap();
        (self.services, self.server)
    }
}

fn cancelled() -> CancellationToken {
    let token = CancellationToken::new();
    token.cancel();
    token
}

fn identity() -> Identity {
    Identity {
        cluster_id: CLUSTER_ID,
        node_id: NODE_ID,
        alias: "seven".to_owned(),
        cluster_name: "test".to_owned(),
        client_urls: vec!["http://c:1".to_owned()],
        peer_urls: vec!["http://p:1".to_owned()],
        peer_scheme: "http",
    }
}

/// A stand-in for the pages of the HTTP API.
fn pages() -> Router {
    let health = || async { Json(json!({ "health": "true" })) };
    Router::new().route("/health", get(health))
}

fn group_config(limits: &LimitsConfig) -> consensus::Config {
    let raft = Config::default().raft;
    consensus::Config {
        node_id: NODE_ID,
        founding_voters: vec![NODE_ID],
        joining: false,
        new_instance: 1,
        cluster_id: CLUSTER_ID,
        heartbeat: raft.heartbeat,
        election: raft.election,
        seed: 1,
        proposals_count_max: limits.proposals_count_max,
        proposals_bytes_max: limits.proposals_bytes_max,
        command_bytes_max: limits.request_bytes_max,
        log_retention_entries: raft.log_retention_entries,
        log_retention_bytes: raft.log_retention_bytes,
        tuning: consensus::Tuning::default(),
    }
}

pub(crate) async fn bounded<F: Future>(future: F) -> F::Output {
    tokio::time::timeout(TEST_TIMEOUT, future)
        .await
        .expect("took too long")
}

/// Polls until `condition` holds.
pub(crate) async fn until(mut condition: impl FnMut() -> bool) {
    bounded(async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    })
    .await;
}

pub(crate) fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> PutRequest {
    PutRequest {
        key: key.into(),
        value: value.into(),
        ..PutRequest::default()
    }
}

pub(crate) fn range(key: impl Into<Bytes>, range_end: impl Into<Bytes>) -> RangeRequest {
    RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        ..RangeRequest::default()
    }
}

/// The code, text and outcome of an expected error.
pub(crate) fn error_of<T: std::fmt::Debug>(result: Result<T, Status>) -> (Code, String, String) {
    let status = result.expect_err("must be refused");
    let outcome = status.metadata().get(frontend::error::OUTCOME_METADATA);
    let outcome = outcome.map_or(String::new(), |outcome| {
        outcome.to_str().unwrap().to_owned()
    });
    (status.code(), status.message().to_owned(), outcome)
}

pub(crate) fn not_applied(code: Code, text: &str) -> (Code, String, String) {
    (code, text.to_owned(), "not-applied".to_owned())
}
