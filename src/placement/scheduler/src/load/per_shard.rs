//! What is kept about each shard from one sample to the next.

use super::layout::{Layout, ShardLayout};
use placement_model::entity::ShardId;

/// Sorted by shard, like a layout.
#[derive(Debug, Default)]
pub(super) struct PerShard<T>(pub(super) Vec<(ShardId, T)>);

impl<T: Copy> PerShard<T> {
    /// Each shard of the layout, with its value if it has one.
    pub(super) fn of<'a>(
        &'a self,
        layout: &'a Layout,
    ) -> impl Iterator<Item = (&'a ShardLayout, Option<&'a T>)> {
        let mut rest = self.0.iter().peekable();
        layout.shards.iter().map(move |shard| {
            while rest.next_if(|(id, _)| *id < shard.id).is_some() {}
            (
                shard,
                rest.next_if(|(id, _)| *id == shard.id)
                    .map(|(_, value)| value),
            )
        })
    }

    /// Like [`PerShard::of`], after forgetting the deleted shards and giving the new ones a value.
    pub(super) fn aligned<'a>(
        &'a mut self,
        layout: &'a Layout,
        new: T,
    ) -> impl Iterator<Item = (&'a ShardLayout, &'a mut T)> {
        if self
            .0
            .iter()
            .map(|(id, _)| *id)
            .ne(layout.shards.iter().map(|shard| shard.id))
        {
            self.0 = self
                .of(layout)
                .map(|(shard, known)| (shard.id, *known.unwrap_or(&new)))
                .collect();
        }
        layout
            .shards
            .iter()
            .zip(self.0.iter_mut().map(|(_, value)| value))
    }
}
