//! Errors of administrative requests.

use serde::{Deserialize, Serialize};
use state_machine::members::MemberRef;

/// A failed administrative request. Only after `Unknown` may the request have taken effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum AdminError {
    /// No member has this id or alias.
    #[error("there is no member {0}")]
    NotFound(MemberRef),
    /// Rejected for the given reason.
    #[error("{0}")]
    Refused(String),
    /// The peer address is invalid.
    #[error("{0}")]
    BadAddress(String),
    /// Another member has the peer address.
    #[error("{address} is the address of member {id}")]
    AddressTaken {
        /// The requested address.
        address: String,
        /// The member that has it.
        id: u64,
    },
    /// The member is already a voter.
    #[error("member {0} is already a voter")]
    NotLearner(u64),
    /// The learner lags too far to be promoted.
    #[error("member {0} has not caught up yet")]
    Behind(u64),
    /// Too few voters would remain or be reachable.
    #[error("{0}")]
    QuorumAtRisk(String),
    /// The member cannot become leader.
    #[error("member {0} cannot become leader")]
    CannotLead(u64),
    /// Another change is in progress; retry later.
    #[error("another membership change is in progress")]
    Busy,
    /// No leader is known; retry later.
    #[error("no leader is known")]
    NoLeader,
    /// The request may have taken effect, or still may. Check the members before retrying.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
}
