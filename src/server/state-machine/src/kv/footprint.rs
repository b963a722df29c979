//! Estimates the memory that a write needs for stored data, before it is proposed. Reads no large value and builds no
//! response. The result is no part of the log's semantics: it depends on the state at the time of the estimate.

use super::attributes::Attributes;
use super::error::ReadFailure;
use super::index::IndexRows;
use super::key::Span;

use super::plan::Plan;
use super::record::Record;
use super::response_limit::{BYTES_MAX, DELETED_MAX, returned_range};
use super::select::memory_of;
use super::snapshot::Snapshot;
use crate::lease::LeaseInfo;
use bytes::Bytes;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use protocol::mvccpb::KeyValue;
use std::ops::ControlFlow;
use storage::Read;

/// A row is held in the apply batch, in the engine's write batch, and in a memtable.
const ROW_COPIES: usize = 3;
/// A deleted key is part of its current row, its last version, its tombstone and its change.
const ROWS_PER_DELETE: usize = 4;
/// The bytes that each copy of a deleted key's row costs beyond the key, as measured with 200,000 short keys.
const ROW_OVERHEAD_BYTES: usize = 72;
/// A leased key also has a row under its lease, and is in the list of keys to delete.
const ROWS_PER_LEASED_DELETE: usize = ROWS_PER_DELETE + 2;

/// The memory for one row of each of `keys` keys, whose names have `key_bytes` in total.
fn row_bytes(keys: usize, key_bytes: usize) -> usize {
    ROW_COPIES * (keys * ROW_OVERHEAD_BYTES + key_bytes)
}

/// The memory for the end of a lease.
pub fn lease_end_bytes(lease: &LeaseInfo) -> usize {
    ROWS_PER_LEASED_DELETE * row_bytes(lease.keys as usize, lease.key_bytes)
        + row_bytes(lease.labels.count, lease.labels.bytes)
}

/// Whether a put makes the end of its lease need more memory. `current` is its key, read with its attributes.
pub fn grows_lease(put: &PutRequest, current: Option<&KeyValue>) -> bool {
    let Some(old) = current
        .filter(|it| it.lease == put.lease)
        .map(Attributes::of)
    else {
        return true;
    };
    let new = put
        .options
        .as_ref()
        .map(|options| old.after_put(options, 0));
    let [old, new] =
        [old, Attributes(new.as_deref().unwrap_or_default())].map(|it| IndexRows::of(&put.key, it));
    row_bytes(new.count, new.bytes) > row_bytes(old.count, old.bytes)
}

/// The memory that a write needs beyond its request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// One copy of its response.
    pub returned_bytes: usize,
    /// The memory that every member holds while it applies the write.
    pub applied_bytes: usize,
}

/// The stored data that a write may bring into memory, in any branch.
#[derive(Debug, Default)]
pub struct Touched {
    returned: Vec<RangeRequest>,
    /// Ranges only: a single key is as large as its request.
    deleted: Vec<DeleteRangeRequest>,
    /// Keys whose values `ignore_value` writes again.
    rewritten: Vec<Bytes>,
    /// The puts that attach a key to a lease.
    pub leased: Vec<PutRequest>,
}

impl Touched {
    /// Adds an operation.
    pub fn with(mut self, request: &Request) -> Touched {
        self.returned.extend(returned_range(request));
        match request {
            Request::RequestTxn(nested) => return self.with_txn(nested),
            Request::RequestPut(put) => {
                self.rewritten
                    .extend(put.ignore_value.then(|| put.key.clone()));
                self.leased.extend((put.lease != 0).then(|| put.clone()));
            }
            Request::RequestDeleteRange(delete) if !delete.range_end.is_empty() => {
                self.deleted.push(delete.clone())
            }
            Request::RequestDeleteRange(_) | Request::RequestRange(_) => {}
        }
        self
    }

    /// Adds the operations of a transaction.
    pub fn with_txn(self, txn: &TxnRequest) -> Touched {
        let operations = txn.success.iter().chain(&txn.failure);
        operations
            .flat_map(|operation| &operation.request)
            .fold(self, Touched::with)
    }

    /// Whether it returns keys that it does not name.
    pub fn returns_range(&self) -> bool {
        self.returned.iter().any(|read| !read.range_end.is_empty())
    }

