//! Proposes the failover work that the state still requires, in order of urgency: new leaders for brokers that may not
//! lead, leaders for leaderless shards, then ISR shrinks.

use super::Observations;
use crate::targets::{Targets, Urgency};
use crate::verdict::Trust;
use mutants::mutant;
use placement_model::entity::*;
use placement_model::{
    BATCH_MAX, Command, Cursor, ELECTION_SCAN_MAX, Evacuation, EvacuationKind, State,
};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Most batches per call; the next call proposes the rest.
const BATCHES_MAX: usize = 256;
/// Most leaders that one call chooses by load for one broker's shards.
const CHOSEN_MAX: usize = 512;
/// A choice by load costs a log entry, so it is made for the leaderships that take at least this many parts per million
/// of an average broker. A broker has at most about 10,000 of them.
const HEAVY_MIN: u64 = 100;
/// The batches of a fenced broker wait for the brokers that were last heard before its fence, or within this time after
/// it. Any other has outlived it, and waiting for those too could go on for ever in a large fleet.
const SAME_OUTAGE_MS: Millis = 3_000;

pub(super) fn propose_failovers(
    state: &State,
    observed: &Observations,
    targets: &mut BTreeMap<ClusterId, Targets<'_>>,
    commands: &mut Vec<Command>,
) {
    if mutant!(FailoverOnce) {
        let expired = observed.verdicts.expired();
        commands.extend(expired.map(|session| Command::ElectBatch {
            node: session.node,
            after: None,
        }));
        return;
    }
    // A consumer's shards move only within its consumer group, once its lease has expired.
    let leaving = state.all_broker_entries();
    let leaving = leaving.filter(|(key, _)| key.cluster != ClusterId::CONSUMERS);
    let leaving =
        leaving.filter(|(_, it)| it.broker_counts.leaders > 0 && !it.node.keeps_leaders());
    let mut leaving: Vec<BrokerKey> = leaving.map(|(key, _)| *key).collect();
    // The batches would take the heavy shards too, so they wait until none is left.
    leaving.retain(|key| {
        let targets = targets.get_mut(&key.cluster);
        let may_batch =
            targets.is_none_or(|targets| choose_successors(state, *key, targets, commands));
        may_batch && !awaits_silent(observed, *key)
    });
    let first = commands.len();
    let left = |commands: &Vec<Command>| BATCHES_MAX.saturating_sub(commands.len() - first);
    for node in leaving {
        let starts = batch_starts(state, node, EvacuationKind::Leaderships).take(left(commands));
        commands.extend(starts.map(|after| Command::ElectBatch { node, after }));
    }
    let leaderless = state.leaderless().filter(|id| {
        // Waiting shards get their owners by priority, in `pool`.
        let shard = state.shard(*id).filter(|shard| !shard.is_waiting());
        let elected = shard.and_then(|shard| state.after_elr_election(*id, shard)?.leader);
        elected
            .zip(state.group(id.group))
            .is_some_and(|(leader, group)| {
                !observed.compared.contains(id)
                    && !targets[&group.cluster].down.contains(&leader.node)
            })
    });
    let leaderless: Vec<ShardId> = leaderless.take(BATCH_MAX * left(commands)).collect();
    commands.extend(leaderless.chunks(BATCH_MAX).map(|shards| Command::Elect {
        shards: shards.to_vec(),
    }));
    for (key, entry) in state.all_broker_entries() {
        // `in_sync` includes the shards that it leads, which the elections above handle; scan only if there are others.
        let follows =
            entry.broker_counts.in_sync > entry.broker_counts.leaders && !entry.node.may_follow();
        let is_due = follows || entry.broker_counts.eligible > 0 && entry.node.unclean;
        if is_due && !awaits_silent(observed, *key) {
            let starts =
                batch_starts(state, *key, EvacuationKind::IsrMemberships).take(left(commands));
            commands.extend(starts.map(|after| Command::ShrinkBatch { node: *key, after }));
        }
    }
}

/// Whether the batches of a broker wait for silent ones to be heard or fenced. They could elect one, or shrink the ISR
/// of a dead leader and so forget a complete replica.
fn awaits_silent(observed: &Observations, key: BrokerKey) -> bool {
    let peers = observed.verdicts.iter();
    let peers = peers.filter(|(other, _)| *other != key && other.cluster == key.cluster);
    let away_ms = observed.away.get(&key).copied();
    let is_recent = away_ms.is_none_or(|away_ms| away_ms < SAME_OUTAGE_MS);
    if is_recent && peers.clone().any(|(_, peer)| peer.trust == Trust::Silent) {
        return true;
    }
    let mut unheard = peers.filter_map(|(_, peer)| peer.unheard_ms);
    away_ms.is_some_and(|away_ms| {
        unheard.any(|unheard_ms| unheard_ms > away_ms.saturating_sub(SAME_OUTAGE_MS))
    }) && !mutant!(SilenceWaitExpires)
}

