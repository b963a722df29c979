//! The names of a shard's *auxiliary logs* in the storage: its *floor*, whose start marks a deletion, and its
//! *staged log*, which receives a copy that is to replace the shard's own log.
//!
//! An application's storage may keep fewer than 32 bits of a shard's number. So it is asked about such a name only if
//! it has listed that name or opted in, or if the shard needs that log.

use crate::{Log, ShardId};

/// The bit in a shard's number that names its staged log.
const STAGED_BIT: u32 = 1 << 31;
/// The bits in a shard's number that name the log with its floor.
const FLOOR_BITS: u32 = 0b11 << 30;

const fn with_bits(id: ShardId, bits: u32) -> ShardId {
    ShardId {
        number: id.number | bits,
        ..id
    }
}

/// The name `id` without the `bits`, if it has them all.
fn without_bits(id: ShardId, bits: u32) -> Option<ShardId> {
    (id.number & bits == bits).then_some(ShardId {
        number: id.number ^ bits,
        ..id
    })
}

/// The name of a shard's staged log.
pub const fn staged_id(id: ShardId) -> ShardId {
    with_bits(id, STAGED_BIT)
}

/// The shard whose staged log has the name `id`, if it is one.
pub fn staged_for(id: ShardId) -> Option<ShardId> {
    without_bits(id, STAGED_BIT)
}

/// The name of the log with a shard's floor.
pub const fn floor_id(id: ShardId) -> ShardId {
    with_bits(id, FLOOR_BITS)
}

/// The shard whose floor has the name `id`, if it is one.
pub fn floor_for(id: ShardId) -> Option<ShardId> {
    without_bits(id, FLOOR_BITS)
}

/// Whether the storage takes the name `auxiliary` for that of another log, which a reset would then erase. That may
/// have no records left, but still has its offsets and its producers.
pub fn is_aliased(storage: &dyn Log, auxiliary: ShardId) -> bool {
    !storage.keeps_auxiliary_logs()
        && storage.extent(auxiliary).offsets.end > 0
        && !storage.shards().contains(&auxiliary)
}
