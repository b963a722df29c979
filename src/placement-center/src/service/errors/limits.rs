//! Requests that want more than there is room for, or than one may have.

use super::{Row, row};
use http::StatusCode;
use tonic::Code;

pub(super) fn no_space() -> Row {
    row(
        Code::ResourceExhausted,
        "mvcc: database space exceeded",
        StatusCode::INSUFFICIENT_STORAGE,
        "no_space",
        "delete keys and compact, or raise storage.quota_mib; only an alarm activated by hand needs disarming",
    )
}

pub(super) fn too_many_leases() -> Row {
    row(
        Code::ResourceExhausted,
        "too many leases",
        StatusCode::TOO_MANY_REQUESTS,
        "too_many_leases",
        "revoke leases that are not needed, or raise limits.leases_max",
    )
}

pub(super) fn too_large() -> Row {
    row(
        Code::InvalidArgument,
        "request is too large",
        StatusCode::PAYLOAD_TOO_LARGE,
        "request_too_large",
        "split the request, or raise limits.request_bytes_max",
    )
}

pub(super) fn too_long() -> Row {
    row(
        Code::ResourceExhausted,
        "the answer is too long: read the range in parts, with a limit or as a stream",
        StatusCode::PAYLOAD_TOO_LARGE,
        "answer_too_long",
        "read the range in parts, or raise limits.range_bytes_max",
    )
}
