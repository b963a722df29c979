//! Whether a broker can be stopped without costing a shard its writes.

use crate::availability::DownBrokers;
use crate::blocker::{Absence, Blocker};
use conventions::stop::missing_replica;
use mutants::mutant;
use placement_model::State;
use placement_model::constraints::{Candidate, Duty};
use placement_model::entity::*;

/// Whether a rolling restart may go on from the broker that has `returned` to the `next` one. If it `is_forced`, it
/// waits only until the former has caught up wherever a shard has a leader.
pub fn may_restart(
    state: &State,
    cluster: ClusterId,
    (returned, next): (Option<BrokerId>, Option<BrokerId>),
    is_forced: bool,
    down: &DownBrokers,
) -> bool {
    let has_recovered = returned.is_none_or(|returned| {
        let catches_up = |shard: &Shard| {
            shard.leader.is_some()
                && shard
                    .slot(returned)
                    .is_some_and(|slot| slot.sync != InSync::Yes)
        };
        let is_awaited = |id: ShardId| {
            state
                .group(id.group)
                .is_some_and(|group| group.cluster == cluster)
                && (!is_forced || state.shard(id).is_some_and(catches_up))
                && !lacks_room(state, id)
        };
        !down.contains(returned) && !state.unhealthy_shards().any(is_awaited)
    });
    // A worker that is leaving would never return, and loses its turn once it is fenced.
    let is_next_leaving = next
        .and_then(|node| state.broker(BrokerKey { cluster, node }))
        .is_some_and(|broker| broker.is_ephemeral && (broker.stopping || down.contains(broker.id)));
    has_recovered
        && !is_next_leaving
        && (is_forced
            || next.is_none_or(|node| {
                restart_blocker(state, BrokerKey { cluster, node }, down).is_none()
            }))
}

/// Whether a shard waits, and no broker can take it.
fn lacks_room(state: &State, id: ShardId) -> bool {
    state
        .shard(id)
        .is_some_and(|shard| shard.is_waiting() && state.after_elr_election(id, shard).is_none())
}

/// An ephemeral worker that has begun to serve `since` some time, presumably in place of a forgotten broker.
pub fn replacement_worker(state: &State, key: BrokerKey, since: Millis) -> Option<&Broker> {
    let mut brokers = state.brokers(key.cluster);
    brokers
        .find(|broker| broker.is_ephemeral && broker.may_follow() && broker.since > since)
        .filter(|_| state.broker(key).is_none())
}

/// Why a rolling restart must not stop a broker now.
pub fn restart_blocker(state: &State, key: BrokerKey, down: &DownBrokers) -> Option<Blocker> {
    let cause = stop_blocker(state, key, down).filter(|_| !mutant!(RestartUnchecked))?;
    Some(Blocker::NextRestart(Box::new(cause)))
}

/// Names a shard that needs the broker for its writes because another one is absent. A shard that
/// always needs all of its replicas does not count, since no wait would help it.
pub(crate) fn stop_blocker(state: &State, key: BrokerKey, down: &DownBrokers) -> Option<Blocker> {
    let BrokerKey {
        cluster,
        node: stopped,
    } = key;
    let works = |node| {
        !down.contains(node)
            && state
                .broker(BrokerKey { cluster, node })
                .is_some_and(Broker::is_reliable)
    };
    let mut groups = state.groups().filter(|group| group.cluster == cluster);
    groups.find_map(|group| {
        let name = &group.name;
        let options = &group.options;
        let mut shards = state.numbered(group.id);
        let (number, absent) = if options.is_assignment() {
            let others = || {
                state.brokers(cluster).filter(|broker| {
                    broker.id != stopped
                        && Candidate::for_group(broker, options).passes_once_back(Duty::Owner)
                })
            };
            let absent = others()
                .next()
                .filter(|_| others().all(|broker| !works(broker.id)))?;
            (
                shards.find(|(_, shard)| shard.is_led_by(stopped))?.0,
                absent.id,
            )
        } else {
            let stays = |slot: &Slot| {
                slot.sync == InSync::Yes && slot.role != Role::Removing && works(slot.node)
            };
            let mut in_sync = shards.filter(|(_, shard)| shard.isr().any(|node| node == stopped));
            in_sync.find_map(|(number, shard)| {
                let others = shard
                    .slots()
                    .iter()
                    .rev()
                    .filter(|slot| slot.node != stopped);
                let absences = others.map(|slot| (!stays(slot)).then_some(slot.node));
                Some((
                    number,
                    missing_replica(group.policy.min_isr.into(), absences)?,
                ))
            })?
        };
        let suspicion = state
            .broker(BrokerKey {
                cluster,
                node: absent,
            })
            .and_then(|broker| broker.suspicion);
        let absence = match suspicion {
            _ if down.contains(absent) => Absence::Down,
            Some(suspicion) => Absence::Suspect(suspicion),
            None => Absence::OutOfSync,
        };
        Some(Blocker::Needed {
            broker: stopped,
            shard: format!("{name}/{number}"),
            absent,
            absence,
        })
    })
}
