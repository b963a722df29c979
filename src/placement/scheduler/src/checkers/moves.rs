//! Proposes replica moves within the cluster's limits: repairs first, then drains, full brokers and rule violations.

use super::Observations;
use super::relief::{relief_candidates, relief_kind, relieving_transfer};
use crate::checkers::rules::repairs_leader;
use crate::checkers::rules::some_violations;
use crate::hosts;
use crate::targets::{Targets, Urgency, has_capacity};
use placement_model::constraints::spread;
use placement_model::entity::*;
use placement_model::{BrokerEntry, Command, MoveRequest, Rejection, State, Violation};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Most shards that one call tries to place, for repairs and for drains each. An attempt costs time proportional to the
/// number of brokers, and blocks the apply thread.
const ATTEMPTS_MAX: usize = 256;
/// Interval at which the candidate list rotates; about the interval between calls.
const ROTATION_PERIOD: Millis = 100;
/// How long a move that waits for a broker may use up a limit.
const STUCK_MS: Millis = 15_000;
/// Most brokers that one call relieves. Each costs a walk over the cluster.
const RELIEFS_MAX: usize = 3;
/// Most leadership transfers that one call proposes for rule violations.
const TRANSFERS_MAX: usize = 64;

pub(crate) fn propose(
    state: &State,
    cluster: &Cluster,
    observed: &Observations,
    targets: &mut Targets<'_>,
    now: Millis,
    commands: &mut Vec<Command>,
) {
    let mut moves = Moves {
        state,
        cluster,
        observed,
        now,
        targets,
        proposed: BTreeSet::new(),
        commands,
    };
    moves.repair();
    moves.drain();
    moves.relieve_full();
    moves.apply_rules();
}

struct Moves<'a, 't> {
    state: &'a State,
    cluster: &'a Cluster,
    observed: &'a Observations,
    now: Millis,
    targets: &'a mut Targets<'t>,
    /// The shards for which this call has proposed a move.
    proposed: BTreeSet<ShardId>,
    commands: &'a mut Vec<Command>,
}

