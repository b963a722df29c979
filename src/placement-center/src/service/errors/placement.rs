//! Error mapping for placement rejections.

use super::{ErrorInfo, HINT_FIX, row};
use http::StatusCode;
use scheduler::Refusal;
use tonic::Code;

pub(super) const HINT_READ_AGAIN: &str = "read the current state, then retry if still needed";

pub(super) const HINT_HIDDEN: &str = "register without `hidden` to take part";

pub(super) fn refused(refusal: &Refusal) -> ErrorInfo {
    let (code, status, word, hint) = match refusal {
        Refusal::Unknown(_) => return not_found(refusal.to_string()),
        Refusal::Invalid(_) => (
            Code::InvalidArgument,
            StatusCode::BAD_REQUEST,
            "invalid_argument",
            HINT_FIX,
        ),
        // Not FAILED_PRECONDITION, on which brokers retry their registration.
        Refusal::IdentityMismatch(_) => (
            Code::InvalidArgument,
            StatusCode::BAD_REQUEST,
            "identity_mismatch",
            HINT_FIX,
        ),
        Refusal::ClusterNotEmpty(_) => {
            blocked("delete its groups and remove its brokers, or force it")
        }
        Refusal::NameTaken(_) => (
            Code::AlreadyExists,
            StatusCode::CONFLICT,
            "already_exists",
            "choose another name",
        ),
        Refusal::StaleNodeEpoch { .. } => (
            Code::Aborted,
            StatusCode::CONFLICT,
            "stale_epoch",
            "stop leading and end the process: another one has this broker's id",
        ),
        Refusal::StaleLeaderEpoch { .. }
        | Refusal::StaleShardEpoch { .. }
        | Refusal::StaleConfig { .. }
        | Refusal::StalePlan { .. }
        | Refusal::StalePolicy
        | Refusal::EpochAhead { .. }
        | Refusal::NotLeader(_) => (
            Code::Aborted,
            StatusCode::CONFLICT,
            "stale_epoch",
            HINT_READ_AGAIN,
        ),
        Refusal::AlreadyAlive(_) => blocked("wait until the lease of the other process has ended"),
        Refusal::NotServing { .. } => blocked("wait until the broker is serving"),
        Refusal::Hidden(_) => blocked(HINT_HIDDEN),
        Refusal::ElectionsPending { .. } | Refusal::Waiting(_) | Refusal::Busy(_) => {
            blocked("wait, and try again")
        }
        Refusal::Automatic => blocked("set the balance mode to manual first"),
        Refusal::NotEmpty { .. } => blocked("drain the node first, or force it"),
        Refusal::TooFewNodes { .. } | Refusal::TooFewDomains { .. } | Refusal::CapsReached(_) => {
            blocked("add brokers, or request fewer replicas or shards")
        }
        Refusal::Node { .. }
        | Refusal::Limit(_)
        | Refusal::Ended
        | Refusal::MaintenanceTaken(_)
        | Refusal::TooFewInSync { .. }
        | Refusal::NotLost
        | Refusal::UncleanForbidden(_)
        | Refusal::ReportMissing(_) => blocked("resolve the conflict named in the message"),
    };
    row(code, refusal.to_string(), status, word, hint)
}

pub(super) fn not_found(message: String) -> ErrorInfo {
    let (code, status) = (Code::NotFound, StatusCode::NOT_FOUND);
    row(code, message, status, "not_found", "check the name or id")
}

pub(super) fn blocked(hint: &'static str) -> (Code, StatusCode, &'static str, &'static str) {
    let code = Code::FailedPrecondition;
    (code, StatusCode::CONFLICT, "refused", hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use scheduler::Missing;
    use scheduler::entity::{GroupId, NodeId};

    #[test]
    fn rejections_map_to_grpc_codes() {
        let cases = [
            (Refusal::Invalid("no".to_owned()), Code::InvalidArgument),
            (Refusal::Unknown(Missing::Group(GroupId(3))), Code::NotFound),
            (Refusal::NameTaken("a".to_owned()), Code::AlreadyExists),
            (Refusal::StaleShardEpoch { current: 3 }, Code::Aborted),
            (
                Refusal::StaleNodeEpoch {
                    node: NodeId(1),
                    current: 3,
                },
                Code::Aborted,
            ),
            (Refusal::AlreadyAlive(NodeId(1)), Code::FailedPrecondition),
        ];
        for (refusal, code) in cases {
            let row = refused(&refusal);
            assert_eq!(row.code, code, "{refusal:?}");
            assert_eq!(row.message, refusal.to_string());
        }
    }
}
