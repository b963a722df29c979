//! Proposes replica moves within the cluster's limits: repairs first, then drains, full disks and rule violations.

use super::Observations;
use super::rules::Violation;
use crate::command::{Command, MoveRequest};
use crate::constraints::{TargetCheck, Usage, spread};
use crate::entity::*;
use crate::load::DiskLedger;
use crate::state::{NodeEntry, State};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Most shards that one call tries to place, for repairs and for drains each. An attempt costs time proportional to the
/// number of brokers, and blocks the apply thread.
const ATTEMPTS_MAX: usize = 256;
/// Interval at which the candidate list rotates; about the interval between calls.
const ROTATION_PERIOD: Millis = 100;
/// Most leadership transfers that one call proposes for rule violations.
const TRANSFERS_MAX: usize = 64;

pub(crate) fn propose(
    state: &State,
    cluster: &Cluster,
    observed: &Observations,
    now: Millis,
    commands: &mut Vec<Command>,
) {
    let mut moves = Moves {
        state,
        cluster,
        observed,
        now,
        usage: Usage::of(state, cluster.id),
        disks: DiskLedger::new(state, observed.disks.get(&cluster.id).map(Arc::as_ref)),
        proposed: BTreeSet::new(),
        commands,
    };
    moves.count_bytes();
    moves.repair();
    moves.drain();
    moves.relieve_disks();
    moves.apply_rules();
}

struct Moves<'a> {
    state: &'a State,
    cluster: &'a Cluster,
    observed: &'a Observations,
    now: Millis,
    usage: Usage,
    disks: DiskLedger<'a>,
    /// The shards for which this call has proposed a move.
    proposed: BTreeSet<ShardId>,
    commands: &'a mut Vec<Command>,
}

