//! Converts native writes and transactions to the store's, and its replies to native responses. No waiting, no I/O.

use super::translate::{item, label, prefix_range, revision, selected};
use crate::error::ServiceError;
use crate::raft::reply::replies;
use bytes::Bytes;
use protocol::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::response_op::Response;
use protocol::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use protocol::placement::internal::v1::put_options::Deadline;
use protocol::placement::internal::v1::{CountOperand, PutOptions};
use protocol::placement::v1::txn_condition::{Comparison, Operand};
use protocol::placement::v1::txn_operation::Operation;
use protocol::placement::v1::{
    self as native, DeleteRequest, DeleteResponse, SetDeadlineRequest, SetRequest, SetResponse,
    TxnCondition, TxnOperation, TxnResult, put_request, set_deadline_request, txn_result,
};
use state_machine::kv::{self, Rejection};
use state_machine::machine::{self, Reply};

/// A native write in the store's form.
#[derive(Debug, PartialEq)]
pub(super) enum Write {
    Put(PutRequest),
    Txn(TxnRequest),
}

/// A `Set` is a `Put` without its further fields.
pub(super) fn put_of(set: SetRequest) -> native::PutRequest {
    native::PutRequest {
        key: set.key,
        value: set.value,
        expected_mod_revision: set.expected_mod_revision,
        ..native::PutRequest::default()
    }
}

pub(super) fn put(request: native::PutRequest) -> Result<Write, ServiceError> {
    let expected = request.expected_mod_revision;
    let put = unconditional_put(request)?;
    Ok(match expected {
        None => Write::Put(put),
        Some(expected) => Write::Txn(only_if(
            unchanged(&put.key, expected)?,
            Request::RequestPut(put),
        )),
    })
}

fn unconditional_put(request: native::PutRequest) -> Result<PutRequest, ServiceError> {
    let deadline = match request.deadline {
        None => None,
        Some(put_request::Deadline::ExpireAfterMs(time)) => {
            Some(Deadline::ExpireAfterMs(duration(time)?))
        }
        Some(put_request::Deadline::DueAfterMs(time)) => {
            Some(Deadline::DueAfterMs(duration(time)?))
        }
    };
    let has_attributes = deadline.is_some() || !request.labels.is_empty();
    let options = match (request.only_value, has_attributes) {
        (false, false) => None,
        (false, true) => Some(PutOptions {
            labels: kv::encode_labels(
                request
                    .labels
                    .iter()
                    .map(|(name, value)| (&**name, &**value)),
            )?,
            keep_labels: false,
            deadline,
        }),
        (true, false) if request.lease == 0 => {
            Some(keeping_labels(Some(Deadline::KeepDeadline(true))))
        }
        (true, _) => {
            return Err(ServiceError::Invalid(
                "only_value excludes labels, a deadline and a lease",
            ));
        }
    };
    Ok(PutRequest {
        key: request.key,
        value: request.value,
        lease: request.lease,
        ignore_lease: request.only_value,
        options,
        ..PutRequest::default()
    })
}

/// A missing key fails the condition, and is no error.
pub(super) fn set_deadline(request: SetDeadlineRequest) -> Result<Write, ServiceError> {
    let mut compares = vec![Compare {
        result: CompareResult::Greater.into(),
        ..unchanged(&request.key, 0)?
    }];
    if let Some(expected) = request.expected_mod_revision {
        compares.push(unchanged(&request.key, expected)?);
    }
    Ok(Write::Txn(TxnRequest {
        compare: compares,
        success: vec![operation(Request::RequestPut(deadline_put(request)?))],
        failure: Vec::new(),
    }))
}

