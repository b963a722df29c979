//! Checks every row of the error table. A new error variant does not compile here until it is listed.

use super::*;
use crate::members::MemberRef;
use auth::Rejection as Denial;
use kv::Rejection;

/// (error, gRPC code and text on the etcd services, HTTP status, error code, outcome, leader).
type Expected = (
    ServiceError,
    Code,
    &'static str,
    u16,
    &'static str,
    Outcome,
    Option<u64>,
);

#[rustfmt::skip]
fn table() -> Vec<Expected> {
    use Code::*;
    use Outcome::{Applied, NotApplied};
    let refused = |refusal, code, text, status, error_code| (ServiceError::Refused(refusal), code, text, status, error_code, NotApplied, None);
    let denied = |refusal, code, text, status, error_code| (ServiceError::Auth(refusal), code, text, status, error_code, NotApplied, None);
    let lost = |leader| ProposeError::OutcomeUnknown { leader };
    let not_leader = |leader| ProposeError::NotLeader { leader };
    let stopping = |outcome_unknown| ProposeError::Stopping { outcome_unknown };
    vec![
        refused(Rejection::EmptyKey, InvalidArgument, "etcdserver: key is not provided", 400, "invalid_argument"),
        refused(Rejection::KeyNotFound, InvalidArgument, "etcdserver: key not found", 400, "invalid_argument"),
        refused(Rejection::ValueProvided, InvalidArgument, "etcdserver: value is provided", 400, "invalid_argument"),
        refused(Rejection::LeaseProvided, InvalidArgument, "etcdserver: lease is provided", 400, "invalid_argument"),
        refused(Rejection::TooManyOperations, InvalidArgument, "etcdserver: too many operations in txn request", 400, "too_many_operations"),
        refused(Rejection::DuplicateKey, InvalidArgument, "etcdserver: duplicate key given in txn request", 400, "invalid_argument"),
        refused(Rejection::InvalidSortOption, InvalidArgument, "etcdserver: invalid sort option", 400, "invalid_argument"),
        refused(Rejection::Compacted, OutOfRange, "etcdserver: mvcc: required revision has been compacted", 410, "compacted"),
        refused(Rejection::FutureRevision, OutOfRange, "etcdserver: mvcc: required revision is a future revision", 400, "future_revision"),
        refused(Rejection::LeaseNotFound, NotFound, "etcdserver: requested lease not found", 404, "lease_not_found"),
        refused(Rejection::LeaseExists, FailedPrecondition, "etcdserver: lease already exists", 409, "lease_exists"),
        refused(Rejection::LeaseTtlTooLarge, OutOfRange, "etcdserver: too large lease TTL", 400, "ttl_too_large"),
        refused(Rejection::Fenced, FailedPrecondition, "etcdserver: the broker was fenced", 409, "fenced"),
        refused(Rejection::Deposed, FailedPrecondition, "etcdserver: not applied: the sender does not hold the shard in that epoch, as its leader or as a consumer", 409, "deposed"),
        refused(Rejection::ResponseTooLarge, ResourceExhausted, "etcdserver: the response to the write is too large: read the keys beforehand, with a limit or as a stream", 413, "answer_too_long"),
        refused(Rejection::TooManyKeys, InvalidArgument, "etcdserver: too many keys to delete at once: delete them in parts", 400, "too_many_operations"),
        refused(Rejection::InvalidLabelName, InvalidArgument, "etcdserver: the name of a label must be 1 to 64 ASCII letters, digits and _.-/", 400, "invalid_argument"),
        refused(Rejection::LabelValueTooLong, InvalidArgument, "etcdserver: the value of a label is longer than 255 bytes", 400, "invalid_argument"),
        refused(Rejection::TooManyLabels, InvalidArgument, "etcdserver: a key can have at most 8 labels", 400, "invalid_argument"),
        refused(Rejection::ReservedLabel, InvalidArgument, "etcdserver: the label due is reserved: a key gets it from due_after", 400, "invalid_argument"),
        refused(Rejection::InvalidDeadline, InvalidArgument, "etcdserver: the time until a deadline must be from 0 to 9000000000 seconds", 400, "invalid_argument"),
        refused(Rejection::LeaseAndDeadline, InvalidArgument, "etcdserver: a key can have a lease or a deadline, not both", 400, "invalid_argument"),
        refused(Rejection::CountTooLarge, InvalidArgument, "etcdserver: the conditions of a transaction can count at most 100000 keys by label", 400, "invalid_argument"),
        (placement_model::Rejection::Ended.into(), FailedPrecondition, "etcdserver: it has ended already", 409, "refused", NotApplied, None),
        (ServiceError::NotFound("no".to_owned()), NotFound, "etcdserver: no", 404, "not_found", NotApplied, None),
        (ServiceError::Invalid("no"), InvalidArgument, "etcdserver: no", 400, "invalid_argument", NotApplied, None),
        (ServiceError::Harmful("no".to_owned()), FailedPrecondition, "etcdserver: no", 409, "refused", NotApplied, None),
        (ServiceError::Unclear { message: "which?".to_owned(), hint: "name it".to_owned() }, InvalidArgument, "etcdserver: which?", 400, "bad_request", NotApplied, None),
        (ServiceError::Unsupported("no"), Unimplemented, "etcdserver: no", 501, "not_supported", NotApplied, None),
        (ServiceError::Corrupt, DataLoss, "etcdserver: corrupt cluster", 503, "corrupt", NotApplied, None),
        (ServiceError::NoSpace, ResourceExhausted, "etcdserver: mvcc: database space exceeded", 507, "no_space", NotApplied, None),
        (ServiceError::DiskFull, ResourceExhausted, "etcdserver: the member's disk is too full to rewrite all of its files", 507, "no_space", NotApplied, None),
        (ServiceError::TooManyLeases, ResourceExhausted, "etcdserver: too many leases", 429, "too_many_leases", NotApplied, None),
        (ServiceError::TooLong, ResourceExhausted, "etcdserver: the response is too large: read the range in parts, with a limit or as a stream, or raise limits.range_bytes_max and limits.client_memory_mib", 413, "answer_too_long", NotApplied, None),
        (ServiceError::RevisionTooLarge, InvalidArgument, "etcdserver: the write changes more than fits in the member's memory: delete or change the keys in parts", 400, "too_many_operations", NotApplied, None),
        (ServiceError::LeaseFull, InvalidArgument, "etcdserver: the lease has as many keys as the member's memory lets it delete at once: use another lease", 400, "too_many_operations", NotApplied, None),
        (ServiceError::NoMemory, ResourceExhausted, "etcdserver: too many requests: limits.client_memory_mib is used up", 429, "overloaded", NotApplied, None),
        (ServiceError::TooManyConnections, Unavailable, "etcdserver: too many connections: limits.connections_max is used up", 503, "overloaded", NotApplied, None),
        (ServiceError::SlowClient, DeadlineExceeded, "etcdserver: the client reads too slowly, and limits.client_memory_mib is used up", 504, "timed_out", Outcome::Unknown, None),
        (ServiceError::TooLarge, InvalidArgument, "etcdserver: request is too large", 413, "request_too_large", NotApplied, None),
        (ServiceError::NoLeader, Unavailable, "etcdserver: no leader", 503, "no_leader", NotApplied, None),
        (ServiceError::Forming, Unavailable, "etcdserver: the new cluster accepts writes once a majority of set.members are voters: start the other servers, or restart this one with a shorter list", 503, "forming", NotApplied, None),
        (ServiceError::StaleBackup, FailedPrecondition, "etcdserver: this member reaches no leader, so its backup could lack acknowledged writes: ask another member, or run `placement-ctl snapshot save --allow-stale` of version 0.9.0 or later", 503, "stale_backup", NotApplied, None),
        (ServiceError::Behind { leader: None }, Unavailable, "etcdserver: this member has not reached the required revision", 503, "behind", NotApplied, None),
        (ServiceError::Behind { leader: Some(3) }, Unavailable, "etcdserver: this member has not reached the required revision", 503, "behind", NotApplied, Some(3)),
        denied(Denial::NoRootUser, FailedPrecondition, "etcdserver: root user does not exist", 409, "no_root"),
        denied(Denial::NoRootRole, FailedPrecondition, "etcdserver: root user does not have root role", 409, "no_root"),
        denied(Denial::UserExists, FailedPrecondition, "etcdserver: user name already exists", 409, "name_taken"),
        denied(Denial::UserEmpty, InvalidArgument, "etcdserver: user name is empty", 401, "user_missing"),
        denied(Denial::UserNotFound, FailedPrecondition, "etcdserver: user name not found", 404, "not_found"),
        denied(Denial::RoleExists, FailedPrecondition, "etcdserver: role name already exists", 409, "name_taken"),
        denied(Denial::RoleEmpty, InvalidArgument, "etcdserver: role name is empty", 400, "invalid_argument"),
        denied(Denial::RoleNotFound, FailedPrecondition, "etcdserver: role name not found", 404, "not_found"),
        denied(Denial::AuthenticationFailed, InvalidArgument, "etcdserver: authentication failed, invalid user ID or password", 401, "authentication_failed"),
        denied(Denial::PermissionDenied, PermissionDenied, "etcdserver: permission denied", 403, "permission_denied"),
        denied(Denial::RoleNotGranted, FailedPrecondition, "etcdserver: role is not granted to the user", 404, "not_found"),
        denied(Denial::PermissionNotGranted, FailedPrecondition, "etcdserver: permission is not granted to the role", 404, "not_found"),
        denied(Denial::NotEnabled, FailedPrecondition, "etcdserver: authentication is not enabled", 409, "access_not_restricted"),
        denied(Denial::InvalidToken, Unauthenticated, "etcdserver: invalid auth token", 401, "invalid_token"),
        denied(Denial::InvalidManagement, InvalidArgument, "etcdserver: invalid auth management", 400, "invalid_argument"),
        denied(Denial::OldRevision, InvalidArgument, "etcdserver: revision of auth store is old", 401, "user_changed"),
        denied(Denial::PermissionNotGiven, InvalidArgument, "etcdserver: permission not given", 400, "invalid_argument"),
        denied(Denial::NameTooLong, InvalidArgument, "etcdserver: the name is longer than 256 bytes", 400, "invalid_argument"),
        denied(Denial::Loading, Unavailable, "etcdserver: users and roles are being read", 503, "loading"),
        (AdminError::NotFound(MemberRef::Id(4)).into(), NotFound, "etcdserver: member not found", 404, "member_not_found", NotApplied, None),
        (AdminError::BadAddress("no".to_owned()).into(), InvalidArgument, "etcdserver: given member URLs are invalid", 400, "bad_address", NotApplied, None),
        (AdminError::AddressTaken { address: "a:1".to_owned(), id: 4 }.into(), FailedPrecondition, "etcdserver: Peer URLs already exists", 409, "refused", NotApplied, None),
        (AdminError::NotLearner(4).into(), FailedPrecondition, "etcdserver: can only promote a learner member", 409, "refused", NotApplied, None),
        (AdminError::Behind(4).into(), FailedPrecondition, "etcdserver: can only promote a learner member which is in sync with leader", 409, "refused", NotApplied, None),
        (AdminError::QuorumAtRisk("few".to_owned()).into(), FailedPrecondition, "etcdserver: re-configuration failed due to not enough started members", 409, "refused", NotApplied, None),
        (AdminError::CannotLead(4).into(), FailedPrecondition, "etcdserver: bad leader transferee", 409, "refused", NotApplied, None),
        (AdminError::Refused("no".to_owned()).into(), FailedPrecondition, "etcdserver: no", 409, "refused", NotApplied, None),
        (AdminError::Busy.into(), Unavailable, "etcdserver: another membership change is in progress", 503, "change_pending", NotApplied, None),
        (AdminError::NoLeader.into(), Unavailable, "etcdserver: no leader", 503, "no_leader", NotApplied, None),
        (AdminError::Unknown("lost".to_owned()).into(), Unavailable, "etcdserver: request timed out", 504, "timed_out", Outcome::Unknown, None),
        (ServiceError::Partial(Box::new(ServiceError::Invalid("no"))), InvalidArgument, "etcdserver: no; the earlier changes of the request were applied", 400, "invalid_argument", Outcome::Unknown, None),
        (ServiceError::NoDowngrade, FailedPrecondition, "etcdserver: no inflight downgrade job", 409, "refused", NotApplied, None),
        (ServiceError::NotLeading, FailedPrecondition, "etcdserver: not leader", 409, "not_leader", NotApplied, None),
        (ProposeError::Overloaded.into(), ResourceExhausted, "etcdserver: too many requests", 429, "overloaded", NotApplied, None),
        (ProposeError::TooLarge { bytes: 2, bytes_max: 1 }.into(), InvalidArgument, "etcdserver: request is too large", 413, "request_too_large", NotApplied, None),
        (not_leader(None).into(), Unavailable, "etcdserver: no leader", 503, "no_leader", NotApplied, None),
        (not_leader(Some(3)).into(), Unavailable, "etcdserver: leader changed", 503, "leader_changed", NotApplied, Some(3)),
        (ProposeError::Superseded { leader: None }.into(), Unavailable, "etcdserver: leader changed", 503, "leader_changed", NotApplied, None),
        (ProposeError::Superseded { leader: Some(3) }.into(), Unavailable, "etcdserver: leader changed", 503, "leader_changed", NotApplied, Some(3)),
        (lost(None).into(), Unavailable, "etcdserver: request timed out, possibly due to previous leader failure", 503, "leader_lost", Outcome::Unknown, None),
        (lost(Some(3)).into(), Unavailable, "etcdserver: request timed out, possibly due to previous leader failure", 503, "leader_lost", Outcome::Unknown, Some(3)),
        (stopping(true).into(), Unavailable, "etcdserver: server stopped", 503, "stopping", Outcome::Unknown, None),
        (stopping(false).into(), Unavailable, "etcdserver: server stopped", 503, "stopping", NotApplied, None),
        (ReadError::NoLeader.into(), Unavailable, "etcdserver: no leader", 503, "no_leader", NotApplied, None),
        (ReadError::Overloaded.into(), ResourceExhausted, "etcdserver: too many requests", 429, "overloaded", NotApplied, None),
        (ReadError::Stopping.into(), Unavailable, "etcdserver: server stopped", 503, "stopping", NotApplied, None),
        (ReadError::LeaderChanged.into(), Unavailable, "etcdserver: leader changed", 503, "leader_changed", NotApplied, None),
        (ServiceError::TimedOut(NotApplied), Unavailable, "etcdserver: request timed out", 504, "timed_out", NotApplied, None),
        (ServiceError::TimedOut(Outcome::Unknown), Unavailable, "etcdserver: request timed out", 504, "timed_out", Outcome::Unknown, None),
        (ServiceError::Stopping(NotApplied), Unavailable, "etcdserver: server stopped", 503, "stopping", NotApplied, None),
        (ServiceError::Stopping(Outcome::Unknown), Unavailable, "etcdserver: server stopped", 503, "stopping", Outcome::Unknown, None),
        (ServiceError::SweepPending, DeadlineExceeded, "etcdserver: compaction is applied, but the compacted versions are still being removed", 504, "sweep_pending", Applied, None),
        (ServiceError::Denied("why".to_owned()), PermissionDenied, "etcdserver: permission denied: why", 403, "permission_denied", NotApplied, None),
        (ServiceError::Store, Internal, "etcdserver: the local store could not be read", 500, "store_failed", NotApplied, None),
        (ServiceError::NoSigningKey, Unimplemented, "etcdserver: this member signs no tokens: log in at another one", 501, "not_supported", NotApplied, None),
        (ServiceError::internal("a secret cause"), Internal, "etcdserver: internal error", 500, "internal", Outcome::Unknown, None),
    ]
}

