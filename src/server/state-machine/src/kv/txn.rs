//! Executes transactions: selects the branches, runs all checks, then runs the operations in order. Nothing can be
//! rejected after the checks, so a transaction is atomic.

use super::Rejection;
use super::check::duration_ms;
use super::compare::{Branch, each, next};
use super::error::ReadFailure;
use super::range::range;
use super::record::OwnedRecord;
use super::response_limit;
use super::snapshot::Snapshot;
use super::write::Writer;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::response_op::Response;
use protocol::etcdserverpb::{
    PutRequest, RequestOp, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};
use storage::Read;
use storage::Result;

/// Runs a validated transaction that may write.
pub(super) fn txn(
    writer: &mut Writer<'_, '_>,
    request: &TxnRequest,
) -> std::result::Result<TxnResponse, ReadFailure> {
    let snapshot = writer.snapshot();
    let branch = Branch::choose(&snapshot, request)?;
    let has_lease = |id| writer.has_lease(id);
    check_puts(&snapshot, &branch, &has_lease)?;
    check_ranges(&snapshot, &branch)?;
    let mut deletes = Vec::new();
    each(&branch, &mut |request| {
        if let Request::RequestDeleteRange(delete) = request {
            deletes.push(delete);
        }
        Ok(())
    })?;
    response_limit::check_deleted(&snapshot, writer.store.meta.keys, deletes)?;
    response_limit::check(&snapshot, &branch)?;
    let responses = run(writer, &branch)?;
    Ok(TxnResponse {
        header: writer.header(),
        succeeded: branch.succeeded,
        responses,
    })
}

/// Runs a validated read-only transaction.
pub(super) fn read<R: Read>(
    snapshot: &Snapshot<'_, R>,
    request: &TxnRequest,
    mut bytes_left: usize,
) -> std::result::Result<TxnResponse, ReadFailure> {
    assert!(
        super::is_read_only(request),
        "a transaction that may write goes through the log"
    );
    let branch = Branch::choose(snapshot, request)?;
    check_ranges(snapshot, &branch)?;
    let mut responses = Vec::with_capacity(branch.operations.len());
    for operation in branch.operations {
        if let Some(Request::RequestRange(request)) = &operation.request {
            let result = range(snapshot, request, &mut bytes_left)?;
            responses.push(response(Response::ResponseRange(result)));
        }
    }
    let header = Some(ResponseHeader {
        revision: snapshot.revision,
        ..ResponseHeader::default()
    });
    Ok(TxnResponse {
        header,
        succeeded: branch.succeeded,
        responses,
    })
}

/// Checks what a put keeps of the key's `previous` version: that must exist, and its lease excludes a new deadline.
/// Callers order this and `check_lease` to match etcd's error precedence.
pub(super) fn check_kept(
    request: &PutRequest,
    previous: Option<&OwnedRecord>,
) -> Result<std::result::Result<(), Rejection>> {
    Ok(match previous {
        None if request.ignore_value || request.ignore_lease => Err(Rejection::KeyNotFound),
        Some(found)
            if request.ignore_lease
                && duration_ms(request).is_some()
                && found.record()?.lease != 0 =>
        {
            Err(Rejection::LeaseAndDeadline)
        }
        _ => Ok(()),
    })
}

/// Rejects a put with a lease that does not exist.
pub(super) fn check_lease(
    request: &PutRequest,
    has_lease: &impl Fn(i64) -> bool,
) -> std::result::Result<(), Rejection> {
    if request.lease == 0 || has_lease(request.lease) {
        Ok(())
    } else {
        Err(Rejection::LeaseNotFound)
    }
}

/// Checks the puts of the selected branches against the current state before any operation runs. `check_ranges` then
/// does the same for the ranges.
fn check_puts<R: Read>(
    snapshot: &Snapshot<'_, R>,
    branch: &Branch<'_>,
    has_lease: &impl Fn(i64) -> bool,
) -> std::result::Result<(), ReadFailure> {
    each(branch, &mut |request| {
        if let Request::RequestPut(put) = request {
            if put.ignore_value || put.ignore_lease {
                let found = snapshot.get(&put.key, snapshot.revision)?;
                check_kept(put, found.as_ref())??;
            }
            check_lease(put, has_lease)?;
        }
        Ok(())
    })
}

fn check_ranges<R: Read>(
    snapshot: &Snapshot<'_, R>,
    branch: &Branch<'_>,
) -> std::result::Result<(), ReadFailure> {
    each(branch, &mut |request| {
        if let Request::RequestRange(range) = request {
            // Outside a transaction, a negative revision means the latest. Inside one, etcd compares it with the
            // compacted revision.
            if range.revision < 0 && range.revision < snapshot.compacted {
                return Err(Rejection::Compacted.into());
            }
            snapshot.resolve(range.revision)?;
        }
        Ok(())
    })
}

fn run(writer: &mut Writer<'_, '_>, branch: &Branch<'_>) -> Result<Vec<ResponseOp>> {
    let mut nested = branch.nested.iter();
    let mut responses = Vec::with_capacity(branch.operations.len());
    for RequestOp { request } in branch.operations {
        responses.push(response(match request {
            Some(Request::RequestRange(request)) => {
                Response::ResponseRange(read_within(writer, request)?)
            }
            Some(Request::RequestPut(request)) => {
                let previous = writer.newest(&request.key)?;
                Response::ResponsePut(writer.put(request, previous.as_ref())?)
            }
            Some(Request::RequestDeleteRange(request)) => {
                Response::ResponseDeleteRange(writer.delete_range(request)?)
            }
            Some(Request::RequestTxn(_)) => {
                let branch = next(&mut nested);
                // As in etcd, a nested transaction has a present but empty header.
                let header = Some(ResponseHeader::default());
                Response::ResponseTxn(TxnResponse {
                    header,
                    succeeded: branch.succeeded,
                    responses: run(writer, branch)?,
                })
            }
            None => continue,
        }));
    }
    Ok(responses)
}

/// Runs a range inside a write transaction. It sees the preceding changes.
fn read_within(
    writer: &mut Writer<'_, '_>,
    request: &protocol::etcdserverpb::RangeRequest,
) -> Result<protocol::etcdserverpb::RangeResponse> {
    writer.store.counts.flush(writer.batch);
    // Earlier writes cannot be undone, so this must not be rejected. `response_limit` has checked that it fits.
    let mut unbounded = usize::MAX;
    range(&writer.snapshot(), request, &mut unbounded).map_err(|failure| match failure {
        ReadFailure::Storage(error) => error,
        error => unreachable!("rejected after the checks passed: {error}"),
    })
}

fn response(response: Response) -> ResponseOp {
    ResponseOp {
        response: Some(response),
    }
}
