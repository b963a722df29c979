//! `placement.v1.CoordinationService`: claims, service discovery, counters, broadcasts and rolling restarts.

mod watch;

use super::service::RegistryService;
use super::service::audit::Audited;
use super::service::filter::Filter;
use crate::audit::{Line, audit_change};
use crate::error::ServiceError;
use crate::raft::Deadline;
use crate::server::grpc::Grpc;
use crate::server::grpc::call::Call;
use crate::server::grpc::feed::Feed;
use crate::server::grpc::rpc::Rpc;
use protocol::placement::v1::coordination_service_server::CoordinationService as Service;
use protocol::placement::v1::*;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

impl Grpc<RegistryService> {
    /// Runs a unary RPC, with an audit log entry if the request needs one.
    async fn handle<'a, Q, A, F>(
        &'a self,
        rpc: Rpc,
        request: Request<Q>,
        work: impl FnOnce(&'a RegistryService, Q, Deadline) -> F,
    ) -> Result<Response<A>, Status>
    where
        Q: Audited,
        F: Future<Output = Result<A, ServiceError>>,
    {
        let (call, request) = Call::native(&self.frontend, rpc, request)?;
        let audit_text = request.audit_text();
        let working = work(&self.service, request, call.deadline());
        let result = match audit_text {
            Some(text) => audit_change(&text, working).await,
            None => working.await,
        };
        call.finish_native(result)
    }
}

#[tonic::async_trait]
impl Service for Grpc<RegistryService> {
    type WatchRegistryStream = Feed<WatchRegistryResponse>;

    async fn acquire(
        &self,
        request: Request<AcquireRequest>,
    ) -> Result<Response<AcquireResponse>, Status> {
        // Extend the deadline by the requested wait.
        let wait =
            Duration::from_millis(request.get_ref().wait_ms).min(super::service::claims::WAIT_MAX);
        let longest = self.raft.limits.request_timeout + wait;
        let deadline = Deadline::of_request(request.metadata(), longest);
        let (call, request) = Call::native(&self.frontend, Rpc::Acquire, request)?;
        let line = request.audit_text().map(|words| Line::begin(&words));
        let acquired = self.service.acquire(request, deadline).await;
        match (line, &acquired) {
            // A failed attempt changed nothing.
            (Some(line), Ok(handle)) if !handle.acquired => line.discard(),
            (Some(line), acquired) => line.end(acquired.as_ref()),
            (None, _) => {}
        }
        call.finish_native(acquired)
    }

    async fn release(
        &self,
        request: Request<ReleaseRequest>,
    ) -> Result<Response<ReleaseResponse>, Status> {
        self.handle(Rpc::Release, request, RegistryService::release)
            .await
    }

    async fn register_instance(
        &self,
        request: Request<RegisterInstanceRequest>,
    ) -> Result<Response<RegisterInstanceResponse>, Status> {
        self.handle(
            Rpc::RegisterInstance,
            request,
            RegistryService::register_instance,
        )
        .await
    }

    async fn unregister_instance(
        &self,
        request: Request<UnregisterInstanceRequest>,
    ) -> Result<Response<UnregisterInstanceResponse>, Status> {
        self.handle(
            Rpc::UnregisterInstance,
            request,
            RegistryService::unregister_instance,
        )
        .await
    }

    async fn set_service(
        &self,
        request: Request<SetServiceRequest>,
    ) -> Result<Response<SetServiceResponse>, Status> {
        self.handle(Rpc::SetService, request, RegistryService::set_service)
            .await
    }

    async fn add_counter(
        &self,
        request: Request<AddCounterRequest>,
    ) -> Result<Response<AddCounterResponse>, Status> {
        self.handle(Rpc::AddCounter, request, RegistryService::add_counter)
            .await
    }

    async fn publish(
        &self,
        request: Request<PublishRequest>,
    ) -> Result<Response<PublishResponse>, Status> {
        self.handle(Rpc::Publish, request, RegistryService::publish)
            .await
    }

    async fn acknowledge(
        &self,
        request: Request<AcknowledgeRequest>,
    ) -> Result<Response<AcknowledgeResponse>, Status> {
        self.handle(Rpc::Acknowledge, request, RegistryService::acknowledge)
            .await
    }

    async fn start_restart(
        &self,
        request: Request<StartRestartRequest>,
    ) -> Result<Response<StartRestartResponse>, Status> {
        self.handle(Rpc::StartRestart, request, RegistryService::start_restart)
            .await
    }

    async fn stop_restart(
        &self,
        request: Request<StopRestartRequest>,
    ) -> Result<Response<StopRestartResponse>, Status> {
        self.handle(Rpc::StopRestart, request, RegistryService::stop_restart)
            .await
    }

    async fn list_registry(
        &self,
        request: Request<ListRegistryRequest>,
    ) -> Result<Response<ListRegistryResponse>, Status> {
        self.handle(Rpc::ListRegistry, request, RegistryService::list_registry)
            .await
    }

    async fn watch_registry(
        &self,
        request: Request<WatchRegistryRequest>,
    ) -> Result<Response<Feed<WatchRegistryResponse>>, Status> {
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
                let watching = watch::watch(Arc::clone(&service), call, cluster, filter, after);
                Ok(Response::new(watching))
            }
            Err(failure) => call.finish_native(Err(failure)),
        }
    }
}
