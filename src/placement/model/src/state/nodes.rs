//! The brokers of all clusters, with ordered iteration and hashed lookup: each election in a failover looks up about
//! ten brokers.

use super::NodeEntry;
use crate::entity::{ClusterId, GroupId, NodeId, NodeKey};
use indexmap::IndexMap;
use rustc_hash::FxBuildHasher;
use std::collections::BTreeSet;

/// Kept sorted by key, so insertion and removal take linear time.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub(crate) struct Nodes {
    entries: IndexMap<NodeKey, NodeEntry, FxBuildHasher>,
    /// Derived: the members of each consumer group.
    pub(super) consumers: BTreeSet<(GroupId, NodeId)>,
}

impl Nodes {
    #[inline]
    pub(crate) fn get(&self, key: &NodeKey) -> Option<&NodeEntry> {
        self.entries.get(key)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, key: &NodeKey) -> Option<&mut NodeEntry> {
        self.entries.get_mut(key)
    }

    pub(crate) fn insert(&mut self, key: NodeKey, entry: NodeEntry) {
        self.consumers
            .extend(entry.node.consumes.zip(Some(key.node)));
        self.entries.insert_sorted(key, entry);
    }

    pub(crate) fn remove(&mut self, key: &NodeKey) {
        if let Some(group) = self
            .entries
            .shift_remove(key)
            .and_then(|entry| entry.node.consumes)
        {
            self.consumers.remove(&(group, key.node));
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NodeKey, &NodeEntry)> {
        self.entries.iter()
    }

    /// The brokers of one cluster.
    pub(crate) fn of(&self, cluster: ClusterId) -> impl Iterator<Item = &NodeEntry> {
        let first = self.entries.partition_point(|key, _| key.cluster < cluster);
        let end = self
            .entries
            .partition_point(|key, _| key.cluster <= cluster);
        self.entries[first..end].values()
    }
}
