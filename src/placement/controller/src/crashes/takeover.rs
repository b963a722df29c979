//! Takes the shards of a leader that may still hold its lease, on the word of the followers that have left it.

use super::reports::Reporters;
use placement_model::entity::*;
use placement_model::unlogged::crashes::CrashReport;
use placement_model::{LeaderChoice, Session, State};
use scheduler::{Observations, Urgency};
use std::collections::BTreeMap;

/// The shards that are being taken from one registration, as they last were under it.
#[derive(Debug, Default)]
pub(super) struct Takeover {
    led: BTreeMap<ShardId, Led>,
}

/// A state of a shard in which that registration was its acting leader.
#[derive(Debug)]
struct Led {
    shard_epoch: u64,
    /// The followers in that state's ISR. The leader depends on each of them until it learns of a later state.
    witnesses: Vec<Session>,
}

impl Takeover {
    /// Whether no handover is under way.
    pub(super) fn is_idle(&self) -> bool {
        self.led.is_empty()
    }

    /// Chooses successors for the shards of `leader`. `successors` gets a shard with the followers in its ISR, and
    /// returns those that may take it.
    pub(super) fn depose(
        &mut self,
        state: &State,
        observed: &Observations,
        leader: Session,
        successors: impl Fn(ShardId, &[Session]) -> Vec<BrokerId>,
    ) -> Vec<LeaderChoice> {
        let BrokerKey { cluster, node } = leader.node;
        if state.broker_counts(leader.node).leaders == 0 {
            return Vec::new();
        }
        let mut targets = observed.targets(state, cluster);
        let acting = Some(Leader {
            node,
            epoch: leader.epoch,
        });
        let led = state
            .walk(cluster, None)
            .filter(|(_, shard)| shard.acting_leader() == acting && !shard.recovering);
        let choices = led.filter_map(|(cursor, shard)| {
            let followers = shard.isr().filter(|follower| *follower != node);
            let witnesses = Vec::from_iter(followers.filter_map(|node| {
                let key = BrokerKey { cluster, node };
                // A broker that has just registered again is still listed in the ISRs of its last run.
                let epoch = state
                    .broker(key)
                    .filter(|broker| broker.may_follow())?
                    .epoch;
                Some(Session { node: key, epoch })
            }));
            let allowed = Some(successors(cursor.shard, &witnesses));
            let allowed = allowed.filter(|allowed| !allowed.is_empty())?;
            let to = targets.leader_by(cursor.shard, Urgency::Rescue, |other| {
                allowed.contains(&other).then_some(())
            })?;
            let shard_epoch = shard.shard_epoch;
            self.led.insert(
                cursor.shard,
                Led {
                    shard_epoch,
                    witnesses,
                },
            );
            Some(LeaderChoice {
                shard: cursor.shard,
                expected: shard_epoch,
                to,
                ends_handover: false,
            })
        });
        choices.collect()
    }

    /// Ends the handovers from `leader` in which a witness has left it. That holds only if the handover is
    /// the one change since a known state: after any other, the old leader may know an ISR without that witness.
    pub(super) fn finish_handovers(
        &mut self,
        state: &State,
        leader: Session,
        reporters: &Reporters<'_>,
    ) -> Vec<LeaderChoice> {
        let from = Leader {
            node: leader.node.node,
            epoch: leader.epoch,
        };
        let mut choices = Vec::new();
        self.led.retain(|id, led| {
            let shard = state
                .shard(*id)
                .filter(|shard| shard.shard_epoch == led.shard_epoch + 1);
            let pending = shard.and_then(|shard| shard.handover.as_deref().zip(shard.leader));
            let Some((handover, next)) =
                pending.filter(|(handover, _)| handover.from == from && !handover.compares_logs)
            else {
                return false;
            };
            let has_left = |report: &CrashReport| {
                report.revision >= handover.revision && led.witnesses.contains(&report.reporter)
            };
            if reporters.iter().any(|(report, _)| has_left(report)) {
                choices.push(LeaderChoice {
                    shard: *id,
                    expected: led.shard_epoch + 1,
                    to: next.node,
                    ends_handover: true,
                });
            }
            true
        });
        choices
    }
}
