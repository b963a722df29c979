//! Errors of locks and elections. In etcd they come from a client embedded in the server, so every rejection has code
//! UNKNOWN and some lack the prefix; clients match on the texts. Failures of the member or the cluster keep their own
//! codes, because clients base retries on them.

use crate::error::OUTCOME_METADATA;
use crate::error::{Outcome, ServiceError};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};

/// Why a lock or election request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueueError {
    /// An error common to all requests.
    #[error(transparent)]
    Service(#[from] ServiceError),
    /// The entry was deleted, or its lease expired, while it was waiting.
    #[error("mutex: session is expired")]
    EntryLost,
    /// The leader key in the request is no longer the leader.
    #[error("election: not leader")]
    NotLeader,
    /// The election has no leader.
    #[error("election: no leader")]
    NoLeader,
    /// The request has no leader key.
    #[error("\"leader\" field must be provided")]
    LeaderMissing,
}

impl QueueError {
    pub(crate) fn into_status(self) -> Status {
        let QueueError::Service(failure) = self else {
            let mut metadata = MetadataMap::new();
            let outcome = MetadataValue::from_static(Outcome::NotApplied.as_str());
            metadata.insert(OUTCOME_METADATA, outcome);
            return Status::with_metadata(Code::Unknown, self.to_string(), metadata);
        };
        let is_refusal = matches!(
            failure,
            ServiceError::Refused(_)
                | ServiceError::NoSpace
                | ServiceError::Corrupt
                | ServiceError::TooManyLeases
                | ServiceError::TooLarge
        );
        let status = failure.into_etcd_status();
        if is_refusal {
            Status::with_metadata(Code::Unknown, status.message(), status.metadata().clone())
        } else {
            status
        }
    }
}
