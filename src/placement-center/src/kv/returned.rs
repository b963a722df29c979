//! The memory for the values that a write returns. Apply builds the response and cannot wait, so it is set aside before
//! the write is proposed.

use crate::error::ServiceError;
use crate::memory::{Charge, RANGE_COPIES, UNIT_BYTES, Unmeasured};
use crate::raft::{Deadline, Raft};
use bytes::Bytes;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use state::kv::WRITE_RESPONSE_BYTES_MAX;

/// What a write may return.
#[derive(Default)]
pub(super) struct Returned {
    /// Single keys, each with the revision at which it is read.
    keys: Vec<(Bytes, i64)>,
    /// Ranges of which one key is returned.
    firsts: usize,
    has_range: bool,
}

impl Returned {
    pub(super) fn put(mut self, put: &PutRequest) -> Returned {
        self.keys.extend(put.prev_kv.then(|| (put.key.clone(), 0)));
        self
    }

    pub(super) fn delete(mut self, delete: &DeleteRangeRequest) -> Returned {
        if delete.prev_kv && delete.range_end.is_empty() {
            self.keys.push((delete.key.clone(), 0));
        } else {
            self.has_range |= delete.prev_kv;
        }
        self
    }

    fn range(mut self, range: &RangeRequest) -> Returned {
        match (range.range_end.is_empty(), range.limit) {
            _ if range.count_only => {}
            (true, _) => self.keys.push((range.key.clone(), range.revision)),
            (false, 1) => self.firsts += 1,
            (false, _) => self.has_range = true,
        }
        self
    }

    pub(super) fn txn(self, txn: &TxnRequest) -> Returned {
        let operations = txn.success.iter().chain(&txn.failure);
        operations.fold(self, |returned, operation| match &operation.request {
            Some(Request::RequestRange(range)) => returned.range(range),
            Some(Request::RequestPut(put)) => returned.put(put),
            Some(Request::RequestDeleteRange(delete)) => returned.delete(delete),
            Some(Request::RequestTxn(nested)) => returned.txn(nested),
            None => returned,
        })
    }

    /// Sets the memory aside. The values are read to learn their size only if too many writes are in flight to assume
    /// the worst of all of them.
    pub(super) async fn reserve(
        self,
        raft: &Raft,
        deadline: Deadline,
    ) -> Result<(Option<Unmeasured<'_>>, Option<Charge>), ServiceError> {
        let value_max = raft.limits.request_bytes_max;
        let mut bytes = WRITE_RESPONSE_BYTES_MAX;
        if !self.has_range {
            let worst = RANGE_COPIES * (self.keys.len() + self.firsts) * value_max;
            if let Some(allowed) = raft.memory.allow_unmeasured(worst) {
                return Ok((Some(allowed), None));
            }
            let view = raft.state.view();
            let sizes = self.keys.into_iter().map(|(key, revision)| {
                let request = RangeRequest {
                    key,
                    revision,
                    ..RangeRequest::default()
                };
                // The write then fails for the same reason, or this member is behind.
                let found = raft.published.kv.range(&view, &request, usize::MAX).ok()?;
                Some(found.kvs.first()?.value.len())
            });
            bytes = bytes.min(self.firsts * value_max + sizes.flatten().sum::<usize>());
        }
        if bytes < UNIT_BYTES {
            return Ok((None, None));
        }
        // A write that got its memory at the last moment would time out, with an unknown outcome.
        let deadline = deadline.halved();
        Ok((None, raft.reserve_response(bytes, deadline).await?))
    }
}
