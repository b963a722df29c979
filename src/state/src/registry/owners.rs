//! Maps owners to users: the authenticated user who registered the broker or was granted the lease. No other user may
//! act for that owner.

use super::REGISTRY;
use crate::versioned::{DecodeError, decode, encode};
use registry::entity::{ClusterId, Owner};
use std::collections::BTreeMap;
use storage::ApplyBatch;

/// Key prefix, distinct from those of the counters and entries.
pub(super) const OWNERS: u8 = 2;

/// Leases belong to no cluster.
const NO_CLUSTER: ClusterId = ClusterId(0);

/// The user of each owner that has one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Owners(BTreeMap<(ClusterId, Owner), String>);

fn owner_id(cluster: ClusterId, owner: Owner) -> (ClusterId, Owner) {
    match owner {
        Owner::Lease(_) => (NO_CLUSTER, owner),
        Owner::Node(..) => (cluster, owner),
    }
}

fn key(name: &(ClusterId, Owner)) -> Vec<u8> {
    let mut key = vec![OWNERS];
    key.extend(encode(name));
    key
}

impl Owners {
    /// Loads a stored row.
    pub(super) fn load(&mut self, key: &[u8], user: &[u8]) -> Result<(), DecodeError> {
        self.0.insert(decode(&key[1..])?, decode(user)?);
        Ok(())
    }

    /// Whether `user` may act for `owner`. `None` may act for any.
    pub(super) fn admits(&self, user: Option<&str>, cluster: ClusterId, owner: Owner) -> bool {
        let known = self.0.get(&owner_id(cluster, owner));
        known.is_none_or(|known| user.is_none_or(|user| known == user))
    }

    /// Records a new owner.
    pub(super) fn add(
        &mut self,
        cluster: ClusterId,
        owner: Owner,
        user: Option<&str>,
        batch: &mut ApplyBatch<'_>,
    ) {
        let Some(user) = user.filter(|user| !user.is_empty()) else {
            return;
        };
        let name = owner_id(cluster, owner);
        batch.put(REGISTRY, &key(&name), &encode(user));
        self.0.insert(name, user.to_owned());
    }

    /// Removes an owner that has ended.
    pub(super) fn remove(&mut self, cluster: ClusterId, owner: Owner, batch: &mut ApplyBatch<'_>) {
        let name = owner_id(cluster, owner);
        if self.0.remove(&name).is_some() {
            batch.delete(REGISTRY, &key(&name));
        }
    }
}
