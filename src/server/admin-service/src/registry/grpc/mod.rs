//! `placement.v1.CoordinationService`: claims, service discovery, counters, broadcasts and rolling restarts.

mod calls;
mod translate;
mod watch;

use super::service::claims::WAIT_MAX;
use crate::Grpc;
use frontend::raft::Deadline;
use frontend::server::grpc::call::Call;
use frontend::server::grpc::native::native_service;
use frontend::server::grpc::rpc::Rpc;
use frontend::server::grpc::streaming::Streamed;
use placement_service::Placement;
use placement_service::grpc::translate::cluster_from;
use protocol::placement::v1::coordination_service_server::CoordinationService;
use protocol::placement::v1::*;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

native_service! {
    impl CoordinationService for Grpc<Placement> {
        type WatchRegistryStream = Streamed<WatchRegistryResponse>;

        async fn acquire(
            &self,
            request: Request<AcquireRequest>,
        ) -> Result<Response<AcquireResponse>, Status> {
            // Extend the deadline by the requested wait.
            let wait = Duration::from_millis(request.get_ref().wait_ms).min(WAIT_MAX);
            let longest = self.raft.limits.request_timeout + wait;
            let deadline = Deadline::of_request(request.metadata(), longest);
            let (call, request) = Call::native(&self.frontend, Rpc::Acquire, request)?;
            call.finish_native(calls::acquire(self.service.services(deadline), request).await)
        }

        async fn watch_registry(
            &self,
            request: Request<WatchRegistryRequest>,
        ) -> Result<Response<Streamed<WatchRegistryResponse>>, Status> {
            let (call, request) = Call::native(&self.frontend, Rpc::WatchRegistry, request)?;
            let store = self.service.services(call.deadline()).store();
            let ready = async {
                // After this linearizable read, the member has every revision that the client can have seen.
                let cluster = store.cluster(&cluster_from(request.cluster)?).await?;
                Ok((cluster, translate::filter_from(request.filter)?))
            };
            match ready.await {
                Ok((cluster, filter)) => {
                    let registry = Arc::clone(&self.raft.published.registry);
                    Ok(watch::watch(registry, call, cluster, filter, request.after_revision, request.only_due))
                }
                Err(failure) => call.finish_native(Err(failure)),
            }
        }
    }

    unary {
        Release: calls::release(ReleaseRequest) -> ReleaseResponse;
        RegisterInstance: calls::register_instance(RegisterInstanceRequest) -> RegisterInstanceResponse;
        UnregisterInstance: calls::unregister_instance(UnregisterInstanceRequest) -> UnregisterInstanceResponse;
        SetService: calls::set_service(SetServiceRequest) -> SetServiceResponse;
        AddCounter: calls::add_counter(AddCounterRequest) -> AddCounterResponse;
        Publish: calls::publish(PublishRequest) -> PublishResponse;
        Acknowledge: calls::acknowledge(AcknowledgeRequest) -> AcknowledgeResponse;
        StartRestart: calls::start_restart(StartRestartRequest) -> StartRestartResponse;
        StopRestart: calls::stop_restart(StopRestartRequest) -> StopRestartResponse;
        ListRegistry: calls::list_registry(ListRegistryRequest) -> ListRegistryResponse;
    }
}