    /// An upper bound that needs no read, given the size of the largest value. A deleted range has none.
    pub fn bytes_max(&self, value_max: usize) -> Option<usize> {
        let is_single = |read: &RangeRequest| read.range_end.is_empty() || read.limit == 1;
        let returned = if self.returned.iter().all(is_single) {
            self.returned.len() * value_max
        } else {
            BYTES_MAX
        };
        self.deleted
            .is_empty()
            .then_some(returned + self.rewritten.len() * value_max)
    }

    /// Measures the data in `view`, visiting at most `keys_max` keys if that is given.
    ///
    /// # Errors
    /// [`ReadFailure::TooLong`] if that limit may not suffice, or the store cannot be read.
    pub fn measure<R: Read>(
        &self,
        view: &R,
        keys_max: Option<usize>,
    ) -> Result<Footprint, ReadFailure> {
        let mut walker = Walker {
            snapshot: Snapshot::open(view)?,
            keys_left: keys_max,
        };
        let latest = walker.snapshot.revision;
        let mut footprint = Footprint::default();
        for read in &self.returned {
            footprint.returned_bytes += walker.returned_bytes(read)?;
        }
        if self.returns_range() {
            footprint.returned_bytes = footprint.returned_bytes.min(BYTES_MAX);
        }
        let mut deleted = 0;
        for delete in &self.deleted {
            walker.walk(
                Span::new(&delete.key, &delete.range_end),
                latest,
                |key, record| {
                    let rows = if record.lease == 0 {
                        ROWS_PER_DELETE
                    } else {
                        ROWS_PER_LEASED_DELETE
                    };
                    let index = IndexRows::of(key, record.attributes);
                    footprint.applied_bytes +=
                        rows * row_bytes(1, key.len()) + row_bytes(index.count, index.bytes);
                    deleted += 1;
                    deleted <= DELETED_MAX
                },
            )?;
        }
        for key in &self.rewritten {
            walker.walk(Span::Key(key), latest, |_, record| {
                footprint.applied_bytes += ROW_COPIES * value_bytes(record);
                true
            })?;
        }
        Ok(footprint)
    }
}

fn value_bytes(record: &Record<'_>) -> usize {
    record.replaced().value_bytes as usize
}

struct Walker<'r, R: Read> {
    snapshot: Snapshot<'r, R>,
    keys_left: Option<usize>,
}

impl<R: Read> Walker<'_, R> {
    /// Visits the keys of `span` at revision `at` while `visit` returns true.
    fn walk(
        &mut self,
        span: Span<'_>,
        at: i64,
        mut visit: impl FnMut(&[u8], &Record<'_>) -> bool,
    ) -> Result<(), ReadFailure> {
        // A walk in the past skips any number of keys without visiting them.
        if self.keys_left.is_some() && at < self.snapshot.revision {
            return Err(ReadFailure::TooLong);
        }
        self.snapshot
            .walk(span, at, &mut |key: &[u8], record: &Record<'_>| {
                self.keys_left = self.keys_left.map(|left| left.saturating_sub(1));
                Ok(if self.keys_left != Some(0) && visit(key, record) {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                })
            })?;
        match self.keys_left {
            Some(0) => Err(ReadFailure::TooLong),
            _ => Ok(()),
        }
    }

    /// Exact in key order. In another order, each key within the limit counts as the largest of the range.
    fn returned_bytes(&mut self, read: &RangeRequest) -> Result<usize, ReadFailure> {
        // Without that revision, the write fails or this member is behind.
        let at = self
            .snapshot
            .resolve(read.revision)
            .unwrap_or(self.snapshot.revision);
        let plan = Plan::new(read, BYTES_MAX);
        let mut count = 0;
        let mut total = 0;
        let mut largest = 0;
        let mut bound = 0;
        self.walk(Span::new(&read.key, &read.range_end), at, |key, record| {
            if plan.matches_filters(record) {
                let value = if plan.keys_only {
                    0
                } else {
                    value_bytes(record)
                };
                let bytes = memory_of(key, &[]) + value;
                count += 1;
                total += bytes;
                largest = bytes.max(largest);
                bound = plan.limit.saturating_mul(largest).min(total);
            }
            bound < BYTES_MAX && (count < plan.limit || !plan.is_sorted_by_walk())
        })?;
        Ok(bound)
    }
}
