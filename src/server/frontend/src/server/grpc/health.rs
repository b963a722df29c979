//! `grpc.health.v1`. A service is SERVING while this member has a leader, accepts writes, is not shutting down and is
//! not corrupt. Without a leader it could serve only serializable reads.

use super::rpc::Rpc;
use crate::raft::Raft;
use futures::stream::{self, Stream};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

/// How often a watch polls the status: a fraction of an election timeout, so that a lost leader is reported promptly.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);

/// Whether `service` exists; the empty name means the whole server.
fn is_known(service: &str) -> bool {
    service.is_empty() || Rpc::ALL.iter().any(|rpc| rpc.service() == service)
}

#[derive(Clone)]
pub(super) struct HealthService {
    raft: Arc<Raft>,
}

impl HealthService {
    pub(super) fn new(raft: Arc<Raft>) -> HealthService {
        HealthService { raft }
    }
}

fn serving_status(raft: &Raft) -> ServingStatus {
    let has_leader = raft.handle.status().leader.is_some();
    let is_writable = has_leader && raft.check_formed().is_ok();
    if is_writable && !raft.draining.is_cancelled() && raft.corruption().is_none() {
        ServingStatus::Serving
    } else {
        ServingStatus::NotServing
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse {
        status: status.into(),
    }
}

type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

#[tonic::async_trait]
impl Health for HealthService {
    type WatchStream = WatchStream;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        if !is_known(&request.get_ref().service) {
            return Err(Status::not_found("service is not known"));
        }
        Ok(Response::new(response(serving_status(&self.raft))))
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<WatchStream>, Status> {
        let is_known = is_known(&request.get_ref().service);
        let first = (Arc::clone(&self.raft), is_known, None);
        Ok(Response::new(Box::pin(stream::unfold(first, next))))
    }
}

type Watch = (Arc<Raft>, bool, Option<ServingStatus>);

/// The next status that differs from the one sent last; the end when the listener drains.
async fn next(
    (raft, is_known, sent): Watch,
) -> Option<(Result<HealthCheckResponse, Status>, Watch)> {
    let current = || {
        if is_known {
            serving_status(&raft)
        } else {
            ServingStatus::ServiceUnknown
        }
    };
    while Some(current()) == sent {
        tokio::select! {
            () = raft.draining.cancelled() => return None,
            () = tokio::time::sleep(WATCH_INTERVAL) => {}
        }
    }
    let status = current();
    Some((Ok(response(status)), (raft, is_known, Some(status))))
}
