//! How a shard violates its group's rules, and the leader or owner that repairs a violation.

use crate::entity::*;
use crate::state::State;

/// How a shard violates the rules of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// This broker holds a replica, although its labels are not allowed.
    Replica(BrokerId),
    /// The leader is outside the preferred zones, or the labels of the owner are not allowed.
    Leader,
}

impl State {
    /// The first violation of a shard of `group`.
    pub fn violation(&self, group: &Group, shard: &Shard) -> Option<Violation> {
        let (options, cluster) = (self.options(group.id), group.cluster);
        let labels = |node| {
            self.broker(BrokerKey { cluster, node })
                .map(|broker| &broker.labels)
        };
        let mut nodes = shard.slots().iter().map(|slot| slot.node);
        match nodes.find(|node| labels(*node).is_some_and(|it| !options.rules.allows(it))) {
            Some(_) if options.is_assignment() => shard.leader.map(|_| Violation::Leader),
            Some(node) => Some(Violation::Replica(node)),
            None => {
                let is_preferred = options.rules.prefers(labels(shard.leader?.node)?);
                (!is_preferred).then_some(Violation::Leader)
            }
        }
    }

    /// The broker that should take over a shard with a [`Violation::Leader`]; `None` if no better one can.
    pub fn leader_by_rules(&self, group: &Group, shard: &Shard) -> Option<BrokerId> {
        let (options, cluster) = (self.options(group.id), group.cluster);
        let node = shard.leader?.node;
        let (candidate, must_leave) = if options.is_assignment() {
            let labels = &self.broker(BrokerKey { cluster, node })?.labels;
            let must_leave = !options.rules.allows(labels);
            (self.best_owner(group, Some(node))?, must_leave)
        } else {
            let candidate = self.best_candidate(group, shard, InSync::Yes, Some(node));
            (candidate?, false)
        };
        let is_better =
            !candidate.rank.is_last_resort && (!candidate.rank.is_outside_zones || must_leave);
        is_better.then_some(candidate.leader.node)
    }
}
