//! Limits the size of a write's response (ranges in a transaction, previous values). A write is applied atomically
//! while its response is built, so the limit is checked before anything is written.

use super::Rejection;
use super::compare::Branch;
use super::compare::each;
use super::counting;
use super::error::ReadFailure;
use super::key::Span;
use super::range::{is_by_key, range};
use super::select::memory_of;
use super::snapshot::Snapshot;
use bytes::Bytes;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{DeleteRangeRequest, RangeRequest};
use storage::Read;

/// Maximum in-memory size of a write's response. Part of the log's semantics, because all members must reject the same
/// writes: changing it requires a new command version. A response of this size fits in one peer frame.
pub const BYTES_MAX: usize = 8 << 20;
/// This many single keys always fit, because no value is larger than a request. Saves ordinary transactions a second
/// read.
const SINGLE_KEYS_MAX: usize = 4;

/// Maximum number of keys one write may delete. Each costs every member a kilobyte or more until the commit. Part of
/// the log's semantics, like `BYTES_MAX`.
pub(super) const DELETED_MAX: u64 = if cfg!(test) { 1000 } else { 500_000 };

/// Rejects a write whose `deletes` would remove too many keys. `keys` is the total number of live keys.
pub(super) fn check_deleted<'r, R: Read>(
    snapshot: &Snapshot<'_, R>,
    keys: u64,
    deletes: impl IntoIterator<Item = &'r DeleteRangeRequest>,
) -> Result<(), ReadFailure> {
    if keys <= DELETED_MAX {
        return Ok(());
    }
    let mut remaining = DELETED_MAX;
    for delete in deletes {
        let span = Span::new(&delete.key, &delete.range_end);
        let deleted = counting::count(snapshot, span)?;
        remaining = remaining
            .checked_sub(deleted)
            .ok_or(Rejection::TooManyKeys)?;
    }
    Ok(())
}

/// Rejects a delete whose previous values exceed the response limit.
pub(super) fn check_delete<R: Read>(
    snapshot: &Snapshot<'_, R>,
    request: &DeleteRangeRequest,
) -> Result<(), ReadFailure> {
    if !request.prev_kv || request.range_end.is_empty() {
        return Ok(());
    }
    let read = all(&request.key, &request.range_end);
    range(snapshot, &read, &mut { BYTES_MAX }).map(drop)
}

/// Rejects a transaction whose response would be too large. Exact, except that it overestimates when a range reads keys
/// that the transaction itself changes.
pub(super) fn check<R: Read>(
    snapshot: &Snapshot<'_, R>,
    branch: &Branch<'_>,
) -> Result<(), ReadFailure> {
    if is_short(branch)? {
        return Ok(());
    }
    let mut remaining = BYTES_MAX;
    let mut written: Vec<&Request> = Vec::new();
    each(branch, &mut |request| {
        if let Some(read) = returned_range(request) {
            let is_past = (1..snapshot.revision).contains(&read.revision);
            let span = Span::new(&read.key, &read.range_end);
            let own = written.iter().copied();
            let own = own.filter(|request| !is_past && changed(request).overlaps(&span));
            let own: Vec<&Request> = own.collect();
            range(snapshot, &upper_bound(&read, &own), &mut remaining)?;
            let bytes = own.into_iter().map(|request| added(&read, request));
            remaining = remaining
                .checked_sub(bytes.sum::<usize>())
                .ok_or(ReadFailure::TooLong)?;
        }
        if let Request::RequestPut(_) | Request::RequestDeleteRange(_) = request {
            written.push(request);
        }
        Ok(())
    })
}

/// The keys a write targets; empty for other operations.
fn changed(request: &Request) -> Span<'_> {
    match request {
        Request::RequestPut(put) => Span::Key(&put.key),
        Request::RequestDeleteRange(delete) => Span::new(&delete.key, &delete.range_end),
        _ => Span::Key(&[]),
    }
}

/// A range whose size, plus the puts in `own`, is an upper bound for the response of `read` after those writes. A
/// delete can pull any other key into a limited range, and so can a put if the selection depends on more than key
/// names.
fn upper_bound(read: &RangeRequest, own: &[&Request]) -> RangeRequest {
    let puts_only = || {
        let mut own = own.iter();
        own.all(|request| matches!(request, Request::RequestPut(_)))
    };
    if own.is_empty() || (is_by_key(read) && puts_only()) {
        return read.clone();
    }
    RangeRequest {
        keys_only: read.keys_only,
        with_attributes: read.with_attributes,
        ..all(&read.key, &read.range_end)
    }
}

/// Upper bound on the bytes a write adds to the response.
fn added(read: &RangeRequest, request: &Request) -> usize {
    match request {
        Request::RequestPut(put) if read.keys_only => memory_of(&put.key, &[]),
        Request::RequestPut(put) => memory_of(&put.key, &put.value),
        _ => 0,
    }
}

/// Whether the response contains at most a few single keys.
fn is_short(branch: &Branch<'_>) -> Result<bool, ReadFailure> {
    let (mut keys, mut ranges) = (0, 0);
    each(branch, &mut |request| {
        if let Some(read) = returned_range(request) {
            if read.range_end.is_empty() {
                keys += 1
            } else {
                ranges += 1
            }
        }
        Ok(())
    })?;
    Ok(ranges == 0 && keys <= SINGLE_KEYS_MAX)
}

/// The stored data an operation returns, expressed as a range.
pub(super) fn returned_range(request: &Request) -> Option<RangeRequest> {
    match request {
        Request::RequestRange(range) if !range.count_only => Some(range.clone()),
        Request::RequestPut(put) if put.prev_kv => Some(all(&put.key, &Bytes::new())),
        Request::RequestDeleteRange(delete) if delete.prev_kv => {
            Some(all(&delete.key, &delete.range_end))
        }
        _ => None,
    }
}

fn all(key: &Bytes, range_end: &Bytes) -> RangeRequest {
    RangeRequest {
        key: key.clone(),
        range_end: range_end.clone(),
        ..RangeRequest::default()
    }
}
