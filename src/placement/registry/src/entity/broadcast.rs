//! Broadcasts and their acknowledgements.

use super::{BrokerId, Millis};
use serde::{Deserialize, Serialize};

/// A message that every broker of a cluster must acknowledge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Broadcast {
    /// The message's subject.
    pub subject: String,
    /// The message's body.
    pub payload: String,
    /// When it was published.
    pub published: Millis,
    /// Deadline for acknowledgements.
    pub until: Millis,
    /// Whether all brokers have acknowledged or the deadline has passed.
    pub closed: bool,
    /// One for each broker in the cluster at publication, including those that were down.
    pub receipts: Vec<Receipt>,
}

/// The status of a broadcast at one broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub node: BrokerId,
    /// The broker's acknowledgement, if it has sent one.
    pub ack: Option<Ack>,
}

/// A broker's acknowledgement of a broadcast.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ack {
    /// The broker applied the broadcast.
    Applied,
    /// The broker failed with this error.
    Failed(String),
    /// The broker applied the broadcast, with this result. Data format 3.
    Answered(String),
}

impl Receipt {
    /// The broker's result; empty if it has sent none.
    pub fn result(&self) -> &str {
        match &self.ack {
            Some(Ack::Answered(result)) => result,
            _ => "",
        }
    }
}

impl Broadcast {
    pub(super) fn size(&self) -> usize {
        let receipts = self.receipts.iter().map(|receipt| match &receipt.ack {
            Some(Ack::Failed(text) | Ack::Answered(text)) => 32 + text.len(),
            _ => 32,
        });
        self.subject.len() + self.payload.len() + receipts.sum::<usize>()
    }
}