/// Whether a returning broker waits, because it is eligible in a shard whose leader may be dead. If it served, that
/// leader's failover would elect it without a comparison of logs, and its disk may have been restored from a snapshot.
pub(super) fn awaits_leader(state: &State, observed: &Observations, key: BrokerKey) -> bool {
    if state.broker_counts(key).eligible == 0
        || !state.broker(key).is_some_and(|broker| broker.compares_logs)
        || mutant!(ServesBesideSilentLeader)
    {
        return false;
    }
    let doubtful = state.brokers(key.cluster).filter(|broker| {
        let key = BrokerKey {
            node: broker.id,
            ..key
        };
        let may_be_dead =
            broker.liveness != Liveness::Serving || observed.verdicts.of(key).may_be_dead();
        may_be_dead && state.broker_counts(key).leaders > 0
    });
    let doubtful = BTreeSet::from_iter(doubtful.map(|broker| broker.id));
    !doubtful.is_empty()
        && state.walk(key.cluster, None).any(|(_, shard)| {
            shard
                .leader
                .is_some_and(|leader| doubtful.contains(&leader.node))
                && shard.elr().any(|node| node == key.node)
        })
}

/// Chooses the successors of a broker for its heavy shards and those with a rebuilding or failing replica, by priority
/// and then the heaviest first, and for all of them while other brokers are silent. Returns whether batches may take
/// the rest. Batches ignore memory and such replicas, so they take nothing from a broker that can wait.
fn choose_successors(
    state: &State,
    key: BrokerKey,
    targets: &mut Targets<'_>,
    commands: &mut Vec<Command>,
) -> bool {
    let led_with_unfit = |(id, _): &(ShardId, BrokerId)| {
        state
            .shard(*id)
            .is_some_and(|shard| shard.is_led_by(key.node))
            && targets.has_unfit(*id)
    };
    let has_unfit = targets
        .rebuilding
        .union(&targets.failing)
        .any(led_with_unfit);
    let can_wait = (targets.ledger.guards_leaders() || has_unfit)
        && state.broker(key).is_some_and(Broker::may_follow);
    let urgency = if can_wait {
        Urgency::Planned
    } else {
        Urgency::Failover
    };
    let has_silent = targets.has_silent();
    if !targets.ledger.is_by_load() && !targets.ledger.has_memory() && !has_silent && !has_unfit {
        return !can_wait;
    }
    let evacuation = Evacuation::new(state, key, EvacuationKind::Leaderships);
    let weigh = targets.ledger.weigher();
    let led = state.walk(key.cluster, None).filter(|(cursor, shard)| {
        shard.is_led_by(key.node) && evacuation.is_pending(state, cursor.shard, shard)
    });
    let heavy =
        led.filter_map(
            |(
                Cursor {
                    priority,
                    shard: id,
                },
                shard,
            )| {
                let weight = weigh(targets.ledger.leadership(id));
                (can_wait || has_silent || weight >= HEAVY_MIN || targets.has_unfit(id))
                    .then_some((Reverse((priority, weight)), id, shard.shard_epoch))
            },
        );
    let mut heavy: Vec<_> = heavy.collect();
    heavy.sort_unstable();
    let mut transfers = heavy.into_iter().filter_map(|(_, shard, epoch)| {
        // No batch follows for a broker that can wait, so each of its shards needs a choice.
        let to = if can_wait {
            targets.leader_by(shard, urgency, |_| Some(()))
        } else {
            targets.leader(shard, urgency)
        };
        let (to, expected) = (Some(to?), Some(epoch));
        Some(Command::TransferLeader {
            shard,
            to,
            expected,
        })
    });
    commands.extend(transfers.by_ref().take(CHOSEN_MAX));
    !can_wait && transfers.next().is_none()
}

/// Finishes the handovers whose deposed leader has stepped down.
pub(super) fn propose_handovers(
    state: &State,
    observed: &Observations,
    commands: &mut Vec<Command>,
) {
    for (from, revision) in &observed.stepped_down {
        let waiting = state
            .plain_handovers_from(*from, *revision)
            .take(BATCHES_MAX * BATCH_MAX)
            .count();
        let batch = Command::FinishHandovers {
            only: None,
            from: *from,
            revision: *revision,
        };
        commands.extend(std::iter::repeat_n(batch, waiting.div_ceil(BATCH_MAX)));
    }
}

/// The start cursor of each batch that is needed to evacuate a broker.
fn batch_starts(
    state: &State,
    key: BrokerKey,
    kind: EvacuationKind,
) -> impl Iterator<Item = Option<Cursor>> {
    let evacuation = Evacuation::new(state, key, kind);
    let (mut last, mut counted, mut scanned) = (None, 0, 0);
    state
        .walk(key.cluster, None)
        .filter_map(move |(cursor, shard)| {
            let before = last.replace(cursor);
            scanned += 1;
            if !evacuation.is_pending(state, cursor.shard, shard) {
                return None;
            }
            let begins = counted == 0 || counted == BATCH_MAX || scanned >= ELECTION_SCAN_MAX;
            if begins {
                (counted, scanned) = (0, 0);
            }
            counted += 1;
            begins.then_some(before)
        })
}
