//! The key by which the core's maps and sets order shards.

use crate::ShardId;

/// A [`ShardId`] that can be ordered: the group, and then the number within it.
pub(crate) type Key = (u32, u32);

pub(crate) fn key(id: ShardId) -> Key {
    (id.group, id.number)
}
