//! The lifecycle of one RPC: deadline, preconditions and metrics.

use super::rpc::Rpc;
use crate::audit;
use crate::error::ServiceError;
use crate::error::{LEADER_ADDRESS_METADATA, LEADER_METADATA};
use crate::memory::Account;
use crate::raft::Deadline;
use crate::server::Frontend;
use http::HeaderName;
use state_machine::auth::{ClusterAccess, Rule};
use std::sync::Arc;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Response, Status};

/// Set to `true` by etcd clients that want an error from a member without a leader.
const REQUIRE_LEADER_METADATA: HeaderName = HeaderName::from_static("hasleader");

/// The services that a corrupt member still serves: an operator needs them to diagnose and replace it.
const ADMINISTRATION: [&str; 3] = [
    "etcdserverpb.Cluster",
    "etcdserverpb.Maintenance",
    "etcdserverpb.Auth",
];

/// An RPC in flight. If dropped unfinished, it counts as cancelled by the client.
pub struct Call {
    frontend: Arc<Frontend>,
    rpc: Rpc,
    deadline: Deadline,
    finished: bool,
}

impl Call {
    /// Begins a call of the etcd services.
    ///
    /// # Errors
    /// The caller is no longer authorized, or requires a leader and there is none.
    pub fn etcd<T>(
        frontend: &Arc<Frontend>,
        rpc: Rpc,
        request: Request<T>,
    ) -> Result<(Call, T), Status> {
        let call = Call::begin(frontend, rpc, &request)?;
        let is_refused =
            requires_leader(request.metadata()) && frontend.raft.handle.status().leader.is_none();
        if is_refused {
            Err(call.reject(ServiceError::NoLeader.into_etcd_status()))
        } else {
            Ok((call, request.into_inner()))
        }
    }

    /// Whether the client wants an error from a member without a leader.
    pub fn requires_leader<T>(request: &Request<T>) -> bool {
        requires_leader(request.metadata())
    }

    /// Begins a call of the native services.
    ///
    /// # Errors
    /// The caller is no longer authorized.
    pub fn native<T>(
        frontend: &Arc<Frontend>,
        rpc: Rpc,
        request: Request<T>,
    ) -> Result<(Call, T), Status> {
        let call = Call::begin(frontend, rpc, &request)?;
        Ok((call, request.into_inner()))
    }

    /// Authorizes the caller again: it was admitted when the headers arrived, possibly long before the message.
    fn begin<T>(frontend: &Arc<Frontend>, rpc: Rpc, request: &Request<T>) -> Result<Call, Status> {
        frontend.metrics.rpc(rpc).begin();

        let deadline =
            Deadline::of_request(request.metadata(), frontend.raft.limits.request_timeout);
        let call = Call {
            frontend: Arc::clone(frontend),
            rpc,
            deadline,
            finished: false,
        };
        if rpc.keeps_alive() {
            call.exempt_from_budget();
        }
        if let Err(failure) = frontend.raft.check_integrity()
            && !ADMINISTRATION.contains(&rpc.service())
        {
            return Err(call.reject(if rpc.service().starts_with("placement.") {
                failure.into_native_status()
            } else {
                failure.into_etcd_status()
            }));
        }
        match frontend.raft.reauthorize() {
            Ok(()) => Ok(call),
            Err(refusal) => Err(call.reject(ServiceError::from(refusal).into_etcd_status())),
        }
    }

    /// Lets the call proceed however much of the memory for clients is in use.
    pub fn exempt_from_budget(&self) {
        if let Some(account) = Account::current() {
            account.exempt();
        }
    }

    /// Ends a stream of the etcd services once this member is corrupt.
    pub fn check_integrity(&self) -> Result<(), Status> {
        self.frontend
            .raft
            .check_integrity()
            .map_err(ServiceError::into_etcd_status)
    }

    pub fn frontend(&self) -> &Frontend {
        &self.frontend
    }

    pub fn deadline(&self) -> Deadline {
        self.deadline
    }

    /// Ends a call of the etcd services.
    pub fn finish_etcd<T>(self, result: Result<T, ServiceError>) -> Result<Response<T>, Status> {
        self.finish(result.map_err(ServiceError::into_etcd_status))
    }

    /// Ends a call of the native services.
    pub fn finish_native<T>(self, result: Result<T, ServiceError>) -> Result<Response<T>, Status> {
        self.finish(result.map_err(ServiceError::into_native_status))
    }

    /// Ends a call whose error is already a `Status`.
    pub fn finish<T>(mut self, result: Result<T, Status>) -> Result<Response<T>, Status> {
        if let Err(status) = &result {
            self.audit_denial(status);
        }
        self.end(result.as_ref().err().map_or(Code::Ok, Status::code));
        result
            .map(Response::new)
            .map_err(|status| self.with_leader_address(status))
    }

    /// Audits a denied call of a broker, of a user of the registry, or to revoke a lease. Most of these are not
    /// audited otherwise.
    pub fn audit_denial(&self, status: &Status) {
        let is_program = matches!(
            self.rpc.rule(),
            Rule::Cluster(ClusterAccess::Consume | ClusterAccess::Registry | ClusterAccess::Broker)
        );
        if (is_program || self.rpc == Rpc::LeaseRevoke) && status.code() == Code::PermissionDenied {
            let path = format_args!("/{}/{}", self.rpc.service(), self.rpc.method());
            audit::audit_denial(&path, &status.message());
        }
    }

    /// Adds the leader's client URL to a status that carries the leader's id.
    fn with_leader_address(&self, mut status: Status) -> Status {
        let metadata = status.metadata();
        let leader = metadata
            .get(LEADER_METADATA)
            .and_then(|id| id.to_str().ok()?.parse().ok());
        let members = self.frontend.raft.members();
        let record = leader.and_then(|leader| members.get(leader));
        let url = record.and_then(|record| record.client_urls.first()?.parse().ok());
        if let Some(url) = url {
            status.metadata_mut().insert(LEADER_ADDRESS_METADATA, url);
        }
        status
    }

    fn reject(mut self, status: Status) -> Status {
        self.end(status.code());
        status
    }

    /// Ends a call whose response is sent separately. Only the first call has an effect.
    pub fn end(&mut self, code: Code) {
        if !std::mem::replace(&mut self.finished, true) {
            // A panic drops the call while unwinding, which would otherwise count as a cancellation.
            let code = if std::thread::panicking() {
                Code::Internal
            } else {
                code
            };
            self.frontend
                .metrics
                .rpc(self.rpc)
                .end(code, self.deadline.elapsed());
        }
    }
}

fn requires_leader(metadata: &MetadataMap) -> bool {
    let demand = metadata.as_ref().get(REQUIRE_LEADER_METADATA);
    demand.is_some_and(|value| value.as_bytes() == b"true")
}

impl Drop for Call {
    fn drop(&mut self) {
        self.end(Code::Cancelled);
    }
}
