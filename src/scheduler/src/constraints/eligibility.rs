//! The constraints that rule out a broker as a replica target or as a leader. The first one found is reported.

use super::{DomainLimit, FailureDomain, spread};
use crate::entity::*;
use crate::reply::Constraint;
use crate::state::{NodeEntry, State};
use std::cell::OnceCell;
use std::collections::BTreeMap;

impl Node {
    /// Why the broker takes no new replicas or leaderships at all.
    fn state_constraint(&self) -> Option<Constraint> {
        let reasons = [
            (self.run.hidden, Constraint::Hidden),
            (self.liveness != Liveness::Serving, Constraint::NotServing),
            (self.stopping, Constraint::Stopping),
            (self.draining, Constraint::Draining),
            (self.maintenance.is_some(), Constraint::Maintenance),
        ];
        reasons
            .into_iter()
            .find(|(holds, _)| *holds)
            .map(|(_, constraint)| constraint)
    }

    /// Why the broker takes no new replicas, ignoring its caps.
    pub(crate) fn target_constraint(&self) -> Option<Constraint> {
        self.state_constraint()
            .or(self.cordoned.then_some(Constraint::Cordoned))
    }
}

impl NodeEntry {
    /// Why the broker takes no new replicas, including its caps.
    pub(crate) fn target_constraint(&self) -> Option<Constraint> {
        let NodeEntry { node, node_load } = self;
        let full = node
            .caps
            .replicas
            .is_some_and(|cap| node_load.replicas >= cap);
        node.target_constraint()
            .or(full.then_some(Constraint::ReplicaCap))
    }
}

impl State {
    /// Why a broker gets no new shards of a group with these options: its labels or its disk.
    pub(crate) fn group_constraint(
        &self,
        cluster: ClusterId,
        options: &GroupOptions,
        node: &Node,
    ) -> Option<Constraint> {
        if !options.rules.allows(&node.labels) {
            return Some(Constraint::Labels);
        }
        let node = node.id;
        let is_full = self.watermark(NodeKey { cluster, node }) != Watermark::None;
        (is_full && !options.is_assignment()).then_some(Constraint::DiskFull)
    }

    /// Why a broker cannot become the leader or owner of a shard of `group`; `None` if it can.
    pub fn leader_constraint(
        &self,
        group: GroupId,
        shard: &Shard,
        key: NodeKey,
    ) -> Option<Constraint> {
        let Some(entry) = self.nodes.get(&key) else {
            return Some(Constraint::Unknown);
        };
        if shard.is_led_by(key.node) {
            return Some(Constraint::LeadsAlready);
        }
        let (NodeEntry { node, node_load }, options) = (entry, self.options(group));
        let replica = match shard.slot(key.node) {
            _ if options.is_assignment() => entry
                .target_constraint()
                .or_else(|| self.group_constraint(key.cluster, options, node)),
            None => Some(Constraint::NoReplica),
            Some(slot) if slot.role == Role::Learner => Some(Constraint::NoReplica),
            Some(slot) => (slot.sync != InSync::Yes).then_some(Constraint::NotInSync),
        };
        let full = node
            .caps
            .leaders
            .is_some_and(|cap| node_load.leaders >= cap);
        let leaves_zone = !options.rules.prefers(&node.labels)
            && self.has_preferred_leader(key.cluster, &options.rules, shard);
        replica
            .or(node.state_constraint())
            .or(full.then_some(Constraint::LeaderCap))
            .or(leaves_zone.then_some(Constraint::LeaderZone))
    }

    /// Whether a shard's leader is in a preferred zone and may stay the leader.
    fn has_preferred_leader(&self, cluster: ClusterId, rules: &Rules, shard: &Shard) -> bool {
        let leader = shard.leader.map(|leader| leader.node);
        let leader = leader.and_then(|node| self.node(NodeKey { cluster, node }));
        leader.is_some_and(|it| {
            it.may_lead() && rules.prefers(&it.labels) && rules.allows(&it.labels)
        })
    }

    /// Why `to` cannot receive a replica of a shard to replace the one on `from`; `None` if it can.
    pub fn replica_constraint(
        &self,
        id: ShardId,
        from: Option<NodeId>,
        to: NodeId,
    ) -> Option<Constraint> {
        TargetCheck::of(self, id, from)?.constraint(to)
    }
}

/// Evaluates brokers as targets for a replica of one shard, computing the shared inputs once.
pub(crate) struct TargetCheck<'a> {
    state: &'a State,
    pub(super) group: &'a Group,
    pub(super) shard: &'a Shard,
    /// Replicas per domain, excluding the one that leaves.
    per_domain: BTreeMap<FailureDomain<'a>, u32>,
    /// Maximum replicas per domain. Computed lazily, because it visits every broker.
    allowed: OnceCell<u32>,
}

impl<'a> TargetCheck<'a> {
    /// Prepares to replace the replica on `from`. `None` if the shard does not exist.
    pub(crate) fn of(
        state: &'a State,
        id: ShardId,
        from: Option<NodeId>,
    ) -> Option<TargetCheck<'a>> {
        let (group, shard) = state.group(id.group).zip(state.shard(id))?;
        Some(TargetCheck {
            state,
            group,
            shard,
            per_domain: spread(state, group, shard, from),
            allowed: OnceCell::new(),
        })
    }

    /// Why a broker cannot receive the replica; `None` if it can.
    pub(crate) fn constraint(&self, to: NodeId) -> Option<Constraint> {
        let cluster = self.group.cluster;
        let Some(entry) = self.state.nodes.get(&NodeKey { cluster, node: to }) else {
            return Some(Constraint::Unknown);
        };
        self.entry_constraint(entry)
    }

    pub(super) fn entry_constraint(&self, entry: &NodeEntry) -> Option<Constraint> {
        if self.shard.slot(entry.node.id).is_some() {
            return Some(Constraint::HasReplica);
        }
        let (state, group) = (self.state, self.group);
        let own = entry.target_constraint();
        own.or_else(|| state.group_constraint(group.cluster, state.options(group.id), &entry.node))
            .or_else(|| self.domain_constraint(&entry.node))
    }

    fn domain_constraint(&self, node: &Node) -> Option<Constraint> {
        let strict = self.group.policy.strictness == Strictness::Strict;
        (strict && self.near(node) >= self.allowed()).then_some(Constraint::Domain)
    }

    /// Number of the shard's replicas in a broker's domain.
    pub(crate) fn near(&self, node: &Node) -> u32 {
        let place = FailureDomain::of(node, self.group.policy.spread);
        self.per_domain.get(&place).copied().unwrap_or_default()
    }

    /// Maximum replicas per domain when they are spread as evenly as possible.
    pub(crate) fn allowed(&self) -> u32 {
        let rules = &self.state.options(self.group.id).rules;
        let limit = || DomainLimit::of(self.state, self.group.cluster, &self.group.policy, rules);
        *self.allowed.get_or_init(|| limit().max_replicas)
    }
}
