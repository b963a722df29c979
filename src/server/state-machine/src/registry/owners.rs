//! Maps owners to users: the authenticated user who registered the broker or was granted the lease. No other user may
//! act for that owner. An instance without an owner likewise belongs to the user who registered it.

use super::REGISTRY;
use crate::versioned::{DecodeError, decode, encode};
use registry::entity::{ClusterId, EntryKey, Owner};
use std::collections::BTreeMap;
use storage::ApplyBatch;

/// Key prefix, distinct from those of the counters and entries.
pub(super) const OWNERS: u8 = 2;

/// Key prefix of the users of instances without an owner. Data format 3.
pub(super) const INSTANCES: u8 = 3;

/// Leases belong to no cluster.
const NO_CLUSTER: ClusterId = ClusterId(0);

/// The user behind a command.
pub struct Issuer<'a> {
    /// The user, if it may only change what is its own.
    pub restricted: Option<&'a str>,
    /// The user, if the data format of the command allows recording it for a new instance.
    pub recorded: Option<&'a str>,
    /// Whether the user administers a cluster.
    pub administers: &'a dyn Fn(ClusterId) -> bool,
}

impl std::fmt::Debug for Issuer<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Issuer({:?})", self.restricted)
    }
}

/// The user of each owner and ownerless instance that has one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Owners {
    owners: BTreeMap<(ClusterId, Owner), String>,
    instances: BTreeMap<EntryKey, String>,
}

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

fn instance_key(instance: &EntryKey) -> Vec<u8> {
    [vec![INSTANCES], encode(instance)].concat()
}

impl Owners {
    /// Loads a stored row.
    pub(super) fn load(&mut self, key: &[u8], user: &[u8]) -> Result<(), DecodeError> {
        match key[0] {
            INSTANCES => self.instances.insert(decode(&key[1..])?, decode(user)?),
            _ => self.owners.insert(decode(&key[1..])?, decode(user)?),
        };
        Ok(())
    }

    /// Whether `user` may change or remove an instance. `None` may change any.
    pub(super) fn admits_to_instance(&self, user: Option<&str>, instance: &EntryKey) -> bool {
        user.zip(self.instances.get(instance))
            .is_none_or(|(user, known)| user == known)
    }

    /// Records the user of a new instance without an owner.
    pub(super) fn add_instance(
        &mut self,
        instance: EntryKey,
        user: &str,
        batch: &mut ApplyBatch<'_>,
    ) {
        batch.put(REGISTRY, &instance_key(&instance), &encode(user));
        self.instances.insert(instance, user.to_owned());
    }

    /// Forgets the user of an entry that was removed, if it has one.
    pub(super) fn remove_instance(&mut self, instance: &EntryKey, batch: &mut ApplyBatch<'_>) {
        if self.instances.remove(instance).is_some() {
            batch.delete(REGISTRY, &instance_key(instance));
        }
    }

    /// Whether `user` may act for `owner`. `None` may act for any.
    pub(super) fn admits(&self, user: Option<&str>, cluster: ClusterId, owner: Owner) -> bool {
        let known = self.owners.get(&owner_id(cluster, owner));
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
        self.owners.insert(name, user.to_owned());
    }

    /// Removes an owner that has ended.
    pub(super) fn remove(&mut self, cluster: ClusterId, owner: Owner, batch: &mut ApplyBatch<'_>) {
        let name = owner_id(cluster, owner);
        if self.owners.remove(&name).is_some() {
            batch.delete(REGISTRY, &key(&name));
        }
    }
}
