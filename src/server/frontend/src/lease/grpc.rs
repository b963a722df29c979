//! `etcdserverpb.Lease`. A missing lease is not an error: a keep-alive returns TTL 0, and `LeaseTimeToLive` TTL -1.

use super::service::LeaseService;
use crate::Grpc;
use crate::error::{Outcome, ServiceError};
use crate::raft::Deadline;
use crate::server::grpc::call::Call;
use crate::server::grpc::rpc::Rpc;
use futures::stream::{self, FuturesUnordered, ReadyChunks, Stream, StreamExt};
use protocol::etcdserverpb::lease_server::Lease;
use protocol::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, ResponseHeader,
};
use state_machine::lease::TimeToLive;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use tonic::{Code, Request, Response, Status, Streaming};

/// Maximum renewals of one stream sent to the leader together. A client with many leases sends them in bursts.
const RENEWALS_MAX: usize = 256;
/// Maximum expiring leases that one stream waits for. At the limit it stops reading requests.
const EXPIRING_MAX: usize = 1024;

impl Grpc<LeaseService> {
    /// Completes a header in which the state machine has set only the revision.
    fn complete_header(&self, header: Option<ResponseHeader>) -> Option<ResponseHeader> {
        Some(self.raft.header(header.map_or(0, |header| header.revision)))
    }

    fn header(&self) -> Option<ResponseHeader> {
        Some(self.raft.header(self.raft.published.kv.revision()))
    }
}

/// The response stream of `LeaseKeepAlive`.
pub type KeepAliveStream =
    Pin<Box<dyn Stream<Item = Result<LeaseKeepAliveResponse, Status>> + Send>>;

#[tonic::async_trait]
impl Lease for Grpc<LeaseService> {
    type LeaseKeepAliveStream = KeepAliveStream;

    async fn lease_grant(
        &self,
        request: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::LeaseGrant, request)?;
        let reply = self.service.lease_grant(request, call.deadline()).await;
        call.finish_etcd(reply.map(|reply| LeaseGrantResponse {
            header: self.complete_header(reply.header),
            ..reply
        }))
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::LeaseRevoke, request)?;
        let reply = self.service.lease_revoke(request.id, call.deadline()).await;
        call.finish_etcd(reply.map(|reply| LeaseRevokeResponse {
            header: self.complete_header(reply.header),
        }))
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<KeepAliveStream>, Status> {
        let (call, requests) = Call::etcd(&self.frontend, Rpc::LeaseKeepAlive, request)?;
        let keep_alive = KeepAlive {
            service: Arc::clone(&self.service),
            call,
            requests: Some(requests.ready_chunks(RENEWALS_MAX)),
            responses: VecDeque::new(),
            expiring: FuturesUnordered::new(),
        };
        let responses = stream::unfold(Some(keep_alive), next);
        Ok(Response::new(Box::pin(responses)))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::LeaseTimeToLive, request)?;
        let LeaseTimeToLiveRequest { id, keys } = request;
        let view = self.service.lease_view(id, keys, call.deadline()).await;
        call.finish_etcd(view.map(|view| {
            let reply = LeaseTimeToLiveResponse {
                header: self.header(),
                id,
                ttl: -1,
                ..LeaseTimeToLiveResponse::default()
            };
            match view {
                None => reply,
                Some(view) => LeaseTimeToLiveResponse {
                    ttl: i64::try_from(view.remaining_ms / 1000).unwrap_or(i64::MAX),
                    granted_ttl: view.ttl,
                    keys: view.keys,
                    ..reply
                },
            }
        }))
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        let (call, LeaseLeasesRequest {}) = Call::etcd(&self.frontend, Rpc::LeaseLeases, request)?;
        let ids = self.service.visible_lease_ids(call.deadline()).await;
        call.finish_etcd(ids.map(|ids| LeaseLeasesResponse {
            header: self.header(),
            leases: ids.into_iter().map(|id| LeaseStatus { id }).collect(),
        }))
    }
}

/// What a stream waits for.
enum Event {
    Requests(Option<Vec<Result<LeaseKeepAliveRequest, Status>>>),
    /// An expiring lease was revoked, or is live again.
    Ended(Result<LeaseKeepAliveResponse, ServiceError>),
    Finished,
    Draining,
}

