//! Classifies failed attempts. The only place that interprets gRPC statuses. Pure.

use conventions::refusal::Refusal;
use protocol::metadata::{LEADER_ADDRESS_METADATA, OUTCOME_METADATA, RETRY_METADATA};
use std::error::Error as _;
use tonic::{Code, ConnectError, Status};

/// How to proceed after a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryDecision {
    /// A retry would fail the same way.
    Refused,
    /// The token has expired, or is outdated because the user was modified.
    LogInAgain,
    /// No effect; another member or a later retry may succeed.
    NotApplied,
    /// The request may have had an effect.
    Unknown,
}

/// Classifies a status.
pub(crate) fn classify(status: &Status) -> RetryDecision {
    let outcome = status.metadata().get(OUTCOME_METADATA);
    match outcome.and_then(|outcome| outcome.to_str().ok()) {
        Some("not-applied") => not_applied(status),
        Some(_) => RetryDecision::Unknown,
        // Never sent, or the response did not come from one of the center's handlers.
        None if was_never_sent(status) => RetryDecision::NotApplied,
        None => classify_by_code(status),
    }
}

/// The URL of the leader, when the status names it.
pub(crate) fn leader(status: &Status) -> Option<&str> {
    status
        .metadata()
        .get(LEADER_ADDRESS_METADATA)?
        .to_str()
        .ok()
}

/// The status's root cause, such as the OS error of a failed connection.
pub(crate) fn text(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut cause = status.source();
    while let Some(error) = cause {
        text = error.to_string();
        cause = error.source();
    }
    if text.is_empty() {
        status.code().description().to_owned()
    } else {
        text
    }
}

/// Whether an error text only means that the token is missing or no longer valid.
pub fn wants_login(text: &str) -> bool {
    let reasons = [
        "user name is empty",
        "auth store is old",
        "invalid auth token",
    ];
    reasons.iter().any(|reason| text.contains(reason))
}

/// Classifies a status that is marked as not applied.
pub(crate) fn not_applied(status: &Status) -> RetryDecision {
    match status
        .metadata()
        .get(RETRY_METADATA)
        .map(|value| value.as_bytes())
    {
        Some(b"yes") => RetryDecision::NotApplied,
        Some(b"after-login") => RetryDecision::LogInAgain,
        Some(b"no") => RetryDecision::Refused,
        _ => classify_by_text(status),
    }
}

/// Classifies an error without retry metadata, such as one inside a pipeline, by its code and text.
fn classify_by_text(status: &Status) -> RetryDecision {
    let says = |text: &str| status.message().contains(text);
    match status.code() {
        Code::Unauthenticated => RetryDecision::LogInAgain,
        Code::InvalidArgument if wants_login(status.message()) => RetryDecision::LogInAgain,
        Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded => RetryDecision::NotApplied,
        // Faults of one member: an unreadable store, or no token signing key.
        Code::Internal | Code::DataLoss => RetryDecision::NotApplied,
        Code::Unimplemented if says("signs no tokens") => RetryDecision::NotApplied,
        // This code also means that the store is full, where retrying does not help.
        Code::ResourceExhausted if says("too many requests") => RetryDecision::NotApplied,
        _ => RetryDecision::Refused,
    }
}

fn was_never_sent(status: &Status) -> bool {
    let mut cause = status.source();
    while let Some(error) = cause {
        if error.is::<ConnectError>() {
            return true;
        }
        cause = error.source();
    }
    false
}

/// Classifies a status without outcome metadata. Some codes imply that nothing was applied; the others may have been
/// generated locally, after a missing or undecodable response.
fn classify_by_code(status: &Status) -> RetryDecision {
    let too_large = Refusal::of(status.message()) == Some(Refusal::MessageTooLarge);
    match status.code() {
        Code::Unimplemented
        | Code::Unauthenticated
        | Code::PermissionDenied
        | Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::FailedPrecondition
        | Code::Aborted => RetryDecision::Refused,
        Code::ResourceExhausted if too_large => RetryDecision::Refused,
        _ => RetryDecision::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::metadata::MetadataMap;

    fn status(code: Code, message: &str, outcome: &'static str) -> Status {
        let mut metadata = MetadataMap::new();
        metadata.insert(OUTCOME_METADATA, outcome.parse().expect("ascii"));
        Status::with_metadata(code, message, metadata)
    }

    #[test]
    fn retry_metadata_overrides_the_text() {
        for (retry, text, expected) in [
            ("yes", "reworded", RetryDecision::NotApplied),
            ("after-login", "reworded", RetryDecision::LogInAgain),
            ("no", "too many requests", RetryDecision::Refused),
            (
                "a future value",
                "too many requests",
                RetryDecision::NotApplied,
            ),
        ] {
            let mut status = status(Code::ResourceExhausted, text, "not-applied");
            status
                .metadata_mut()
                .insert(RETRY_METADATA, retry.parse().expect("ascii"));
            assert_eq!(classify(&status), expected, "{retry}");
        }
    }

    #[test]
    fn outcome_metadata_decides() {
        let cases = [
            (Code::Unavailable, "no leader", RetryDecision::NotApplied),
            (
                Code::ResourceExhausted,
                "too many requests",
                RetryDecision::NotApplied,
            ),
            (
                Code::ResourceExhausted,
                "mvcc: database space exceeded",
                RetryDecision::Refused,
            ),
            (
                Code::Unauthenticated,
                "invalid auth token",
                RetryDecision::LogInAgain,
            ),
            (
                Code::InvalidArgument,
                "revision of auth store is old",
                RetryDecision::LogInAgain,
            ),
            (
                Code::InvalidArgument,
                "key is not provided",
                RetryDecision::Refused,
            ),
            (Code::Aborted, "stale", RetryDecision::Refused),
            (Code::Unimplemented, "not served", RetryDecision::Refused),
            (
                Code::Unknown,
                "mutex: session is expired",
                RetryDecision::Refused,
            ),
        ];
        for (code, message, decision) in cases {
            assert_eq!(
                classify(&status(code, message, "not-applied")),
                decision,
                "{message}"
            );
            assert_eq!(
                classify(&status(code, message, "unknown")),
                RetryDecision::Unknown
            );
        }
    }

    #[test]
    fn single_member_fault_is_retried() {
        let faults = [
            (Code::Internal, "the local store could not be read"),
            (
                Code::Unimplemented,
                "this member signs no tokens: log in at another one",
            ),
        ];
        for (code, message) in faults {
            let decision = classify(&status(code, message, "not-applied"));
            assert_eq!(decision, RetryDecision::NotApplied, "{message}");
        }
    }

    #[test]
    fn no_response_is_unknown_unless_never_sent() {
        for code in [
            Code::Unavailable,
            Code::Cancelled,
            Code::Unknown,
            Code::OutOfRange,
        ] {
            assert_eq!(
                classify(&Status::new(code, "")),
                RetryDecision::Unknown,
                "{code:?}"
            );
        }
        let refused = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
        let never_sent = Status::from_error(Box::new(ConnectError(refused.into())));
        assert_eq!(classify(&never_sent), RetryDecision::NotApplied);
        assert_eq!(text(&never_sent), "connection refused");
        assert_eq!(classify(&Status::not_found("")), RetryDecision::Refused);
        assert_eq!(
            text(&Status::unavailable("")),
            Code::Unavailable.description()
        );
    }
}
