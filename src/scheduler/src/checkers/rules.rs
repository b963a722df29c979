//! Finds the shards that violate their group's rules, and the leader or owner that repairs a violation.

use crate::entity::*;
use crate::state::State;

/// Most shards that one call examines, because it blocks the apply thread. Successive calls cover the rest.
const SCAN_MAX: usize = 4_096;

/// How a shard violates the rules of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Violation {
    /// This broker holds a replica, although its labels are not allowed.
    Replica(NodeId),
    /// The leader is outside the preferred zones, or the labels of the owner are not allowed.
    Leader,
}

impl State {
    /// The first violation of a shard of `group`.
    pub(crate) fn violation(&self, group: &Group, shard: &Shard) -> Option<Violation> {
        let (options, cluster) = (self.options(group.id), group.cluster);
        let labels = |node| self.node(NodeKey { cluster, node }).map(|it| &it.labels);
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

    /// The number of shards in a cluster that violate the rules of their group.
    pub fn rule_violations(&self, cluster: ClusterId) -> usize {
        let violations = self.groups_with_options(cluster).flat_map(|(group, _)| {
            let shards = self.shards(group.id).iter();
            shards.filter_map(|shard| self.violation(group, shard))
        });
        violations.count()
    }

    /// The broker that should take over a shard with a [`Violation::Leader`]; `None` if no better one can.
    pub(crate) fn leader_by_rules(&self, group: &Group, shard: &Shard) -> Option<NodeId> {
        let (options, cluster) = (self.options(group.id), group.cluster);
        let node = shard.leader?.node;
        let (candidate, must_leave) = if options.is_assignment() {
            let labels = &self.node(NodeKey { cluster, node })?.labels;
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

    /// Whether it repairs a [`Violation::Leader`] if a broker that passes the filters takes over.
    pub(crate) fn repairs_leader(&self, group: &Group, shard: &Shard, to: NodeId) -> bool {
        let options = self.options(group.id);
        let cluster = group.cluster;
        let labels = |node| {
            self.node(NodeKey { cluster, node })
                .map(|broker| &broker.labels)
        };
        let leader = shard.leader.and_then(|leader| labels(leader.node));
        leader.is_some_and(|labels| !options.rules.allows(labels))
            || labels(to).is_some_and(|labels| options.rules.prefers(labels))
    }

    /// The violations among at most [`SCAN_MAX`] shards of a cluster. Each `turn` selects the next shards.
    pub(super) fn some_violations(
        &self,
        cluster: ClusterId,
        turn: usize,
    ) -> Vec<(ShardId, Violation)> {
        let groups = self.groups_with_options(cluster);
        let groups = groups.filter(|(_, options)| options.rules != Rules::default());
        let groups: Vec<&Group> = groups.map(|(group, _)| group).collect();
        let total: usize = groups.iter().map(|it| self.shards(it.id).len()).sum();
        let mut skipped = turn % total.div_ceil(SCAN_MAX).max(1) * SCAN_MAX;
        let shards = groups.into_iter().flat_map(|group| {
            let shards = self.shards(group.id);
            let first = skipped.min(shards.len());
            skipped -= first;
            let numbered = self.numbered_after(group.id, first);
            numbered.map(move |(number, shard)| (group, number, shard))
        });
        let violations = shards.take(SCAN_MAX).filter_map(|(group, number, shard)| {
            let id = ShardId {
                group: group.id,
                number,
            };
            Some((id, self.violation(group, shard)?))
        });
        violations.collect()
    }
}
