//! Holds back small plans while groups or elastic shards come and go. Each deleted group leaves the counts slightly
//! uneven, and the next new one would even them out without disturbing the clients of the lasting groups.

use crate::State;
use crate::entity::{ClusterId, GroupId, Millis};

/// How long after a deletion more are expected.
const CHURN_TIME_MS: Millis = 60_000;
/// The time between small plans meanwhile.
const PLAN_INTERVAL_MS: Millis = 300_000;
/// A plan with more moves is not held back.
const MOVES_PER_BROKER_MAX: usize = 2;

/// What a cluster's groups were when it was last planned.
#[derive(Debug, Default)]
pub(super) struct Churn {
    newest: Option<GroupId>,
    groups: usize,
    /// Increases with each creation and each deletion of an elastic shard.
    shard_changes: usize,
    until: Millis,
}

impl Churn {
    pub(super) fn observe(&mut self, state: &State, cluster: ClusterId, now: Millis) {
        let ids = || {
            state
                .groups()
                .filter(|group| group.cluster == cluster)
                .map(|group| group.id)
        };
        let elastic = ids().filter(|id| state.options(*id).is_elastic);
        let shard_changes = elastic
            .map(|id| 2 * state.next_number(id) as usize - state.shards(id).len())
            .sum();
        if std::mem::replace(&mut self.shard_changes, shard_changes) < shard_changes
            || ids().filter(|id| Some(*id) <= self.newest).count() < self.groups
        {
            self.until = now + CHURN_TIME_MS;
        }
        self.newest = ids().max();
        self.groups = ids().count();
    }

    /// Whether a plan of so many `moves` should wait. The first one after a broker has arrived does not.
    pub(super) fn holds_back(
        &self,
        state: &State,
        cluster: ClusterId,
        moves: usize,
        now: Millis,
    ) -> bool {
        let last = state.plans().rfind(|plan| plan.cluster == cluster);
        now < self.until
            && moves <= MOVES_PER_BROKER_MAX * state.nodes(cluster).count()
            && last.is_some_and(|last| {
                now < last.created + PLAN_INTERVAL_MS
                    && state
                        .nodes(cluster)
                        .all(|broker| broker.since < last.created)
            })
    }
}
