//! Finds the watchers of a key: single keys in a hash map, ranges in an interval tree.

mod tree;

use super::core::WatcherId;
use super::spec::Keys;
use bytes::Bytes;
use std::collections::{BTreeSet, HashMap};
use tree::Tree;

/// Watchers indexed by their keys.
#[derive(Debug, Default)]
pub(super) struct Index {
    keys: HashMap<Bytes, BTreeSet<WatcherId>>,
    ranges: Tree,
}

impl Index {
    pub(super) fn insert(&mut self, keys: &Keys, id: WatcherId) {
        match keys {
            Keys::One(key) => {
                self.keys.entry(key.clone()).or_default().insert(id);
            }
            Keys::Range { start, end } => self.ranges.insert(start, end.as_ref(), id),
        }
    }

    pub(super) fn remove(&mut self, keys: &Keys, id: WatcherId) {
        match keys {
            Keys::One(key) => {
                if let Some(ids) = self.keys.get_mut(key) {
                    ids.remove(&id);
                    if ids.is_empty() {
                        self.keys.remove(key);
                    }
                }
            }
            Keys::Range { start, end } => self.ranges.remove(start, end.as_ref(), id),
        }
    }

    /// Calls `found` once for each watcher of `key`.
    pub(super) fn find(&self, key: &[u8], mut found: impl FnMut(WatcherId)) {
        if let Some(ids) = self.keys.get(key) {
            ids.iter().copied().for_each(&mut found);
        }
        self.ranges.find(key, &mut found);
    }
}

#[cfg(test)]
mod tests;
