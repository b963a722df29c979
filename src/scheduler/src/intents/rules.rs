//! The status of repairing rule violations and of relieving full disks.

use super::blockers::{Blocker, SHARDS_MAX, first_of_all};
use super::{Intent, IntentContext, IntentKind};
use crate::checkers::rules::Violation;
use crate::entity::*;

/// A full disk counts as blocked if no replica has started to leave it for this many report intervals.
const RELIEF_INTERVALS: u64 = 12;

impl IntentContext<'_> {
    /// One intent for each group with shards that violate its rules.
    pub(super) fn rules(&self) -> impl Iterator<Item = Intent> {
        let groups = self.state.groups_with_options(self.cluster.id);
        groups.filter_map(|(group, _)| {
            let shards = (0..).zip(self.state.shards(group.id));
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
            return self.first_if_all_blocked(std::iter::empty(), shard);
        }
        let (group, shard) = self.shard(id)?;
        if self.state.leader_by_rules(group, shard).is_some() {
            return None;
        }
        let name = self.name(id);
        let (reason, remedy) = match self.state.options(id.group).mode {
            GroupMode::Assignment => (
                format!("no broker that matches the rules can own shard {name}"),
                "start or label a broker, or change the group's rules",
            ),
            GroupMode::Replicated => (
                format!("no in-sync replica in a preferred zone can lead shard {name}"),
                "start the brokers of that zone, spread the group over zones, or change its rules",
            ),
        };
        Some((reason, remedy.to_owned()))
    }

    /// One intent for each broker above the high watermark.
    pub(super) fn full_disks(&self) -> impl Iterator<Item = Intent> {
        let disks = self.state.scheduling.disks.iter();
        let full = disks.filter(|(key, pressure)| {
            key.cluster == self.cluster.id && pressure.watermark == Watermark::High
        });
        full.map(|(key, pressure)| {
            let node = key.node;
            let title = format!("relieve the disk of broker {node}");
            let mut intent = Intent::new(IntentKind::Disk, node.0.into(), title, 1);
            intent.node = Some(node);
            intent.blocked_by(self.relief_blocker(node, pressure.since))
        })
    }

    /// Sizes are known only to the Raft leader, so this also infers a lack of room from a lack of moves.
    fn relief_blocker(&self, node: NodeId, since: Millis) -> Option<Blocker> {
        let leaves = |it: &&Operator| it.from == Some(node) && self.shard(it.shard).is_some();
        if self.operators().any(|operator| leaves(&operator)) {
            let running = self.operators().filter(leaves);
            return first_of_all(running.map(|operator| self.operator_blocker(operator)));
        }
        let newest = self.state.operators().rev().find(leaves);
        let last = newest.map_or(since, |operator| operator.created.max(since));
        let interval = self.state.load_settings(self.cluster.id).report_interval_ms;
        (self.now.saturating_sub(last) > RELIEF_INTERVALS * interval).then(|| {
            let reason = format!(
                "no broker has room below its low watermark for a replica of broker {node} within the rules and the \
                 spread, or the broker has stopped reporting its load"
            );
            let remedy = "free disk space, add a broker, or raise the watermarks";
            (reason, remedy.to_owned())
        })
    }
}
