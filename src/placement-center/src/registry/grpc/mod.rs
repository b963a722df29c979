//! `placement.v1.CoordinationService`: claims, service discovery, counters, broadcasts and rolling restarts.

mod watch;

use super::service::RegistryService;
use super::service::audit;
use super::service::claims::WAIT_MAX;
use super::service::filter::Filter;
use crate::audit::Line;
use crate::raft::Deadline;
use crate::server::grpc::Grpc;
use crate::server::grpc::call::Call;
use crate::server::grpc::native::native_service;
use crate::server::grpc::rpc::Rpc;
use crate::server::grpc::streaming::Streamed;
use protocol::placement::v1::coordination_service_server::CoordinationService as Service;
use protocol::placement::v1::*;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

native_service! {
    impl Service for Grpc<RegistryService> {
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
            let line = audit::acquire(&request).map(|text| Line::begin(&text));
            let acquired = self.service.acquire(request, deadline).await;
            match (line, &acquired) {
                // A failed attempt changed nothing.
                (Some(line), Ok(handle)) if !handle.acquired => line.discard(),
                (Some(line), acquired) => line.end(acquired.as_ref()),
                (None, _) => {}
            }
            call.finish_native(acquired)
        }

        async fn watch_registry(
            &self,
            request: Request<WatchRegistryRequest>,
        ) -> Result<Response<Streamed<WatchRegistryResponse>>, Status> {
            let (call, request) = Call::native(&self.frontend, Rpc::WatchRegistry, request)?;
            let service = Arc::clone(&self.service);
            let ready = async {
                let cluster = service
                    .placement
                    .cluster(request.cluster, call.deadline())
                    .await?;
                let filter = Filter::new(request.filter)?;
                // After the barrier, this member has every revision that the client can have seen.
                service.raft.read_barrier(call.deadline()).await?;
                Ok((cluster, filter))
            };
            match ready.await {
                Ok((cluster, filter)) => {
                    let after = request.after_revision;
                    Ok(watch::watch(Arc::clone(&service), call, cluster, filter, after))
                }
                Err(failure) => call.finish_native(Err(failure)),
            }
        }
    }

    unary {
        Release: release(ReleaseRequest) -> ReleaseResponse, audit::release;
        RegisterInstance: register_instance(RegisterInstanceRequest) -> RegisterInstanceResponse,
            audit::register_instance;
        UnregisterInstance: unregister_instance(UnregisterInstanceRequest) -> UnregisterInstanceResponse,
            audit::unregister_instance;
        SetService: set_service(SetServiceRequest) -> SetServiceResponse, audit::set_service;
        AddCounter: add_counter(AddCounterRequest) -> AddCounterResponse;
        Publish: publish(PublishRequest) -> PublishResponse, audit::publish;
        Acknowledge: acknowledge(AcknowledgeRequest) -> AcknowledgeResponse;
        StartRestart: start_restart(StartRestartRequest) -> StartRestartResponse, audit::start_restart;
        StopRestart: stop_restart(StopRestartRequest) -> StopRestartResponse, audit::stop_restart;
        ListRegistry: list_registry(ListRegistryRequest) -> ListRegistryResponse;
    }
}
