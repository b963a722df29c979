//! `etcdserverpb.KV`. The store uses these messages directly; this module completes their response headers.

pub mod range_stream;

use super::service::KvService;
use crate::Grpc;
use crate::error::ServiceError;
use crate::server::grpc::call::Call;
use crate::server::grpc::rpc::Rpc;
use protocol::etcdserverpb::kv_server::Kv;
use protocol::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, ResponseHeader, TxnRequest, TxnResponse,
};
use protocol::metadata::SKIP_METADATA;
use range_stream::ChunkStream;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The store's own fields of etcd's messages are set only by the native API, which checks how they are combined.
const EXTENDED: ServiceError =
    ServiceError::Invalid("the request has a field that etcd's API lacks");

impl Grpc<KvService> {
    /// Completes a header in which the store has set only the revision.
    fn complete_header(&self, header: Option<ResponseHeader>) -> Option<ResponseHeader> {
        Some(self.raft.header(header.map_or(0, |header| header.revision)))
    }
}

#[tonic::async_trait]
impl Kv for Grpc<KvService> {
    type RangeStreamStream = ChunkStream;

    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::Range, request)?;
        let reply = self.service.range(request, call.deadline()).await;
        call.finish_etcd(reply.map(|reply| RangeResponse {
            header: self.complete_header(reply.header),
            ..reply
        }))
    }

    async fn range_stream(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<ChunkStream>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::RangeStream, request)?;
        range_stream::open(Arc::clone(&self.service), call, request).await
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::Put, request)?;
        if request.options.is_some() {
            return call.finish_etcd(Err(EXTENDED));
        }
        let reply = self.service.put(request, call.deadline()).await;
        call.finish_etcd(reply.map(|reply| PutResponse {
            header: self.complete_header(reply.header),
            ..reply
        }))
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::DeleteRange, request)?;
        let reply = self.service.delete_range(request, call.deadline()).await;
        call.finish_etcd(reply.map(|reply| DeleteRangeResponse {
            header: self.complete_header(reply.header),
            ..reply
        }))
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::Txn, request)?;
        if state_machine::kv::has_extensions(&request) {
            return call.finish_etcd(Err(EXTENDED));
        }
        let reply = self.service.txn(request, call.deadline()).await;
        call.finish_etcd(reply.map(|reply| TxnResponse {
            header: self.complete_header(reply.header),
            ..reply
        }))
    }

    async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        let skip_to = request.metadata().get(SKIP_METADATA).cloned();
        let (call, request) = Call::etcd(&self.frontend, Rpc::Compact, request)?;
        let reply = match skip_to {
            Some(target) => self.service.skip_to(&target, call.deadline()).await,
            None => self.service.compact(request, call.deadline()).await,
        };
        call.finish_etcd(reply.map(|reply| CompactionResponse {
            header: self.complete_header(reply.header),
        }))
    }
}
