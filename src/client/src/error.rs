//! Client errors. They say whether to retry, where the leader is, and whether the request was applied.

use tonic::Code;

/// Whether a failed request took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The request had no effect and never will have.
    NotApplied,
    /// The request may have taken effect, or may still do so. Read before writing again.
    Unknown,
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An invalid option or argument. Nothing was sent.
    #[error("{0}")]
    Invalid(String),
    /// The center rejected the request, which had no effect. A retry fails the same way until something else changes.
    #[error("request rejected: {message}")]
    Refused {
        /// The gRPC status code.
        code: Code,
        /// The reason.
        message: String,
    },
    /// No member served the request in time. It had no effect and can be retried.
    #[error("the center is unavailable: {message}")]
    Unavailable {
        /// The members tried, each with its error.
        message: String,
        /// The leader's URL, if a member reported it.
        leader: Option<String>,
    },
    /// A write was sent but its outcome is unknown. Read before writing again, or make the write idempotent.
    #[error("request outcome unknown: {message}")]
    OutcomeUnknown {
        /// The members tried, each with its error.
        message: String,
        /// The leader's URL, if a member reported it.
        leader: Option<String>,
    },
    /// A lease has ended, and with it the lock, leadership or registration that depended on it.
    #[error("{0}")]
    Lost(String),
    /// A [fenced write](crate::broker::ShardWriter) or a commit had no effect, because the shard was lost.
    #[error("not applied: the sender does not hold the shard in that epoch")]
    Deposed,
}

impl Error {
    /// Whether the request took effect.
    pub fn outcome(&self) -> Outcome {
        match self {
            Error::OutcomeUnknown { .. } => Outcome::Unknown,
            _ => Outcome::NotApplied,
        }
    }

    /// Whether the same request can safely be resent and may then succeed. False for an unknown outcome: only the
    /// caller knows whether the request is idempotent.
    pub fn may_retry(&self) -> bool {
        matches!(self, Error::Unavailable { .. })
    }

    /// The leader's URL, if known.
    pub fn leader(&self) -> Option<&str> {
        match self {
            Error::Unavailable { leader, .. } | Error::OutcomeUnknown { leader, .. } => {
                leader.as_deref()
            }
            _ => None,
        }
    }

    /// The status code of a rejection.
    pub fn code(&self) -> Option<Code> {
        match self {
            Error::Refused { code, .. } => Some(*code),
            Error::Deposed => Some(Code::FailedPrecondition),
            _ => None,
        }
    }

    /// The result of one item in a request for many, from the status that the response gives it.
    pub(crate) fn check_item(code: i32, message: String, is_unknown: bool) -> Result<(), Error> {
        match Code::from(code) {
            Code::Ok => Ok(()),
            _ if is_unknown => Err(Error::OutcomeUnknown {
                message,
                leader: None,
            }),
            Code::Unavailable | Code::DeadlineExceeded => Err(Error::Unavailable {
                message,
                leader: None,
            }),
            code => Err(Error::Refused { code, message }),
        }
    }

    pub(crate) fn missing_field(what: &str) -> Error {
        Error::Refused {
            code: Code::Internal,
            message: format!("the response has no {what}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_reports_outcome_retry_and_leader() {
        let leader = || Some("http://a:1".to_owned());
        let message = String::new;
        let cases = [
            (Error::Invalid(message()), Outcome::NotApplied, false, None),
            (
                Error::Unavailable {
                    message: message(),
                    leader: leader(),
                },
                Outcome::NotApplied,
                true,
                Some("http://a:1"),
            ),
            (
                Error::OutcomeUnknown {
                    message: message(),
                    leader: leader(),
                },
                Outcome::Unknown,
                false,
                Some("http://a:1"),
            ),
        ];
        for (error, outcome, may_retry, leader) in cases {
            assert_eq!(error.outcome(), outcome, "{error:?}");
            assert_eq!(error.may_retry(), may_retry, "{error:?}");
            assert_eq!(error.leader(), leader, "{error:?}");
        }
        assert_eq!(Error::missing_field("header").code(), Some(Code::Internal));
    }
}
