//! The operations of the native API, which its RPCs, its pipeline and REST share.

use super::translate;
use super::writes::{self, Write};
use crate::error::ServiceError;
use crate::kv::audit::{Entry, KeyChange};
use crate::kv::service::KvService;
use crate::raft::Deadline;
use crate::raft::reply::typed;
use bytes::Bytes;
use protocol::etcdserverpb::{DeleteRangeRequest, DeleteRangeResponse, RangeResponse};
use protocol::placement::v1::{
    CountRequest, CountResponse, DeleteRequest, DeleteResponse, ExistsRequest, ExistsResponse,
    GetRequest, ListPrefixRequest, ListPrefixResponse, PutRequest, SearchRequest,
    SetDeadlineRequest, SetResponse, TxnRequest, TxnResponse,
};
use state_machine::auth::AccessRequest;
use state_machine::kv::{self, Label};
use state_machine::machine::Reply;
use std::sync::Arc;
use storage::View;

impl KvService {
    /// Reads one page of the keys with a prefix, or of those that also have `label`.
    pub async fn list(
        &self,
        request: ListPrefixRequest,
        label: Option<Label>,
        deadline: Deadline,
    ) -> Result<kv::Page, ServiceError> {
        let (mut page, serializable) = translate::list_page(request)?;
        page.label = label;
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

    pub(super) async fn search_keys(
        &self,
        request: SearchRequest,
        deadline: Deadline,
    ) -> Result<ListPrefixResponse, ServiceError> {
        let (request, label) = translate::search(request)?;
        Ok(translate::list_response(
            self.list(request, Some(label), deadline).await?,
        ))
    }

    pub(crate) async fn count_keys(
        &self,
        request: CountRequest,
        deadline: Deadline,
    ) -> Result<CountResponse, ServiceError> {
        let serializable = translate::is_serializable(request.consistency)?;
        let label = translate::label(request.label)?;
        let (key, range_end) = translate::prefix_range(request.prefix);
        let read = || AccessRequest::Range(&key, &range_end);
        self.raft
            .prepare_read(serializable, read(), deadline)
            .await?;
        let claim = self.raft.claim(read());
        let (reader, is_long) = (Arc::clone(&self.raft.published.kv), label.is_some());
        let counting = move |view: &View, _| reader.count(view, &key, &range_end, label.as_ref());
        let (revision, count) = self
            .raft
            .read_range(claim, is_long, deadline, counting)
            .await?;
        Ok(CountResponse { revision, count })
    }

    pub(crate) async fn put_key(
        &self,
        request: PutRequest,
        deadline: Deadline,
    ) -> Result<SetResponse, ServiceError> {
        typed(self.run(writes::put(request)?, deadline).await?)
    }

    pub(crate) async fn move_deadline(
        &self,
        request: SetDeadlineRequest,
        deadline: Deadline,
    ) -> Result<SetResponse, ServiceError> {
        typed(self.run(writes::set_deadline(request)?, deadline).await?)
    }

    pub(crate) async fn run_txn(
        &self,
        request: TxnRequest,
        deadline: Deadline,
    ) -> Result<TxnResponse, ServiceError> {
        typed(
            self.run(Write::Txn(writes::txn(request)?), deadline)
                .await?,
        )
    }

    pub(super) async fn run(
        &self,
        write: Write,
        deadline: Deadline,
    ) -> Result<Reply, ServiceError> {
        Ok(match write {
            Write::Put(put) => Reply::Put(Ok(self.put(put, deadline).await?)),
            Write::Txn(txn) => Reply::Txn(Ok(Box::pin(self.txn(txn, deadline)).await?)),
        })
    }

    pub(crate) async fn delete_key(
        &self,
        request: DeleteRequest,
        deadline: Deadline,
    ) -> Result<DeleteResponse, ServiceError> {
        let key = request.key.clone();
        let command = writes::encode_delete(request)?;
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

    pub(super) async fn key_exists(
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
