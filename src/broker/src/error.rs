//! The errors of a broker. Each error says whether an append took effect.

use placement_client::Outcome;

use crate::cause::{BELOW_MIN_ISR, OVERLOADED};
use crate::producer_table;

/// Why a request failed. Only after [`Error::OutcomeUnknown`] can this attempt at an append have taken effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// This broker does not lead the shard. Contains the leader's default address, if there is a leader and it is
    /// known.
    #[error("not applied: this broker does not lead the shard{}", if .0.is_none() { ", and knows of no leader" } else { "" })]
    NotLeader(Option<String>),
    /// The shard cannot serve the request now, but may soon.
    #[error("not applied: {0}")]
    Unavailable(String),
    /// The broker knows no such group or shard. A newly created one reaches the broker within milliseconds. A broker
    /// that knows its view to be out of touch with the center returns [`Error::Unavailable`] instead.
    #[error("not applied: there is no {0}")]
    NotFound(String),
    /// The shard of an elastic group is being replaced, or has been. Look up the shard of the key again.
    #[error("not applied: the shard is sealed or sealing, so look up the key again")]
    Sealed,
    /// The request is invalid, and would fail again.
    #[error("not applied: {0}")]
    Invalid(String),
    /// The requested offset is outside the given range of committed offsets, and is not the end of that range.
    #[error("the offset is outside the committed records {0:?}")]
    OutOfRange(std::ops::Range<u64>),
    /// The records may be committed now or later: a batch only as a whole, the records of `append` also in part. A
    /// retry without a [`Sequence`](crate::Sequence) can duplicate them.
    #[error("outcome unknown: {0}")]
    OutcomeUnknown(String),
    /// The broker cannot start or keep running.
    #[error("{0}")]
    Fatal(String),
    /// An earlier batch of the producer is missing. Contains the sequence number from which to send again.
    #[error("not applied: the producer's next sequence is {0}")]
    OutOfSequence(u64),
    /// The batch or its producer is too old to check, so an earlier attempt may or may not have been committed.
    #[error(
        "the sequence is too old to check, and was not appended now; go on with a new, higher producer id"
    )]
    Forgotten,
    /// A later epoch of the [Kafka producer](crate::Sequence::kafka) has written to the shard.
    #[error("not applied: the producer has a later epoch")]
    StaleEpoch,
    /// The request needs a later version of the library, or of [your program](crate::Options::version), on the broker
    /// with this id.
    #[error(
        "not applied: broker {0} has an older version of the library or the program, and must be upgraded"
    )]
    Outdated(u32),
}

impl Error {
    /// Whether an append took effect.
    pub fn outcome(&self) -> Outcome {
        match self {
            Error::OutcomeUnknown(_) | Error::Forgotten => Outcome::Unknown,
            _ => Outcome::NotApplied,
        }
    }

    /// Whether the request can safely be sent again after a new lookup, and may then succeed.
    pub fn may_retry(&self) -> bool {
        matches!(
            self,
            Error::NotLeader(_) | Error::Unavailable(_) | Error::NotFound(_) | Error::Sealed
        )
    }

    /// Whether this error is [`Error::Unavailable`] because the shard has fewer in-sync replicas than its minimum.
    pub fn is_below_min_isr(&self) -> bool {
        matches!(self, Error::Unavailable(cause) if cause == BELOW_MIN_ISR)
    }

    /// Whether this error is [`Error::Unavailable`] because appends arrive faster than the shard's replicas store
    /// them, or a replica has just stopped storing. Nothing was appended. Have the client slow down before it retries.
    pub fn is_overloaded(&self) -> bool {
        matches!(self, Error::Unavailable(cause) if cause == OVERLOADED)
    }

    /// Converts the error of a request to the center, and keeps whether its outcome is unknown.
    pub(crate) fn of_center(error: placement_client::Error) -> Error {
        match (error.outcome(), error) {
            (Outcome::Unknown, error) => Error::OutcomeUnknown(error.to_string()),
            (
                _,
                placement_client::Error::Refused {
                    code: tonic::Code::InvalidArgument,
                    message,
                },
            ) => Error::Invalid(message),
            (_, error) => Error::Unavailable(error.to_string()),
        }
    }

    /// Converts the error with which a table of producers has refused a batch.
    pub(crate) fn of_sequence(error: producer_table::Error) -> Error {
        match error {
            producer_table::Error::OutOfSequence(next) => Error::OutOfSequence(next),
            producer_table::Error::Forgotten => Error::Forgotten,
            producer_table::Error::StaleEpoch => Error::StaleEpoch,
            producer_table::Error::Reused { producer, number } => Error::Invalid(format!(
                "producer {producer} has used the sequence {number} for a different batch"
            )),
        }
    }

    /// Returns a function for `map_err` that makes the [`Error::Fatal`] "cannot `action`: cause".
    pub(crate) fn cannot<E: std::fmt::Display>(
        action: impl std::fmt::Display,
    ) -> impl FnOnce(E) -> Error {
        move |cause| Error::Fatal(format!("cannot {action}: {cause}"))
    }
}
