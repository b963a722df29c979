//! Error mapping for exceeded quotas and size limits.

use super::{ErrorInfo, HINT_RETRY, Outcome, row};
use http::StatusCode;
use tonic::Code;

pub(super) fn no_space() -> ErrorInfo {
    row(
        Code::ResourceExhausted,
        "mvcc: database space exceeded",
        StatusCode::INSUFFICIENT_STORAGE,
        "no_space",
        "delete keys and compact, or raise storage.quota_mib; only an alarm activated by hand needs disarming",
    )
}

pub(super) fn too_many_leases() -> ErrorInfo {
    row(
        Code::ResourceExhausted,
        "too many leases",
        StatusCode::TOO_MANY_REQUESTS,
        "too_many_leases",
        "each put with ?ttl= grants a lease, and ?expire_after= needs none; or revoke leases, or raise limits.leases_max",
    )
}

pub(super) fn too_large() -> ErrorInfo {
    row(
        Code::InvalidArgument,
        "request is too large",
        StatusCode::PAYLOAD_TOO_LARGE,
        "request_too_large",
        "split the request, or raise limits.request_bytes_max",
    )
}

pub(super) fn too_long() -> ErrorInfo {
    row(
        Code::ResourceExhausted,
        "the response is too large: read the range in parts, with a limit or as a stream, or raise \
         limits.range_bytes_max and limits.client_memory_mib",
        StatusCode::PAYLOAD_TOO_LARGE,
        "answer_too_long",
        "read the range in parts, or raise limits.range_bytes_max and limits.client_memory_mib",
    )
}

pub(super) fn revision_too_large() -> ErrorInfo {
    row(
        Code::InvalidArgument,
        "the write changes more than fits in the member's memory: delete or change the keys in parts",
        StatusCode::BAD_REQUEST,
        "too_many_operations",
        "split the write, or give the members more memory",
    )
}

pub(super) fn lease_full() -> ErrorInfo {
    row(
        Code::InvalidArgument,
        "the lease has as many keys as the member's memory lets it delete at once: use another lease",
        StatusCode::BAD_REQUEST,
        "too_many_operations",
        "spread the keys over several leases, or give the members more memory",
    )
}

pub(super) fn no_memory() -> ErrorInfo {
    row(
        Code::ResourceExhausted,
        "too many requests: limits.client_memory_mib is used up",
        StatusCode::TOO_MANY_REQUESTS,
        "overloaded",
        "retry later, read large ranges in parts, or give the member more memory",
    )
}

pub(super) fn too_many_connections() -> ErrorInfo {
    row(
        Code::Unavailable,
        "too many connections: limits.connections_max is used up",
        StatusCode::SERVICE_UNAVAILABLE,
        "overloaded",
        "use another member, close idle connections, or raise limits.connections_max",
    )
}

/// The request may have been a write whose response was not read.
pub(super) fn slow_client() -> ErrorInfo {
    row(
        Code::DeadlineExceeded,
        "the client reads too slowly, and limits.client_memory_mib is used up",
        StatusCode::GATEWAY_TIMEOUT,
        "timed_out",
        "read responses without pausing, or give the member more memory",
    )
    .with_outcome(Outcome::Unknown)
}

pub(super) fn disk_full() -> ErrorInfo {
    row(
        Code::ResourceExhausted,
        "the member's disk is too full to rewrite all of its files",
        StatusCode::INSUFFICIENT_STORAGE,
        "no_space",
        "free some space on the disk, and defragment again",
    )
}

pub(super) fn overloaded() -> ErrorInfo {
    row(
        Code::ResourceExhausted,
        "too many requests",
        StatusCode::TOO_MANY_REQUESTS,
        "overloaded",
        HINT_RETRY,
    )
}
