//! Adds the progress of copies to the status of long-running work, and says why copies cannot finish.

use super::{Copies, MS_PER_SECOND, Running, Throughput, Work};
use placement_model::State;
use placement_model::entity::*;
use placement_model::unlogged::intents::{CopyStatus, Intent, IntentKind, IntentState};
use scheduler::Targets;
use scheduler::load::Figures;
use std::collections::BTreeSet;

/// A copy that reports the same size for this long is blocked.
const STALL_MS: Millis = 30_000;

/// Why work that copies replicas cannot finish without an administrator. `shard` is a name such as `orders/3`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Blocker {
    MovesPaused,
    /// The learner has reported the same size for at least [`STALL_MS`].
    Stalled {
        shard: String,
        seconds: u64,
    },
    /// The shard grows at least as fast as it may be copied. Both rates are in bytes per second.
    TooSlow {
        shard: String,
        write_rate: u64,
        copy_rate: u64,
    },
}

impl Copies {
    /// Adds the copied and remaining bytes to a cluster's progressing `intents`, and marks an intent as blocked if its
    /// copies are paused, stalled or too slow to finish.
    pub(crate) fn annotate(
        &self,
        state: &State,
        cluster: ClusterId,
        figures: &Figures,
        intents: &mut [Intent],
    ) {
        let is_paused = state.are_moves_paused(cluster);
        let is_limited = |broker: &BrokerKey| is_paused || state.copy_rate(*broker).is_some();
        let mut brokers = state.brokers(cluster).map(|broker| BrokerKey {
            cluster,
            node: broker.id,
        });
        // A member needs data format 4 to read the result. A limit on copies implies that format, and so does a report.
        if !brokers.any(|broker| is_limited(&broker) || self.reports.contains_key(&broker)) {
            return;
        }
        let ledger = Targets::new(state, cluster, figures).ledger;
        for intent in intents
            .iter_mut()
            .filter(|intent| intent.state == IntentState::Progressing)
        {
            let work = Work {
                cluster,
                kind: intent.kind,
                id: intent.id,
            };
            let running: Vec<&Running> = self
                .running
                .values()
                .filter(|copy| copy.work == work)
                .collect();
            let waiting = waiting(state, work);
            let has_copies =
                !running.is_empty() || waiting.as_ref().is_some_and(|shards| !shards.is_empty());
            if has_copies {
                let brokers: BTreeSet<BrokerKey> = running
                    .iter()
                    .flat_map(|copy| endpoints(state, cluster, copy.shard))
                    .collect();
                let unreported = || {
                    brokers
                        .iter()
                        .filter(|broker| !self.reports.contains_key(broker))
                };
                let throughput = self
                    .throughputs
                    .get(&work)
                    .filter(|_| unreported().next().is_none());
                let remaining_bytes = waiting.as_ref().and_then(|shards| {
                    let sizes = running
                        .iter()
                        .map(|copy| copy.remaining().or(ledger.size(copy.shard)));
                    sizes
                        .chain(shards.iter().map(|shard| ledger.size(*shard)))
                        .try_fold(0_u64, |sum, size| sum.checked_add(size?))
                });
                let bytes_per_second = throughput.and_then(Throughput::rate);
                let growth = running
                    .iter()
                    .filter_map(|copy| copy.progress?.write_rate)
                    .fold(0, u64::saturating_add);
                intent.copy = Some(CopyStatus {
                    copied_bytes: throughput.map(|throughput| throughput.bytes),
                    remaining_bytes,
                    bytes_per_second,
                    seconds_left: remaining_bytes
                        .zip(bytes_per_second)
                        .and_then(|(bytes, rate)| bytes.checked_div(rate.saturating_sub(growth))),
                    not_enforced_by: unreported()
                        .filter(|broker| is_limited(broker))
                        .map(|broker| broker.node)
                        .collect(),
                });
            }
            let waits_for_pause = is_paused
                && (has_copies
                    || waiting.is_none()
                    || matches!(
                        intent.kind,
                        IntentKind::Rebalance | IntentKind::ReplicaCount
                    ));
            let blocker = if waits_for_pause {
                Some(Blocker::MovesPaused)
            } else {
                // Moves that have not begun wait for the running copies, which use up the limits or hold their shards.
                let is_queued =
                    running.is_empty() && (has_copies || intent.kind == IntentKind::Rebalance);
                let is_awaited = |copy: &&Running| {
                    copy.work == work || is_queued && copy.work.cluster == cluster
                };
                // The work is blocked only if every copy that it waits for is blocked.
                self.running
                    .values()
                    .filter(is_awaited)
                    .map(|copy| {
                        copy.too_slow(state)
                            .or_else(|| copy.stalled(state, self.now))
                    })
                    .reduce(|first, other| other.and(first))
                    .flatten()
            };
            *intent = intent.clone().blocked_by(blocker);
            if let Some(copy) = intent
                .copy
                .as_mut()
                .filter(|_| intent.state == IntentState::Blocked)
            {
                copy.seconds_left = None;
            }
        }
    }
}

