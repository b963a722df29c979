//! Collects the shards that have the same health, so that a report examines each kind once. A large group has far fewer
//! combinations of brokers than shards.

use placement_model::entity::{Shard, ShardId};
use std::collections::BTreeSet;

/// The bits of the hash by which a shard finds its kind.
const HASH_BITS: u32 = 11;
/// 2^32 divided by the golden ratio, which spreads small numbers over the high bits.
const HASH_FACTOR: u32 = 0x9E37_79B9;

/// Shards of one group that differ only in what has no effect on their health. `id` and `shard` are the first of them.
pub(crate) struct Alike {
    pub(crate) id: ShardId,
    pub(crate) shard: Shard,
    pub(crate) count: u64,
}

impl Alike {
    fn includes(&self, id: ShardId, shard: &Shard) -> bool {
        let Shard {
            slots,
            leader,
            recovering,
            handover,
            lineage,
            leader_epoch: _,
            shard_epoch: _,
            preferred: _,
        } = &self.shard;
        self.id.group == id.group
            && *slots == shard.slots
            && *leader == shard.leader
            && *recovering == shard.recovering
            && *handover == shard.handover
            && *lineage == shard.lineage
    }
}

/// Sorts shards into kinds. Two kinds with the same hash may each be listed several times, which only costs time.
pub(crate) struct Kinds<'a> {
    /// The shards that are each a kind of their own.
    apart: &'a BTreeSet<ShardId>,
    kinds: Vec<Alike>,
    /// For each hash, the index of the latest kind that has it, or `usize::MAX`.
    latest: Vec<usize>,
}

impl<'a> Kinds<'a> {
    pub(crate) fn new(apart: &'a BTreeSet<ShardId>) -> Kinds<'a> {
        Kinds {
            apart,
            kinds: Vec::new(),
            latest: vec![usize::MAX; 1 << HASH_BITS],
        }
    }

    /// Returns the index of the shard's kind.
    pub(crate) fn add(&mut self, id: ShardId, shard: &Shard) -> usize {
        if !self.apart.contains(&id) {
            let latest = &mut self.latest[hash(shard)];
            if let Some(kind) = self.kinds.get_mut(*latest)
                && kind.includes(id, shard)
            {
                kind.count += 1;
                return *latest;
            }
            *latest = self.kinds.len();
        }
        self.kinds.push(Alike {
            id,
            shard: shard.clone(),
            count: 1,
        });
        self.kinds.len() - 1
    }

    /// The kinds, in the order of their first shards.
    pub(crate) fn all(&self) -> &[Alike] {
        &self.kinds
    }
}

fn hash(shard: &Shard) -> usize {
    let mut hash = shard.leader.map_or(0, |leader| leader.node.0);
    for slot in shard.slots() {
        hash = hash.wrapping_mul(HASH_FACTOR).wrapping_add(slot.node.0);
    }
    (hash.wrapping_mul(HASH_FACTOR) >> (u32::BITS - HASH_BITS)) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement_model::entity::{BrokerId, GroupId, InSync, Role, Slot};

    #[test]
    fn only_shards_with_the_same_health_are_counted_together() {
        let id = |group: u32, number: u32| ShardId {
            group: GroupId(group),
            number,
        };
        let shard = |sync: InSync, shard_epoch: u64| {
            let slot = Slot {
                node: BrokerId(1),
                role: Role::Member,
                sync,
            };
            Shard {
                slots: std::iter::once(slot).collect(),
                leader: None,
                leader_epoch: 1,
                shard_epoch,
                preferred: BrokerId(1),
                recovering: false,
                handover: None,
                lineage: None,
            }
        };
        let apart = BTreeSet::from([id(1, 0), id(1, 2)]);
        let mut kinds = Kinds::new(&apart);
        for number in 0..4 {
            kinds.add(id(1, number), &shard(InSync::Yes, u64::from(number)));
        }
        kinds.add(id(1, 4), &shard(InSync::No, 1));
        kinds.add(id(2, 5), &shard(InSync::No, 1));
        let found = Vec::from_iter(kinds.all().iter().map(|it| (it.id.number, it.count)));
        assert_eq!(found, [(0, 1), (1, 2), (2, 1), (4, 1), (5, 1)]);
    }
}
