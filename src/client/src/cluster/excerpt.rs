//! Which shards and groups of a view have changed, so that a reader with many of them need not go through all.

use std::collections::{HashMap, VecDeque};

use super::{Layout, ShardId};

/// A reader that is further behind gets the whole layout.
const CHANGES_MAX: usize = 4_096;

/// A copy of a layout, from [`ClusterView::excerpt`](super::ClusterView::excerpt) or
/// [`ClusterView::next_excerpt`](super::ClusterView::next_excerpt).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Excerpt {
    /// If `changed` is set, this lacks all other shards and their lineages.
    pub layout: Layout,
    /// The shards that were added, changed or removed, in order. `excerpt` sets this only if nothing else but key
    /// ranges has changed. With `next_excerpt`, groups and configurations may have changed too, and a new policy, mode
    /// or size of a group counts as a change of all its shards.
    pub changed: Option<Vec<ShardId>>,
    /// The groups that were added, changed or removed, in order. Unless `changed` is set, all groups of `layout`.
    pub changed_groups: Vec<u32>,
    /// Pass it to the next call on the same view, or on a clone.
    pub version: u64,
}

impl Excerpt {
    /// Frees the shards and their lineages, which [`next_excerpt`](super::ClusterView::next_excerpt) does not need.
    #[must_use]
    pub fn without_shards(mut self) -> Excerpt {
        self.layout.shards = HashMap::new();
        self.layout.lineages = HashMap::new();
        self
    }
}

/// The subject of one change.
#[derive(Clone, Copy, Debug)]
pub(super) enum Subject {
    Shard(ShardId),
    /// The key ranges of the group with this id, and nothing else of it.
    Ranges(u32),
    Group(u32),
    Config,
}

/// The latest changes, back to the last snapshot or change of a broker.
#[derive(Debug, Default)]
pub(super) struct ChangeLog {
    subjects: VecDeque<Subject>,
    /// Counts all changes.
    version: u64,
}

/// The subjects of some changes, each once and in order.
#[derive(Debug, Default, PartialEq)]
struct Changes {
    shards: Vec<ShardId>,
    groups: Vec<u32>,
    /// Whether more than shards and key ranges has changed.
    has_others: bool,
}

impl ChangeLog {
    pub(super) fn note(&mut self, subject: Subject) {
        if self.subjects.len() == CHANGES_MAX {
            self.subjects.pop_front();
        }
        self.subjects.push_back(subject);
        self.version += 1;
    }

    /// Notes a change after which every reader needs the whole layout.
    pub(super) fn note_other(&mut self) {
        self.subjects.clear();
        self.version += 1;
    }

    fn since(&self, version: u64) -> Option<Changes> {
        let count = usize::try_from(self.version.checked_sub(version)?).ok()?;
        let first = self.subjects.len().checked_sub(count)?;
        let mut changes = Changes::default();
        for subject in self.subjects.range(first..) {
            match *subject {
                Subject::Shard(id) => changes.shards.push(id),
                Subject::Ranges(id) | Subject::Group(id) => changes.groups.push(id),
                Subject::Config => {}
            }
            changes.has_others |= matches!(subject, Subject::Group(_) | Subject::Config);
        }
        changes.shards.sort_by_key(|id| (id.group, id.number));
        changes.shards.dedup();
        changes.groups.sort_unstable();
        changes.groups.dedup();
        Some(changes)
    }

    fn whole(&self, layout: &Layout) -> Excerpt {
        let mut changed_groups = Vec::from_iter(layout.groups.keys().copied());
        changed_groups.sort_unstable();
        Excerpt {
            layout: layout.clone(),
            changed: None,
            changed_groups,
            version: self.version,
        }
    }

    /// The excerpt of `layout` with the shards of the `changes`. `copy` is current in all but its shards.
    fn partial(&self, layout: &Layout, mut copy: Layout, changes: Changes) -> Excerpt {
        copy.copy_shards(layout, &changes.shards);
        Excerpt {
            layout: copy,
            changed: Some(changes.shards),
            changed_groups: changes.groups,
            version: self.version,
        }
    }

