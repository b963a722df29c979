//! Control requests: membership changes and leadership transfers.

use crate::core::{ChangeRefused, MemberChange, Position};
use bytes::Bytes;
use tokio::sync::oneshot;

/// Capacity of the control queue. These requests are rare, so a full queue means that a caller is looping.
pub(crate) const CONTROLS_MAX: usize = 64;

/// Why a membership change failed or has an unknown outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// The change was not proposed.
    #[error(transparent)]
    Refused(#[from] ChangeRefused),
    /// Another entry overwrote the change; it will never take effect.
    #[error("leadership lost before the change was committed")]
    Superseded {
        /// The current leader, if known.
        leader: Option<u64>,
    },
    /// The change may have been committed, or may still be.
    #[error("leadership lost while the change was in progress")]
    OutcomeUnknown,
    /// The change was not proposed; retry later on this member.
    #[error("too many requests in flight")]
    Overloaded,
    /// The member is shutting down; the change may have been committed.
    #[error("the node is stopping")]
    Stopping,
}

/// Why a leadership transfer failed. Leadership may still move afterwards; no data is lost either way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// Retry on the leader.
    #[error("this node is not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<u64>,
    },
    /// The target is not a voter, or is this member.
    #[error("node {0} cannot become leader")]
    CannotLead(u64),
    /// No other voter has responded recently.
    #[error("no other voter is reachable")]
    NoSuccessor,
    /// The target did not become leader within an election timeout. This member leads for now, but the target's
    /// campaign may only be delayed.
    #[error("node {0} did not take over in time; if it is only slow, it may still do so")]
    TimedOut(u64),
    /// A member other than the target became leader.
    #[error("node {0} became leader instead")]
    Another(u64),
    /// Too many requests are in flight, or the member is shutting down.
    #[error("the node is overloaded or stopping")]
    Unavailable,
}

/// A control request.
#[derive(Debug)]
pub(crate) enum Control {
    Change {
        changes: Vec<MemberChange>,
        context: Bytes,
        reply_tx: ChangeTx,
    },
    Transfer {
        to: Option<u64>,
        reply_tx: TransferTx,
    },
}

pub(crate) type ChangeTx = oneshot::Sender<Result<Position, ChangeError>>;
pub(crate) type TransferTx = oneshot::Sender<Result<u64, TransferError>>;
