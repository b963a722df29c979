//! The RPCs of `placement.v1.KvService`. The `Pipeline` stream is in [`super::pipeline`].

use super::pipeline::Pipeline;
use super::watch::NativeWatch;
use super::{translate, writes};
use crate::Grpc;
use crate::kv::service::KvService;
use crate::server::grpc::call::Call;
use crate::server::grpc::feed::feed;
use crate::server::grpc::rpc::Rpc;
use crate::server::grpc::streaming::{Streamed, streamed};
use protocol::placement::v1::kv_service_server::KvService as Service;
use protocol::placement::v1::{
    CountRequest, CountResponse, DeleteRequest, DeleteResponse, ExistsRequest, ExistsResponse,
    GetRequest, GetResponse, ListPrefixRequest, ListPrefixResponse, PipelineRequest,
    PipelineResponse, PutRequest, SearchRequest, SetDeadlineRequest, SetRequest, SetResponse,
    TxnRequest, TxnResponse, WatchRequest, WatchResponse,
};
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

#[tonic::async_trait]
impl Service for Grpc<KvService> {
    type PipelineStream = Streamed<PipelineResponse>;
    type WatchStream = Streamed<WatchResponse>;

    async fn set(&self, request: Request<SetRequest>) -> Result<Response<SetResponse>, Status> {
        let (call, request) = Call::native(&self.frontend, Rpc::Set, request)?;
        let written = self
            .service
            .put_key(writes::put_of(request), call.deadline())
            .await;
        call.finish_native(written)
    }

    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        let (call, request) = Call::native(&self.frontend, Rpc::Get, request)?;
        let got = self.service.get_key(request, call.deadline()).await;
        call.finish_native(got.map(translate::get_response))
    }

    async fn delete(
        &self,
        request: Request<DeleteRequest>,
    ) -> Result<Response<DeleteResponse>, Status> {
        let (call, request) = Call::native(&self.frontend, Rpc::Delete, request)?;
        let deleted = self.service.delete_key(request, call.deadline()).await;
        call.finish_native(deleted)
    }

    async fn exists(
        &self,
        request: Request<ExistsRequest>,
    ) -> Result<Response<ExistsResponse>, Status> {
        let (call, request) = Call::native(&self.frontend, Rpc::Exists, request)?;
        let exists = self.service.key_exists(request, call.deadline()).await;
        call.finish_native(exists)
    }

    async fn list_prefix(
        &self,
        request: Request<ListPrefixRequest>,
    ) -> Result<Response<ListPrefixResponse>, Status> {
        let (call, request) = Call::native(&self.frontend, Rpc::ListPrefix, request)?;
        let listed = self.service.list(request, None, call.deadline()).await;
        call.finish_native(listed.map(translate::list_response))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<SetResponse>, Status> {
        let (call, request) = Call::native(&self.frontend, Rpc::NativePut, request)?;
        let response = self.service.put_key(request, call.deadline()).await;
        call.finish_native(response)
    }

    async fn set_deadline(
        &self,
        request: Request<SetDeadlineRequest>,
    ) -> Result<Response<SetResponse>, Status> {
        let (call, request) = Call::native(&self.frontend, Rpc::SetDeadline, request)?;
        let response = self.service.move_deadline(request, call.deadline()).await;
        call.finish_native(response)
    }

    async fn search(
        &self,
        request: Request<SearchRequest>,
    ) -> Result<Response<ListPrefixResponse>, Status> {
        let (call, request) = Call::native(&self.frontend, Rpc::Search, request)?;
        let response = self.service.search_keys(request, call.deadline()).await;
        call.finish_native(response)
    }

    async fn count(
        &self,
        request: Request<CountRequest>,
    ) -> Result<Response<CountResponse>, Status> {
        let (call, request) = Call::native(&self.frontend, Rpc::Count, request)?;
        let response = self.service.count_keys(request, call.deadline()).await;
        call.finish_native(response)
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let (call, request) = Call::native(&self.frontend, Rpc::NativeTxn, request)?;
        let response = self.service.run_txn(request, call.deadline()).await;
        call.finish_native(response)
    }

    async fn watch(
        &self,
        request: Request<WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (call, request) = Call::native(&self.frontend, Rpc::NativeWatch, request)?;
        match NativeWatch::open(&self.service, request, call.deadline()).await {
            Ok(watch) => Ok(feed(call, watch)),
            Err(failure) => call.finish_native(Err(failure)),
        }
    }

    async fn pipeline(
        &self,
        request: Request<Streaming<PipelineRequest>>,
    ) -> Result<Response<Self::PipelineStream>, Status> {
        let (call, requests) = Call::native(&self.frontend, Rpc::Pipeline, request)?;
        Ok(streamed(Pipeline::new(
            Arc::clone(&self.service),
            call,
            requests,
        )))
    }
}