    pub(super) fn excerpt(&self, layout: &Layout, since: Option<u64>) -> Excerpt {
        let changes = since.and_then(|version| self.since(version));
        match changes.filter(|changes| !changes.has_others) {
            Some(changes) => self.partial(layout, layout.without_shards(), changes),
            None => self.whole(layout),
        }
    }

    pub(super) fn next_excerpt(&self, layout: &Layout, earlier: Option<Excerpt>) -> Excerpt {
        let known =
            earlier.and_then(|earlier| Some((self.since(earlier.version)?, earlier.layout)));
        let Some((changes, mut copy)) = known else {
            return self.whole(layout);
        };
        copy.catch_up(layout, &changes.groups);
        self.partial(layout, copy, changes)
    }
}

#[cfg(test)]
mod tests {
    use protocol::placement::v1::{self, Config, Group, Policy, Shard, change::Change};

    use super::*;
    use crate::cluster::layout::PendingUpdate;

    #[test]
    fn reader_that_is_too_far_behind_gets_everything() {
        let mut log = ChangeLog::default();
        for number in 0..=CHANGES_MAX as u32 {
            log.note(Subject::Shard(ShardId { group: 1, number }));
        }
        assert_eq!(log.since(0), None);
        let count = log.since(1).map(|changes| changes.shards.len());
        assert_eq!(count, Some(CHANGES_MAX));
        assert_eq!(log.since(log.version + 1), None);
    }

    fn group(id: u32, name: &str) -> Group {
        Group {
            id,
            name: name.to_owned(),
            shards: 2,
            ..Group::default()
        }
    }

    fn shard(group: u32, number: u32) -> Change {
        Change::Shard(Shard {
            id: Some(ShardId { group, number }),
            ..Shard::default()
        })
    }

    #[test]
    fn next_excerpt_has_only_the_shards_that_a_change_concerns() {
        let (mut layout, mut log) = (Layout::default(), ChangeLog::default());
        let mut earlier = None;
        let mut excerpt_after = |changes: Vec<Change>| {
            let changes = changes.into_iter().map(|change| v1::Change {
                change: Some(change),
            });
            let message = v1::WatchClusterResponse {
                revision: layout.revision + 1,
                complete: true,
                changes: changes.collect(),
                ..Default::default()
            };
            PendingUpdate::default().push(&mut layout, &mut log, message);
            let excerpt = log.next_excerpt(&layout, earlier.take());
            let mut expected = layout.clone();
            if let Some(changed) = &excerpt.changed {
                expected.shards.retain(|id, _| changed.contains(id));
            }
            assert_eq!(excerpt.layout, expected);
            let count = excerpt.changed.as_ref().map(Vec::len);
            let groups = excerpt.changed_groups.clone();
            earlier = Some(excerpt.without_shards());
            (count, groups)
        };
        let first = vec![Change::Group(group(1, "old")), shard(1, 0), shard(1, 1)];
        assert_eq!(excerpt_after(first), (None, vec![1]));

        // A shard that has come before its group counts as changed with the group.
        assert_eq!(excerpt_after(vec![shard(2, 0)]), (Some(1), vec![]));
        let created = vec![Change::Group(group(2, "new")), shard(2, 1)];
        assert_eq!(excerpt_after(created), (Some(2), vec![2]));

        let with_settings = Group {
            settings_version: Some(3),
            ..group(1, "old")
        };
        let with_policy = Group {
            policy: Some(Policy::default()),
            ..with_settings.clone()
        };
        for (changes, expected) in [
            (vec![Change::Group(with_settings)], (Some(0), vec![1])),
            (vec![Change::Group(with_policy)], (Some(2), vec![1])),
            (vec![Change::Config(Config::default())], (Some(0), vec![])),
            (
                vec![Change::Group(group(3, "old")), Change::RemovedGroup(1)],
                (Some(2), vec![1, 3]),
            ),
            (vec![Change::RemovedNode(7)], (None, vec![2, 3])),
        ] {
            assert_eq!(excerpt_after(changes), expected);
        }
    }
}