impl Running {
    fn name(&self, state: &State) -> Option<String> {
        let group = state.group(self.shard.group)?;
        Some(format!("{}/{}", group.name, self.shard.number))
    }

    /// The blocker, if the learner has reported the same size for [`STALL_MS`].
    fn stalled(&self, state: &State, now: Millis) -> Option<Blocker> {
        if self.progress.is_none() || now < self.advanced_at + STALL_MS {
            return None;
        }
        Some(Blocker::Stalled {
            shard: self.name(state)?,
            seconds: (now - self.advanced_at) / MS_PER_SECOND,
        })
    }

    /// The blocker, if the shard grows at least as fast as the lowest copy rate of its leader and its learners.
    fn too_slow(&self, state: &State) -> Option<Blocker> {
        let copy_rate = endpoints(state, self.work.cluster, self.shard)
            .filter_map(|broker| state.copy_rate(broker))
            .min()?;
        let write_rate = self
            .progress?
            .write_rate
            .filter(|rate| *rate >= copy_rate)?;
        Some(Blocker::TooSlow {
            shard: self.name(state)?,
            write_rate,
            copy_rate,
        })
    }
}

/// The shards of a piece of work whose copy has not begun; `None` if the controller chooses them only as it goes.
fn waiting(state: &State, Work { cluster, kind, id }: Work) -> Option<Vec<ShardId>> {
    let is_idle = |shard: &ShardId| {
        state.operator_of(*shard).is_none() && !state.options(shard.group).is_assignment()
    };
    Some(match kind {
        IntentKind::Drain | IntentKind::Repair => {
            // A broker that has only some failed replicas keeps the others.
            let is_leaving = |slot: &Slot| kind == IntentKind::Drain || slot.sync != InSync::Yes;
            let hosted = state
                .walk(cluster, None)
                .filter(|(_, shard)| shard.slot(BrokerId(id as u32)).is_some_and(is_leaving));
            hosted
                .map(|(cursor, _)| cursor.shard)
                .filter(is_idle)
                .collect()
        }
        IntentKind::Rebalance => state
            .plan(PlanId(id))?
            .moves
            .iter()
            .filter_map(|step| match *step {
                Move::Replica { shard, to, .. } if !state.options(shard.group).is_assignment() => {
                    state.shard(shard)?.slot(to).is_none().then_some(shard)
                }
                _ => None,
            })
            .collect(),
        IntentKind::ReplicaCount => {
            let group = state.group(GroupId(id as u32))?;
            state
                .numbered(group.id)
                .flat_map(|(number, shard)| {
                    std::iter::repeat_n(
                        ShardId {
                            group: group.id,
                            number,
                        },
                        usize::from(group.policy.replicas).saturating_sub(shard.slots().len()),
                    )
                })
                .collect()
        }
        IntentKind::Move | IntentKind::Maintenance | IntentKind::RollingRestart => Vec::new(),
        IntentKind::Rules | IntentKind::Disk | IntentKind::Memory => return None,
    })
}

/// The leader and the learners of a shard.
fn endpoints(state: &State, cluster: ClusterId, shard: ShardId) -> impl Iterator<Item = BrokerKey> {
    let nodes = state.shard(shard).into_iter().flat_map(|shard| {
        shard
            .learners()
            .chain(shard.leader.map(|leader| leader.node))
    });
    nodes.map(move |node| BrokerKey { cluster, node })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blockers_have_their_released_texts() {
        let shard = || "orders/3".to_owned();
        for (blocker, text) in [
            (Blocker::MovesPaused, "moves are paused"),
            (
                Blocker::Stalled {
                    shard: shard(),
                    seconds: 31,
                },
                "the copy of orders/3 has not advanced for 31 s",
            ),
            (
                Blocker::TooSlow {
                    shard: shard(),
                    write_rate: 9,
                    copy_rate: 5,
                },
                "the copy of orders/3 can never finish: the shard grows by 9 bytes a second, and the copy rate is 5",
            ),
        ] {
            assert_eq!(blocker.to_string(), text);
        }
    }
}
