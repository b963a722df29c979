//! Error mapping for administrative requests, with etcd's codes and texts where etcd has them.

use super::admin::AdminError;
use super::{
    ErrorInfo, HINT_FIX, HINT_LEADER, HINT_RETRY, Outcome, ServiceError, row, unavailable,
};
use http::StatusCode;
use tonic::Code;

/// Hint for a membership change that the cluster cannot accept now.
const HINT_MEMBERS: &str = "list the members: GET /v1/members";

pub(super) fn administration(error: &AdminError) -> ErrorInfo {
    match error {
        AdminError::NotFound(_) => row(
            Code::NotFound,
            "member not found",
            StatusCode::NOT_FOUND,
            "member_not_found",
            HINT_MEMBERS,
        ),
        AdminError::BadAddress(_) => row(
            Code::InvalidArgument,
            "given member URLs are invalid",
            StatusCode::BAD_REQUEST,
            "bad_address",
            HINT_FIX,
        ),
        AdminError::AddressTaken { .. } => conflict("Peer URLs already exists"),
        AdminError::NotLearner(_) => conflict("can only promote a learner member"),
        AdminError::Behind(_) => {
            conflict("can only promote a learner member which is in sync with leader")
        }
        AdminError::QuorumAtRisk(_) => {
            conflict("re-configuration failed due to not enough started members")
        }
        AdminError::CannotLead(_) => conflict("bad leader transferee"),
        AdminError::Refused(text) => conflict(text.clone()),
        AdminError::Busy => unavailable(
            "another membership change is in progress",
            "change_pending",
            Outcome::NotApplied,
        )
        .with_hint(HINT_RETRY),
        AdminError::NoLeader => ServiceError::NoLeader.info(),
        AdminError::Unknown(_) => ServiceError::TimedOut(Outcome::Unknown).info(),
    }
}

pub(super) fn not_leading() -> ErrorInfo {
    row(
        Code::FailedPrecondition,
        "not leader",
        StatusCode::CONFLICT,
        "not_leader",
        HINT_LEADER,
    )
}

pub(super) fn forming() -> ErrorInfo {
    let message = "the new cluster accepts writes once a majority of set.members are voters: start the other servers, \
                   or restart this one with a shorter list";
    unavailable(message, "forming", Outcome::NotApplied)
}

/// etcd's clients retry a snapshot for ever on UNAVAILABLE.
pub(super) fn stale_backup() -> ErrorInfo {
    row(
        Code::FailedPrecondition,
        "this member reaches no leader, so its backup could lack acknowledged writes: ask another member, or run \
         `placement-ctl snapshot save --allow-stale` of version 0.9.0 or later",
        StatusCode::SERVICE_UNAVAILABLE,
        "stale_backup",
        "save the backup at a member that has a leader",
    )
}

pub(super) fn no_downgrade() -> ErrorInfo {
    row(
        Code::FailedPrecondition,
        "no inflight downgrade job",
        StatusCode::CONFLICT,
        "refused",
        "nothing to do",
    )
}

fn conflict(message: impl Into<std::borrow::Cow<'static, str>>) -> ErrorInfo {
    row(
        Code::FailedPrecondition,
        message,
        StatusCode::CONFLICT,
        "refused",
        HINT_MEMBERS,
    )
}

pub(super) fn corrupt() -> ErrorInfo {
    row(
        Code::DataLoss,
        "corrupt cluster",
        StatusCode::SERVICE_UNAVAILABLE,
        "corrupt",
        "use another member; /readyz of this one names the cause",
    )
}
