//! A walk over the shards of a cluster in parts, so that nobody who changes the model waits for the whole of it.

use super::Published;
use scheduler::entity::{ClusterId, GroupId, Shard, ShardId};
use scheduler::{DownNodes, ShardCounts, State};

/// Shards that one part looks at: less than a millisecond's worth.
const LOOKED_MAX: usize = 20_000;

/// Where a walk stands. By group and number; what is made behind it meanwhile is met, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scan {
    cluster: ClusterId,
    next: ShardId,
    last: GroupId,
}

impl Scan {
    /// A walk over one group or all, behind a shard or from the start.
    pub fn new(cluster: ClusterId, group: Option<GroupId>, after: Option<ShardId>) -> Scan {
        let start = ShardId {
            group: group.unwrap_or(GroupId(0)),
            number: 0,
        };
        let behind = after.map(|shard| ShardId {
            number: shard.number.saturating_add(1),
            ..shard
        });
        Scan {
            cluster,
            next: behind.map_or(start, |behind| start.max(behind)),
            last: group.unwrap_or(GroupId(u32::MAX)),
        }
    }

    /// Goes on until `wanted` shards are taken, or for a while. Returns whether there may be more.
    pub fn step(
        &mut self,
        state: &State,
        wanted: usize,
        mut take: impl FnMut(ShardId, &Shard) -> bool,
    ) -> bool {
        let (mut looked, mut taken) = (0, 0);
        if self.next.group > self.last {
            return false;
        }
        for group in state.groups_between(self.next.group, self.last) {
            if group.cluster != self.cluster {
                continue;
            }
            let begin = match group.id == self.next.group {
                true => self.next.number,
                false => 0,
            };
            let begin_at = usize::try_from(begin).unwrap_or(usize::MAX);
            let shards = state.shards(group.id).get(begin_at..).unwrap_or_default();
            // In this order: behind the last shard there could be, there is no number.
            for (shard, number) in shards.iter().zip(begin..) {
                let id = ShardId {
                    group: group.id,
                    number,
                };
                if taken == wanted || looked == LOOKED_MAX {
                    self.next = id;
                    return true;
                }
                looked += 1;
                taken += usize::from(take(id, shard));
            }
        }
        false
    }
}

/// Counts the shards of a walk by their condition. Commands are applied between its parts.
pub fn count_shards(published: &Published, mut scan: Scan, down: &DownNodes) -> ShardCounts {
    let mut counts = ShardCounts::default();
    while published.read(|state| {
        scan.step(state, usize::MAX, |id, shard| {
            if let Some(group) = state.group(id.group) {
                counts.add(down, shard, &group.policy);
            }
            false
        })
    }) {}
    counts
}
