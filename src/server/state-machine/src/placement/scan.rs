//! Incremental scan over the shards of a cluster, so that the apply thread never waits for a whole scan.

use placement_model::State;
use placement_model::entity::{ClusterId, GroupId, Shard, ShardId};

/// Most shards visited per step; less than a millisecond of work.
const VISITED_MAX: usize = 20_000;

/// Position of a scan, ordered by group and shard number. Shards created ahead of it during the scan are visited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scan {
    cluster: ClusterId,
    next: ShardId,
    last: GroupId,
}

impl Scan {
    /// Starts a scan over one group or all, after a given shard or from the beginning.
    pub fn new(cluster: ClusterId, group: Option<GroupId>, after: Option<ShardId>) -> Scan {
        let start = ShardId {
            group: group.unwrap_or(GroupId(0)),
            number: 0,
        };
        let next_id = after.map(|shard| ShardId {
            number: shard.number.saturating_add(1),
            ..shard
        });
        Scan {
            cluster,
            next: next_id.map_or(start, |next_id| start.max(next_id)),
            last: group.unwrap_or(GroupId(u32::MAX)),
        }
    }

    /// Scans until `take` has accepted `wanted` shards or the step limit is reached. Returns whether more may remain.
    pub fn step(
        &mut self,
        state: &State,
        wanted: usize,
        mut take: impl FnMut(ShardId, &Shard) -> bool,
    ) -> bool {
        let (mut visited, mut taken) = (0, 0);
        if self.next.group > self.last {
            return false;
        }
        for group in state.groups_between(self.next.group, self.last) {
            if group.cluster != self.cluster {
                continue;
            }
            let begin = if group.id == self.next.group {
                self.next.number
            } else {
                0
            };
            for (number, shard) in state.numbered_from(group.id, begin) {
                let id = ShardId {
                    group: group.id,
                    number,
                };
                if taken == wanted || visited == VISITED_MAX {
                    self.next = id;
                    return true;
                }
                visited += 1;
                taken += usize::from(take(id, shard));
            }
        }
        false
    }
}
