//! The gRPC API: the etcd v3 services and the native ones, on one store.
//!
//! Covers a request's path from the socket to the state machine: deadline, validation, quota, Raft proposal or read
//! barrier, and error mapping. The key-value semantics are in `kv`.

pub(crate) mod access;
pub(crate) mod deadline;
pub mod session;
pub(crate) mod write;
pub(crate) mod caller;

use crate::placement::controller::Brokers;
use crate::lease::controller::Leases;
use write::Forward;

use crate::members::Admin;
use crate::auth::jwt::Jwt;
use crate::auth::password::Passwords;
use crate::config::LimitsConfig;
use state::kv;
use state::machine::{Reply, StateReaders};
use state::members::Members;
use crate::server::origin::Origins;
use state::watch;
use crate::server::grpc::metrics::Metrics;
use protocol::etcdserverpb::ResponseHeader;
use std::sync::Arc;
use std::time::Duration;
use storage::StateStore;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// Maximum concurrent long reads. Each occupies a blocking thread and a core; more would only slow down each other and
/// the apply thread. Further reads queue.
pub(crate) const LONG_READS_MAX: usize = 8;

/// Maximum concurrent backups. Each reads the whole state and pins the data deleted meanwhile.
const BACKUPS_MAX: usize = 2;

/// This member's identity, as clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster's id.
    pub cluster_id: u64,
    /// This member's id.
    pub node_id: u64,
    /// This member's display name.
    pub alias: String,
    /// The cluster's name.
    pub cluster_name: String,
    /// This member's client URLs.
    pub client_urls: Vec<String>,
    /// This member's peer URLs.
    pub peer_urls: Vec<String>,
    /// The scheme of all peer URLs.
    pub peer_scheme: &'static str,
}

impl Identity {
    /// Builds the peer URL for a member's address.
    pub fn peer_url(&self, address: &str) -> String {
        format!("{}://{address}", self.peer_scheme)
    }
}

/// The dependencies of a [`Context`].
pub struct Parts {
    /// The consensus group.
    pub handle: consensus::Handle<Reply>,
    /// The read side of the state.
    pub state: StateStore,
    /// The state machine's readable state.
    pub published: StateReaders,
    /// Lease timekeeping.
    pub leases: Arc<Leases>,
    /// Broker liveness tracking.
    pub brokers: Arc<Brokers>,
    /// The broker lease duration and heartbeat interval.
    pub broker_times: (Duration, Duration),
    /// Minimum lease TTL in seconds; long enough to survive a leader change.
    pub lease_ttl_min: i64,
    /// This member's identity.
    pub identity: Identity,
    /// Request limits.
    pub limits: LimitsConfig,
    /// Logical bytes above which requests that grow the store are refused.
    pub quota_bytes: u64,
    /// The watch hub.
    pub watches: watch::Hub,
    /// Forwards requests to other members.
    pub forward: Arc<dyn Forward>,
    /// Membership administration.
    pub admin: Arc<dyn Admin>,
    /// How long a request that finds no leader waits for one.
    pub leader_wait: Duration,
    /// The token signing keys, if configured.
    pub jwt: Option<Jwt>,
    /// Whether `Maintenance.Status` is served without a login.
    pub anonymous_status: bool,
    /// The allowed cross-origin sources.
    pub origins: Origins,
    /// Cancelled late in shutdown, to abort the requests still in flight.
    pub cut: CancellationToken,
}

/// State shared by all services. One per member, behind an `Arc`.
pub struct Context {
    pub(crate) handle: consensus::Handle<Reply>,
    pub(crate) state: StateStore,
    pub(crate) published: StateReaders,
    pub(crate) leases: Arc<Leases>,
    pub(crate) brokers: Arc<Brokers>,
    pub(crate) broker_times: (Duration, Duration),
    pub(crate) lease_ttl_min: i64,
    pub(crate) identity: Identity,
    pub(crate) limits: LimitsConfig,
    pub(crate) quota_bytes: u64,
    pub(crate) watches: watch::Hub,
    pub(crate) forward: Arc<dyn Forward>,
    pub(crate) admin: Arc<dyn Admin>,
    pub(crate) leader_wait: Duration,
    pub(crate) jwt: Option<Jwt>,
    pub(crate) anonymous_status: bool,
    pub(crate) origins: Origins,
    pub(crate) abort: CancellationToken,
    /// Cancelled when the listener stops, to end open streams.
    pub(crate) draining: CancellationToken,
    pub(crate) metrics: Metrics,
    pub(crate) long_reads: Arc<Semaphore>,
    pub(crate) passwords: Passwords,
    /// Allows one defragmentation at a time.
    pub(crate) reclaiming: Arc<Semaphore>,
    /// Limits concurrent backups.
    pub(crate) backups: Arc<Semaphore>,
    /// Allows one planner run at a time, since it occupies a whole core.
    pub(crate) planning: Arc<Semaphore>,
}

impl Context {
    /// Builds the context.
    pub fn new(parts: Parts) -> Arc<Context> {
        Arc::new(Context {
            handle: parts.handle,
            state: parts.state,
            published: parts.published,
            leases: parts.leases,
            brokers: parts.brokers,
            broker_times: parts.broker_times,
            lease_ttl_min: parts.lease_ttl_min,
            identity: parts.identity,
            limits: parts.limits,
            quota_bytes: parts.quota_bytes,
            watches: parts.watches,
            forward: parts.forward,
            admin: parts.admin,
            leader_wait: parts.leader_wait,
            jwt: parts.jwt,
            anonymous_status: parts.anonymous_status,
            origins: parts.origins,
            abort: parts.cut,
            draining: CancellationToken::new(),
            metrics: Metrics::default(),
            long_reads: Arc::new(Semaphore::new(LONG_READS_MAX)),
            passwords: Passwords::default(),
            reclaiming: Arc::new(Semaphore::new(1)),
            backups: Arc::new(Semaphore::new(BACKUPS_MAX)),
            planning: Arc::new(Semaphore::new(1)),
        })
    }

    /// The consensus group.
    pub fn handle(&self) -> &consensus::Handle<Reply> {
        &self.handle
    }

    /// The read side of the state.
    pub fn state(&self) -> &StateStore {
        &self.state
    }

    /// The key-value store's revision and statistics.
    pub fn published(&self) -> &kv::KvReader {
        &self.published.kv
    }

    /// The members of the center.
    pub fn members(&self) -> Arc<Members> {
        self.published.members.members()
    }

    /// This member's identity.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Request limits.
    pub fn limits(&self) -> &LimitsConfig {
        &self.limits
    }

    /// The watch hub.
    pub fn watches(&self) -> &watch::Hub {
        &self.watches
    }

    /// The allowed cross-origin sources.
    pub(crate) fn origins(&self) -> &Origins {
        &self.origins
    }

    /// Metrics of the gRPC services.
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Cancelled when shutdown begins, to end open streams.
    pub(crate) fn draining(&self) -> &CancellationToken {
        &self.draining
    }

    /// Logical bytes above which requests that grow the store are refused.
    pub fn quota_bytes(&self) -> u64 {
        self.quota_bytes
    }

    /// Whether the store is over its quota and rejects growth. Clears once keys are deleted and their history is
    /// compacted.
    pub fn is_over_quota(&self) -> bool {
        self.published.kv.logical_bytes() > self.quota_bytes
    }

    /// A response header at `revision`.
    pub(crate) fn header(&self, revision: i64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.identity.cluster_id,
            member_id: self.identity.node_id,
            revision,
            raft_term: self.handle.status().term,
        }
    }
}

