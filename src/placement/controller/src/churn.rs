//! Holds back small plans while groups or elastic shards come and go. Each deleted group leaves the counts slightly
//! uneven, and the next new group would balance them without disturbing the clients of the lasting groups.

use placement_model::State;
use placement_model::entity::{ClusterId, GroupId, Millis};

/// For this long after a deletion or a change of elastic shards, more such changes are expected.
const CHURN_TIME_MS: Millis = 60_000;
/// The time between small plans while such changes are expected.
const PLAN_INTERVAL_MS: Millis = 300_000;
/// A plan with more than this many moves per broker is not small, and is never held back.
const MOVES_PER_BROKER_MAX: usize = 2;

/// A summary of a cluster's groups when the cluster was last planned.
#[derive(Debug, Default)]
pub(super) struct Churn {
    /// The highest group id. Ids rise, so fewer groups up to this id mean that a group was deleted.
    newest: Option<GroupId>,
    groups: usize,
    /// A counter that increases with each creation and each deletion of an elastic shard.
    shard_changes: usize,
    /// Until when more changes are expected, in log time.
    until: Millis,
}

impl Churn {
    /// Compares the cluster's groups with those of the last call.
    pub(super) fn observe(&mut self, state: &State, cluster: ClusterId, now: Millis) {
        let ids = || {
            state
                .groups()
                .filter(|group| group.cluster == cluster)
                .map(|group| group.id)
        };
        let elastic = ids().filter(|id| state.options(*id).is_elastic);
        // A new shard raises the next number and the count of shards, and a deletion lowers only the count.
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

    /// Whether a plan of so many `moves` should wait. The first plan after a broker has arrived does not wait.
    pub(super) fn holds_back(
        &self,
        state: &State,
        cluster: ClusterId,
        moves: usize,
        now: Millis,
    ) -> bool {
        let last = state.plans().rfind(|plan| plan.cluster == cluster);
        now < self.until
            && moves <= MOVES_PER_BROKER_MAX * state.brokers(cluster).count()
            && last.is_some_and(|last| {
                now < last.created + PLAN_INTERVAL_MS
                    && state
                        .brokers(cluster)
                        .all(|broker| broker.since < last.created)
            })
    }
}
