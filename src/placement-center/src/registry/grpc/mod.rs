//! `placement.v1.CoordinationService`: claims, service discovery, counters, broadcasts and rolling restarts.

mod watch;

use crate::server::grpc::call::Call;
use crate::server::grpc::feed::Feed;
use crate::server::grpc::rpc::Rpc;
use crate::raft::Context;
use crate::raft::deadline::Deadline;
use crate::error::ServiceError;
use crate::audit::{Line, audit_change};
use state::registry::{RegistryReader, RegistryReply};
use state::machine::{self, Reply};
use super::service::audit::Audited;
use super::service::filter::Filter;
use protocol::placement::v1::coordination_service_server::CoordinationService as Service;
use protocol::placement::v1::*;
use registry::Command;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

/// The service.
#[derive(Clone)]
pub struct CoordinationService {
    context: Arc<Context>,
}

impl CoordinationService {
    /// Serves `context`'s registry.
    pub fn new(context: Arc<Context>) -> CoordinationService {
        CoordinationService { context }
    }

    /// Runs a unary RPC, with an audit log entry if the request needs one.
    async fn handle<Q, A, F>(
        &self,
        rpc: Rpc,
        request: Request<Q>,
        work: impl FnOnce(Q, Deadline) -> F,
    ) -> Result<Response<A>, Status>
    where
        Q: Audited,
        F: Future<Output = Result<A, ServiceError>>,
    {
        let (call, request) = Call::native(&self.context, rpc, request)?;
        let audit_text = request.audit_text();
        let working = work(request, call.deadline());
        let result = match audit_text {
            Some(text) => audit_change(&text, working).await,
            None => working.await,
        };
        call.finish_native(result)
    }
}

impl Context {
    /// The registry as of the newest entry that this member has applied.
    pub fn coordination(&self) -> &RegistryReader {
        &self.published.coordination
    }

    /// Proposes a registry command through the leader. On return it is committed, but this member may not have applied
    /// it yet.
    ///
    /// # Errors
    /// [`ServiceError::Registry`] if the registry rejects the command, which changes nothing; otherwise as for
    /// [`Context::put`].
    pub async fn propose_registry(
        &self,
        command: &Command,
        deadline: Deadline,
    ) -> Result<RegistryReply, ServiceError> {
        let encoded = machine::encode_registry(command);
        match self.write(encoded, deadline).await? {
            Reply::RegistryReply(RegistryReply {
                reply: registry::Reply::Refused(refusal),
                ..
            }) => Err(ServiceError::Registry(refusal)),
            Reply::RegistryReply(applied) => Ok(applied),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }
}

#[tonic::async_trait]
impl Service for CoordinationService {
    type WatchRegistryStream = Feed<WatchRegistryResponse>;

    async fn acquire(
        &self,
        request: Request<AcquireRequest>,
    ) -> Result<Response<AcquireResponse>, Status> {
        // Extend the deadline by the requested wait.
        let wait = Duration::from_millis(request.get_ref().wait_ms).min(super::service::claims::WAIT_MAX);
        let longest = self.context.limits.request_timeout + wait;
        let deadline = Deadline::of_request(request.metadata(), longest);
        let (call, request) = Call::native(&self.context, Rpc::Acquire, request)?;
        let line = request.audit_text().map(|words| Line::begin(&words));
        let acquired = self.context.acquire(request, deadline).await;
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
        let context = &self.context;
        let work = |request, deadline| context.release(request, deadline);
        self.handle(Rpc::Release, request, work).await
    }

    async fn register_instance(
        &self,
        request: Request<RegisterInstanceRequest>,
    ) -> Result<Response<RegisterInstanceResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.register_instance(request, deadline);
        self.handle(Rpc::RegisterInstance, request, work).await
    }

    async fn unregister_instance(
        &self,
        request: Request<UnregisterInstanceRequest>,
    ) -> Result<Response<UnregisterInstanceResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.unregister_instance(request, deadline);
        self.handle(Rpc::UnregisterInstance, request, work).await
    }

    async fn set_service(
        &self,
        request: Request<SetServiceRequest>,
    ) -> Result<Response<SetServiceResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.set_service(request, deadline);
        self.handle(Rpc::SetService, request, work).await
    }

    async fn add_counter(
        &self,
        request: Request<AddCounterRequest>,
    ) -> Result<Response<AddCounterResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.add_counter(request, deadline);
        self.handle(Rpc::AddCounter, request, work).await
    }

    async fn publish(
        &self,
        request: Request<PublishRequest>,
    ) -> Result<Response<PublishResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.publish(request, deadline);
        self.handle(Rpc::Publish, request, work).await
    }

    async fn acknowledge(
        &self,
        request: Request<AcknowledgeRequest>,
    ) -> Result<Response<AcknowledgeResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.acknowledge(request, deadline);
        self.handle(Rpc::Acknowledge, request, work).await
    }

    async fn start_restart(
        &self,
        request: Request<StartRestartRequest>,
    ) -> Result<Response<StartRestartResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.start_restart(request, deadline);
        self.handle(Rpc::StartRestart, request, work).await
    }

    async fn stop_restart(
        &self,
        request: Request<StopRestartRequest>,
    ) -> Result<Response<StopRestartResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.stop_restart(request, deadline);
        self.handle(Rpc::StopRestart, request, work).await
    }

    async fn list_registry(
        &self,
        request: Request<ListRegistryRequest>,
    ) -> Result<Response<ListRegistryResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.list_registry(request, deadline);
        self.handle(Rpc::ListRegistry, request, work).await
    }

    async fn watch_registry(
        &self,
        request: Request<WatchRegistryRequest>,
    ) -> Result<Response<Feed<WatchRegistryResponse>>, Status> {
        let (call, request) = Call::native(&self.context, Rpc::WatchRegistry, request)?;
        let context = Arc::clone(&self.context);
        let ready = async {
            let cluster = context.cluster(request.cluster, call.deadline()).await?;
            let filter = Filter::new(request.filter)?;
            // After the barrier, this member has every revision that the client can have seen.
            context.read_barrier(call.deadline()).await?;
            Ok((cluster, filter))
        };
        match ready.await {
            Ok((cluster, filter)) => {
                let after = request.after_revision;
                let watching = watch::watch(Arc::clone(&context), call, (cluster, filter, after));
                Ok(Response::new(watching))
            }
            Err(failure) => call.finish_native(Err(failure)),
        }
    }
}
