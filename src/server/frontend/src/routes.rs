//! The gRPC services and REST routes of the store, with their types erased.

use crate::concurrency::service::ConcurrencyService;
use crate::kv::service::KvService;
use crate::server::Frontend;
use crate::server::grpc::dispatch::GrpcServices;
use crate::server::grpc::unary::FastKv;
use crate::server::http::Limits;
use crate::server::http::reference::Api;
use crate::watch::WatchService;
use crate::{Grpc, Http, kv, lease, watch};
use protocol::etcdserverpb::kv_server::KvServer;
use protocol::etcdserverpb::lease_server::LeaseServer;
use protocol::etcdserverpb::watch_server::WatchServer;
use protocol::placement::v1::kv_service_server::KvServiceServer;
use protocol::v3electionpb::election_server::ElectionServer;
use protocol::v3lockpb::lock_server::LockServer;
use std::sync::Arc;
use tonic::service::Routes;

pub fn grpc(
    front: &Arc<Frontend>,
    keys: &Arc<KvService>,
    watches: &Arc<WatchService>,
    concurrency: &Arc<ConcurrencyService>,
) -> GrpcServices {
    let bytes_max = front.raft.limits.message_bytes_max();
    let etcd_kv = Arc::new(Grpc::new(front, keys));
    let kv = KvServer::from_arc(Arc::clone(&etcd_kv)).max_decoding_message_size(bytes_max);
    let native =
        KvServiceServer::from_arc(Arc::clone(&etcd_kv)).max_decoding_message_size(bytes_max);
    let watch = WatchServer::new(Grpc::new(front, watches));
    let lock = LockServer::new(Grpc::new(front, concurrency));
    let election = ElectionServer::new(Grpc::new(front, concurrency));
    let routes = Routes::new(kv.clone())
        .add_service(native.clone())
        .add_service(watch.max_decoding_message_size(bytes_max))
        .add_service(lock.max_decoding_message_size(bytes_max))
        .add_service(election.max_decoding_message_size(bytes_max))
        .add_service(LeaseServer::new(Grpc::new(front, &keys.leases)));
    GrpcServices {
        routes,
        kv: Box::new(FastKv::new(etcd_kv, kv)),
        native: Box::new(native),
        refused_watch: watch::grpc::unauthenticated::refused_watch,
    }
}

pub fn http(limits: &Limits, keys: &Arc<KvService>, watches: &Arc<WatchService>) -> Api {
    let raft = &keys.raft;
    (kv::http::routes().with_state(Http::new(limits, raft, keys)))
        .merge(watch::http::routes().with_state(Http::new(limits, raft, watches)))
        .merge(lease::http::routes().with_state(Http::new(limits, raft, &keys.leases)))
}
