//! Registry entities: plain data with read-only helpers. Only `apply` changes them.
//!
//! Fields and variants are stored by position: renaming is safe, reordering is not.

mod broadcast;
mod claim;
mod identity;
mod restart;
mod service;

pub use broadcast::{Ack, Broadcast, Receipt};
pub use claim::{Claim, Holder, Waiter};
pub use identity::Identity;
pub use placement_model::entity::{BrokerEpoch, BrokerId, ClusterId, Incarnation, Millis};
pub use restart::{Restart, RestartMode, RestartState};
pub use service::{Check, Health, Instance, Probe, Process, Service};

use crate::trailing::{is_default, trailing_optional};
use serde::{Deserialize, Serialize};

/// The broker session or lease that an entry belongs to and ends with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Owner {
    /// A broker of the cluster, at one epoch.
    Node(BrokerId, BrokerEpoch),
    /// A lease of the key-value store.
    Lease(i64),
}

/// The full key of an entry: its cluster and its key within that cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EntryKey {
    pub cluster: ClusterId,
    /// The key within the cluster.
    pub key: Key,
}

impl EntryKey {
    /// Total length of the names in the key, in bytes.
    pub fn size(&self) -> usize {
        match &self.key {
            Key::Claim(_, name) | Key::Service(name) | Key::Counter(name) => name.len(),
            Key::Instance(service, id) => service.len() + id.len(),
            Key::Broker(_) | Key::Broadcast(_) | Key::Restart(_) => 0,
        }
    }
}

/// The key of an entry within its cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Key {
    /// A broker's presence.
    Broker(BrokerId),
    /// A name, lock or election.
    Claim(Purpose, String),
    Service(String),
    /// An instance, by service name and instance id.
    Instance(String, String),
    Counter(String),
    /// A broadcast. The id is assigned by the registry and never reused.
    Broadcast(u64),
    /// A rolling restart. The id is assigned by the registry and never reused.
    Restart(u64),
}

/// The kind of a claim. All kinds behave the same, but each has its own namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Purpose {
    /// A unique name, for discovery.
    Name,
    Lock,
    /// Leadership of an election.
    Election,
}

/// A registry entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    /// A broker's presence.
    Presence(Presence),
    /// A name, lock or election.
    Claim(Claim),
    Service(Service),
    /// An instance of a service.
    Instance(Instance),
    /// A counter. Not stored while it is 0.
    Counter(i64),
    Broadcast(Broadcast),
    /// A rolling restart.
    Restart(Restart),
}

/// Whether a broker is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Presence {
    pub epoch: BrokerEpoch,
    /// Whether it is serving, and so may own entries.
    pub up: bool,
    /// Whether it is an observer, which only reads and watches and never owns entries.
    #[serde(
        default,
        deserialize_with = "trailing_optional",
        skip_serializing_if = "is_default"
    )]
    pub hidden: bool,
}

/// Fixed size charged per entry in addition to its strings, in bytes.
const ENTRY_BYTES: usize = 128;

impl Entry {
    /// The owners of the entry, including those of a claim's waiters.
    pub fn owners(&self) -> Vec<Owner> {
        match self {
            Entry::Claim(claim) => claim.owners().collect(),
            Entry::Instance(instance) => instance.owner.into_iter().collect(),
            _ => Vec::new(),
        }
    }

    /// When the entry next expires or times out.
    pub fn due(&self) -> Option<Millis> {
        match self {
            Entry::Claim(claim) => claim.until,
            Entry::Broadcast(broadcast) => (!broadcast.closed).then_some(broadcast.until),
            Entry::Restart(restart) => restart.due(),
            _ => None,
        }
    }

    /// Whether the entry is addressed to the broker, or the broker is one of its owners.
    pub fn concerns(&self, node: BrokerId) -> bool {
        match self {
            Entry::Broadcast(broadcast) => {
                broadcast.receipts.iter().any(|known| known.node == node)
            }
            Entry::Restart(restart) => restart.includes(node),
            entry => entry
                .owners()
                .iter()
                .any(|owner| matches!(owner, Owner::Node(owning, _) if *owning == node)),
        }
    }

    /// Whether it is a broadcast or a rolling restart on which the broker has to act now.
    pub fn waits_for(&self, node: BrokerId) -> bool {
        match self {
            Entry::Broadcast(Broadcast {
                closed: false,
                receipts,
                ..
            }) => {
                let own = receipts.binary_search_by_key(&node, |receipt| receipt.node);
                own.is_ok_and(|index| receipts[index].ack.is_none())
            }
            Entry::Restart(restart) => restart.turn().is_some_and(|(current, _)| current == node),
            _ => false,
        }
    }

    /// Approximate size in bytes, excluding the key.
    pub fn size(&self) -> usize {
        ENTRY_BYTES
            + match self {
                Entry::Claim(claim) => claim.size(),
                Entry::Service(service) => service.size(),
                Entry::Instance(instance) => instance.size(),
                Entry::Broadcast(broadcast) => broadcast.size(),
                Entry::Restart(restart) => restart.size(),
                Entry::Presence(_) | Entry::Counter(_) => 0,
            }
    }
}
