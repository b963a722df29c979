//! Error mapping for placement rejections.

use super::{ErrorInfo, HINT_FIX, row};
use http::StatusCode;
use placement_model::{Constraint, Rejection};
use tonic::Code;

pub(super) const HINT_READ_AGAIN: &str = "read the current state, then retry if still needed";

pub(super) const HINT_LIMIT: &str = "ask for less, or try again when less is in use";

pub(super) const HINT_ENDED: &str = "check the id; what has ended cannot be changed";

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
        Rejection::StaleBrokerEpoch { .. } => (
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
        Rejection::NotEmpty { .. } => blocked("drain the broker first, or force it"),
        Rejection::TooFewBrokers { .. } => {
            blocked("start any brokers that are down, add brokers, or request fewer replicas")
        }
        Rejection::TooFewDomains { .. } => blocked(
            "start any rack, zone or host that is down, add brokers in another one, or request fewer replicas or a spread that is not strict",
        ),
        Rejection::CapsReached(_) => blocked("add brokers, or request fewer replicas or shards"),
        Rejection::Broker { constraint, .. } => blocked(constraint_hint(*constraint)),
        Rejection::Limit(_) => blocked(HINT_LIMIT),
        Rejection::Ended => blocked(HINT_ENDED),
        Rejection::MaintenanceTaken(_) => {
            blocked("end that maintenance first, or wait for its end")
        }
        Rejection::TooFewInSync { .. } => {
            blocked("try again when more replicas are in sync, or lower the group's min ISR")
        }
        Rejection::NotLost => {
            blocked("start the eligible replica's broker if the shard has no leader")
        }
        Rejection::UncleanForbidden(_) => {
            blocked("start a broker that has the shard's records, or change that policy")
        }
        Rejection::ReportMissing(_) => {
            blocked("start that broker, or remove it if it will not return")
        }
    };
    let message = match refusal {
        // The rejection's own text can be replicated state, so it never changes.
        Rejection::Broker {
            node,
            constraint: Constraint::Unknown,
        } => format!("there is no broker {node}"),
        _ => refusal.to_string(),
    };
    row(code, message, status, error_code, hint)
}

fn constraint_hint(constraint: Constraint) -> &'static str {
    use Constraint::*;
    match constraint {
        Unknown => "check the broker's id and the cluster",
        NotServing | Stopping | NotInSync | Recovering => {
            "try again when the broker is serving and in sync, or choose another one"
        }
        Draining => "undrain the broker, or choose another one",
        Cordoned | Suspect => "uncordon the broker, or choose another one",
        Maintenance => "end the broker's maintenance, or choose another one",
        ReplicaCap | LeaderCap => "raise the broker's caps, or choose another one",
        DiskFull => "free disk space on the broker, or choose another one",
        Domain | Labels | LeaderZone => "choose another broker, or change the group's policy",
        StaleEpoch | Leads => HINT_READ_AGAIN,
        HasReplica | NoReplica | LeadsAlready | Hidden | Ephemeral | CannotSeal => {
            "choose another broker; explaining the shard shows which ones are eligible"
        }
    }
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

impl super::ServiceError {
    /// This error for a request of which other steps have been applied, or may have been.
    #[must_use]
    pub fn after_changes(self) -> Self {
        match self.info().outcome {
            super::Outcome::NotApplied => Self::Partial(Box::new(self)),
            super::Outcome::Unknown | super::Outcome::Applied => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement_model::Missing;
    use placement_model::entity::{BrokerId, GroupId};

    #[test]
    fn strict_spread_first_suggests_starting_what_is_down() {
        let refusal = Rejection::TooFewDomains {
            wanted: 3,
            possible: 2,
            domains: 3,
            domain: placement_model::entity::Domain::Rack,
        };
        assert!(refused(&refusal).hint.starts_with("start any rack"));
    }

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
                Rejection::StaleBrokerEpoch {
                    node: BrokerId(1),
                    current: 3,
                },
                Code::Aborted,
            ),
            (
                Rejection::AlreadyAlive(BrokerId(1)),
                Code::FailedPrecondition,
            ),
        ];
        for (refusal, code) in cases {
            let row = refused(&refusal);
            assert_eq!(row.code, code, "{refusal:?}");
            assert_eq!(row.message, refusal.to_string());
        }
    }
}
