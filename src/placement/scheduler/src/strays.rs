//! What a broker does with a replica that the center has not assigned to it.

use placement_model::State;
use placement_model::entity::*;

/// What to do with a replica that a broker stores but is not assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StrayAction {
    /// The center removed it, so the broker may delete it.
    Removed,
    /// The shard waits for its logs after a restore, and this one may be the most complete.
    Candidate,
    /// There is no evidence either way.
    Keep,
}

/// Classifies a replica that a broker stores. `epoch` is its newest leader epoch known to the broker.
pub fn classify_stray(state: &State, key: BrokerKey, id: ShardId, epoch: u64) -> StrayAction {
    if state.was_deleted(key.cluster, id.group) {
        return StrayAction::Removed;
    }
    let group = state.group(id.group);
    let shard = group
        .filter(|group| group.cluster == key.cluster)
        .and_then(|_| state.shard(id));
    let restored_at = state.restored_at(key.cluster);
    let had_number = |group: &Group| {
        group.cluster == key.cluster
            && group.options.is_elastic
            && id.number < state.next_number(id.group)
    };
    if shard.is_none() && group.is_some_and(had_number) && epoch >= restored_at {
        return StrayAction::Removed;
    }
    // Removing a replica starts a leader epoch, so a removal lies after every epoch that its broker knows.
    match shard.filter(|it| it.slot(key.node).is_none() && it.leader_epoch > epoch) {
        Some(shard) if shard.is_unverified() => StrayAction::Candidate,
        Some(shard) if shard.leader.is_some() && epoch >= restored_at => StrayAction::Removed,
        _ => StrayAction::Keep,
    }
}
