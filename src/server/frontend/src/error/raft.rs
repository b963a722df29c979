//! Error mapping for proposals, read barriers and members that lag.

use super::{ErrorInfo, HINT_LEADER, HINT_RETRY, Outcome, ServiceError, limits, unavailable};
use consensus::{ProposeError, ReadError};

pub(super) fn behind(leader: Option<u64>) -> ErrorInfo {
    let message = "this member has not reached the required revision";
    unavailable(message, "behind", Outcome::NotApplied)
        .with_hint(HINT_LEADER)
        .with_leader(leader)
}

pub(super) fn propose(error: &ProposeError) -> ErrorInfo {
    match error {
        ProposeError::Overloaded => limits::overloaded(),
        ProposeError::TooLarge { .. } => ServiceError::TooLarge.info(),
        ProposeError::NotLeader { leader: None } => ServiceError::NoLeader.info(),
        ProposeError::NotLeader { leader } | ProposeError::Superseded { leader } => {
            unavailable("leader changed", "leader_changed", Outcome::NotApplied)
                .with_hint(HINT_LEADER)
                .with_leader(*leader)
        }
        ProposeError::OutcomeUnknown { leader } => unavailable(
            "request timed out, possibly due to previous leader failure",
            "leader_lost",
            Outcome::Unknown,
        )
        .with_leader(*leader),
        ProposeError::Stopping {
            outcome_unknown: true,
        } => ServiceError::Stopping(Outcome::Unknown).info(),
        ProposeError::Stopping {
            outcome_unknown: false,
        } => ServiceError::Stopping(Outcome::NotApplied).info(),
    }
}

pub(super) fn read(error: &ReadError) -> ErrorInfo {
    match error {
        ReadError::NoLeader => ServiceError::NoLeader.info(),
        ReadError::Overloaded => limits::overloaded(),
        ReadError::Stopping => ServiceError::Stopping(Outcome::NotApplied).info(),
        ReadError::LeaderChanged => {
            unavailable("leader changed", "leader_changed", Outcome::NotApplied)
                .with_hint(HINT_RETRY)
        }
    }
}
