//! Builds each feature's service and registers its gRPC services and HTTP routes.

use admin_service::maintenance::{BACKUPS_MAX, MaintenanceService};
use admin_service::members::Admin;
use admin_service::members::service::MembersService;
use admin_service::{Grpc, Http, auth, maintenance, members, registry};
use config::Config;
use frontend::auth::jwt::Jwt;
use frontend::auth::password::Passwords;
use frontend::auth::service::AuthService;
use frontend::concurrency::service::ConcurrencyService;
use frontend::kv::service::KvService;
use frontend::lease::controller::Leases;
use frontend::lease::service::LeaseService;
use frontend::raft::Raft;
use frontend::server::Frontend;
use frontend::server::grpc::dispatch::GrpcServices;
use frontend::server::grpc::metrics::Metrics;
use frontend::server::http::Limits;
use frontend::server::http::reference::Api;
use frontend::server::origin::Origins;
use frontend::watch::WatchService;
use placement_service::Placement;
use placement_service::controller::Controller;
use protocol::etcdserverpb::auth_server::AuthServer;
use protocol::etcdserverpb::cluster_server::ClusterServer;
use protocol::etcdserverpb::maintenance_server::MaintenanceServer;
use protocol::placement::v1::coordination_service_server::CoordinationServiceServer;
use state_machine::watch::Hub;
use std::sync::Arc;
use tokio::sync::Semaphore;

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
            admin: Arc::clone(&parts.admin),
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
            leases: Arc::clone(&lease),
            gate: Arc::clone(&members.gate),
            watches: parts.watches.clone(),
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
                is_backup_failing: Default::default(),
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
        let mut services = frontend::routes::grpc(front, &self.kv, &self.watch, &self.concurrency);
        let routes = placement_service::grpc::add_services(services.routes, front, &self.placement);
        let registry = CoordinationServiceServer::new(Grpc::new(front, &self.placement))
            .max_decoding_message_size(front.raft.limits.message_bytes_max());
        services.routes = routes
            .add_service(registry)
            .add_service(AuthServer::new(Grpc::new(front, &self.auth)))
            .add_service(ClusterServer::new(Grpc::new(front, &self.members)))
            .add_service(MaintenanceServer::new(Grpc::new(front, &self.maintenance)));
        services
    }

    /// The REST routes.
    pub(crate) fn http(&self, limits: &Limits) -> Api {
        let raft = &self.frontend.raft;
        let placement = placement_service::Http::new(limits, raft, &self.placement);
        frontend::routes::http(limits, &self.kv, &self.watch)
            .merge(auth::http::routes().with_state(Http::new(limits, raft, &self.auth)))
            .merge(placement_service::http::routes().with_state(placement.clone()))
            .merge(registry::http::routes().with_state(placement))
            .merge(maintenance::http::routes().with_state(Http::new(
                limits,
                raft,
                &self.maintenance,
            )))
            .merge(members::http::routes().with_state(Http::new(limits, raft, &self.members)))
    }
}
