//! The status of repairing rule violations and of relieving full brokers.

use super::IntentContext;
use super::blockers::{SHARDS_MAX, first_of_all};
use crate::blocker::{Blocker, NoRelief};
use crate::checkers::relief::{relief_candidates, relief_kind, relieving_transfer};
use crate::checkers::rules::repairs_leader;
use crate::targets::{Obstacle, Targets};
use placement_model::entity::*;
use placement_model::unlogged::intents::{Intent, IntentKind};
use placement_model::{Constraint, Violation};

/// A relief counts as blocked if no replica has started to leave it for this many report intervals.
const RELIEF_INTERVALS: u64 = 8;

impl IntentContext<'_> {
    /// One intent for each group with shards that violate its rules.
    pub(super) fn rules(&self) -> impl Iterator<Item = Intent> {
        let groups = self.state.groups_with_options(self.cluster.id);
        groups.filter_map(|(group, _)| {
            let shards = self.state.numbered(group.id);
            let violations = shards.filter_map(|(number, shard)| {
                let id = ShardId {
                    group: group.id,
                    number,
                };
                Some((id, self.state.violation(group, shard)?))
            });
            let violations: Vec<_> = violations.collect();
            let blockers = violations.iter().take(SHARDS_MAX);
            let blockers = blockers.map(|(id, violation)| self.rule_blocker(*id, *violation));
            let is_moving = self.operators().any(|operator| {
                operator.shard.group == group.id && self.operator_blocker(operator).is_none()
            });
            let title = format!("apply the rules of group {}", group.name);
            let remaining = violations.len();
            let intent = Intent::new(IntentKind::Rules, group.id.0.into(), title, remaining);
            let blocker = first_of_all(blockers).filter(|_| !is_moving);
            (remaining > 0).then(|| intent.blocked_by(blocker))
        })
    }

    fn rule_blocker(&self, id: ShardId, violation: Violation) -> Option<Blocker> {
        if let Violation::Replica(node) = violation {
            let shard = std::iter::once((id, Some(node)));
            return self.first_if_all_blocked(std::iter::empty(), Kind::Rule, shard);
        }
        let (group, shard) = self.shard(id)?;
        if self.state.leader_by_rules(group, shard).is_some() {
            return self.memory_blocker(id, |to| repairs_leader(self.state, group, shard, to));
        }
        let name = self.name(id);
        let (options, cluster) = (self.state.options(id.group), self.cluster.id);
        let owner = self.state.broker(BrokerKey {
            cluster,
            node: shard.leader?.node,
        })?;
        let label = options.rules.unmet(&owner.labels).map(Into::into);
        if label.is_some() || options.is_assignment() {
            return Some(Blocker::NoOwner { shard: name, label });
        }
        let replica = shard.replicas().find_map(|node| {
            let key = BrokerKey { cluster, node };
            let broker = self
                .state
                .broker(key)
                .filter(|broker| options.rules.prefers(&broker.labels))?;
            let constraint = if self.down.contains(node) {
                Constraint::NotServing
            } else {
                self.state.leader_constraint(id.group, shard, key)?
            };
            let fix = self.fix(broker.id, Obstacle::Constraint(constraint));
            Some((node, constraint, fix))
        });
        Some(Blocker::NoPreferredLeader {
            shard: name,
            replica,
        })
    }

    /// One intent for each disk and each memory above the high watermark.
    pub(super) fn reliefs(&self) -> impl Iterator<Item = Intent> {
        self.targets.ledger.full().map(|(broker, size, since)| {
            let kind = if size == Resource::Memory {
                IntentKind::Memory
            } else {
                IntentKind::Disk
            };
            let title = format!("relieve the {} of broker {broker}", size.name());
            let mut intent = Intent::new(kind, broker.0.into(), title, 1);
            intent.node = Some(broker);
            intent.blocked_by(self.relief_blocker(broker, size, since))
        })
    }

    /// Why a shard cannot leave a full broker, neither with its leadership nor as a replica.
    fn departure_blocker(
        &self,
        id: ShardId,
        from: BrokerId,
        size: Resource,
        targets: &mut Targets<'_>,
    ) -> Option<Blocker> {
        if size == Resource::Memory && relieving_transfer(self.state, id, from, targets).is_some() {
            return None;
        }
        self.target_blocker(id, relief_kind(size), Some(from))
    }

    fn relief_blocker(&self, node: BrokerId, size: Resource, since: Millis) -> Option<Blocker> {
        let leaves = |it: &&Operator| it.from == Some(node) && self.shard(it.shard).is_some();
        if self.operators().any(|operator| leaves(&operator)) {
            let running = self.operators().filter(leaves);
            return first_of_all(running.map(|operator| self.operator_blocker(operator)));
        }
        let excess = self.targets.ledger.excess(node, size);
        if excess.is_some_and(|excess| excess > 0) {
            let key = BrokerKey {
                cluster: self.cluster.id,
                node,
            };
            let mut shards = relief_candidates(self.state, key, size, &self.targets).peekable();
            if shards.peek().is_none() {
                return Some(Blocker::NothingToMove { broker: node, size });
            }
            let shards = shards.take(SHARDS_MAX);
            let mut targets = self.targets.clone();
            return first_of_all(
                shards.map(|(id, _)| self.departure_blocker(id, node, size, &mut targets)),
            );
        }
        let newest = self.state.operators().rev().find(leaves);
        let last = newest.map_or(since, |operator| operator.created.max(since));
        let interval = self.state.load_settings(self.cluster.id).report_interval_ms;
        let cause = match excess {
            Some(_) => NoRelief::NotFreed,
            None if self.down.contains(node) => NoRelief::Down,
            None => NoRelief::NoReports,
        };
        let is_overdue = self.now.saturating_sub(last) > RELIEF_INTERVALS * interval;
        is_overdue.then_some(Blocker::NotRelieved {
            broker: node,
            cause,
        })
    }
}
