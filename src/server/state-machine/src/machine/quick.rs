//! Which commands take only microseconds: those that name a few single keys.

use super::{bump, decode};
use bytes::Bytes;
use protocol::etcdserverpb::RequestOp;
use protocol::etcdserverpb::request_op::Request;
use protocol::placement::internal::v1::command::Command;

/// The most comparisons and operations of a quick transaction. A compare-and-swap has three.
const TXN_PARTS_MAX: usize = 4;

pub(super) fn is_quick(command: &Bytes) -> bool {
    if bump::moves_revisions(command) {
        return false;
    }
    match decode(command.clone()) {
        Ok((header, _)) if header.integrity.is_some() => false,
        Ok((_, Command::Put(_))) => true,
        Ok((_, Command::DeleteRange(delete))) => delete.range_end.is_empty(),
        Ok((_, Command::Txn(txn))) => {
            txn.compare.len() + txn.success.len() + txn.failure.len() <= TXN_PARTS_MAX
                && txn.compare.iter().all(|it| it.range_end.is_empty())
                && txn.success.iter().chain(&txn.failure).all(names_one_key)
        }
        _ => false,
    }
}

fn names_one_key(operation: &RequestOp) -> bool {
    match &operation.request {
        Some(Request::RequestPut(_)) => true,
        Some(Request::RequestRange(range)) => range.range_end.is_empty(),
        Some(Request::RequestDeleteRange(delete)) => delete.range_end.is_empty(),
        Some(Request::RequestTxn(_)) | None => false,
    }
}
