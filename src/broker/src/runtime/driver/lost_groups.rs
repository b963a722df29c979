//! Refuses to serve or create a group in place of one that a restore of the center has lost.

use conventions::detail::LostGroup;
use parking_lot::RwLock;
use placement_client::cluster::{ClusterView, Layout};

use crate::cause::{HiddenData, Unavailable};
use crate::state_machine::Binding;
use crate::{Error, ShardId};

/// The lost groups that this broker has known, as of the driver's last layout.
pub(crate) struct LostGroups {
    groups: RwLock<Vec<LostGroup>>,
    machines: Vec<Binding>,
}

impl LostGroups {
    pub(crate) fn new(machines: Vec<Binding>) -> LostGroups {
        LostGroups {
            groups: RwLock::default(),
            machines,
        }
    }

    pub(crate) fn set(&self, groups: Vec<LostGroup>) {
        *self.groups.write() = groups;
    }

    /// Checks that what the `view` shows under a group's `name` hides none of that group's data. A lookup that
    /// `is_by_key` needs all shards of the group, as a state machine does.
    pub(crate) fn check(
        &self,
        name: &str,
        view: &ClusterView,
        is_by_key: bool,
    ) -> Result<(), Error> {
        let newest = self
            .groups
            .read()
            .iter()
            .rfind(|lost| lost.name == name)
            .cloned();
        let Some(lost) = newest else {
            return Ok(());
        };
        let shown = view
            .layout()
            .group(name)
            .map(|group| (group.id, group.shards));
        // The view may show the group as recovered before the driver has seen that.
        let is_whole = shown.is_some_and(|(id, shards)| id == lost.id && shards >= lost.shards);
        let has_state = || self.machines.iter().any(|binding| (binding.matches)(name));
        let lacks_shards = !is_whole && (is_by_key || has_state());
        let hidden = HiddenData::of(&lost, shown.map(|(id, _)| id), lacks_shards);
        hidden.map_or(Ok(()), |hidden| Err(Unavailable::GroupLost(hidden).error()))
    }

    /// The error for a `shard` that the `layout` lacks, if a restore of the center has lost it.
    pub(crate) fn error_for(&self, shard: ShardId, layout: &Layout) -> Option<Error> {
        let groups = self.groups.read();
        let lost = groups
            .iter()
            .find(|lost| lost.id == shard.group && shard.number < lost.shards)?;
        let namesake = layout.group(&lost.name).map(|group| group.id);
        HiddenData::of_missing_shard(lost, namesake)
            .map(|hidden| Unavailable::GroupLost(hidden).error())
    }
}
