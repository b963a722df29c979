//! Error mapping for registry rejections.

use super::placement::{HINT_HIDDEN, HINT_READ_AGAIN, blocked, not_found};
use super::{ErrorInfo, HINT_FIX, row};
use http::StatusCode;
use registry::Refusal;
use tonic::Code;

pub(super) fn refused(refusal: &Refusal) -> ErrorInfo {
    let stale = |hint| (Code::Aborted, StatusCode::CONFLICT, "stale_epoch", hint);
    let (code, status, word, hint) = match refusal {
        Refusal::Unknown(_) => return not_found(refusal.to_string()),
        Refusal::Invalid(_) => (
            Code::InvalidArgument,
            StatusCode::BAD_REQUEST,
            "invalid_argument",
            HINT_FIX,
        ),
        Refusal::Taken(_) => (
            Code::AlreadyExists,
            StatusCode::CONFLICT,
            "already_exists",
            "choose another id, or wait until the owner of this one has ended",
        ),
        Refusal::StaleNode { .. } => stale("release what the earlier registration held"),
        Refusal::StaleInstance(_) | Refusal::Unexpected(_) => stale(HINT_READ_AGAIN),
        Refusal::NotServing(_) => blocked("wait until the broker is serving"),
        Refusal::Hidden(_) => blocked(HINT_HIDDEN),
        Refusal::NotYours => (
            Code::PermissionDenied,
            StatusCode::FORBIDDEN,
            "permission_denied",
            "register an owner of your own, or ask an administrator",
        ),
        Refusal::Waiting(_) | Refusal::Busy(_) => blocked("wait, and try again"),
        Refusal::Limit(_) | Refusal::Ended => blocked("resolve the conflict named in the message"),
    };
    row(code, refusal.to_string(), status, word, hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use scheduler::entity::NodeId;

    #[test]
    fn rejections_map_to_grpc_codes() {
        let (node, current) = (NodeId(1), 3);
        let cases = [
            (Refusal::Invalid("no".to_owned()), Code::InvalidArgument),
            (Refusal::Unknown("lease 3".to_owned()), Code::NotFound),
            (Refusal::Taken("a".to_owned()), Code::AlreadyExists),
            (Refusal::StaleNode { node, current }, Code::Aborted),
            (Refusal::StaleInstance(3), Code::Aborted),
            (Refusal::Unexpected(3), Code::Aborted),
            (Refusal::NotServing(node), Code::FailedPrecondition),
            (Refusal::Ended, Code::FailedPrecondition),
            (Refusal::Hidden(node), Code::FailedPrecondition),
            (Refusal::NotYours, Code::PermissionDenied),
        ];
        for (refusal, code) in cases {
            let row = refused(&refusal);
            assert_eq!(row.code, code, "{refusal:?}");
            assert_eq!(row.message, refusal.to_string());
        }
    }
}
