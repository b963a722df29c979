//! Builds each feature's service and registers its gRPC services and HTTP routes.

use crate::auth::jwt::Jwt;
use crate::auth::password::Passwords;
use crate::auth::service::AuthService;
use crate::concurrency::service::ConcurrencyService;
use crate::config::Config;
use crate::kv::service::KvService;
use crate::lease::controller::Leases;
use crate::lease::service::LeaseService;
use crate::maintenance::{BACKUPS_MAX, MaintenanceService};
use crate::members::Admin;
use crate::members::service::MembersService;
use crate::placement::controller::Controller;
use crate::placement::service::Placement;
use crate::raft::Raft;
use crate::server::Frontend;
use crate::server::grpc::Grpc;
use crate::server::grpc::dispatch::GrpcServices;
use crate::server::grpc::metrics::Metrics;
use crate::server::grpc::unary::FastKv;
use crate::server::http::reference::Api;
use crate::server::http::{Http, Limits};
use crate::server::origin::Origins;
use crate::watch::WatchService;
use crate::{auth, kv, lease, maintenance, members, placement, registry, watch};
use protocol::etcdserverpb::auth_server::AuthServer;
use protocol::etcdserverpb::cluster_server::ClusterServer;
use protocol::etcdserverpb::kv_server::KvServer;
use protocol::etcdserverpb::lease_server::LeaseServer;
use protocol::etcdserverpb::maintenance_server::MaintenanceServer;
use protocol::etcdserverpb::watch_server::WatchServer;
use protocol::v3electionpb::election_server::ElectionServer;
use protocol::v3lockpb::lock_server::LockServer;
use state::watch::Hub;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tonic::service::Routes;
use wire::consumer_service_server::ConsumerServiceServer;
use wire::coordination_service_server::CoordinationServiceServer;
use wire::kv_service_server::KvServiceServer;
use wire::placement_service_server::PlacementServiceServer;
use wire::scheduling_service_server::SchedulingServiceServer;
use wire::shard_service_server::ShardServiceServer;

/// What the services are built on.
pub(crate) struct Parts {
    pub(crate) raft: Arc<Raft>,
    pub(crate) admin: Arc<dyn Admin>,
    pub(crate) watches: Hub,
    pub(crate) leases: Arc<Leases>,
    pub(crate) brokers: Arc<Controller>,
    pub(crate) jwt: Option<Jwt>,
    /// The minimum TTL of a lease, in seconds.
    pub(crate) lease_ttl_min: i64,
}

/// The services of all features.
pub(crate) struct Services {
    pub(crate) frontend: Arc<Frontend>,
    pub(crate) auth: Arc<AuthService>,
    pub(crate) concurrency: Arc<ConcurrencyService>,
    pub(crate) kv: Arc<KvService>,
    pub(crate) lease: Arc<LeaseService>,
    pub(crate) maintenance: Arc<MaintenanceService>,
    pub(crate) members: Arc<MembersService>,
    pub(crate) placement: Arc<Placement>,
    pub(crate) watch: Arc<WatchService>,
}

impl Services {
    pub(crate) fn new(config: &Config, parts: Parts) -> Services {
        let raft = || Arc::clone(&parts.raft);

        let members = Arc::new(MembersService::new(
            raft(),
            Arc::clone(&parts.admin),
            config,
        ));
        let auth = Arc::new(AuthService {
            gate: Arc::clone(&members.gate),
            raft: raft(),
            passwords: Passwords::default(),
            jwt: parts.jwt,
            accepts_certificates: config.tls.client.ca.is_some(),
        });
        let lease = Arc::new(LeaseService {
            raft: raft(),
            leases: parts.leases,
            lease_ttl_min: parts.lease_ttl_min,
        });
        let kv = Arc::new(KvService {
            raft: raft(),
            gate: Arc::clone(&members.gate),
            leases: Arc::clone(&lease),
        });
        let placement = Arc::new(Placement {
            raft: raft(),
            gate: Arc::clone(&members.gate),
            controller: parts.brokers,
            config: config.placement.clone(),
            planning: Arc::new(Semaphore::new(1)),
        });
        Services {
            frontend: Arc::new(Frontend {
                raft: raft(),
                authenticator: auth.clone(),
                anonymous_status: config.auth.anonymous_status,
                last_led: parking_lot::Mutex::default(),
                origins: Origins::of(config),
                metrics: Metrics::default(),
            }),
            concurrency: Arc::new(ConcurrencyService {
                raft: raft(),
                kv: Arc::clone(&kv),
                leases: Arc::clone(&lease),
                watches: parts.watches.clone(),
            }),
            maintenance: Arc::new(MaintenanceService {
                raft: raft(),
                admin: parts.admin,
                reclaiming: Arc::new(Semaphore::new(1)),
                backups: Arc::new(Semaphore::new(BACKUPS_MAX)),
                newest_backup: Default::default(),
            }),
            watch: Arc::new(WatchService {
                raft: raft(),
                watches: parts.watches,
                kv: Arc::clone(&kv),
            }),
            auth,
            kv,
            lease,
            members,
            placement,
        }
    }

