//! The identity of the process behind a claim, and its backward-compatible encoding.

use super::{Owner, Process};
use placement_model::entity::{BrokerEpoch, BrokerId, Incarnation};
use serde::{Deserialize, Serialize};

/// One incarnation of a process, as it reports itself. A later process with the same address, PID or owner differs.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Identity {
    pub address: String,
    /// The PID and start time of the process.
    pub process: Process,
    /// Chosen at random when the process starts; 0 if not reported.
    pub incarnation: Incarnation,
}

impl Identity {
    /// Whether the two are certainly different processes. False if either reports no incarnation.
    pub fn is_other(&self, than: &Identity) -> bool {
        let both_say = self.incarnation != 0 && than.incarnation != 0;
        both_say && self.incarnation != than.incarnation
    }

    /// Whether any field is set.
    pub fn is_reported(&self) -> bool {
        *self != Identity::default()
    }

    pub(super) fn size(&self) -> usize {
        self.address.len() + 32
    }
}

/// Stored form of a holder. One without an identity is encoded as it was before identities existed.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Holder")]
pub(super) struct StoredHolder {
    owner: StoredOwner,
    id: String,
    value: String,
}

/// An owner with an optional process identity. Variants are stored by position.
#[derive(Serialize, Deserialize)]
enum StoredOwner {
    Node(BrokerId, BrokerEpoch),
    Lease(i64),
    NodeOf(BrokerId, BrokerEpoch, Identity),
    LeaseOf(i64, Identity),
}

impl From<super::Holder> for StoredHolder {
    fn from(holder: super::Holder) -> StoredHolder {
        let super::Holder {
            owner,
            id,
            value,
            identity,
        } = holder;
        let owner = match (owner, identity.is_reported()) {
            (Owner::Node(node, epoch), false) => StoredOwner::Node(node, epoch),
            (Owner::Lease(lease), false) => StoredOwner::Lease(lease),
            (Owner::Node(node, epoch), true) => StoredOwner::NodeOf(node, epoch, identity),
            (Owner::Lease(lease), true) => StoredOwner::LeaseOf(lease, identity),
        };
        StoredHolder { owner, id, value }
    }
}

impl From<StoredHolder> for super::Holder {
    fn from(stored: StoredHolder) -> super::Holder {
        let StoredHolder { owner, id, value } = stored;
        let (owner, identity) = match owner {
            StoredOwner::Node(node, epoch) => (Owner::Node(node, epoch), Identity::default()),
            StoredOwner::Lease(lease) => (Owner::Lease(lease), Identity::default()),
            StoredOwner::NodeOf(node, epoch, identity) => (Owner::Node(node, epoch), identity),
            StoredOwner::LeaseOf(lease, identity) => (Owner::Lease(lease), identity),
        };
        super::Holder {
            owner,
            id,
            value,
            identity,
        }
    }
}
