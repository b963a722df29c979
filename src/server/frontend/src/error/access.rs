//! Error mapping for authentication, users and roles, with etcd's codes and texts.

use super::{ErrorInfo, HINT_FIX, HINT_RETRY, row};
use http::StatusCode;
use state_machine::auth::Rejection;
use tonic::Code;

const HINT_LOG_IN: &str = "log in again: POST /v1/login, or Authenticate over gRPC";
const HINT_USERS: &str = "list the users and roles: GET /v1/users, GET /v1/roles";

pub(super) fn access(refusal: Rejection) -> ErrorInfo {
    let (code, status, error_code, hint) = parts(refusal);
    row(code, refusal.to_string(), status, error_code, hint)
}

fn parts(refusal: Rejection) -> (Code, StatusCode, &'static str, &'static str) {
    use state_machine::auth::Rejection::*;
    match refusal {
        NoRootUser | NoRootRole => (
            Code::FailedPrecondition,
            StatusCode::CONFLICT,
            "no_root",
            "add a user root and grant it the role root first",
        ),
        UserExists | RoleExists => (
            Code::FailedPrecondition,
            StatusCode::CONFLICT,
            "name_taken",
            HINT_USERS,
        ),
        UserNotFound | RoleNotFound | RoleNotGranted | PermissionNotGranted => (
            Code::FailedPrecondition,
            StatusCode::NOT_FOUND,
            "not_found",
            HINT_USERS,
        ),
        UserEmpty | AuthenticationFailed | InvalidToken | OldRevision => {
            let (code, error_code, hint) = unauthenticated(refusal);
            (code, StatusCode::UNAUTHORIZED, error_code, hint)
        }
        PermissionDenied => (
            Code::PermissionDenied,
            StatusCode::FORBIDDEN,
            "permission_denied",
            "ask an administrator for a role with this permission",
        ),
        NotEnabled => (
            Code::FailedPrecondition,
            StatusCode::CONFLICT,
            "access_not_restricted",
            "omit name and password: authentication is disabled",
        ),
        RoleEmpty | InvalidManagement | PermissionNotGiven | NameTooLong => (
            Code::InvalidArgument,
            StatusCode::BAD_REQUEST,
            "invalid_argument",
            HINT_FIX,
        ),
        Loading => (
            Code::Unavailable,
            StatusCode::SERVICE_UNAVAILABLE,
            "loading",
            HINT_RETRY,
        ),
    }
}

/// The caller could not be identified: HTTP 401.
fn unauthenticated(refusal: Rejection) -> (Code, &'static str, &'static str) {
    match refusal {
        Rejection::InvalidToken => (Code::Unauthenticated, "invalid_token", HINT_LOG_IN),
        Rejection::OldRevision => (Code::InvalidArgument, "user_changed", HINT_LOG_IN),
        Rejection::AuthenticationFailed => (
            Code::InvalidArgument,
            "authentication_failed",
            "check name and password",
        ),
        _ => (
            Code::InvalidArgument,
            "user_missing",
            "send a token, or name and password",
        ),
    }
}
