//! Which shards need attention, kept as they change, so that nobody has to look through a million healthy ones.

use super::shard_set::ShardSet;
use crate::entity::*;

/// Shards that are not as they should be.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub(crate) struct Ailments {
    /// See `State::ailing`.
    pub(crate) all: ShardSet,
    /// Among them those without leader, or with another number of copies than their policy asks for. After the loss of
    /// a node very many shards have a copy that is out of sync, and none of them is here: waiting is all that they
    /// need.
    pub(crate) pressing: ShardSet,
    /// See `State::leaderless`.
    pub(crate) leaderless: ShardSet,
}

impl Ailments {
    /// Takes note of how a shard is now.
    pub(super) fn examine(&mut self, id: ShardId, shard: &Shard, policy: &Policy) {
        let is_leaderless = shard.leader.is_none();
        let presses = is_leaderless || shard.slots.len() != usize::from(policy.replicas);
        let healthy = |slot: &Slot| slot.role == Role::Member && slot.sync == InSync::Yes;
        let waits = shard.recovering || shard.handover.is_some();
        let ails = presses || waits || !shard.slots.iter().all(healthy);
        self.all.set(id, ails);
        self.pressing.set(id, presses);
        self.leaderless.set(id, is_leaderless);
    }

    /// Forgets a shard that is gone.
    pub(super) fn forget(&mut self, id: ShardId) {
        self.all.set(id, false);
        self.pressing.set(id, false);
        self.leaderless.set(id, false);
    }
}
