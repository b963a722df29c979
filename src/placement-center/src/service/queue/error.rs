//! How locks and elections say no. In etcd their errors slip out of a client inside the server, so every refusal
//! has the code UNKNOWN, and some have no prefix; clients go by the texts. What is no refusal but a failure of this
//! node or of the cluster has its own code, because clients decide by it whether to try again.

use crate::service::errors::OUTCOME_METADATA;
use crate::service::{Failure, Outcome};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};

/// Why a queue did not do what was asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(in crate::service) enum QueueError {
    /// What any request may fail of.
    #[error(transparent)]
    Failure(#[from] Failure),
    /// The place was deleted, or its lease has ended, before its turn came.
    #[error("mutex: session is expired")]
    PlaceLost,
    /// The leadership that was shown has ended.
    #[error("election: not leader")]
    NotLeader,
    /// Nobody leads.
    #[error("election: no leader")]
    NoLeader,
    /// No leadership was shown.
    #[error("\"leader\" field must be provided")]
    LeaderMissing,
}

impl QueueError {
    pub(in crate::service) fn into_status(self) -> Status {
        let QueueError::Failure(failure) = self else {
            let mut metadata = MetadataMap::new();
            let outcome = MetadataValue::from_static(Outcome::NotApplied.as_str());
            metadata.insert(OUTCOME_METADATA, outcome);
            return Status::with_metadata(Code::Unknown, self.to_string(), metadata);
        };
        let is_refusal = matches!(
            failure,
            Failure::Refused(_)
                | Failure::NoSpace
                | Failure::Corrupt
                | Failure::TooManyLeases
                | Failure::TooLarge
        );
        let status = failure.into_etcd_status();
        match is_refusal {
            true => {
                Status::with_metadata(Code::Unknown, status.message(), status.metadata().clone())
            }
            false => status,
        }
    }
}
