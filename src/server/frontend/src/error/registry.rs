//! Error mapping for registry rejections.

use super::placement::{HINT_ENDED, HINT_HIDDEN, HINT_LIMIT, HINT_READ_AGAIN, blocked, not_found};
use super::{ErrorInfo, HINT_FIX, row};
use http::StatusCode;
use registry::Rejection;
use tonic::Code;

pub(super) fn refused(refusal: &Rejection) -> ErrorInfo {
    let stale = |hint| (Code::Aborted, StatusCode::CONFLICT, "stale_epoch", hint);
    let (code, status, error_code, hint) = match refusal {
        Rejection::Unknown(_) => return not_found(refusal.to_string()),
        Rejection::Invalid(_) => (
            Code::InvalidArgument,
            StatusCode::BAD_REQUEST,
            "invalid_argument",
            HINT_FIX,
        ),
        Rejection::Taken(_) => (
            Code::AlreadyExists,
            StatusCode::CONFLICT,
            "already_exists",
            "choose another id, or wait until the owner of this one has ended",
        ),
        Rejection::StaleNode { .. } => stale("release what the earlier registration held"),
        Rejection::StaleInstance(_) | Rejection::Unexpected(_) => stale(HINT_READ_AGAIN),
        Rejection::NotServing(_) => blocked("wait until the broker is serving"),
        Rejection::Hidden(_) => blocked(HINT_HIDDEN),
        Rejection::NotYours => (
            Code::PermissionDenied,
            StatusCode::FORBIDDEN,
            "permission_denied",
            "register an owner of your own, or ask an administrator",
        ),
        Rejection::Waiting(_) | Rejection::Busy(_) => blocked("wait, and try again"),
        Rejection::Limit(_) => blocked(HINT_LIMIT),
        Rejection::Ended => blocked(HINT_ENDED),
    };
    row(code, refusal.to_string(), status, error_code, hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement_model::entity::BrokerId;

    #[test]
    fn rejections_map_to_grpc_codes() {
        let (node, current) = (BrokerId(1), 3);
        let cases = [
            (Rejection::Invalid("no".to_owned()), Code::InvalidArgument),
            (Rejection::Unknown("lease 3".to_owned()), Code::NotFound),
            (Rejection::Taken("a".to_owned()), Code::AlreadyExists),
            (Rejection::StaleNode { node, current }, Code::Aborted),
            (Rejection::StaleInstance(3), Code::Aborted),
            (Rejection::Unexpected(3), Code::Aborted),
            (Rejection::NotServing(node), Code::FailedPrecondition),
            (Rejection::Ended, Code::FailedPrecondition),
            (Rejection::Hidden(node), Code::FailedPrecondition),
            (Rejection::NotYours, Code::PermissionDenied),
        ];
        for (refusal, code) in cases {
            let row = refused(&refusal);
            assert_eq!(row.code, code, "{refusal:?}");
            assert_eq!(row.message, refusal.to_string());
        }
    }
}
