//! When assignment groups were deleted, by name. Their owners may take long to stop, and the placement state keeps
//! neither the name nor the revision. Each member derives this from the commands that it applies.

use placement_model::entity::ClusterId;
use std::collections::BTreeMap;

/// Names retained. Beyond that, all are forgotten, and the floor rises.
const NAMES_MAX: usize = 100_000;

#[derive(Debug)]
pub(super) struct Deletions {
    revisions: BTreeMap<(ClusterId, String), u64>,
    /// All deletions above this revision are retained.
    floor: u64,
}

impl Deletions {
    /// Knows of no deletion up to `revision`.
    pub(super) fn new(revision: u64) -> Deletions {
        Deletions {
            revisions: BTreeMap::new(),
            floor: revision,
        }
    }

    pub(super) fn add(&mut self, group: (ClusterId, String), revision: u64) {
        if self.revisions.len() >= NAMES_MAX {
            *self = Deletions::new(revision);
        }
        self.revisions.insert(group, revision);
    }

    /// The revision of a name's last deletion, or else the floor, up to which there may have been one.
    pub(super) fn latest(&self, cluster: ClusterId, name: &str) -> u64 {
        let known = self.revisions.get(&(cluster, name.to_owned()));
        known.copied().unwrap_or(self.floor)
    }
}
