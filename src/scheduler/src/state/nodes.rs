//! The brokers of all clusters, with ordered iteration and hashed lookup: each election in a failover looks up about
//! ten brokers.

use super::NodeEntry;
use crate::entity::{ClusterId, NodeKey};
use indexmap::IndexMap;
use rustc_hash::FxBuildHasher;

/// Kept sorted by key, so insertion and removal take linear time.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub(crate) struct Nodes(IndexMap<NodeKey, NodeEntry, FxBuildHasher>);

impl Nodes {
    #[inline]
    pub(crate) fn get(&self, key: &NodeKey) -> Option<&NodeEntry> {
        self.0.get(key)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, key: &NodeKey) -> Option<&mut NodeEntry> {
        self.0.get_mut(key)
    }

    pub(crate) fn insert(&mut self, key: NodeKey, entry: NodeEntry) {
        self.0.insert_sorted(key, entry);
    }

    pub(crate) fn remove(&mut self, key: &NodeKey) {
        self.0.shift_remove(key);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NodeKey, &NodeEntry)> {
        self.0.iter()
    }

    /// The brokers of one cluster.
    pub(crate) fn of(&self, cluster: ClusterId) -> impl Iterator<Item = &NodeEntry> {
        let first = self.0.partition_point(|key, _| key.cluster < cluster);
        let end = self.0.partition_point(|key, _| key.cluster <= cluster);
        self.0[first..end].values()
    }
}
