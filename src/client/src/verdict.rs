//! What a failed attempt means: the one place that reads gRPC statuses. Pure.

use std::error::Error as _;
use tonic::{Code, ConnectError, Status};

/// Tells what became of a request that was answered with an error.
const OUTCOME: &str = "placement-outcome";
/// The URL of the leader's gRPC API.
const LEADER: &str = "placement-leader-address";

/// What is to be done about a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Another attempt would end in the same way.
    Refused,
    /// The token is not known any more, or says nothing since the user was changed.
    LogInAgain,
    /// It had no effect; another member, or a later moment, may help.
    NotApplied,
    /// It may have had an effect.
    Unknown,
}

/// Reads a status.
pub(crate) fn judge(status: &Status) -> Verdict {
    let outcome = status.metadata().get(OUTCOME);
    match outcome.and_then(|outcome| outcome.to_str().ok()) {
        Some("not-applied") => not_applied(status),
        Some(_) => Verdict::Unknown,
        // Never sent, or an answer that did not come from a handler of the center.
        None if was_never_sent(status) => Verdict::NotApplied,
        None => unexplained(status),
    }
}

/// The URL of the leader, when the status names it.
pub(crate) fn leader(status: &Status) -> Option<&str> {
    status.metadata().get(LEADER)?.to_str().ok()
}

/// What the status says in the end: of a connection that failed, the reason that the system gave.
pub(crate) fn text(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut cause = status.source();
    while let Some(error) = cause {
        text = error.to_string();
        cause = error.source();
    }
    match text.is_empty() {
        true => status.code().description().to_owned(),
        false => text,
    }
}

/// Whether a refusal says no more than that it is not known who asks, or not any more.
pub(crate) fn wants_login(text: &str) -> bool {
    let reasons = [
        "user name is empty",
        "auth store is old",
        "invalid auth token",
    ];
    reasons.iter().any(|reason| text.contains(reason))
}

/// Reads a status that says that nothing was done.
pub(crate) fn not_applied(status: &Status) -> Verdict {
    let says = |text: &str| status.message().contains(text);
    match status.code() {
        Code::Unauthenticated => Verdict::LogInAgain,
        Code::InvalidArgument if wants_login(status.message()) => Verdict::LogInAgain,
        Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded => Verdict::NotApplied,
        // What one member lacks, another one has: a store that can be read, the key that signs tokens.
        Code::Internal | Code::DataLoss => Verdict::NotApplied,
        Code::Unimplemented if says("signs no tokens") => Verdict::NotApplied,
        // The same code says that the store is full, which waiting does not mend.
        Code::ResourceExhausted if says("too many requests") => Verdict::NotApplied,
        _ => Verdict::Refused,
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

/// Codes that say by themselves that nothing was done. Others may have been made on this side, for want of an
/// answer or because it could not be read.
fn unexplained(status: &Status) -> Verdict {
    let too_large = status.message().contains("larger than max");
    match status.code() {
        Code::Unimplemented
        | Code::Unauthenticated
        | Code::PermissionDenied
        | Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::FailedPrecondition
        | Code::Aborted => Verdict::Refused,
        Code::ResourceExhausted if too_large => Verdict::Refused,
        _ => Verdict::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::metadata::MetadataMap;

    fn told(code: Code, message: &str, outcome: &'static str) -> Status {
        let mut metadata = MetadataMap::new();
        metadata.insert(OUTCOME, outcome.parse().expect("ascii"));
        Status::with_metadata(code, message, metadata)
    }

    #[test]
    fn the_word_of_the_center_decides() {
        let cases = [
            (Code::Unavailable, "no leader", Verdict::NotApplied),
            (
                Code::ResourceExhausted,
                "too many requests",
                Verdict::NotApplied,
            ),
            (
                Code::ResourceExhausted,
                "mvcc: database space exceeded",
                Verdict::Refused,
            ),
            (
                Code::Unauthenticated,
                "invalid auth token",
                Verdict::LogInAgain,
            ),
            (
                Code::InvalidArgument,
                "revision of auth store is old",
                Verdict::LogInAgain,
            ),
            (
                Code::InvalidArgument,
                "key is not provided",
                Verdict::Refused,
            ),
            (Code::Aborted, "stale", Verdict::Refused),
            (Code::Unimplemented, "not served", Verdict::Refused),
            (Code::Unknown, "mutex: session is expired", Verdict::Refused),
        ];
        for (code, message, verdict) in cases {
            assert_eq!(
                judge(&told(code, message, "not-applied")),
                verdict,
                "{message}"
            );
            assert_eq!(judge(&told(code, message, "unknown")), Verdict::Unknown);
        }
    }

    #[test]
    fn a_fault_of_one_member_is_no_word_of_the_center() {
        let faults = [
            (Code::Internal, "the local store could not be read"),
            (
                Code::Unimplemented,
                "this member signs no tokens: log in at another one",
            ),
        ];
        for (code, message) in faults {
            let verdict = judge(&told(code, message, "not-applied"));
            assert_eq!(verdict, Verdict::NotApplied, "{message}");
        }
    }

    #[test]
    fn silence_is_an_unknown_outcome_unless_nothing_was_sent() {
        for code in [
            Code::Unavailable,
            Code::Cancelled,
            Code::Unknown,
            Code::OutOfRange,
        ] {
            assert_eq!(judge(&Status::new(code, "")), Verdict::Unknown, "{code:?}");
        }
        let refused = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
        let never_sent = Status::from_error(Box::new(ConnectError(refused.into())));
        assert_eq!(judge(&never_sent), Verdict::NotApplied);
        assert_eq!(text(&never_sent), "connection refused");
        assert_eq!(judge(&Status::not_found("")), Verdict::Refused);
        assert_eq!(
            text(&Status::unavailable("")),
            Code::Unavailable.description()
        );
    }
}
