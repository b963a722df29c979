//! `v3lockpb.Lock`: the holder of a lock is the head of the queue with its name.

use crate::Grpc;
use crate::concurrency::service::ConcurrencyService;
use crate::concurrency::service::{Bid, QueueError};
use crate::raft::Deadline;
use crate::server::grpc::call::Call;
use crate::server::grpc::rpc::Rpc;
use bytes::Bytes;
use protocol::etcdserverpb::DeleteRangeRequest;
use protocol::v3lockpb::lock_server::Lock;
use protocol::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use std::time::Duration;
use tonic::{Request, Response, Status};

/// Upper bound on the wait for a lock or leadership, so that no wait is unbounded. Clients set a shorter deadline or
/// disconnect.
pub(super) const QUEUE_WAIT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

#[tonic::async_trait]
impl Lock for Grpc<ConcurrencyService> {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let deadline = Deadline::of_request(request.metadata(), QUEUE_WAIT_MAX);
        let (call, request) = Call::etcd(&self.frontend, Rpc::Lock, request)?;
        let bid = Bid {
            name: request.name,
            lease: request.lease,
            value: Bytes::new(),
        };
        let head = self.service.wait_for_head(bid, deadline).await;
        let reply = head.map(|head| {
            let head = head.keep();
            LockResponse {
                header: Some(self.raft.header(head.revision)),
                key: head.key,
            }
        });
        call.finish(reply.map_err(QueueError::into_status))
    }

    async fn unlock(
        &self,
        request: Request<UnlockRequest>,
    ) -> Result<Response<UnlockResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::Unlock, request)?;
        let delete = DeleteRangeRequest {
            key: request.key,
            ..DeleteRangeRequest::default()
        };
        let deleted = self.service.kv.delete_range(delete, call.deadline()).await;
        let reply = deleted.map(|deleted| UnlockResponse {
            header: deleted
                .header
                .map(|header| self.raft.header(header.revision)),
        });
        call.finish(reply.map_err(|failure| QueueError::from(failure).into_status()))
    }
}