type Ending = Pin<Box<dyn Future<Output = Result<LeaseKeepAliveResponse, ServiceError>> + Send>>;

/// A keep-alive stream. It has no task of its own: the connection polls it when it can send.
struct KeepAlive {
    service: Arc<LeaseService>,
    call: Call,
    /// `None` once the client has closed its side.
    requests: Option<ReadyChunks<Streaming<LeaseKeepAliveRequest>>>,
    responses: VecDeque<LeaseKeepAliveResponse>,
    /// Expiring leases whose revocation is awaited. They do not delay other renewals.
    expiring: FuturesUnordered<Ending>,
}

async fn next(
    keep_alive: Option<KeepAlive>,
) -> Option<(Result<LeaseKeepAliveResponse, Status>, Option<KeepAlive>)> {
    let mut keep_alive = keep_alive?;
    match keep_alive.next_response().await {
        Ok(Some(response)) => Some((Ok(response), Some(keep_alive))),
        Ok(None) => {
            keep_alive.call.end(Code::Ok);
            None
        }
        Err(status) => {
            keep_alive.call.end(status.code());
            Some((Err(status), None))
        }
    }
}

impl KeepAlive {
    /// Returns the next response; `None` at the end of the stream.
    async fn next_response(&mut self) -> Result<Option<LeaseKeepAliveResponse>, Status> {
        loop {
            if let Some(response) = self.responses.pop_front() {
                return Ok(Some(response));
            }
            match self.event().await {
                Event::Requests(batch) => self.renew_batch(batch).await?,
                Event::Ended(ended) => {
                    return ended.map(Some).map_err(ServiceError::into_etcd_status);
                }
                Event::Finished => return Ok(None),
                Event::Draining => {
                    return Err(ServiceError::Stopping(Outcome::NotApplied).into_etcd_status());
                }
            }
        }
    }

    /// Waits for the next event. Cancel-safe.
    async fn event(&mut self) -> Event {
        if self.requests.is_none() && self.expiring.is_empty() {
            return Event::Finished;
        }
        let has_room = self.expiring.len() < EXPIRING_MAX;
        let requests = async {
            match &mut self.requests {
                Some(requests) if has_room => requests.next().await,
                _ => std::future::pending().await,
            }
        };
        tokio::select! {
            () = self.service.raft.draining.cancelled() => Event::Draining,
            Some(ended) = self.expiring.next() => Event::Ended(ended),
            batch = requests => Event::Requests(batch),
        }
    }

    async fn renew_batch(
        &mut self,
        batch: Option<Vec<Result<LeaseKeepAliveRequest, Status>>>,
    ) -> Result<(), Status> {
        let Some(batch) = batch else {
            self.requests = None;
            return Ok(());
        };
        // As in etcd, the response carries a revision from before the renewal.
        let header = self
            .service
            .raft
            .header(self.service.raft.published.kv.revision());
        let response = move |id| {
            move |ttl| LeaseKeepAliveResponse {
                header: Some(header),
                id,
                ttl,
            }
        };
        let mut ids = Vec::with_capacity(batch.len());
        for request in batch {
            let id = request?.id;
            let may_renew = self.service.may_renew(id);
            if may_renew.map_err(ServiceError::into_etcd_status)? {
                ids.push(id)
            } else {
                self.responses.push_back(response(id)(0))
            }
        }
        if ids.is_empty() {
            return Ok(());
        }
        let deadline = Deadline::after(self.service.raft.limits.request_timeout);
        let lives = self.service.query_leader(&ids, true, deadline).await;
        let lives = lives.map_err(ServiceError::into_etcd_status)?;
        for (id, life) in ids.into_iter().zip(lives) {
            let response = response(id);
            match life {
                TimeToLive::Live { ttl, .. } => self.responses.push_back(response(ttl)),
                TimeToLive::Missing => self.responses.push_back(response(0)),
                TimeToLive::Expiring => {
                    let service = Arc::clone(&self.service);
                    let ending =
                        async move { service.wait_for_lease_expiry(id).await.map(response) };
                    self.expiring.push(Box::pin(ending));
                }
            }
        }
        Ok(())
    }
}