fn deadline_put(request: SetDeadlineRequest) -> Result<PutRequest, ServiceError> {
    use set_deadline_request::Deadline::{DueAfterMs, ExpireAfterMs, Never};
    let deadline = match request.deadline {
        Some(ExpireAfterMs(time)) => Some(Deadline::ExpireAfterMs(duration(time)?)),
        Some(DueAfterMs(time)) => Some(Deadline::DueAfterMs(duration(time)?)),
        Some(Never(true)) => None,
        Some(Never(false)) | None => {
            return Err(ServiceError::Invalid(
                "one of expire_after, due_after and never is needed",
            ));
        }
    };
    Ok(PutRequest {
        key: request.key,
        ignore_value: true,
        ignore_lease: true,
        options: Some(keeping_labels(deadline)),
        ..PutRequest::default()
    })
}

fn keeping_labels(deadline: Option<Deadline>) -> PutOptions {
    PutOptions {
        labels: Bytes::new(),
        keep_labels: true,
        deadline,
    }
}

fn duration(milliseconds: i64) -> Result<u64, Rejection> {
    milliseconds
        .try_into()
        .map_err(|_| Rejection::InvalidDeadline)
}

/// Checks a delete and encodes it as a command.
pub(super) fn encode_delete(request: DeleteRequest) -> Result<Bytes, ServiceError> {
    let delete = DeleteRangeRequest {
        key: request.key,
        ..DeleteRangeRequest::default()
    };
    kv::check_delete_range(&delete)?;
    Ok(match request.expected_mod_revision {
        None => machine::encode_delete_range(delete),
        Some(expected) => machine::encode_txn(only_if(
            unchanged(&delete.key, expected)?,
            Request::RequestDeleteRange(delete),
        )),
    })
}

/// The condition that a key was last changed at `expected`.
fn unchanged(key: &Bytes, expected: i64) -> Result<Compare, ServiceError> {
    if expected < 0 {
        return Err(ServiceError::Invalid("expected_mod_revision is negative"));
    }
    Ok(Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::ModRevision(expected)),
        ..Compare::default()
    })
}

fn only_if(compare: Compare, request: Request) -> TxnRequest {
    TxnRequest {
        compare: vec![compare],
        success: vec![operation(request)],
        failure: Vec::new(),
    }
}

