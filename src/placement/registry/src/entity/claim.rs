//! Claims: unique names, locks and election leadership.

use super::identity::StoredHolder;
use super::{Identity, Millis, Owner};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::sync::Arc;

/// A resource with one holder at a time. A claim without a holder is not stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The current holder.
    pub holder: Holder,
    /// Fencing token: the revision at which the holder acquired the claim, greater than that of any earlier holder.
    pub token: u64,
    /// When the hold expires, even if the owner is still alive.
    pub until: Option<Millis>,
    /// The queue of waiters, first come first served. The versions of a claim that are kept for watchers share them.
    #[serde(
        serialize_with = "serialize_queue",
        deserialize_with = "deserialize_queue"
    )]
    pub waiting: Vec<Arc<Waiter>>,
}

fn serialize_queue<S: Serializer>(queue: &[Arc<Waiter>], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(queue.iter().map(|waiter| &**waiter))
}

fn deserialize_queue<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<Arc<Waiter>>, D::Error> {
    let queue = Vec::<Waiter>::deserialize(deserializer)?;
    Ok(queue.into_iter().map(Arc::new).collect())
}

/// The holder of a claim, or a waiter for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredHolder", into = "StoredHolder")]
pub struct Holder {
    /// The broker session or lease that the claim ends with.
    pub owner: Owner,
    /// Distinguishes holders that share an owner.
    pub id: String,
    /// Data published with the claim.
    pub value: String,
    /// The process that holds it.
    pub identity: Identity,
}

/// An entry in a claim's queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waiter {
    /// The future holder.
    pub holder: Holder,
    /// Maximum time to hold the claim; `None` means as long as the owner lives.
    pub hold: Option<Millis>,
}

impl Holder {
    /// Whether both have the same owner and id.
    pub fn is(&self, other: &Holder) -> bool {
        self.owner == other.owner && self.id == other.id
    }

    /// Whether both have the same owner and id, and are not known to be different processes.
    pub fn is_still(&self, other: &Holder) -> bool {
        self.is(other) && !self.identity.is_other(&other.identity)
    }

    fn size(&self) -> usize {
        self.id.len() + self.value.len() + self.identity.size()
    }
}

impl Claim {
    /// The owners of the holder and of all waiters.
    pub fn owners(&self) -> impl Iterator<Item = Owner> {
        let waiting = self.waiting.iter().map(|waiter| waiter.holder.owner);
        std::iter::once(self.holder.owner).chain(waiting)
    }

    pub(crate) fn size(&self) -> usize {
        let waiting = self.waiting.iter().map(|waiter| 64 + waiter.holder.size());
        self.holder.size() + waiting.sum::<usize>()
    }
}
