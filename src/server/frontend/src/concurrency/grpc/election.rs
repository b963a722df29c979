//! `v3electionpb.Election`: the leader is the head of a queue of candidates.

mod observe;

use super::lock::QUEUE_WAIT_MAX;
use crate::Grpc;
use crate::concurrency::service::ConcurrencyService;
use crate::concurrency::service::{
    Bid, QueueError, conditional_delete, conditional_put, has_create_revision, prefix_range,
};
use crate::raft::Deadline;
use crate::server::grpc::call::Call;
use crate::server::grpc::rpc::Rpc;
use bytes::Bytes;
use observe::Observed;
use protocol::etcdserverpb::range_request::{SortOrder, SortTarget};
use protocol::etcdserverpb::{PutRequest, RangeRequest};
use protocol::v3electionpb::election_server::Election;
use protocol::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use std::sync::Arc;
use tonic::{Request, Response, Status};

impl Grpc<ConcurrencyService> {
    async fn campaign(
        &self,
        request: CampaignRequest,
        deadline: Deadline,
    ) -> Result<CampaignResponse, QueueError> {
        let name = request.name.clone();
        let bid = Bid {
            name: request.name,
            lease: request.lease,
            value: request.value,
        };
        let head = self.service.wait_for_head(bid, deadline).await?.keep();
        Ok(CampaignResponse {
            header: Some(self.raft.header(head.revision)),
            leader: Some(LeaderKey {
                name,
                key: head.key,
                rev: head.created,
                lease: head.lease,
            }),
        })
    }

    async fn proclaim(
        &self,
        leader: Option<LeaderKey>,
        value: Bytes,
        deadline: Deadline,
    ) -> Result<ProclaimResponse, QueueError> {
        let leader = leader.ok_or(QueueError::LeaderMissing)?;
        let condition = has_create_revision(&leader.key, leader.rev);
        let put = PutRequest {
            key: leader.key,
            value,
            lease: leader.lease,
            // If the request names no lease, keep the current one instead of detaching the key.
            ignore_lease: leader.lease == 0,
            ..PutRequest::default()
        };
        let proclaiming = self
            .service
            .change_if(conditional_put(put, condition), deadline);
        match proclaiming.await? {
            (revision, true) => Ok(ProclaimResponse {
                header: Some(self.raft.header(revision)),
            }),
            (_, false) => Err(QueueError::NotLeader),
        }
    }

    /// Gives up leadership. It is not an error if it has already ended.
    async fn resign(
        &self,
        leader: Option<LeaderKey>,
        deadline: Deadline,
    ) -> Result<ResignResponse, QueueError> {
        let leader = leader.ok_or(QueueError::LeaderMissing)?;
        let delete = conditional_delete(&leader.key, has_create_revision(&leader.key, leader.rev));
        let (revision, _) = self.service.change_if(delete, deadline).await?;
        Ok(ResignResponse {
            header: Some(self.raft.header(revision)),
        })
    }

    async fn leader(&self, name: &[u8], deadline: Deadline) -> Result<LeaderResponse, QueueError> {
        let reply = self.service.kv.range(oldest(name), deadline).await?;
        let kv = reply.kvs.into_iter().next().ok_or(QueueError::NoLeader)?;
        Ok(LeaderResponse {
            header: reply.header.map(|header| self.raft.header(header.revision)),
            kv: Some(kv),
        })
    }
}

/// Builds a request for the head of the queue.
fn oldest(name: &[u8]) -> RangeRequest {
    RangeRequest {
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..prefix_range(name)
    }
}

#[tonic::async_trait]
impl Election for Grpc<ConcurrencyService> {
    type ObserveStream = Observed;

    async fn campaign(
        &self,
        request: Request<CampaignRequest>,
    ) -> Result<Response<CampaignResponse>, Status> {
        let deadline = Deadline::of_request(request.metadata(), QUEUE_WAIT_MAX);
        let (call, request) = Call::etcd(&self.frontend, Rpc::Campaign, request)?;
        let won = self.campaign(request, deadline).await;
        call.finish(won.map_err(QueueError::into_status))
    }

    async fn proclaim(
        &self,
        request: Request<ProclaimRequest>,
    ) -> Result<Response<ProclaimResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::Proclaim, request)?;
        let proclaiming = self.proclaim(request.leader, request.value, call.deadline());
        let proclaimed = proclaiming.await;
        call.finish(proclaimed.map_err(QueueError::into_status))
    }

    async fn leader(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<LeaderResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::Leader, request)?;
        let leader = self.leader(&request.name, call.deadline()).await;
        call.finish(leader.map_err(QueueError::into_status))
    }

    async fn observe(&self, request: Request<LeaderRequest>) -> Result<Response<Observed>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::Observe, request)?;
        Ok(observe::open(Arc::clone(&self.service), call, request.name))
    }

    async fn resign(
        &self,
        request: Request<ResignRequest>,
    ) -> Result<Response<ResignResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::Resign, request)?;
        let resigned = self.resign(request.leader, call.deadline()).await;
        call.finish(resigned.map_err(QueueError::into_status))
    }
}
