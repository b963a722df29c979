//! Bounds what a write may tell of the store: the ranges of a transaction, and the versions before a change. A write
//! is applied in one piece and its answer is built meanwhile, so the bound is checked before anything is written.

use super::Refusal;
use super::compare::Chosen;
use super::counting;
use super::error::ReadFailure;
use super::key::Span;
use super::range::{is_by_key, range};
use super::select::memory_of;
use super::snapshot::Snapshot;
use super::txn::each;
use bytes::Bytes;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{DeleteRangeRequest, RangeRequest};
use storage::Read;

/// Memory of all that a write answers. Part of what the log means, because every member must refuse the same: to change
/// it takes a new version of the commands. An answer of this length fits into one frame between members.
pub(super) const BYTES_MAX: usize = 8 << 20;
/// So many single keys fit in any case, because no value is longer than a request. Spares ordinary transactions a
/// second look at what they read.
const SINGLE_KEYS_MAX: usize = 4;

/// Keys that one write may delete: each takes a kilobyte or more until the write is committed, on every member. Part of
/// what the log means, as `BYTES_MAX` is.
const DELETED_MAX: u64 = if cfg!(test) { 1000 } else { 500_000 };

/// Refuses a write that would delete too many of the `keys` that there are, given the deletes that are part of it.
pub(super) fn check_deleted<'r, R: Read>(
    snapshot: &Snapshot<'_, R>,
    keys: u64,
    deletes: impl IntoIterator<Item = &'r DeleteRangeRequest>,
) -> Result<(), ReadFailure> {
    if keys <= DELETED_MAX {
        return Ok(());
    }
    let mut left = DELETED_MAX;
    for delete in deletes {
        let span = Span::new(&delete.key, &delete.range_end);
        let deleted = counting::count(snapshot.reader, span)?;
        left = left.checked_sub(deleted).ok_or(Refusal::TooManyKeys)?;
    }
    Ok(())
}

/// Refuses a delete that would tell too much of what it deletes.
pub(super) fn check_delete<R: Read>(
    snapshot: &Snapshot<'_, R>,
    request: &DeleteRangeRequest,
) -> Result<(), ReadFailure> {
    if !request.prev_kv || request.range_end.is_empty() {
        return Ok(());
    }
    let told = all(&request.key, &request.range_end);
    range(snapshot, &told, &mut { BYTES_MAX }).map(drop)
}

/// Refuses a transaction whose answer would be too long. Exact, or on the safe side where a range reads what the
/// transaction itself changes.
pub(super) fn check<R: Read>(
    snapshot: &Snapshot<'_, R>,
    chosen: &Chosen<'_>,
) -> Result<(), ReadFailure> {
    if is_short(chosen)? {
        return Ok(());
    }
    let mut left = BYTES_MAX;
    let mut written: Vec<&Request> = Vec::new();
    each(chosen, &mut |request| {
        if let Some(told) = told(request) {
            let is_past = (1..snapshot.revision).contains(&told.revision);
            let span = Span::new(&told.key, &told.range_end);
            let own = written.iter().copied();
            let own = own.filter(|request| !is_past && changed(request).meets(&span));
            let own: Vec<&Request> = own.collect();
            range(snapshot, &counted(&told, &own), &mut left)?;
            let bytes = own.into_iter().map(|request| added(&told, request));
            left = left
                .checked_sub(bytes.sum::<usize>())
                .ok_or(ReadFailure::TooLong)?;
        }
        if let Request::RequestPut(_) | Request::RequestDeleteRange(_) = request {
            written.push(request);
        }
        Ok(())
    })
}

/// The keys that a write names; none of anything else.
fn changed(request: &Request) -> Span<'_> {
    match request {
        Request::RequestPut(put) => Span::Key(&put.key),
        Request::RequestDeleteRange(delete) => Span::new(&delete.key, &delete.range_end),
        _ => Span::Key(&[]),
    }
}

/// The range that is as long as what `told` answers behind the writes `own`, or longer, if what they put is added. A
/// delete may bring any other key into a range with a limit, and so may a put where more than the names of keys
/// decides.
fn counted(told: &RangeRequest, own: &[&Request]) -> RangeRequest {
    let puts_only = || {
        let mut own = own.iter();
        own.all(|request| matches!(request, Request::RequestPut(_)))
    };
    if own.is_empty() || (is_by_key(told) && puts_only()) {
        return told.clone();
    }
    RangeRequest {
        keys_only: told.keys_only,
        ..all(&told.key, &told.range_end)
    }
}

/// What a write may add to the answer.
fn added(told: &RangeRequest, request: &Request) -> usize {
    match request {
        Request::RequestPut(put) if told.keys_only => memory_of(&put.key, &[]),
        Request::RequestPut(put) => memory_of(&put.key, &put.value),
        _ => 0,
    }
}

/// Whether a transaction tells of a few single keys at most.
fn is_short(chosen: &Chosen<'_>) -> Result<bool, ReadFailure> {
    let (mut keys, mut ranges) = (0, 0);
    each(chosen, &mut |request| {
        if let Some(told) = told(request) {
            match told.range_end.is_empty() {
                true => keys += 1,
                false => ranges += 1,
            }
        }
        Ok(())
    })?;
    Ok(ranges == 0 && keys <= SINGLE_KEYS_MAX)
}

/// What an operation tells of the store, as a range.
fn told(request: &Request) -> Option<RangeRequest> {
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
