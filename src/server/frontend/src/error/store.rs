//! Error mapping for requests that the key-value store rejects.

use super::{ErrorInfo, HINT_FIX, row};
use http::StatusCode;
use state_machine::kv;
use tonic::Code;

pub(super) fn refused(refusal: kv::Rejection) -> ErrorInfo {
    use state_machine::kv::Rejection::*;
    let (code, status, error_code, hint) = match refusal {
        EmptyKey | KeyNotFound | ValueProvided | LeaseProvided | DuplicateKey
        | InvalidSortOption | InvalidLabelName | LabelValueTooLong | TooManyLabels
        | ReservedLabel | InvalidDeadline | LeaseAndDeadline | CountTooLarge => (
            Code::InvalidArgument,
            StatusCode::BAD_REQUEST,
            "invalid_argument",
            HINT_FIX,
        ),
        TooManyOperations => (
            Code::InvalidArgument,
            StatusCode::BAD_REQUEST,
            "too_many_operations",
            "split the transaction, or raise limits.txn_ops_max",
        ),
        Compacted => (
            Code::OutOfRange,
            StatusCode::GONE,
            "compacted",
            "read a newer revision",
        ),
        FutureRevision => (
            Code::OutOfRange,
            StatusCode::BAD_REQUEST,
            "future_revision",
            "read a revision that exists",
        ),
        LeaseNotFound => (
            Code::NotFound,
            StatusCode::NOT_FOUND,
            "lease_not_found",
            "grant the lease first",
        ),
        LeaseExists => (
            Code::FailedPrecondition,
            StatusCode::CONFLICT,
            "lease_exists",
            "choose another id, or 0 to have one assigned",
        ),
        LeaseTtlTooLarge => (
            Code::OutOfRange,
            StatusCode::BAD_REQUEST,
            "ttl_too_large",
            "the maximum TTL is 9000000000 seconds",
        ),
        Fenced => (
            Code::FailedPrecondition,
            StatusCode::CONFLICT,
            "fenced",
            "stop leading, and register again",
        ),
        Deposed => (
            Code::FailedPrecondition,
            StatusCode::CONFLICT,
            "deposed",
            "stop working on the shard in this epoch",
        ),
        ResponseTooLarge => (
            Code::ResourceExhausted,
            StatusCode::PAYLOAD_TOO_LARGE,
            "answer_too_long",
            "a write returns at most 8 MiB: read the range separately, or delete without prev_kv",
        ),
        TooManyKeys => (
            Code::InvalidArgument,
            StatusCode::BAD_REQUEST,
            "too_many_operations",
            "delete the range in parts",
        ),
    };
    row(code, refusal.to_string(), status, error_code, hint)
}
