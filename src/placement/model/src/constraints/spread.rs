//! Detects shards whose replicas are not spread over failure domains as evenly as possible.

use super::{DomainLimit, spread};
use crate::entity::*;
use crate::state::State;

/// Checks the spread of a group's shards. Valid while the set of brokers is unchanged.
#[derive(Clone, Debug)]
pub struct Spread<'a> {
    state: &'a State,
    group: &'a Group,
    limit: DomainLimit,
}

impl<'a> Spread<'a> {
    /// Computes the per-domain limit once for all shards of the group.
    pub fn of(state: &'a State, group: &'a Group) -> Spread<'a> {
        Spread {
            state,
            group,
            limit: DomainLimit::of(
                state,
                group.cluster,
                &group.policy,
                &state.options(group.id).rules,
            ),
        }
    }

    /// Whether the spread is strict, and the shard is crowded or has all of its replicas in one domain.
    pub fn is_broken(&self, shard: &Shard) -> bool {
        let policy = &self.group.policy;
        // During a move, the extra replica may share a domain with the one that it replaces.
        policy.strictness == Strictness::Strict
            && (2..=usize::from(policy.replicas)).contains(&shard.slots().len())
            && (self.is_crowded(shard) || spread(self.state, self.group, shard, None).len() == 1)
    }

    /// Whether a rack, zone or host holds more of the shard's replicas than necessary.
    pub fn is_crowded(&self, shard: &Shard) -> bool {
        let counts = spread(self.state, self.group, shard, None);
        counts
            .values()
            .any(|count| *count > self.limit.max_replicas)
    }
}
