//! Request validation that needs no store access. Services validate before proposing or reading. The state machine
//! rechecks the rules its invariants depend on, because the log outlives the code that wrote it. The order of checks
//! determines which error a client sees and matches etcd's.

use super::{DURATION_MS_MAX, Rejection, label};
use protocol::etcdserverpb::range_request::{SortOrder, SortTarget};
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use protocol::placement::internal::v1::put_options::Deadline;

/// Maximum nesting depth of transactions, which bounds recursion.
pub(super) const TXN_DEPTH_MAX: usize = 8;

/// The most keys with a label that the conditions of one transaction may count, which takes about 10 ms. Part of the
/// log's semantics.
const COUNTED_MAX: u64 = 100_000;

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
    let Some(options) = &request.options else {
        return Ok(());
    };
    if options.deadline.is_some() && request.lease != 0 {
        return Err(Rejection::LeaseAndDeadline);
    }
    if duration_ms(request).is_some_and(|duration_ms| duration_ms > DURATION_MS_MAX) {
        return Err(Rejection::InvalidDeadline);
    }
    label::check(&options.labels)
}

/// The time until the new deadline that a put sets.
pub(super) fn duration_ms(request: &PutRequest) -> Option<u64> {
    match request.options.as_ref()?.deadline? {
        Deadline::ExpireAfterMs(duration_ms) | Deadline::DueAfterMs(duration_ms) => {
            Some(duration_ms)
        }
        Deadline::KeepDeadline(_) => None,
    }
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
    operations(request, &mut { COUNTED_MAX })?;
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

/// Validates each comparison and operation. `cost` has already checked the depth.
fn operations(request: &TxnRequest, countable: &mut u64) -> Checked {
    for compare in &request.compare {
        key(&compare.key)?;
        if let Some(count) = compare
            .count
            .as_ref()
            .filter(|count| !count.label.is_empty())
        {
            label::is_one(&count.label)
                .then_some(())
                .ok_or(Rejection::InvalidLabelName)?;
            *countable = countable
                .checked_sub(count.keys)
                .ok_or(Rejection::CountTooLarge)?;
        }
    }
    for operation in request.success.iter().chain(&request.failure) {
        match &operation.request {
            Some(Request::RequestRange(range)) => check_range(range)?,
            Some(Request::RequestPut(put)) => check_put(put)?,
            Some(Request::RequestDeleteRange(delete)) => check_delete_range(delete)?,
            Some(Request::RequestTxn(nested)) => operations(nested, countable)?,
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

/// Whether a transaction needs [`ATTRIBUTES_FORMAT`](super::ATTRIBUTES_FORMAT).
pub fn has_extensions(request: &TxnRequest) -> bool {
    request
        .compare
        .iter()
        .any(|compare| compare.count.is_some())
        || both_branches(request).any(|operation| match &operation.request {
            Some(Request::RequestPut(put)) => put.options.is_some(),
            Some(Request::RequestTxn(nested)) => has_extensions(nested),
            _ => false,
        })
}

/// Whether a put is refused above the quota. One that only moves a deadline is not, or live keys would expire.
pub fn put_grows(request: &PutRequest) -> bool {
    !(request.ignore_value
        && request
            .options
            .as_ref()
            .is_some_and(|options| options.keep_labels))
}

/// Whether the transaction may grow the store (such a put in any branch, at any depth). That is refused above the
/// quota.
pub fn grows(request: &TxnRequest) -> bool {
    grows_within(request, 1)
}

fn grows_within(request: &TxnRequest, depth: usize) -> bool {
    both_branches(request).any(|operation| match &operation.request {
        Some(Request::RequestPut(put)) => put_grows(put),
        // Too deep: return the conservative result in case the request has not been validated yet.
        Some(Request::RequestTxn(nested)) => {
            depth >= TXN_DEPTH_MAX || grows_within(nested, depth + 1)
        }
        _ => false,
    })
}

#[cfg(test)]
mod tests;