fn operation(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

pub(super) fn txn(request: native::TxnRequest) -> Result<TxnRequest, ServiceError> {
    let branch = |operations: Vec<TxnOperation>| {
        operations
            .into_iter()
            .map(txn_operation)
            .collect::<Result<Vec<_>, _>>()
    };
    Ok(TxnRequest {
        compare: request
            .conditions
            .into_iter()
            .map(condition)
            .collect::<Result<_, _>>()?,
        success: branch(request.success)?,
        failure: branch(request.failure)?,
    })
}

fn condition(condition: TxnCondition) -> Result<Compare, ServiceError> {
    let result = match Comparison::try_from(condition.comparison) {
        Ok(Comparison::Equal) => CompareResult::Equal,
        Ok(Comparison::Greater) => CompareResult::Greater,
        Ok(Comparison::Less) => CompareResult::Less,
        Ok(Comparison::NotEqual) => CompareResult::NotEqual,
        Err(_) => return Err(ServiceError::Invalid("unknown comparison")),
    };
    let compare = Compare {
        result: result.into(),
        key: condition.key,
        ..Compare::default()
    };
    let (target, operand) = match (condition.operand, label(condition.label)?) {
        (Some(Operand::Count(keys)), label) => {
            let (key, range_end) = prefix_range(compare.key.clone());
            let label = label
                .map(|label| label.encoded().clone())
                .unwrap_or_default();
            return Ok(Compare {
                key,
                range_end,
                count: Some(CountOperand { keys, label }),
                ..compare
            });
        }
        (None, _) => return Err(ServiceError::Invalid("a condition has no operand")),
        (_, Some(_)) => {
            return Err(ServiceError::Invalid(
                "only a condition on a count can have a label",
            ));
        }
        (Some(Operand::ModRevision(it)), _) => (CompareTarget::Mod, TargetUnion::ModRevision(it)),
        (Some(Operand::CreateRevision(it)), _) => {
            (CompareTarget::Create, TargetUnion::CreateRevision(it))
        }
        (Some(Operand::Version(it)), _) => (CompareTarget::Version, TargetUnion::Version(it)),
        (Some(Operand::Value(it)), _) => (CompareTarget::Value, TargetUnion::Value(it)),
    };
    Ok(Compare {
        target: target.into(),
        target_union: Some(operand),
        ..compare
    })
}

fn txn_operation(native: TxnOperation) -> Result<RequestOp, ServiceError> {
    Ok(operation(match native.operation {
        Some(
            Operation::Put(native::PutRequest {
                expected_mod_revision: Some(_),
                ..
            })
            | Operation::SetDeadline(SetDeadlineRequest {
                expected_mod_revision: Some(_),
                ..
            }),
        ) => {
            return Err(ServiceError::Invalid(
                "in a transaction, use a condition in place of expected_mod_revision",
            ));
        }
        Some(Operation::Put(put)) => Request::RequestPut(unconditional_put(put)?),
        Some(Operation::SetDeadline(set)) => Request::RequestPut(deadline_put(set)?),
        Some(Operation::Get(keys)) => {
            let (key, range_end) = selected(Some(keys))?;
            Request::RequestRange(RangeRequest {
                key,
                range_end,
                with_attributes: true,
                ..RangeRequest::default()
            })
        }
        Some(Operation::Delete(keys)) => {
            let (key, range_end) = selected(Some(keys))?;
            Request::RequestDeleteRange(DeleteRangeRequest {
                key,
                range_end,
                prev_kv: false,
            })
        }
        None => return Err(ServiceError::Invalid("operation is empty")),
    }))
}

fn txn_response(response: TxnResponse) -> native::TxnResponse {
    let result = |response| match response {
        Response::ResponseRange(range) => txn_result::Result::Got(txn_result::Items {
            items: range.kvs.into_iter().map(item).collect(),
        }),
        Response::ResponseDeleteRange(delete) => {
            txn_result::Result::Deleted(delete.deleted.unsigned_abs())
        }
        // A native transaction has no nested one.
        Response::ResponsePut(_) | Response::ResponseTxn(_) => txn_result::Result::Written(true),
    };
    native::TxnResponse {
        revision: revision(response.header),
        succeeded: response.succeeded,
        results: response
            .responses
            .into_iter()
            .map(|it| TxnResult {
                result: it.response.map(result),
            })
            .collect(),
    }
}

fn deleted_any(txn: &TxnResponse) -> bool {
    let first = txn
        .responses
        .first()
        .and_then(|operation| operation.response.as_ref());
    matches!(first, Some(Response::ResponseDeleteRange(delete)) if delete.deleted > 0)
}

replies! { Reply, ():
    SetResponse {
        Reply::Put(put) => SetResponse { revision: revision(put?.header), written: true },
        Reply::Txn(txn) => txn.map(|txn| SetResponse { revision: revision(txn.header), written: txn.succeeded })?,
    }
    DeleteResponse {
        Reply::DeleteRange(delete) => {
            let delete = delete?;
            DeleteResponse { revision: revision(delete.header), deleted: delete.deleted > 0 }
        },
        Reply::Txn(txn) => txn.map(|txn| DeleteResponse { revision: revision(txn.header), deleted: deleted_any(&txn) })?,
    }
    native::TxnResponse { Reply::Txn(txn) => txn_response(txn?) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_fields_are_rejected() {
        let set = SetRequest {
            key: "k".into(),
            expected_mod_revision: Some(-1),
            ..SetRequest::default()
        };
        assert_eq!(
            put(put_of(set)),
            Err(ServiceError::Invalid("expected_mod_revision is negative"))
        );
        assert_eq!(
            encode_delete(DeleteRequest::default()),
            Err(ServiceError::Refused(Rejection::EmptyKey))
        );
    }
}