impl Moves<'_, '_> {
    /// Repairs shards with missing, lost or surplus replicas, smallest ISR first.
    fn repair(&mut self) {
        let state = self.state;
        let lost = !self.observed.failed_replicas.is_empty()
            || state.broker_entries(self.cluster.id).any(|entry| {
                entry.broker_counts.replicas > 0
                    && (self.is_lost(entry.node.id) || self.is_given_up(entry.node.id))
            });
        // While no broker or replica counts as lost, only a wrong replica count needs repair.
        let all = lost.then(|| state.unhealthy_shards());
        let urgent = (!lost).then(|| state.urgent());
        let stuck = state.running().filter(|it| self.holds_up_others(it));
        let cancellations = stuck.map(|operator| Command::CancelOperator {
            operator: operator.id,
            reason: "it waited for brokers that are down, and held up other moves".to_owned(),
        });
        self.commands.extend(cancellations.collect::<Vec<_>>());
        let unhealthy_shards: Vec<_> = all
            .into_iter()
            .flatten()
            .chain(urgent.into_iter().flatten())
            .filter_map(|id| {
                let (group, shard) = state.group(id.group).zip(state.shard(id))?;
                let idle = shard.leader.is_some() && state.operator_of(id).is_none();
                let (from, adds) = self.needed_repair(id, group, shard).filter(|_| idle)?;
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
            // With a strict spread, one lost replica may have no target while another one has.
            let others = state.shard(id).into_iter().flat_map(Shard::replicas);
            for other in others.filter(|node| adds && from.is_some_and(|from| from != *node)) {
                if self.is_lost(other) || self.has_failed(id, other) {
                    self.start(id, Kind::Repair, Some(other), true);
                }
            }
        }
    }

    /// Whether an operator waits for brokers that are down, and meanwhile keeps their repair from starting, or uses up
    /// a limit that other moves need.
    fn holds_up_others(&self, operator: &Operator) -> bool {
        let (state, id, cluster) = (self.state, operator.shard, self.cluster.id);
        let group = state.group(id.group).filter(|it| it.cluster == cluster);
        group.and(state.shard(id)).is_some_and(|shard| {
            let is_stuck = || {
                matches!(
                    state.advanced(operator),
                    Err(Rejection::TooFewInSync { .. })
                )
            };
            let is_at_limit = || {
                (self
                    .targets
                    .usage
                    .exceeded(state, cluster, operator.from, operator.to))
                .is_some()
            };
            let is_away = |node| {
                let node = state.broker(BrokerKey { cluster, node });
                node.is_some_and(|it| {
                    it.liveness == Liveness::Fenced && self.now > it.since + STUCK_MS
                })
            };
            let mut awaited = shard
                .replicas()
                .filter(|it| shard.leader.is_none() || Some(*it) != operator.from);
            awaited.any(|node| self.is_lost(node) || is_away(node) && is_at_limit())
                && (shard.leader.is_none() || is_stuck())
        })
    }

    /// Returns the replica to remove, if any, and whether to add one. `None` if the shard needs no repair.
    fn needed_repair(
        &self,
        id: ShardId,
        group: &Group,
        shard: &Shard,
    ) -> Option<(Option<BrokerId>, bool)> {
        if group.cluster != self.cluster.id {
            return None;
        }
        let wanted = usize::from(group.policy.replicas);
        let lost = shard
            .slots()
            .iter()
            .map(|slot| slot.node)
            .find(|node| self.is_lost(*node));
        let mut behind = shard
            .replicas()
            .filter(|node| shard.isr().all(|member| member != *node));
        let lost = lost
            .or_else(|| behind.find(|node| self.is_given_up(*node) || self.has_failed(id, *node)));
        match shard.slots().len() {
            replicas if replicas > wanted => {
                Some((lost.or_else(|| self.surplus(group, shard)), false))
            }
            replicas if replicas < wanted => Some((None, true)),
            _ => lost.map(|node| (Some(node), true)),
        }
    }

    /// Whether a broker has had a fault in replication for so long that its replicas outside the ISR are replaced.
    fn is_given_up(&self, node: BrokerId) -> bool {
        let broker = self.state.broker(BrokerKey {
            cluster: self.cluster.id,
            node,
        });
        let suspicion = broker
            .filter(|broker| broker.may_lead())
            .and_then(|broker| broker.suspicion);
        suspicion.is_some_and(|Suspicion { symptom, since, .. }| {
            symptom >= Symptom::Isolated
                && self.now.saturating_sub(since) >= self.cluster.limits.replace_after
        })
    }

    /// Whether a replica has failed for good. A broker in maintenance may be getting a new disk.
    fn has_failed(&self, id: ShardId, node: BrokerId) -> bool {
        let cluster = self.cluster.id;
        self.observed.failed_replicas.contains(&(id, node))
            && self
                .state
                .broker(BrokerKey { cluster, node })
                .is_some_and(Broker::may_lead)
    }

    fn is_lost(&self, node: BrokerId) -> bool {
        let key = BrokerKey {
            cluster: self.cluster.id,
            node,
        };
        let Some(node) = self.state.broker(key) else {
            return true;
        };
        let away = self.observed.away.get(&key).copied().unwrap_or_default();
        let away = away.max(self.now.saturating_sub(node.since));
        let delay = self.observed.delays.get(&key).copied().unwrap_or_default();
        let waited = away >= self.cluster.limits.replace_after.saturating_add(delay);
        match node.liveness {
            Liveness::Removed => true,
            // A drain does not wait for a broker that is down.
            Liveness::Fenced if node.draining => true,
            Liveness::Registered | Liveness::Fenced => waited && node.maintenance.is_none(),
            Liveness::Serving => false,
        }
    }

    /// Picks the surplus replica that is cheapest to drop.
    fn surplus(&self, group: &Group, shard: &Shard) -> Option<BrokerId> {
        let near = spread(self.state, group, shard, None);
        let all = hosts::staying(self.state, group.cluster, shard, None);
        let dispensable = |slot: &&Slot| {
            let key = BrokerKey {
                cluster: group.cluster,
                node: slot.node,
            };
            let node = self.state.broker(key);
            let crowd = node.and_then(|node| {
                near.get(&placement_model::constraints::FailureDomain::of(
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
                node.map(|node| hosts::count_beside(node, all.iter().copied(), Domain::Host)),
                !leads,
                self.state.broker_counts(key).replicas,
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
        let gives = |entry: &&BrokerEntry| {
            let node = &entry.node;
            node.draining
                && node.liveness == Liveness::Serving
                && entry.broker_counts.replicas > 0
                && self
                    .targets
                    .usage
                    .spent(state, cluster, Some(node.id))
                    .is_none()
        };
        let sources = state.broker_entries(cluster).filter(gives);
        let mut here: BTreeMap<BrokerId, Vec<ShardId>> =
            sources.map(|source| (source.node.id, Vec::new())).collect();
        if here.is_empty() || !has_capacity(&self.targets.usage, state, cluster) {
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
                if self
                    .targets
                    .usage
                    .spent(state, cluster, Some(node))
                    .is_some()
                {
                    break;
                }
                if state.operator_of(id).is_none() {
                    self.start(id, Kind::Drain, Some(node), true);
                }
            }
        }
    }

    /// Moves shards off the brokers above a high watermark, the largest first that frees no more than necessary.
    fn relieve_full(&mut self) {
        let full = self.targets.ledger.full().filter_map(|(broker, size, _)| {
            let excess = self
                .targets
                .ledger
                .excess(broker, size)
                .filter(|excess| *excess > 0)?;
            let spent = self
                .targets
                .usage
                .spent(self.state, self.cluster.id, Some(broker));
            // Memory can also leave with a leadership, which no limit on copies holds up.
            (spent.is_none() || size == Resource::Memory).then_some((broker, size, excess))
        });
        let mut full: Vec<_> = full.collect();
        rotate_by_time(&mut full, self.now, RELIEFS_MAX);
        for (broker, size, excess) in full.into_iter().take(RELIEFS_MAX) {
            self.relieve(broker, size, excess);
        }
    }

    fn relieve(&mut self, node: BrokerId, size: Resource, excess: u64) {
        let state = self.state;
        let cluster = self.cluster.id;
        let candidates = relief_candidates(state, BrokerKey { cluster, node }, size, self.targets);
        let candidates = candidates.map(|(id, bytes)| {
            (
                state.is_unhealthy(id),
                bytes > excess,
                bytes.abs_diff(excess),
                id,
            )
        });
        for (.., id) in urgent_and_others(candidates.collect(), self.now) {
            if self.targets.ledger.excess(node, size) == Some(0) {
                return;
            }
            let may_transfer = size == Resource::Memory
                && !self.proposed.contains(&id)
                && !state.is_at_handover_limit(cluster);
            match may_transfer
                .then(|| relieving_transfer(state, id, node, self.targets))
                .flatten()
            {
                Some(transfer) => {
                    self.proposed.insert(id);
                    self.commands.push(transfer);
                }
                None => self.start(id, relief_kind(size), Some(node), true),
            }
        }
    }

    /// Moves the replicas and leaders that violate their group's rules.
    fn apply_rules(&mut self) {
        let (state, cluster) = (self.state, self.cluster.id);
        let mut violations = some_violations(state, cluster, turn(self.now));
        rotate_by_time(&mut violations, self.now, ATTEMPTS_MAX);
        let mut transfers = if state.is_at_handover_limit(cluster) {
            0
        } else {
            TRANSFERS_MAX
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
                && !state.needs_lagging_leader(group, shard)
                && let Some(to) = state.leader_by_rules(group, shard)
            {
                let to = if self.targets.ledger.guards_leaders()
                    || self.targets.has_silent()
                    || self.targets.has_unfit(id)
                {
                    let repairs = |to| repairs_leader(state, group, shard, to).then_some(());
                    let Some(to) = self.targets.leader_by(id, Urgency::Planned, repairs) else {
                        continue;
                    };
                    Some(to)
                } else {
                    // An owner is chosen when the command is applied, so that the shards spread over the brokers.
                    let by_count = (!state.options(id.group).is_assignment()).then_some(to);
                    self.targets.leader(id, Urgency::Planned).or(by_count)
                };
                transfers -= 1;
                self.commands.push(Command::TransferLeader {
                    shard: id,
                    to,
                    expected: Some(shard.shard_epoch),
                });
            }
        }
    }

    /// Proposes a move if the limits allow it and a target exists.
    fn start(&mut self, shard: ShardId, kind: Kind, from: Option<BrokerId>, adds: bool) {
        let (state, cluster) = (self.state, self.cluster.id);
        let Some(expected) = state.shard(shard).map(|shard| shard.shard_epoch) else {
            return;
        };
        if state.options(shard.group).is_assignment() || self.proposed.contains(&shard) {
            return;
        }
        let may_add = adds && has_capacity(&self.targets.usage, state, cluster);
        let to = may_add.then(|| self.targets.replica(shard, kind, from).ok());
        let to = to.flatten();
        if to.is_none() && (adds || from.is_none()) {
            return;
        }
        self.targets.book(shard, from, to);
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
