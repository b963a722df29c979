//! The format of every HTTP error: a status and `{code, message, hint}`.
//!
//! Also maps admin errors to statuses. The mapping for key-value requests is in `crate::error`.

use super::condition;
use crate::error::admin::AdminError;
use crate::error::{LEADER_METADATA, OUTCOME_METADATA};
use crate::error::{Outcome, ServiceError};
use axum::Json;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode};
use std::borrow::Cow;
use std::fmt;

/// A failure as the client sees it.
#[derive(Clone, Debug)]
pub struct ApiError {
    status: StatusCode,
    code: &'static str,
    message: Cow<'static, str>,
    hint: Cow<'static, str>,
    outcome: Option<Outcome>,
    leader: Option<u64>,
}

impl ApiError {
    /// `code` is a stable identifier, `message` says what happened, and `hint` what to do about it.
    pub fn new(
        status: StatusCode,
        code: &'static str,
        message: impl Into<Cow<'static, str>>,
        hint: impl Into<Cow<'static, str>>,
    ) -> ApiError {
        ApiError {
            status,
            code,
            message: message.into(),
            hint: hint.into(),
            outcome: None,
            leader: None,
        }
    }

    /// 400 with code `bad_request`: the request is invalid, and retrying will not help.
    pub fn bad_request(
        message: impl Into<Cow<'static, str>>,
        hint: impl Into<Cow<'static, str>>,
    ) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, "bad_request", message, hint)
    }

    /// 413: the body is longer than this server reads.
    pub fn body_too_large(bytes_max: usize) -> ApiError {
        ApiError::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "body_too_large",
            format!("the request body exceeds {bytes_max} bytes"),
            "split the value, or raise limits.request_bytes_max",
        )
    }

    /// 503: the member is shutting down; retry elsewhere or later.
    pub fn stopping() -> ApiError {
        ApiError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "stopping",
            "the node is stopping",
            "retry once the node is back; see the placement-outcome header for the outcome of a write",
        )
    }

    /// Sets the outcome of the write.
    pub fn with_outcome(mut self, outcome: Outcome) -> ApiError {
        self.outcome = Some(outcome);
        self
    }

    /// Converts the failure of a request with an optional `If-Match` version, which turns a stale epoch into 412.
    pub fn conditional(version: Option<u64>) -> impl Fn(ServiceError) -> ApiError {
        move |failure| match ApiError::from(failure) {
            error if version.is_some() && error.code == "stale_epoch" => condition::changed(),
            error => error,
        }
    }

    /// The human-readable message.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// What the caller can do about the error.
    pub fn hint(&self) -> &str {
        &self.hint
    }

    /// The stable error code.
    pub fn code(&self) -> &'static str {
        self.code
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let body = Json(rest_types::ErrorBody {
            code: self.code.to_owned(),
            message: self.message.to_string(),
            hint: self.hint.to_string(),
        });
        let mut response = (self.status, body).into_response();
        let headers = response.headers_mut();
        if let Some(outcome) = self.outcome {
            headers.insert(OUTCOME_METADATA, HeaderValue::from_static(outcome.as_str()));
        }
        if let Some(leader) = self.leader {
            headers.insert(LEADER_METADATA, HeaderValue::from(leader));
        }
        response
    }
}

impl From<AdminError> for ApiError {
    fn from(error: AdminError) -> ApiError {
        let message = error.to_string();
        let refused = |hint| (StatusCode::CONFLICT, "refused", hint, Outcome::NotApplied);
        let (status, code, hint, outcome) = match error {
            AdminError::NotFound(_) => (
                StatusCode::NOT_FOUND,
                "member_not_found",
                "list the members: GET /v1/members",
                Outcome::NotApplied,
            ),
            AdminError::Refused(_) => refused("retry only when the cause has changed"),
            AdminError::BadAddress(_) | AdminError::AddressTaken { .. } => {
                refused("give the member a peer address of its own, as host:port")
            }
            AdminError::NotLearner(_) => {
                refused("nothing is left to do: GET /v1/members shows the roles")
            }
            AdminError::Behind(_) => refused("retry when the member has caught up"),
            AdminError::QuorumAtRisk(_) => {
                refused("retry when enough other voters run and respond")
            }
            AdminError::CannotLead(_) => {
                refused("choose a voter, or retry when this one runs and has caught up")
            }
            AdminError::Busy => (
                StatusCode::CONFLICT,
                "change_pending",
                "retry when the pending change is complete: GET /v1/members shows it",
                Outcome::NotApplied,
            ),
            AdminError::NoLeader => (
                StatusCode::SERVICE_UNAVAILABLE,
                "no_leader",
                "retry later; a majority of the members must run and reach each other",
                Outcome::NotApplied,
            ),
            AdminError::Unknown(_) => (
                StatusCode::GATEWAY_TIMEOUT,
                "outcome_unknown",
                "check GET /v1/members before retrying: the change may have been made",
                Outcome::Unknown,
            ),
        };
        ApiError::new(status, code, message, hint).with_outcome(outcome)
    }
}

impl crate::audit::Failure for ApiError {
    fn outcome(&self) -> Outcome {
        self.outcome.unwrap_or(Outcome::NotApplied)
    }

    fn is_denial(&self) -> bool {
        self.status == StatusCode::FORBIDDEN
    }
}

impl From<ServiceError> for ApiError {
    fn from(failure: ServiceError) -> ApiError {
        if let ServiceError::Unclear { message, hint } = failure {
            return ApiError::bad_request(message, hint);
        }
        let row = failure.info();
        ApiError {
            status: row.status,
            code: row.error_code,
            message: row.message,
            hint: row.hint.into(),
            outcome: Some(row.outcome),
            leader: row.leader,
        }
    }
}
