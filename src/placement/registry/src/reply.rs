//! Replies to commands, and the events they cause. A rejection is a reply, not an error: the log continues.

use crate::entity::*;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The result of applying a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The reply to the caller.
    pub reply: Reply,
    /// All changes in order, to be stored and sent to watchers. Empty if nothing changed.
    pub events: Vec<Event>,
}

/// A change of one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Revision of the change; changes of one command may share it.
    pub revision: u64,
    pub entry_key: EntryKey,
    /// The previous value; `None` if the entry was created.
    pub before: Option<Arc<Entry>>,
    /// The new value; `None` if the entry was removed.
    pub after: Option<Arc<Entry>>,
}

impl Event {
    /// Whether the event is relevant to a broker. Other brokers' acknowledgements of a broadcast are not.
    pub fn concerns(&self, node: BrokerId) -> bool {
        if self.entry_key.key == Key::Broker(node) {
            return true;
        }
        match (self.before.as_deref(), self.after.as_deref()) {
            (Some(Entry::Broadcast(before)), Some(Entry::Broadcast(after))) => {
                let own = |broadcast: &Broadcast| {
                    let mut receipts = broadcast.receipts.iter();
                    receipts.find(|receipt| receipt.node == node).cloned()
                };
                own(before) != own(after) || before.closed != after.closed && own(after).is_some()
            }
            (before, after) => {
                let mut either = before.into_iter().chain(after);
                either.any(|entry| entry.concerns(node))
            }
        }
    }
}

/// The reply to a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The command was rejected and changed nothing.
    Refused(Rejection),
    /// The command succeeded.
    Done,
    /// The result of `Acquire`.
    Claim {
        /// Whether the caller holds the claim.
        acquired: bool,
        /// The current state of the claim.
        claim: Claim,
    },
    /// Whether the caller held the claim or was queued for it.
    Released(bool),
    /// The instance is registered under this epoch.
    Registered(u64),
    /// The new value of the counter.
    Counter(i64),
    /// The id of the new broadcast or restart.
    Created(u64),
}

/// Why a command was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// An argument is invalid.
    #[error("invalid: {0}")]
    Invalid(String),
    /// The entry or owner does not exist.
    #[error("there is no {0}")]
    Unknown(String),
    #[error("broker {0} is not serving")]
    NotServing(BrokerId),
    /// The broker has registered again since.
    #[error("stale epoch: broker {node} is at epoch {current}")]
    StaleNode {
        node: BrokerId,
        current: BrokerEpoch,
    },
    /// Another owner has an instance with this id.
    #[error("instance {0:?} belongs to another owner")]
    Taken(String),
    /// The instance has registered again since.
    #[error("stale epoch: the instance is at epoch {0}")]
    StaleInstance(u64),
    /// The counter does not have the expected value.
    #[error("the counter is at {0}")]
    Unexpected(i64),
    /// A quota or limit is reached.
    #[error("limit reached: {0}")]
    Limit(String),
    /// Another rolling restart is running.
    #[error("restart {0} is still running")]
    Busy(u64),
    /// The operation has ended or its deadline has passed.
    #[error("it has ended already")]
    Ended,
    /// The current broker of a rolling restart is not back yet.
    #[error("broker {0} has not restarted yet")]
    Waiting(BrokerId),
    /// The broker is an observer and cannot own entries.
    #[error("broker {0} is hidden: it may only read and watch")]
    Hidden(BrokerId),
    /// The owner was registered by a different user than the caller.
    #[error("this owner belongs to another user")]
    NotYours,
}
