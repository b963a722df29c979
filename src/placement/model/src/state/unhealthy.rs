//! Incrementally maintained indexes of unhealthy shards, so that checkers need not scan a million healthy ones.

use super::shard_set::ShardSet;
use crate::entity::*;

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub(crate) struct UnhealthyShards {
    /// See `State::unhealthy_shards`.
    pub(crate) all: ShardSet,
    /// The subset that is leaderless or has the wrong replica count. It excludes the many shards that only have an
    /// out-of-sync replica after a broker failure, which need no action yet.
    pub(crate) urgent: ShardSet,
    /// See `State::leaderless`.
    pub(crate) leaderless: ShardSet,
    /// The shards that are sealing. They need no repair, so they are not among the others.
    pub(crate) sealing: ShardSet,
}

impl UnhealthyShards {
    /// Updates the indexes for a new or changed shard.
    pub(super) fn update(&mut self, id: ShardId, shard: &Shard, group: &Group) {
        // A consumer group needs no repair, and may have no members.
        if group.cluster == ClusterId::CONSUMERS {
            return;
        }
        let is_leaderless = shard.leader.is_none();
        let is_urgent = is_leaderless || shard.slots.len() != usize::from(group.policy.replicas);
        let healthy = |slot: &Slot| slot.role == Role::Member && slot.sync == InSync::Yes;
        let waits = shard.recovering || shard.handover.is_some();
        let is_unhealthy = is_urgent || waits || !shard.slots.iter().all(healthy);
        self.all.set(id, is_unhealthy);
        self.urgent.set(id, is_urgent);
        self.leaderless.set(id, is_leaderless);
        if let Some(lineage) = &shard.lineage {
            self.sealing.set(id, lineage.pending().is_some());
        }
    }

    /// Removes a deleted shard.
    pub(super) fn remove(&mut self, id: ShardId) {
        self.all.set(id, false);
        self.urgent.set(id, false);
        self.leaderless.set(id, false);
        self.sealing.set(id, false);
    }
}
