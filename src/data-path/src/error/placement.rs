//! Error mapping for placement rejections.

use super::{ErrorInfo, HINT_FIX, row};
use http::StatusCode;
use scheduler::Rejection;
use tonic::Code;

pub(super) const HINT_READ_AGAIN: &str = "read the current state, then retry if still needed";

pub(super) const HINT_HIDDEN: &str = "register without `hidden` to take part";

pub(super) fn refused(refusal: &Rejection) -> ErrorInfo {
    let (code, status, error_code, hint) = match refusal {
        Rejection::Unknown(_) => return not_found(refusal.to_string()),
        Rejection::Invalid(_) => (
            Code::InvalidArgument,
            StatusCode::BAD_REQUEST,
            "invalid_argument",
            HINT_FIX,
        ),
        // Not FAILED_PRECONDITION, on which brokers retry their registration.
        Rejection::IdentityMismatch(_) => (
            Code::InvalidArgument,
            StatusCode::BAD_REQUEST,
            "identity_mismatch",
            HINT_FIX,
        ),
        Rejection::ClusterNotEmpty(_) => {
            blocked("delete its groups and remove its brokers, or force it")
        }
        Rejection::NameTaken(_) => (
            Code::AlreadyExists,
            StatusCode::CONFLICT,
            "already_exists",
            "choose another name",
        ),
        Rejection::StaleNodeEpoch { .. } => (
            Code::Aborted,
            StatusCode::CONFLICT,
            "stale_epoch",
            "stop leading and end the process: another one has this broker's id",
        ),
        Rejection::StaleLeaderEpoch { .. }
        | Rejection::StaleShardEpoch { .. }
        | Rejection::StaleConfig { .. }
        | Rejection::StalePlan { .. }
        | Rejection::StalePolicy
        | Rejection::EpochAhead { .. }
        | Rejection::NotLeader(_) => (
            Code::Aborted,
            StatusCode::CONFLICT,
            "stale_epoch",
            HINT_READ_AGAIN,
        ),
        Rejection::AlreadyAlive(_) => {
            blocked("wait until the lease of the other process has ended")
        }
        Rejection::NotServing { .. } => blocked("wait until the broker is serving"),
        Rejection::Hidden(_) => blocked(HINT_HIDDEN),
        Rejection::ElectionsPending { .. } | Rejection::Waiting(_) | Rejection::Busy(_) => {
            blocked("wait, and try again")
        }
        Rejection::Automatic => blocked("set the balance mode to manual first"),
        Rejection::NotEmpty { .. } => blocked("drain the node first, or force it"),
        Rejection::TooFewNodes { .. }
        | Rejection::TooFewDomains { .. }
        | Rejection::CapsReached(_) => blocked("add brokers, or request fewer replicas or shards"),
        Rejection::Node { .. }
        | Rejection::Limit(_)
        | Rejection::Ended
        | Rejection::MaintenanceTaken(_)
        | Rejection::TooFewInSync { .. }
        | Rejection::NotLost
        | Rejection::UncleanForbidden(_)
        | Rejection::ReportMissing(_) => blocked("resolve the conflict named in the message"),
    };
    row(code, refusal.to_string(), status, error_code, hint)
}

pub(super) fn not_found(message: String) -> ErrorInfo {
    let (code, status) = (Code::NotFound, StatusCode::NOT_FOUND);
    row(code, message, status, "not_found", "check the name or id")
}

pub(super) fn blocked(hint: &'static str) -> (Code, StatusCode, &'static str, &'static str) {
    let code = Code::FailedPrecondition;
    (code, StatusCode::CONFLICT, "refused", hint)
}

/// Keeps the cause of a failed step, but must not say that the request had no effect.
pub(super) fn partial(cause: ErrorInfo) -> ErrorInfo {
    ErrorInfo {
        message: format!(
            "{}; the earlier changes of the request were applied",
            cause.message
        )
        .into(),
        outcome: super::Outcome::Unknown,
        ..cause
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use scheduler::Missing;
    use scheduler::entity::{GroupId, NodeId};

    #[test]
    fn rejections_map_to_grpc_codes() {
        let cases = [
            (Rejection::Invalid("no".to_owned()), Code::InvalidArgument),
            (
                Rejection::Unknown(Missing::Group(GroupId(3))),
                Code::NotFound,
            ),
            (Rejection::NameTaken("a".to_owned()), Code::AlreadyExists),
            (Rejection::StaleShardEpoch { current: 3 }, Code::Aborted),
            (
                Rejection::StaleNodeEpoch {
                    node: NodeId(1),
                    current: 3,
                },
                Code::Aborted,
            ),
            (Rejection::AlreadyAlive(NodeId(1)), Code::FailedPrecondition),
        ];
        for (refusal, code) in cases {
            let row = refused(&refusal);
            assert_eq!(row.code, code, "{refusal:?}");
            assert_eq!(row.message, refusal.to_string());
        }
    }
}
