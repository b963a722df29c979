//! Which shards of a view have changed, so that a reader with many of them need not go through all.

use std::collections::VecDeque;

use super::{Layout, ShardId};

/// A reader that is further behind gets the whole layout.
const CHANGES_MAX: usize = 4_096;

/// A copy of a layout, from [`ClusterView::excerpt`](super::ClusterView::excerpt).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Excerpt {
    /// If `changed` is set, this lacks all other shards and their lineages.
    pub layout: Layout,
    /// The shards that were added, changed or removed, in order, if nothing else but key ranges has changed.
    pub changed: Option<Vec<ShardId>>,
    /// Pass it to the next call on the same view, or on a clone.
    pub version: u64,
}

/// The latest changes, back to the last one that concerned more than a shard.
#[derive(Debug, Default)]
pub(super) struct ChangeLog {
    shards: VecDeque<ShardId>,
    /// Counts all changes.
    version: u64,
}

impl ChangeLog {
    pub(super) fn note_shard(&mut self, id: ShardId) {
        if self.shards.len() == CHANGES_MAX {
            self.shards.pop_front();
        }
        self.shards.push_back(id);
        self.version += 1;
    }

    pub(super) fn note_other(&mut self) {
        self.shards.clear();
        self.version += 1;
    }

    fn since(&self, version: u64) -> Option<Vec<ShardId>> {
        let count = usize::try_from(self.version.checked_sub(version)?).ok()?;
        let first = self.shards.len().checked_sub(count)?;
        let mut changed = Vec::from_iter(self.shards.range(first..).copied());
        changed.sort_by_key(|id| (id.group, id.number));
        changed.dedup();
        Some(changed)
    }

    pub(super) fn excerpt(&self, layout: &Layout, since: Option<u64>) -> Excerpt {
        let changed = since.and_then(|version| self.since(version));
        Excerpt {
            layout: changed
                .as_ref()
                .map_or_else(|| layout.clone(), |ids| layout.with_only(ids)),
            changed,
            version: self.version,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reader_that_is_too_far_behind_gets_everything() {
        let mut log = ChangeLog::default();
        for number in 0..=CHANGES_MAX as u32 {
            log.note_shard(ShardId { group: 1, number });
        }
        assert_eq!(log.since(0), None);
        assert_eq!(log.since(1).map(|ids| ids.len()), Some(CHANGES_MAX));
        assert_eq!(log.since(log.version + 1), None);
    }
}
