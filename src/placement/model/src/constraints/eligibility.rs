//! Gathers what the filters need to know from the replicated state.

use super::{Candidate, DomainLimit, Duty, FailureDomain, Relation, spread};
use crate::entity::*;
use crate::reply::Constraint;
use crate::state::{BrokerEntry, State};
use std::cell::OnceCell;
use std::collections::BTreeMap;

impl Broker {
    /// Whether the filters let it own shards under these rules, whatever its caps.
    pub fn may_own(&self, rules: &Rules) -> bool {
        Candidate::new(self, rules).passes(Duty::Owner)
    }
}

impl State {
    /// A broker as a candidate for new shards of a group, whatever its caps.
    pub fn candidate<'a>(
        &self,
        cluster: ClusterId,
        options: &'a GroupOptions,
        broker: &'a Broker,
    ) -> Candidate<'a> {
        let node = broker.id;
        Candidate {
            is_disk_full: !options.is_assignment()
                && self.watermark(BrokerKey { cluster, node }) != Watermark::None,
            ..Candidate::for_group(broker, options)
        }
    }

    /// Why a broker cannot become the leader or owner of a shard of `group`; `None` if it can.
    pub fn leader_constraint(
        &self,
        group: GroupId,
        shard: &Shard,
        key: BrokerKey,
    ) -> Option<Constraint> {
        let Some(entry) = self.nodes.get(&key) else {
            return Some(Constraint::Unknown);
        };
        let options = self.options(group);
        let candidate = self.leader_candidate(key.cluster, &options.rules, shard, &entry.node);
        let counts = entry.broker_counts;
        let stopping = self
            .group(group)
            .map_or(0, |group| self.stopping_under_cap(group, &entry.node));
        candidate
            .holding(counts.replicas + stopping, counts.leaders + stopping)
            .constraint(Duty::leading(options))
    }

    /// A broker as the target of a transfer of the shard's leadership, whatever its caps.
    pub fn leader_candidate<'a>(
        &self,
        cluster: ClusterId,
        rules: &'a Rules,
        shard: &Shard,
        broker: &'a Broker,
    ) -> Candidate<'a> {
        let slot = shard.slot(broker.id);
        let leader = shard.leader.filter(|_| !rules.leader_zones.is_empty());
        let leader =
            leader.and_then(|Leader { node, .. }| self.broker(BrokerKey { cluster, node }));
        let relation = Relation {
            leads: shard.is_led_by(broker.id),
            lacks_data: slot.is_none_or(|slot| slot.role == Role::Learner),
            lags: slot.is_some_and(|slot| slot.sync != InSync::Yes),
            is_led_in_zone: leader
                .is_some_and(|leader| Candidate::new(leader, rules).keeps_lead_in_zone()),
            ..Relation::default()
        };
        Candidate {
            relation,
            ..Candidate::new(broker, rules)
        }
    }

    /// Why `to` cannot receive a replica of a shard to replace the one on `from`; `None` if it can.
    pub fn replica_constraint(
        &self,
        id: ShardId,
        from: Option<BrokerId>,
        to: BrokerId,
    ) -> Option<Constraint> {
        TargetCheck::of(self, id, from)?.constraint(to)
    }
}

/// Evaluates brokers as targets for a replica of one shard, computing the shared inputs once.
pub struct TargetCheck<'a> {
    state: &'a State,
    /// The shard's group.
    pub group: &'a Group,
    pub shard: &'a Shard,
    /// Replicas per domain, excluding the one that leaves.
    per_domain: BTreeMap<FailureDomain<'a>, u32>,
    /// Maximum replicas per domain. Computed lazily, because it visits every broker.
    allowed: OnceCell<u32>,
}

impl<'a> TargetCheck<'a> {
    /// Prepares to replace the replica on `from`. `None` if the shard does not exist.
    pub fn of(state: &'a State, id: ShardId, from: Option<BrokerId>) -> Option<TargetCheck<'a>> {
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
    pub fn constraint(&self, to: BrokerId) -> Option<Constraint> {
        let cluster = self.group.cluster;
        let Some(entry) = self.state.nodes.get(&BrokerKey { cluster, node: to }) else {
            return Some(Constraint::Unknown);
        };
        self.entry_constraint(entry)
    }

    /// Like [`TargetCheck::constraint`], for a known broker.
    pub fn entry_constraint(&self, entry: &BrokerEntry) -> Option<Constraint> {
        let broker = &entry.node;
        let mut candidate = self.state.candidate(
            self.group.cluster,
            self.state.options(self.group.id),
            broker,
        );
        candidate.relation.has_replica = self.shard.slot(broker.id).is_some();
        candidate.relation.breaks_spread = self.group.policy.strictness == Strictness::Strict
            && self.near(broker) >= self.allowed();
        candidate
            .if_need_be()
            .holding(entry.broker_counts.replicas, 0)
            .constraint(Duty::Replica)
    }

    /// Number of the shard's replicas in a broker's domain.
    pub fn near(&self, node: &Broker) -> u32 {
        let place = FailureDomain::of(node, self.group.policy.spread);
        self.per_domain.get(&place).copied().unwrap_or_default()
    }

    /// Maximum replicas per domain when they are spread as evenly as possible.
    pub fn allowed(&self) -> u32 {
        let rules = &self.state.options(self.group.id).rules;
        let limit = || DomainLimit::of(self.state, self.group.cluster, &self.group.policy, rules);
        *self.allowed.get_or_init(|| limit().max_replicas)
    }
}