    /// The gRPC services.
    pub(crate) fn grpc(&self) -> GrpcServices {
        let front = &self.frontend;
        let bytes_max = front.raft.limits.message_bytes_max();
        let etcd_kv = Arc::new(Grpc::new(front, &self.kv));
        let kv = KvServer::from_arc(Arc::clone(&etcd_kv)).max_decoding_message_size(bytes_max);
        let native =
            KvServiceServer::from_arc(Arc::clone(&etcd_kv)).max_decoding_message_size(bytes_max);
        let watch = WatchServer::new(Grpc::new(front, &self.watch));
        let lock = LockServer::new(Grpc::new(front, &self.concurrency));
        let election = ElectionServer::new(Grpc::new(front, &self.concurrency));
        let placement = PlacementServiceServer::new(Grpc::new(front, &self.placement));
        let scheduling = SchedulingServiceServer::new(Grpc::new(front, &self.placement));
        let consumers = ConsumerServiceServer::new(Grpc::new(front, &self.placement));
        let shards = ShardServiceServer::new(Grpc::new(front, &self.placement));
        let registry = CoordinationServiceServer::new(Grpc::new(front, &self.placement));
        let routes = Routes::new(kv.clone())
            .add_service(native.clone())
            .add_service(watch.max_decoding_message_size(bytes_max))
            .add_service(lock.max_decoding_message_size(bytes_max))
            .add_service(election.max_decoding_message_size(bytes_max))
            .add_service(placement.max_decoding_message_size(bytes_max))
            .add_service(scheduling.max_decoding_message_size(bytes_max))
            .add_service(consumers.max_decoding_message_size(bytes_max))
            .add_service(shards.max_decoding_message_size(bytes_max))
            .add_service(registry.max_decoding_message_size(bytes_max))
            .add_service(LeaseServer::new(Grpc::new(front, &self.lease)))
            .add_service(AuthServer::new(Grpc::new(front, &self.auth)))
            .add_service(ClusterServer::new(Grpc::new(front, &self.members)))
            .add_service(MaintenanceServer::new(Grpc::new(front, &self.maintenance)));
        GrpcServices {
            routes,
            kv: Box::new(FastKv::new(etcd_kv, kv)),
            native: Box::new(native),
            refused_watch: watch::grpc::unauthenticated::refused_watch,
        }
    }

    /// The REST routes.
    pub(crate) fn http(&self, limits: &Limits) -> Api {
        let raft = &self.frontend.raft;
        (kv::http::routes().with_state(Http::new(limits, raft, &self.kv)))
            .merge(watch::http::routes().with_state(Http::new(limits, raft, &self.watch)))
            .merge(lease::http::routes().with_state(Http::new(limits, raft, &self.lease)))
            .merge(auth::http::routes().with_state(Http::new(limits, raft, &self.auth)))
            .merge(placement::http::routes().with_state(Http::new(limits, raft, &self.placement)))
            .merge(registry::http::routes().with_state(Http::new(limits, raft, &self.placement)))
            .merge(maintenance::http::routes().with_state(Http::new(
                limits,
                raft,
                &self.maintenance,
            )))
            .merge(members::http::routes().with_state(Http::new(limits, raft, &self.members)))
    }
}
