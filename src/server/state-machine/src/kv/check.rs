//! Request validation that needs no store access. Services validate before proposing or reading. The state machine
//! rechecks the rules its invariants depend on, because the log outlives the code that wrote it. The order of checks
//! determines which error a client sees and matches etcd's.

use super::Rejection;
use protocol::etcdserverpb::range_request::{SortOrder, SortTarget};
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};

/// Maximum nesting depth of transactions, which bounds recursion.
pub(super) const TXN_DEPTH_MAX: usize = 8;

type Checked = Result<(), Rejection>;

/// Validates a range request.
pub fn check_range(request: &RangeRequest) -> Checked {
    key(&request.key)?;
    SortOrder::try_from(request.sort_order).map_err(|_| Rejection::InvalidSortOption)?;
    SortTarget::try_from(request.sort_target).map_err(|_| Rejection::InvalidSortOption)?;
    Ok(())
}

/// Validates a put request.
pub fn check_put(request: &PutRequest) -> Checked {
    key(&request.key)?;
    if request.ignore_value && !request.value.is_empty() {
        return Err(Rejection::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(Rejection::LeaseProvided);
    }
    Ok(())
}

/// Validates a delete request.
pub fn check_delete_range(request: &DeleteRangeRequest) -> Checked {
    key(&request.key)
}

/// Validates a transaction: its size, then each operation, then that no key can be written twice. `ops_max` bounds the
/// operations of one execution, including nested transactions.
pub fn check_txn(request: &TxnRequest, ops_max: usize) -> Checked {
    let cost = cost(request, 1).filter(|cost| *cost <= ops_max);
    cost.ok_or(Rejection::TooManyOperations)?;
    operations(request)?;
    super::intervals::check(&request.success)?;
    super::intervals::check(&request.failure)
}

fn key(key: &[u8]) -> Checked {
    if key.is_empty() {
        Err(Rejection::EmptyKey)
    } else {
        Ok(())
    }
}

/// The larger of the comparison count and the operation count of the costlier branch; `None` if nested too deeply.
fn cost(request: &TxnRequest, depth: usize) -> Option<usize> {
    if depth > TXN_DEPTH_MAX {
        return None;
    }
    let branch = |operations: &[RequestOp]| {
        operations.iter().try_fold(0_usize, |sum, operation| {
            let within = match &operation.request {
                Some(Request::RequestTxn(nested)) => cost(nested, depth + 1)?,
                _ => 0,
            };
            Some(sum.saturating_add(1).saturating_add(within))
        })
    };
    let costlier = branch(&request.success)?.max(branch(&request.failure)?);
    Some(costlier.max(request.compare.len()))
}

/// Validates each operation. `cost` has already checked the depth.
fn operations(request: &TxnRequest) -> Checked {
    request
        .compare
        .iter()
        .try_for_each(|compare| key(&compare.key))?;
    for operation in request.success.iter().chain(&request.failure) {
        match &operation.request {
            Some(Request::RequestRange(range)) => check_range(range)?,
            Some(Request::RequestPut(put)) => check_put(put)?,
            Some(Request::RequestDeleteRange(delete)) => check_delete_range(delete)?,
            Some(Request::RequestTxn(nested)) => operations(nested)?,
            None => return Err(Rejection::KeyNotFound),
        }
    }
    Ok(())
}

fn both_branches(request: &TxnRequest) -> impl Iterator<Item = &RequestOp> {
    request.success.iter().chain(&request.failure)
}

/// Whether both branches contain only ranges, so that the transaction can run as a read. Always false with a nested
/// transaction.
pub fn is_read_only(request: &TxnRequest) -> bool {
    both_branches(request)
        .all(|operation| matches!(operation.request, Some(Request::RequestRange(_))))
}

/// Whether a possibly stale local read suffices: the transaction has at least one operation and all are serializable
/// ranges. A compare-only transaction is linearizable, because nothing in it opts out.
pub fn is_serializable(request: &TxnRequest) -> bool {
    let serializable = |operation: &RequestOp| matches!(&operation.request, Some(Request::RequestRange(range)) if range.serializable);
    both_branches(request).next().is_some() && both_branches(request).all(serializable)
}

/// Whether the transaction may grow the store (a put in any branch, at any depth). Such requests are rejected when over
/// quota.
pub fn grows(request: &TxnRequest) -> bool {
    grows_within(request, 1)
}

fn grows_within(request: &TxnRequest, depth: usize) -> bool {
    both_branches(request).any(|operation| match &operation.request {
        Some(Request::RequestPut(_)) => true,
        // Too deep: return the conservative result in case the request has not been validated yet.
        Some(Request::RequestTxn(nested)) => {
            depth >= TXN_DEPTH_MAX || grows_within(nested, depth + 1)
        }
        _ => false,
    })
}

#[cfg(test)]
mod tests;
