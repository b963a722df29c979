//! Key-value operations shared by all APIs: validate, then propose or read within a deadline. They use etcd's messages,
//! which cover everything the store can do. Response headers hold only the revision.

use super::audit::{Entry, KeyChange};
use crate::error::ServiceError;
use crate::lease::service::LeaseService;
use crate::members::formats::Gate;
use crate::raft::Deadline;
use crate::raft::Raft;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use state_machine::auth::AccessRequest;
use state_machine::kv::{self, Touched};
use state_machine::machine;
use state_machine::watch::Hub;
use std::sync::Arc;
use storage::View;

/// Ranges limited to this many keys are read on the runtime thread, which is faster than moving them to a blocking
/// thread.
pub(super) const SHORT_RANGE_KEYS_MAX: i64 = 512;

/// Reads and writes keys.
pub struct KvService {
    pub raft: Arc<Raft>,
    pub leases: Arc<LeaseService>,
    pub gate: Arc<Gate>,
    pub watches: Hub,
}

impl KvService {
    /// Writes one key.
    ///
    /// # Errors
    /// [`ServiceError::info`] gives the outcome of each error.
    /// Dropping the future abandons the reply but not the write; this holds for every write here.
    pub async fn put(
        &self,
        request: PutRequest,
        deadline: Deadline,
    ) -> Result<PutResponse, ServiceError> {
        let entry = Entry::begin(&self.raft, || KeyChange::put(&request.key));
        let writing = async {
            self.check_put(&request)?;
            if !request.prev_kv && !request.ignore_value && request.options.is_none() {
                self.check_lease_room(&request)?;
                return self
                    .raft
                    .propose(machine::encode_put(request), deadline)
                    .await;
            }
            let touched = Touched::default().with(&Request::RequestPut(request.clone()));
            Box::pin(self.write(machine::encode_put(request), touched, deadline)).await
        };
        entry.end(writing.await, |_| true)
    }

    pub(super) fn check_put(&self, request: &PutRequest) -> Result<(), ServiceError> {
        if kv::put_grows(request) {
            self.raft.check_quota()?;
        }
        Ok(kv::check_put(request)?)
    }

    pub(super) fn check_txn(&self, request: &TxnRequest) -> Result<(), ServiceError> {
        if kv::grows(request) {
            self.raft.check_quota()?;
        }
        Ok(kv::check_txn(request, self.raft.limits.txn_ops_max)?)
    }

    /// Deletes one key or a range of keys.
    ///
    /// # Errors
    /// As for [`KvService::put`].
    pub async fn delete_range(
        &self,
        request: DeleteRangeRequest,
        deadline: Deadline,
    ) -> Result<DeleteRangeResponse, ServiceError> {
        kv::check_delete_range(&request)?;
        let touched = Touched::default().with(&Request::RequestDeleteRange(request.clone()));
        let entry = Entry::begin(&self.raft, || KeyChange::delete(&request));
        let command = machine::encode_delete_range(request);
        entry.end(self.write(command, touched, deadline).await, |_| true)
    }

    /// Runs a transaction. One without writes is served as a read.
    ///
    /// # Errors
    /// As for [`KvService::put`].
    pub async fn txn(
        &self,
        mut request: TxnRequest,
        deadline: Deadline,
    ) -> Result<TxnResponse, ServiceError> {
        self.check_txn(&request)?;
        if kv::is_read_only(&request) {
            let read = AccessRequest::Txn(&request);
            self.raft
                .prepare_read(kv::is_serializable(&request), read, deadline)
                .await?;
            self.raft.published.kv.skipped().mark_reads(&mut request);
            let claim = self.raft.claim(AccessRequest::Txn(&request));
            let is_long = may_be_long_txn(&request);
            let reader = Arc::clone(&self.raft.published.kv);
            let read = move |view: &View, bytes_max| reader.txn_read(view, &request, bytes_max);
            return self.raft.read_range(claim, is_long, deadline, read).await;
        }
        self.raft.published.kv.skipped().mark_reads(&mut request);
        let touched = Touched::default().with_txn(&request);
        let branches = || [&request.success, &request.failure].map(|branch| KeyChange::all(branch));
        let entry = Entry::of_branches(&self.raft, branches);
        let command = machine::encode_txn(request);
        entry.end(
            self.write(command, touched, deadline).await,
            |reply: &TxnResponse| reply.succeeded,
        )
    }

