//! The brokers of all clusters, with ordered iteration and hashed lookup: each election in a failover looks up about
//! ten brokers.

use super::BrokerEntry;
use crate::entity::{BrokerId, BrokerKey, ClusterId, GroupId};
use indexmap::IndexMap;
use rustc_hash::FxBuildHasher;
use std::collections::BTreeSet;

/// Kept sorted by key, so insertion and removal take linear time.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub(crate) struct BrokerTable {
    entries: IndexMap<BrokerKey, BrokerEntry, FxBuildHasher>,
    /// Derived: the members of each consumer group.
    pub(super) consumers: BTreeSet<(GroupId, BrokerId)>,
}

impl BrokerTable {
    #[inline]
    pub(crate) fn get(&self, key: &BrokerKey) -> Option<&BrokerEntry> {
        self.entries.get(key)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, key: &BrokerKey) -> Option<&mut BrokerEntry> {
        self.entries.get_mut(key)
    }

    pub(crate) fn insert(&mut self, key: BrokerKey, entry: BrokerEntry) {
        self.consumers
            .extend(entry.node.consumes.zip(Some(key.node)));
        self.entries.insert_sorted(key, entry);
    }

    pub(crate) fn remove(&mut self, key: &BrokerKey) {
        if let Some(group) = self
            .entries
            .shift_remove(key)
            .and_then(|entry| entry.node.consumes)
        {
            self.consumers.remove(&(group, key.node));
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&BrokerKey, &BrokerEntry)> {
        self.entries.iter()
    }

    /// The brokers of one cluster.
    pub(crate) fn of(&self, cluster: ClusterId) -> impl Iterator<Item = &BrokerEntry> {
        let first = self.entries.partition_point(|key, _| key.cluster < cluster);
        let end = self
            .entries
            .partition_point(|key, _| key.cluster <= cluster);
        self.entries[first..end].values()
    }
}
