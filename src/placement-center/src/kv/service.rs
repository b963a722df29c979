//! Key-value operations shared by all APIs: validate, then propose or read within a deadline. They use etcd's messages,
//! which cover everything the store can do. Response headers hold only the revision.

use crate::raft::access::Claim;
use crate::raft::deadline::Interrupted;
use crate::raft::Context;
use crate::raft::deadline::Deadline;
use crate::error::{Outcome, ServiceError};
use state::auth::AccessRequest;
use state::kv;
use state::machine::{self, Reply};
use bytes::Bytes;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use std::sync::Arc;
use storage::View;

/// Ranges limited to this many keys are read on the runtime thread, which is faster than moving them to a blocking
/// thread.
const SHORT_RANGE_KEYS_MAX: i64 = 512;

impl Context {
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
        self.check_quota()?;
        kv::check_put(&request)?;
        match self.write(machine::encode_put(request), deadline).await? {
            Reply::Put(reply) => Ok(reply?),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }

    /// Deletes one key or a range of keys.
    ///
    /// # Errors
    /// As for [`Context::put`].
    pub async fn delete_range(
        &self,
        request: DeleteRangeRequest,
        deadline: Deadline,
    ) -> Result<DeleteRangeResponse, ServiceError> {
        kv::check_delete_range(&request)?;
        match self
            .write(machine::encode_delete_range(request), deadline)
            .await?
        {
            Reply::DeleteRange(reply) => Ok(reply?),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }

    /// Runs a transaction. One without writes is served as a read.
    ///
    /// # Errors
    /// As for [`Context::put`].
    pub async fn txn(
        self: &Arc<Self>,
        mut request: TxnRequest,
        deadline: Deadline,
    ) -> Result<TxnResponse, ServiceError> {
        if kv::grows(&request) {
            self.check_quota()?;
        }
        kv::check_txn(&request, self.limits.txn_ops_max)?;
        if kv::is_read_only(&request) {
            if !kv::is_serializable(&request) {
                self.read_barrier(deadline).await?;
            }
            self.published.kv.skipped().mark_reads(&mut request);
            let claim = self.claim(AccessRequest::Txn(&request));
            let is_long = may_be_long_txn(&request);
            let bytes_max = self.limits.range_bytes_max;
            let read = move |view: &View| kv::txn_read(view, &request, bytes_max);
            return self.read(claim, is_long, deadline, read).await;
        }
        self.published.kv.skipped().mark_reads(&mut request);
        match self.write(machine::encode_txn(request), deadline).await? {
            Reply::Txn(reply) => Ok(reply?),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }

    /// Compacts history. With `physical`, waits until the old versions are removed from the store.
    ///
    /// # Errors
    /// As for [`Context::put`], and [`ServiceError::SweepPending`].
    pub async fn compact(
        &self,
        request: CompactionRequest,
        deadline: Deadline,
    ) -> Result<CompactionResponse, ServiceError> {
        let reply = match self
            .write(machine::encode_compact(request), deadline)
            .await?
        {
            Reply::Compact(reply) => reply?,
            _ => return Err(ServiceError::unexpected_reply()),
        };
        if request.physical {
            // The compaction is applied, so no error from here on may say otherwise.
            let swept = deadline
                .within(&self.abort, self.published.kv.swept(request.revision))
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
        self: &Arc<Self>,
        request: RangeRequest,
        deadline: Deadline,
    ) -> Result<RangeResponse, ServiceError> {
        self.check_integrity()?;
        kv::check_range(&request)?;
        if !request.serializable {
            self.read_barrier(deadline).await?;
        }
        let claim = self.claim(AccessRequest::Range(&request.key, &request.range_end));
        let is_long = may_be_long(&request);
        let bytes_max = self.limits.range_bytes_max;
        let read = move |view: &View| kv::range(view, &request, bytes_max);
        self.read(claim, is_long, deadline, read).await
    }

    /// Returns once a local read sees everything acknowledged before the call.
    ///
    /// # Errors
    /// There is no leader, or the barrier does not complete in time.
    pub async fn read_barrier(&self, deadline: Deadline) -> Result<(), ServiceError> {
        match deadline
            .within(&self.abort, self.handle.read_barrier())
            .await
        {
            Ok(passed) => Ok(passed?),
            Err(interrupted) => Err(not_applied(interrupted)),
        }
    }

    /// Refuses to grow a store that is over its quota.
    pub(crate) fn check_quota(&self) -> Result<(), ServiceError> {
        if self.is_out_of_space() {
            Err(ServiceError::NoSpace)
        } else {
            Ok(())
        }
    }

    /// Rejects a command that exceeds the request size limit.
    pub(crate) fn check_size(&self, command: &Bytes) -> Result<(), ServiceError> {
        if command.len() > self.limits.request_bytes_max {
            Err(ServiceError::TooLarge)
        } else {
            Ok(())
        }
    }

    /// Authorizes `claim` and runs `read` on a view of the state; on a blocking thread if `is_long`.
    pub(crate) async fn read<T, F>(
        self: &Arc<Self>,
        claim: Claim,
        is_long: bool,
        deadline: Deadline,
        read: F,
    ) -> Result<T, ServiceError>
    where
        T: Send + 'static,
        F: FnOnce(&View) -> Result<T, kv::ReadFailure> + Send + 'static,
    {
        if !is_long {
            let view = self.state.view();
            self.authorize_read(&claim, &view)?;
            return Ok(read(&view)?);
        }
        let permit = deadline.within(&self.abort, Arc::clone(&self.long_reads).acquire_owned());
        let permit = permit
            .await
            .map_err(not_applied)?
            .map_err(|error| ServiceError::internal(error))?;
        let context = Arc::clone(self);
        let reading = tokio::task::spawn_blocking(move || {
            // The read runs to completion even if its client is gone, so it keeps the permit.
            let _permit = permit;
            let view = context.state.view();
            context.authorize_read(&claim, &view)?;
            Ok::<T, ServiceError>(read(&view)?)
        });
        let result = deadline
            .within(&self.abort, reading)
            .await
            .map_err(not_applied)?;
        result.map_err(|error| ServiceError::internal(error))?
    }
}

/// The error for a wait that was interrupted before anything was proposed.
pub(crate) fn not_applied(interrupted: Interrupted) -> ServiceError {
    match interrupted {
        Interrupted::TimedOut => ServiceError::TimedOut(Outcome::NotApplied),
        Interrupted::Stopping => ServiceError::Stopping(Outcome::NotApplied),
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
