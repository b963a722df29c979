//! Commands that make the shards of assignment groups wait for room.

use super::{ApplyResult, Edit};
use crate::entity::*;
use crate::record::Key;
use crate::reply::{Rejection, Reply};

impl Edit<'_> {
    pub(super) fn enforce_caps(&mut self, id: ClusterId) -> ApplyResult {
        let cluster = self.cluster(id)?.clone();
        if cluster.enforces_caps {
            return Ok(Reply::Done);
        }
        self.state.clusters.insert(
            id,
            Cluster {
                enforces_caps: true,
                ..cluster
            },
        );
        self.touched.push(Key::Cluster(id));
        // They would count against the cap of their last owner.
        let ownerless: Vec<ShardId> = self.state.ownerless(id).collect();
        for shard in ownerless {
            self.edit_shard(shard, Shard::clear_owner);
        }
        Ok(Reply::Done)
    }

    pub(super) fn preempt(&mut self, id: ShardId, expected: u64) -> ApplyResult {
        self.check_shard_epoch(id, expected)?;
        if !self.state.waits_for_room(self.group(id.group)?) {
            return Err(Rejection::Invalid(format!(
                "shard {id} cannot wait for room"
            )));
        }
        Ok(self.edit_shard(id, Shard::clear_owner))
    }
}
