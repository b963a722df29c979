//! Remembers the name and the size of each group, to notice when a restore of the center has lost one. A new group of
//! that name would be empty, and hide the records that the brokers have kept.

use std::collections::BTreeMap;

use conventions::detail::LostGroup;
use placement_client::cluster::{Layout, is_assignment_group};

use crate::Error;
use crate::cause::{HiddenData, Unavailable};

/// A restore takes the center's revision at least two to this power beyond that of the backup.
const RESTORE_BITS: u32 = 40;
/// Two restores of one backup differ only by their times: by more than this for each second between them. A center
/// that has been restored counts each change as one. If a broker misses as many, it only asks whether its missing
/// groups were deleted.
const RESTORE_GAP: u64 = 1 << 16;

/// The groups of the last layout, and the lost ones. The runtime stores this message, so its tags are never reused.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct KnownGroups {
    #[prost(btree_map = "uint32, message", tag = "1")]
    groups: BTreeMap<u32, KnownGroup>,
    /// The high bits of the last layout's revision, which are 0 until the first restore.
    #[prost(uint64, tag = "2")]
    era: u64,
    /// After a restore, a revision within half of `RESTORE_GAP` of the last layout's. Otherwise 0.
    #[prost(uint64, tag = "3")]
    revision: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct KnownGroup {
    #[prost(string, tag = "1")]
    name: String,
    /// 0 for an elastic group.
    #[prost(uint32, tag = "2")]
    shards: u32,
    /// Since a restore, the center has lacked the group or some of its shards.
    #[prost(bool, tag = "3")]
    is_lost: bool,
}

impl KnownGroup {
    fn to_lost(&self, id: u32) -> LostGroup {
        LostGroup {
            id,
            name: self.name.clone(),
            shards: self.shards.max(1),
        }
    }
}

impl KnownGroups {
    pub(crate) fn name(&self, id: u32) -> Option<&str> {
        Some(&self.groups.get(&id)?.name)
    }

    /// Whether `layout` or the last one is of a center that has been restored.
    pub(crate) fn follows_restore(&self, layout: &Layout) -> bool {
        self.era > 0 || (layout.revision >> RESTORE_BITS) > 0
    }

    /// Takes the `changed` groups of a layout, or else all, as a layout that [follows a
    /// restore](KnownGroups::follows_restore) needs. Returns whether that has changed anything.
    pub(crate) fn update(&mut self, layout: &Layout, changed: Option<&[u32]>) -> bool {
        let era = layout.revision >> RESTORE_BITS;
        let gap = layout.revision.abs_diff(self.revision);
        let is_restored = self.era != era || (self.revision > 0 && gap >= RESTORE_GAP);
        let mut has_changed = is_restored || (era > 0 && gap >= RESTORE_GAP / 2);
        if has_changed {
            self.era = era;
            self.revision = if era > 0 { layout.revision } else { 0 };
        }
        let ids = match changed {
            Some(ids) => ids.to_vec(),
            None => Vec::from_iter(self.groups.keys().chain(layout.groups.keys()).copied()),
        };
        for id in &ids {
            let Some(known) = self.groups.get_mut(id) else {
                continue;
            };
            let listed = layout.groups.get(id);
            let is_whole = listed.is_some_and(|group| group.shards >= known.shards);
            let is_lost = !is_whole && (known.is_lost || is_restored);
            let stays = is_lost
                || listed.is_some_and(|group| group.shards == known.shards && !known.is_lost);
            known.is_lost = is_lost;
            if !stays {
                self.groups.remove(id);
                has_changed = true;
            }
        }
        let listed = ids.iter().filter_map(|id| layout.groups.get(id));
        for group in listed.filter(|group| !is_assignment_group(group)) {
            self.groups.entry(group.id).or_insert_with(|| {
                has_changed = true;
                KnownGroup {
                    name: group.name.clone(),
                    shards: group.shards,
                    is_lost: false,
                }
            });
        }
        has_changed
    }

    /// Whether the center has ever been restored. No group is lost otherwise.
    pub(crate) fn may_have_lost(&self) -> bool {
        self.era > 0
    }

    /// Whether the center has been restored, and a stored replica of this group may thus be one that it has lost.
    pub(crate) fn may_be_lost(&self, id: u32) -> bool {
        self.era > 0 && self.groups.get(&id).is_none_or(|known| known.is_lost)
    }

    /// Why the group `id` is not served, if that would hide the data of one of the `lost` groups.
    pub(crate) fn hidden_by(
        &self,
        id: u32,
        has_state: bool,
        lost: &[LostGroup],
    ) -> Option<HiddenData> {
        let has_name = |lost: &&LostGroup| {
            self.groups
                .get(&id)
                .is_some_and(|known| known.name == lost.name)
        };
        HiddenData::of(lost.iter().rfind(has_name)?, Some(id), has_state)
    }

    /// Checks that the center has all shards of a group that it lists. Otherwise keys map to other shards than before,
    /// and a record would be stored apart from the earlier ones of its key.
    pub(crate) fn check_has_all_shards(&self, id: u32) -> Result<(), Error> {
        let lost = self.groups.get(&id).filter(|known| known.is_lost);
        let hidden =
            lost.and_then(|known| HiddenData::of_missing_shard(&known.to_lost(id), Some(id)));
        hidden.map_or(Ok(()), |hidden| Err(Unavailable::GroupLost(hidden).error()))
    }

    /// The groups that the center has lacked since a restore. One may also have been deleted while this broker was
    /// away.
    pub(crate) fn lost(&self) -> impl Iterator<Item = LostGroup> {
        let candidates = self.groups.iter().take_while(|_| self.era > 0);
        candidates
            .filter(|(_, known)| known.is_lost)
            .map(|(id, known)| known.to_lost(*id))
    }

    /// Drops a lost group that the center has deleted.
    pub(crate) fn forget(&mut self, id: u32) {
        if self.groups.get(&id).is_some_and(|known| known.is_lost) {
            self.groups.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use placement_client::cluster::Group;

    use super::*;

    #[test]
    fn only_a_restore_loses_groups_and_shards() {
        const RESTORED: u64 = 1 << RESTORE_BITS;
        let mut known = KnownGroups::default();
        for (revision, groups, lost) in [
            (1, &[(1, 2), (2, 2), (3, 2)][..], &[][..]),
            (2, &[(1, 4), (2, 2)], &[]),
            (RESTORED, &[(1, 2)], &[(1, 4), (2, 2)]),
            (RESTORED + 1, &[(1, 3), (2, 2)], &[(1, 4)]),
            (RESTORED + 2, &[(1, 4)], &[]),
            (RESTORED + 40_000, &[(1, 4), (5, 1), (6, 1)], &[]),
            (RESTORED + 80_000, &[(1, 4), (5, 1)], &[]),
            // The same backup is restored again, one second later than the first time.
            (RESTORED + 424_000, &[(1, 2)], &[(1, 4), (5, 1)]),
        ] {
            let mut layout = Layout::default();
            layout.revision = revision;
            for &(id, shards) in groups {
                layout.groups.insert(
                    id,
                    Group {
                        id,
                        shards,
                        ..Group::default()
                    },
                );
            }
            assert!(known.update(&layout, None) && !known.update(&layout, None));
            assert_eq!(
                Vec::from_iter(known.lost().map(|group| (group.id, group.shards))),
                lost
            );
        }
    }
}