impl Moves<'_> {
    /// Adds the running moves whose size no plan has recorded to the byte budgets.
    fn count_bytes(&mut self) {
        for operator in self.state.running() {
            let is_counted = operator
                .plan
                .is_some_and(|it| self.state.plan_load(it).is_some());
            if let Some(to) = operator.to.filter(|_| !is_counted) {
                self.usage.add_bytes(to, self.disks.size(operator.shard));
            }
        }
    }

    /// Repairs shards with missing, lost or surplus replicas, smallest ISR first.
    fn repair(&mut self) {
        let state = self.state;
        let lost = state
            .node_entries(self.cluster.id)
            .any(|entry| entry.node_load.replicas > 0 && self.is_lost(entry.node.id));
        // While no broker counts as lost, only a wrong replica count needs repair.
        let all = lost.then(|| state.unhealthy_shards());
        let urgent = (!lost).then(|| state.urgent());
        let unhealthy_shards: Vec<_> = all
            .into_iter()
            .flatten()
            .chain(urgent.into_iter().flatten())
            .filter_map(|id| {
                let (group, shard) = state.group(id.group).zip(state.shard(id))?;
                let idle = shard.leader.is_some() && state.operator_of(id).is_none();
                let (from, adds) = self.needed_repair(group, shard).filter(|_| idle)?;
                Some((
                    shard.isr().count(),
                    Reverse(group.policy.priority),
                    id,
                    from,
                    adds,
                ))
            })
            .collect();
        for (_, _, id, from, adds) in urgent_and_others(unhealthy_shards, self.now) {
            self.start(id, Kind::Repair, from, adds);
        }
    }

    /// Returns the replica to remove, if any, and whether to add one. `None` if the shard needs no repair.
    fn needed_repair(&self, group: &Group, shard: &Shard) -> Option<(Option<NodeId>, bool)> {
        if group.cluster != self.cluster.id {
            return None;
        }
        let wanted = usize::from(group.policy.replicas);
        let lost = shard
            .slots()
            .iter()
            .map(|slot| slot.node)
            .find(|node| self.is_lost(*node));
        match shard.slots().len() {
            replicas if replicas > wanted => {
                Some((lost.or_else(|| self.surplus(group, shard)), false))
            }
            replicas if replicas < wanted => Some((None, true)),
            _ => lost.map(|node| (Some(node), true)),
        }
    }

    fn is_lost(&self, node: NodeId) -> bool {
        let key = NodeKey {
            cluster: self.cluster.id,
            node,
        };
        let Some(node) = self.state.node(key) else {
            return true;
        };
        let away = self.observed.away.get(&key).copied().unwrap_or_default();
        let away = away.max(self.now.saturating_sub(node.since));
        let waited = away >= self.cluster.limits.replace_after;
        match node.liveness {
            Liveness::Removed => true,
            // A drain does not wait for a broker that is down.
            Liveness::Fenced if node.draining => true,
            Liveness::Registered | Liveness::Fenced => waited && node.maintenance.is_none(),
            Liveness::Serving => false,
        }
    }

    /// Picks the surplus replica that is cheapest to drop.
    fn surplus(&self, group: &Group, shard: &Shard) -> Option<NodeId> {
        let near = spread(self.state, group, shard, None);
        let dispensable = |slot: &&Slot| {
            let key = NodeKey {
                cluster: group.cluster,
                node: slot.node,
            };
            let node = self.state.node(key);
            let crowd = node.and_then(|node| {
                near.get(&crate::constraints::FailureDomain::of(
                    node,
                    group.policy.spread,
                ))
            });
            let rules = &self.state.options(group.id).rules;
            let suitable = node.is_some_and(|node| node.may_lead() && rules.allows(&node.labels));
            let leads = shard.is_led_by(slot.node);
            (
                slot.sync != InSync::Yes,
                !suitable,
                crowd.copied(),
                !leads,
                self.state.node_load(key).replicas,
            )
        };
        shard
            .slots()
            .iter()
            .max_by_key(dispensable)
            .map(|slot| slot.node)
    }

    /// Moves replicas off draining brokers.
    fn drain(&mut self) {
        let (state, cluster) = (self.state, self.cluster.id);
        let gives = |entry: &&NodeEntry| {
            let node = &entry.node;
            node.draining
                && node.liveness == Liveness::Serving
                && entry.node_load.replicas > 0
                && self.usage.spent(state, cluster, Some(node.id)).is_none()
        };
        let sources = state.node_entries(cluster).filter(gives);
        let mut here: BTreeMap<NodeId, Vec<ShardId>> =
            sources.map(|source| (source.node.id, Vec::new())).collect();
        if here.is_empty() || !self.usage.has_capacity(state, cluster) {
            return;
        }
        let led = state
            .walk(cluster, None)
            .filter(|(_, shard)| shard.leader.is_some());
        for (cursor, shard) in led {
            for slot in shard.slots() {
                if let Some(shards) = here.get_mut(&slot.node) {
                    shards.push(cursor.shard);
                }
            }
        }
        // The draining brokers share one budget of attempts.
        let attempts = (ATTEMPTS_MAX / here.len()).max(1);
        for (node, mut shards) in here {
            rotate_by_time(&mut shards, self.now, attempts);
            for id in shards.into_iter().take(attempts) {
                if self.usage.spent(state, cluster, Some(node)).is_some() {
                    break;
                }
                if state.operator_of(id).is_none() {
                    self.start(id, Kind::Drain, Some(node), true);
                }
            }
        }
    }

    /// Moves replicas off the brokers above the high watermark, the largest first that frees no more than necessary.
    fn relieve_disks(&mut self) {
        let (state, cluster) = (self.state, self.cluster.id);
        let is_full = |node: &NodeId| {
            let key = NodeKey {
                cluster,
                node: *node,
            };
            state.watermark(key) == Watermark::High
                && self.usage.spent(state, cluster, Some(*node)).is_none()
        };
        let full: Vec<NodeId> = self.disks.overfull().filter(is_full).collect();
        // One broker per call, because each costs a walk over the cluster.
        let Some(node) = full.get(turn(self.now) % full.len().max(1)).copied() else {
            return;
        };
        let excess = self.disks.excess(node);
        let held = state
            .walk(cluster, None)
            .filter(|(_, shard)| shard.slot(node).is_some());
        let candidates = held.filter_map(|(cursor, _)| {
            let (id, size) = (cursor.shard, self.disks.size(cursor.shard));
            let order = (size > excess, size.abs_diff(excess), id);
            (size > 0 && !state.is_unhealthy(id)).then_some(order)
        });
        for (.., id) in urgent_and_others(candidates.collect(), self.now) {
            if self.disks.excess(node) == 0 {
                return;
            }
            self.start(id, Kind::Disk, Some(node), true);
        }
    }

    /// Moves the replicas and leaders that violate their group's rules.
    fn apply_rules(&mut self) {
        let (state, cluster) = (self.state, self.cluster.id);
        let mut violations = state.some_violations(cluster, turn(self.now));
        rotate_by_time(&mut violations, self.now, ATTEMPTS_MAX);
        let mut transfers = match state.is_at_handover_limit(cluster) {
            true => 0,
            false => TRANSFERS_MAX,
        };
        for (id, violation) in violations.into_iter().take(ATTEMPTS_MAX) {
            let Some((group, shard)) = state.group(id.group).zip(state.shard(id)) else {
                continue;
            };
            if shard.acting_leader().is_none() || state.operator_of(id).is_some() {
                continue;
            }
            if let Violation::Replica(node) = violation {
                self.start(id, Kind::Rule, Some(node), true);
            } else if transfers > 0
                && let Some(to) = state.leader_by_rules(group, shard)
            {
                transfers -= 1;
                self.commands.push(Command::TransferLeader {
                    shard: id,
                    // An owner is chosen when the command is applied, so that the shards spread over the brokers.
                    to: Some(to).filter(|_| !state.options(id.group).is_assignment()),
                    expected: Some(shard.shard_epoch),
                });
            }
        }
    }

    /// Whether a move leaves the shard's replicas spread at least as well as they need to be, or as they are.
    fn keeps_spread(&self, shard: ShardId, from: Option<NodeId>, to: &Node) -> bool {
        let cluster = self.cluster.id;
        let source = from.and_then(|node| self.state.node(NodeKey { cluster, node }));
        let check = TargetCheck::of(self.state, shard, from).zip(source);
        check.is_some_and(|(check, source)| {
            check.near(to) <= check.near(source) || check.near(to) < check.allowed()
        })
    }

    /// Proposes a move if the limits allow it and a target exists.
    fn start(&mut self, shard: ShardId, kind: Kind, from: Option<NodeId>, adds: bool) {
        let (state, cluster) = (self.state, self.cluster.id);
        let Some(expected) = state.shard(shard).map(|shard| shard.shard_epoch) else {
            return;
        };
        if state.options(shard.group).is_assignment() || self.proposed.contains(&shard) {
            return;
        }
        let bytes = self.disks.size(shard);
        let free = |node: &Node| {
            self.usage
                .exceeded(state, cluster, from, Some(node.id))
                .is_none()
                && self.usage.has_budget(state, cluster, node.id, bytes)
                && self.disks.has_room(node.id, bytes)
                && (kind != Kind::Disk || self.keeps_spread(shard, from, node))
        };
        let to = if adds && self.usage.has_capacity(state, cluster) {
            state.best_target(shard, from, free)
        } else {
            None
        };
        if to.is_none() && (adds || from.is_none()) {
            return;
        }
        self.usage.add(state, cluster, from, to);
        if let Some(to) = to {
            self.usage.add_bytes(to, bytes);
        }
        self.disks.book(shard, from, to);
        self.proposed.insert(shard);
        let request = MoveRequest {
            shard,
            expected,
            kind,
            from,
            to,
            plan: None,
        };
        self.commands.push(Command::StartMove(request));
    }
}

/// Selects the most urgent (smallest) items and as many of the others. The others rotate over time, so that shards that
/// cannot be repaired do not starve the rest.
fn urgent_and_others<T: Ord>(mut all: Vec<T>, now: Millis) -> impl Iterator<Item = T> {
    let urgent = all.len().min(ATTEMPTS_MAX / 2);
    if urgent < all.len() {
        all.select_nth_unstable(urgent);
        rotate_by_time(&mut all[urgent..], now, ATTEMPTS_MAX / 2);
    }
    all[..urgent].sort_unstable();
    all.into_iter().take(ATTEMPTS_MAX)
}

/// Rotates the list by `step` more for each elapsed [`ROTATION_PERIOD`].
fn rotate_by_time<T>(list: &mut [T], now: Millis, step: usize) {
    let first = turn(now).wrapping_mul(step) % list.len().max(1);
    list.rotate_left(first);
}

/// The number of elapsed [`ROTATION_PERIOD`]s.
fn turn(now: Millis) -> usize {
    usize::try_from(now / ROTATION_PERIOD).unwrap_or_default()
}