/// Names the variant of an error. The match has no wildcard, so that a new variant fails to compile.
fn kind(failure: &ServiceError) -> &'static str {
    match failure {
        ServiceError::Refused(refusal) => match refusal {
            Rejection::EmptyKey => "refused: empty key",
            Rejection::KeyNotFound => "refused: key not found",
            Rejection::ValueProvided => "refused: value provided",
            Rejection::LeaseProvided => "refused: lease provided",
            Rejection::TooManyOperations => "refused: too many operations",
            Rejection::DuplicateKey => "refused: duplicate key",
            Rejection::InvalidSortOption => "refused: invalid sort option",
            Rejection::Compacted => "refused: compacted",
            Rejection::FutureRevision => "refused: future revision",
            Rejection::LeaseNotFound => "refused: lease not found",
            Rejection::LeaseExists => "refused: lease exists",
            Rejection::LeaseTtlTooLarge => "refused: lease ttl too large",
            Rejection::Fenced => "refused: fenced",
            Rejection::Deposed => "refused: deposed",
            Rejection::ResponseTooLarge => "refused: answer too long",
            Rejection::TooManyKeys => "refused: too many keys",
            Rejection::InvalidLabelName => "refused: invalid label name",
            Rejection::LabelValueTooLong => "refused: label value too long",
            Rejection::TooManyLabels => "refused: too many labels",
            Rejection::ReservedLabel => "refused: reserved label",
            Rejection::InvalidDeadline => "refused: invalid deadline",
            Rejection::LeaseAndDeadline => "refused: lease and deadline",
            Rejection::CountTooLarge => "refused: count too large",
        },
        ServiceError::Placement(_) => "placement",
        ServiceError::Registry(_) => "registry",
        ServiceError::NotFound(_) => "not found",
        ServiceError::Invalid(_) => "invalid",
        ServiceError::Unclear { .. } => "unclear",
        ServiceError::Harmful(_) => "harmful",
        ServiceError::Unsupported(_) => "unsupported",
        ServiceError::NoSpace => "no space",
        ServiceError::Corrupt => "corrupt",
        ServiceError::TooManyLeases => "too many leases",
        ServiceError::TooLarge => "too large",
        ServiceError::TooLong => "too long",
        ServiceError::RevisionTooLarge => "revision too large",
        ServiceError::LeaseFull => "lease full",
        ServiceError::DiskFull => "disk full",
        ServiceError::NoMemory => "no memory",
        ServiceError::TooManyConnections => "too many connections",
        ServiceError::SlowClient => "slow client",
        ServiceError::NoLeader => "no leader",
        ServiceError::Forming => "forming",
        ServiceError::StaleBackup => "stale backup",
        ServiceError::Behind { .. } => "behind",
        ServiceError::Auth(refusal) => {
            let names = Denial::ALL.map(|known| (known, known.to_string().leak() as &'static str));
            let known = names.iter().find(|(known, _)| known == refusal);
            known.expect("every refusal is listed").1
        }
        ServiceError::Admin(error) => match error {
            AdminError::NotFound(_) => "admin: not found",
            AdminError::BadAddress(_) => "admin: bad address",
            AdminError::AddressTaken { .. } => "admin: address taken",
            AdminError::NotLearner(_) => "admin: not learner",
            AdminError::Behind(_) => "admin: behind",
            AdminError::QuorumAtRisk(_) => "admin: quorum at risk",
            AdminError::CannotLead(_) => "admin: cannot lead",
            AdminError::Refused(_) => "admin: refused",
            AdminError::Busy => "admin: busy",
            AdminError::NoLeader => "admin: no leader",
            AdminError::Unknown(_) => "admin: unknown",
        },
        ServiceError::Partial(_) => "partial",
        ServiceError::NoDowngrade => "no downgrade",
        ServiceError::NotLeading => "not leading",
        ServiceError::Propose(error) => match error {
            ProposeError::Overloaded => "propose: overloaded",
            ProposeError::NotLeader { .. } => "propose: not leader",
            ProposeError::TooLarge { .. } => "propose: too large",
            ProposeError::Superseded { .. } => "propose: superseded",
            ProposeError::OutcomeUnknown { .. } => "propose: outcome unknown",
            ProposeError::Stopping { .. } => "propose: stopping",
        },
        ServiceError::Read(error) => match error {
            ReadError::NoLeader => "read: no leader",
            ReadError::Overloaded => "read: overloaded",
            ReadError::Stopping => "read: stopping",
            ReadError::LeaderChanged => "read: leader changed",
        },
        ServiceError::TimedOut(_) => "timed out",
        ServiceError::Stopping(_) => "stopping",
        ServiceError::SweepPending => "sweep pending",
        ServiceError::Denied(_) | ServiceError::WriteDenied(_) => "denied",
        ServiceError::Store => "store",
        ServiceError::NoSigningKey => "no signing key",
        ServiceError::Internal(_) => "internal",
    }
}

/// Number of cases in [`kind`]. A new one also needs a row in the table above.
const KINDS: usize = 94;

#[test]
fn denied_write_keeps_the_text_of_etcd() {
    let failure = ServiceError::WriteDenied("why".to_owned());
    let (etcd, native) = (
        failure.clone().into_etcd_status(),
        failure.into_native_status(),
    );
    assert_eq!(etcd.message(), "etcdserver: permission denied");
    assert_eq!(native.message(), "permission denied: why");
}

#[test]
fn every_error_matches_the_table() {
    let table = table();
    for (failure, code, text, status, error_code, outcome, leader) in &table {
        let row = failure.info();
        assert_eq!(
            (row.status.as_u16(), row.error_code, row.outcome, row.leader),
            (*status, *error_code, *outcome, *leader),
            "{failure:?}"
        );
        assert!(!row.hint.is_empty(), "{failure:?}");
        let status = failure.clone().into_etcd_status();
        assert_eq!(
            (status.code(), status.message()),
            (*code, *text),
            "{failure:?}"
        );
        let metadata = |name: &str| {
            status
                .metadata()
                .get(name)
                .map(|value| value.to_str().expect("ascii").to_owned())
        };
        assert_eq!(
            metadata(OUTCOME_METADATA).as_deref(),
            Some(outcome.as_str()),
            "{failure:?}"
        );
        assert_eq!(
            metadata(LEADER_METADATA),
            leader.map(|id| id.to_string()),
            "{failure:?}"
        );
    }
    let mut kinds: Vec<_> = table.iter().map(|row| kind(&row.0)).collect();
    kinds.sort_unstable();
    kinds.dedup();
    assert_eq!(kinds.len(), KINDS, "{kinds:?}");
}

#[test]
fn native_codes_are_not_retryable_when_the_request_may_be_applied() {
    for (failure, code, text, ..) in table() {
        let (row, status) = (failure.info(), failure.clone().into_native_status());
        assert_eq!(
            status.message(),
            text.strip_prefix("etcdserver: ")
                .expect("every text has it")
        );
        assert!(
            status.metadata().contains_key(OUTCOME_METADATA),
            "{failure:?}"
        );
        if failure == ServiceError::Corrupt {
            assert_eq!(status.code(), Code::Unavailable, "another member serves it");
        } else if row.outcome == Outcome::NotApplied {
            assert_eq!(status.code(), code, "{failure:?}");
        } else {
            assert!(
                !matches!(
                    status.code(),
                    Code::Unavailable | Code::Aborted | Code::ResourceExhausted
                ),
                "{failure:?}"
            );
        }
    }
}

#[test]
fn no_applied_request_is_called_unavailable() {
    for (failure, code, .., outcome, _) in table() {
        assert!(
            outcome != Outcome::Applied || code != Code::Unavailable,
            "{failure:?}"
        );
    }
}

#[test]
fn internal_error_keeps_its_cause_and_location() {
    let ServiceError::Internal(cause) = ServiceError::internal("a test") else {
        panic!("not an internal error");
    };
    assert!(cause.starts_with("a test"), "{cause}");
    assert!(cause.contains(file!()), "{cause}");
}

/// The released client decides by code and text, so both must lead to the same decision as the metadata.
#[test]
fn retry_metadata_agrees_with_the_texts_that_released_clients_match() {
    for (error, _, text, _, _, outcome, _) in table() {
        let has = |parts: &[&str]| parts.iter().any(|part| text.contains(part));
        let status = error.clone().into_native_status();
        let expected = match status.code() {
            _ if outcome != Outcome::NotApplied => None,
            _ if has(&[
                "user name is empty",
                "auth store is old",
                "invalid auth token",
            ]) =>
            {
                Some("after-login")
            }
            _ if has(&["too many requests", "signs no tokens"]) => Some("yes"),
            Code::Unavailable | Code::DeadlineExceeded | Code::Internal => Some("yes"),
            _ => Some("no"),
        };
        let retry = status.metadata().get(RETRY_METADATA);
        assert_eq!(retry.and_then(|it| it.to_str().ok()), expected, "{error:?}");
    }
}

#[test]
fn stale_broker_learns_the_reason_and_the_epoch() {
    let refusal = placement_model::Rejection::StaleBrokerEpoch {
        node: placement_model::entity::BrokerId(1),
        current: 3,
    };
    let status = ServiceError::from(refusal).into_native_status();
    let headers = status.metadata().clone().into_headers();
    assert_eq!(headers["placement-reason"], "stale_epoch");
    assert_eq!(headers["placement-broker-epoch"], "3");
}