    /// Compacts history. With `physical`, waits until the old versions are removed from the store.
    ///
    /// # Errors
    /// As for [`KvService::put`], and [`ServiceError::SweepPending`].
    pub async fn compact(
        &self,
        request: CompactionRequest,
        deadline: Deadline,
    ) -> Result<CompactionResponse, ServiceError> {
        let entry = Entry::begin(&self.raft, || KeyChange::Compact(request.revision));
        let command = machine::encode_compact(request);
        let reply: CompactionResponse =
            entry.end(self.raft.propose(command, deadline).await, |_| true)?;
        if request.physical {
            // The compaction is applied, so no error from here on may say otherwise.
            let swept = deadline
                .within(
                    &self.raft.abort,
                    self.raft.published.kv.swept(request.revision),
                )
                .await;
            swept.map_err(|_| ServiceError::SweepPending)?;
        }
        Ok(reply)
    }

    /// Reads one key or a range of keys, linearizably unless the request says otherwise.
    ///
    /// # Errors
    /// See [`ServiceError::info`].
    pub async fn range(
        &self,
        request: RangeRequest,
        deadline: Deadline,
    ) -> Result<RangeResponse, ServiceError> {
        self.raft.check_integrity()?;
        kv::check_range(&request)?;
        let read = || AccessRequest::Range(&request.key, &request.range_end);
        self.raft
            .prepare_read(request.serializable, read(), deadline)
            .await?;
        let claim = self.raft.claim(read());
        let is_long = may_be_long(&request);
        let reader = Arc::clone(&self.raft.published.kv);
        let read = move |view: &View, bytes_max| reader.range(view, &request, bytes_max);
        self.raft.read_range(claim, is_long, deadline, read).await
    }
}

/// Whether the request may scan more than a few keys.
fn may_be_long(request: &RangeRequest) -> bool {
    if request.range_end.is_empty() {
        return false;
    }
    let is_short = (1..=SHORT_RANGE_KEYS_MAX).contains(&request.limit) || request.count_only;
    // Filters, sorting and old revisions scan the whole range regardless of the limit.
    let walks = request.revision > 0
        || request.sort_target != 0
        || request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0;
    walks || !is_short
}

fn may_be_long_txn(request: &TxnRequest) -> bool {
    let operations = request.success.iter().chain(&request.failure);
    let long_range =
        |request: &Request| matches!(request, Request::RequestRange(range) if may_be_long(range));
    request
        .compare
        .iter()
        .any(|compare| !compare.range_end.is_empty())
        || operations
            .filter_map(|operation| operation.request.as_ref())
            .any(long_range)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn range(limit: i64) -> RangeRequest {
        RangeRequest {
            key: "a".into(),
            range_end: "b".into(),
            limit,
            ..RangeRequest::default()
        }
    }

    #[test]
    fn only_reads_known_to_be_short_stay_on_the_runtime() {
        let key = RangeRequest {
            range_end: Bytes::new(),
            ..range(0)
        };
        let short = [
            key,
            range(1),
            range(512),
            RangeRequest {
                count_only: true,
                ..range(0)
            },
        ];
        for request in short {
            assert!(!may_be_long(&request), "{request:?}");
        }
        let long = [
            range(0),
            range(-1),
            range(513),
            RangeRequest {
                revision: 7,
                ..range(1)
            },
            RangeRequest {
                sort_target: 4,
                ..range(1)
            },
            RangeRequest {
                min_mod_revision: 1,
                ..range(1)
            },
            RangeRequest {
                max_create_revision: 1,
                count_only: true,
                ..range(0)
            },
        ];
        for request in long {
            assert!(may_be_long(&request), "{request:?}");
        }
    }
}
