//! The RPCs of `placement.v1.KvService`. The `Pipeline` stream is in [`super::pipeline`].

use super::pipeline::Pipeline;
use super::translate;
use crate::Grpc;
use crate::error::ServiceError;
use crate::kv::audit::{Entry, KeyChange};
use crate::kv::service::KvService;
use crate::raft::Deadline;
use crate::server::grpc::call::Call;
use crate::server::grpc::rpc::Rpc;
use crate::server::grpc::streaming::{Streamed, streamed};
use bytes::Bytes;
use protocol::etcdserverpb::{DeleteRangeRequest, DeleteRangeResponse, RangeResponse};
use protocol::placement::v1::kv_service_server::KvService as Service;
use protocol::placement::v1::{
    DeleteRequest, DeleteResponse, ExistsRequest, ExistsResponse, GetRequest, GetResponse,
    ListPrefixRequest, ListPrefixResponse, PipelineRequest, PipelineResponse, SetRequest,
    SetResponse,
};
use state_machine::auth::AccessRequest;
use state_machine::kv;
use std::sync::Arc;
use storage::View;
use tonic::{Request, Response, Status, Streaming};

impl KvService {
    pub async fn list(
        &self,
        request: ListPrefixRequest,
        deadline: Deadline,
    ) -> Result<kv::Page, ServiceError> {
        let (mut page, serializable) = translate::list_page(request)?;
        // A page is read without a reservation, and is several times larger as JSON.
        page.bytes_max = page
            .bytes_max
            .min(self.raft.memory.unreserved_bytes_max() / 4);
        let read = || AccessRequest::Range(&page.key, &page.range_end);
        self.raft
            .prepare_read(serializable, read(), deadline)
            .await?;
        let claim = self.raft.claim(read());
        let reader = Arc::clone(&self.raft.published.kv);
        let reading = move |view: &View| reader.page(view, &page);
        self.raft.read(claim, deadline, reading).await
    }

    pub(crate) async fn set_key(
        &self,
        request: SetRequest,
        lease: i64,
        deadline: Deadline,
    ) -> Result<SetResponse, ServiceError> {
        self.raft.check_quota()?;
        self.check_lease_room(lease, &request.key)?;
        let key = request.key.clone();
        let command = translate::encode_leased_set(request, lease)?;
        let entry = Entry::begin(&self.raft, || KeyChange::put(&key));
        entry.end(
            self.raft.propose(command, deadline).await,
            |set: &SetResponse| set.written,
        )
    }

    pub(crate) async fn delete_key(
        &self,
        request: DeleteRequest,
        deadline: Deadline,
    ) -> Result<DeleteResponse, ServiceError> {
        let key = request.key.clone();
        let command = translate::encode_delete(request)?;
        let entry = Entry::begin(&self.raft, || KeyChange::Delete(key, Bytes::new()));
        entry.end(
            self.raft.propose(command, deadline).await,
            |reply: &DeleteResponse| reply.deleted,
        )
    }

    /// Deletes all keys with a prefix; an empty one deletes every key.
    pub(crate) async fn delete_prefix(
        &self,
        prefix: Bytes,
        deadline: Deadline,
    ) -> Result<DeleteRangeResponse, ServiceError> {
        let (key, range_end) = translate::prefix_range(prefix);
        let request = DeleteRangeRequest {
            key,
            range_end,
            prev_kv: false,
        };
        self.delete_range(request, deadline).await
    }

    pub(crate) async fn get_key(
        &self,
        request: GetRequest,
        deadline: Deadline,
    ) -> Result<RangeResponse, ServiceError> {
        self.range(translate::get_range(request)?, deadline).await
    }

    async fn key_exists(
        &self,
        request: ExistsRequest,
        deadline: Deadline,
    ) -> Result<ExistsResponse, ServiceError> {
        let range = translate::exists_range(request)?;
        Ok(translate::exists_response(
            self.range(range, deadline).await?,
        ))
    }
}

#[tonic::async_trait]
impl Service for Grpc<KvService> {
    type PipelineStream = Streamed<PipelineResponse>;

    async fn set(&self, request: Request<SetRequest>) -> Result<Response<SetResponse>, Status> {
        let (call, request) = Call::native(&self.frontend, Rpc::Set, request)?;
        let written = self.service.set_key(request, 0, call.deadline()).await;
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
        let listed = self.service.list(request, call.deadline()).await;
        call.finish_native(listed.map(translate::list_response))
    }

    async fn pipeline(
        &self,
        request: Request<Streaming<PipelineRequest>>,
    ) -> Result<Response<Self::PipelineStream>, Status> {
        let (call, requests) = Call::native(&self.frontend, Rpc::Pipeline, request)?;
        Ok(streamed(Pipeline::new(
            Arc::clone(&self.raft),
            call,
            requests,
        )))
    }
}
