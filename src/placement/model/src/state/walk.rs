//! Iterates over a cluster's shards in failover order: by descending group priority, then by id.

use super::State;
use crate::command::Cursor;
use crate::entity::*;
use std::cmp::Reverse;
use std::ops::Bound;

impl State {
    /// The shards of a cluster after the cursor, or from the start without one.
    pub fn walk(
        &self,
        cluster: ClusterId,
        after: Option<Cursor>,
    ) -> impl Iterator<Item = (Cursor, &Shard)> {
        let (first, skipped) = match after {
            Some(Cursor { priority, shard }) => ((Reverse(priority), shard.group), Some(shard)),
            None => ((Reverse(u8::MAX), GroupId(0)), None),
        };
        let from = (cluster, first.0, first.1);
        let to = (cluster, Reverse(0), GroupId(u32::MAX));
        let groups = self
            .order
            .range((Bound::Included(from), Bound::Included(to)));
        groups.flat_map(move |&(_, Reverse(priority), group)| {
            let begin = match skipped {
                Some(last) if last.group == group => last.number.saturating_add(1),
                _ => 0,
            };
            self.numbered_from(group, begin)
                .map(move |(number, shard)| {
                    let shard_id = ShardId { group, number };
                    (
                        Cursor {
                            priority,
                            shard: shard_id,
                        },
                        shard,
                    )
                })
        })
    }
}
