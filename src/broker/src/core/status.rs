//! What a broker reports to the center periodically: the states, ends and load of its replicas.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use conventions::detail::{Detail, LostGroup};
use placement_client::broker::{CopyProgress, ShardOffsets};
use placement_client::cluster::{Resources, ShardLogEnd, ShardState, ShardStatus};

use super::Core;
use super::assertions::CHECKS_SLEEP;
use super::condition::{Condition, Fault, Warning};
use super::context::Context;
use super::key::key;
use super::replica::Replica;
use crate::ShardId;
use crate::clock::Skew;
use crate::storage::is_full;

/// The input of a [`ShardReporter`](placement_client::broker::ShardReporter).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Status {
    /// The states of the leaders, the learners and the failing replicas. For other followers, the ISR says everything.
    pub shards: Vec<ShardStatus>,
    /// The progress of the learners.
    pub copies: Vec<CopyProgress>,
    /// The ids of the groups of which this broker leads a shard with a state machine.
    pub(crate) machine_groups: Vec<u32>,
}

impl Core {
    /// Which replicas work.
    pub fn status(&self) -> Status {
        self.status_with(None)
    }

    /// Tests whether the log takes records, so that an idle broker on a full disk does not pass for healthy.
    pub(crate) fn probe_log(&mut self) {
        let assigned = self.replicas.values().find(|replica| replica.is_assigned());
        let error =
            assigned.and_then(|replica| self.context.storage.append(replica.log.id(), &[]).err());
        self.context.disks.own.is_full = error.as_ref().is_some_and(is_full);
        self.probe_error = error.map(|error| error.to_string());
    }

    /// Like [`Core::status`], with the skew of this machine's clock, if the runtime has found one.
    pub(crate) fn status_with(&self, skew: Option<Skew>) -> Status {
        let context = &self.context;
        let broker_warning = self.broker_warning().or(skew.map(Warning::WrongClock));
        let lost = self.lost_groups();
        // Each of these can change the condition of a sleeping replica.
        if broker_warning.is_some()
            || !lost.is_empty()
            || !context.reads.stuck.is_empty()
            || context.contacts.is_isolated()
        {
            return self.status_of(self.replicas.values(), broker_warning, &lost);
        }
        let awake = self.replicas.awake().map(|(_, replica)| replica);
        let mut status = self.status_of(awake, None, &[]);
        let sleeping = self.replicas.sleeping_leaders();
        status.shards.reserve(sleeping.len());
        for (&(group, number), leader) in sleeping {
            if leader.has_machine {
                status.machine_groups.push(group);
            }
            status.shards.push(ShardStatus {
                shard: Some(ShardId { group, number }),
                leader_epoch: leader.epoch,
                state: Condition::Ready.state().into(),
                detail: Condition::Ready.detail(),
                ..ShardStatus::default()
            });
        }
        status.shards.sort_by_key(|shown| shown.shard.map(key));
        status.machine_groups.sort_unstable();
        status.machine_groups.dedup();
        if CHECKS_SLEEP {
            let whole = self.status_of(self.replicas.values(), None, &[]);
            assert_eq!(status.shards, whole.shards);
            assert_eq!(status.copies, whole.copies);
            assert_eq!(status.machine_groups, whole.machine_groups);
        }
        status
    }

    /// The status of these `replicas` and of the `lost` groups.
    fn status_of<'a>(
        &self,
        replicas: impl Iterator<Item = &'a Replica>,
        mut broker_warning: Option<Warning>,
        lost: &[LostGroup],
    ) -> Status {
        let context = &self.context;
        let is_isolated = context.contacts.is_isolated();
        let mut status = Status::default();
        for replica in replicas.filter(|replica| replica.is_assigned()) {
            let group = replica.log.id().group;
            if replica.leader().is_some() && replica.has_machine() {
                status.machine_groups.push(group);
            }
            let hidden = replica.leader().and_then(|_| {
                self.settings
                    .known_groups
                    .hidden_by(group, replica.has_machine(), lost)
            });
            let needs_administrator = hidden.is_some();
            let condition = hidden.map(|hidden| Condition::Failing(Fault::GroupLost(hidden)));
            let Some(condition) = condition.or_else(|| {
                replica.condition(
                    &mut broker_warning,
                    is_isolated,
                    &self.settings.known_groups,
                    context,
                )
            }) else {
                continue;
            };
            let resigning = replica.leader().and(replica.assignment.handover.as_ref());
            status.copies.extend(replica.copy_progress(context));
            status.shards.push(ShardStatus {
                shard: Some(replica.log.id()),
                leader_epoch: replica.assignment.shard.leader_epoch,
                state: condition.state().into(),
                detail: condition.detail(),
                needs_administrator,
                // A handover that has just begun counts as 1 ms, because 0 means that there is none.
                stopping_ms: resigning.map_or(0, |handover| 1 + context.now_ms - handover.since_ms),
                ..ShardStatus::default()
            });
        }
        status.machine_groups.dedup();
        status.shards.extend(lost.iter().map(|lost| ShardStatus {
            shard: Some(ShardId {
                group: lost.id,
                number: lost.shards - 1,
            }),
            state: ShardState::Ready.into(),
            detail: Detail::Lost(lost.name.clone()).to_string(),
            ..ShardStatus::default()
        }));
        status
    }

    /// The groups that a restore of the center may have lost: those that this broker has known, and those of which it
    /// only has records.
    pub(crate) fn lost_groups(&self) -> Vec<LostGroup> {
        let known = &self.settings.known_groups;
        if self.context.revision == 0 || !known.may_have_lost() {
            return Vec::new();
        }
        let mut lost = BTreeMap::from_iter(known.lost().map(|group| (group.id, group)));
        let strays = self
            .replicas
            .awake()
            .filter(|(_, replica)| !replica.is_assigned() && replica.log.end() > 0);
        for (&(id, number), _) in strays.filter(|((id, _), _)| known.may_be_lost(*id)) {
            let group = lost.entry(id).or_insert(LostGroup {
                id,
                name: String::new(),
                shards: 0,
            });
            group.shards = group.shards.max(number + 1);
        }

        lost.into_values().collect()
    }

    /// Stops counting a group as lost, because the center has deleted it.
    pub(crate) fn forget_group(&mut self, id: u32) {
        self.settings.known_groups.forget(id);
        self.settings_version += 1;
        self.has_new_groups = true;
    }

    /// The most urgent warning about the whole broker.
    fn broker_warning(&self) -> Option<Warning> {
        let context = &self.context;
        let is_running = |&(&node, &epoch): &(&u32, &u64)| {
            context.peer(node).is_live && context.peer(node).epoch == epoch
        };
        if let Some(error) = &self.probe_error {
            Some(Warning::CannotStore(error.clone()))
        } else if let Some((&node, _)) = context.outdated_peers.iter().find(is_running) {
            Some(Warning::OutdatedPeer { node })
        } else if let Some(follower) = context.contacts.lost().next() {
            Some(Warning::BrokenLink { follower })
        } else if let Some(follower) = context.contacts.slow(context.now_ms).next() {
            Some(Warning::SlowFollower { follower })
        } else if context.admission.is_overloaded(context.now_ms) {
            Some(Warning::Overloaded)
        } else if context.syncs.is_slow(context.now_ms) {
            Some(Warning::SlowSyncs)
        } else {
            self.settings_warning.clone()
        }
    }

    /// The committed offsets of the shards that this broker leads, for
    /// [`report_extents`](placement_client::broker::Broker::report_extents).
    pub fn extents(&self) -> Vec<(ShardId, Range<u64>)> {
        let offsets = self.offsets().into_iter();
        offsets
            .map(|offsets| (offsets.shard, offsets.committed))
            .collect()
    }

    /// The committed offsets and the followers' lag in the shards that this broker leads, for
    /// [`report_offsets`](placement_client::broker::Broker::report_offsets).
    pub fn offsets(&self) -> Vec<ShardOffsets> {
        let offsets_of = |replica: &Replica| {
            let (leader, log) = (replica.leader()?, &replica.log);
            let mut offsets = ShardOffsets::new(log.id(), leader.committed_offsets(log).ok()?);
            let followers = leader.followers().iter();
            let lags = followers
                .filter_map(|progress| Some((progress.node(), log.end() - progress.matched()?)));
            offsets.follower_lag.extend(lags);
            Some(offsets)
        };
        self.replicas.values().filter_map(offsets_of).collect()
    }

    /// The logs of leaderless shards, for [`report_log_ends`](placement_client::broker::Broker::report_log_ends).
    pub fn leaderless(&self) -> Vec<ShardLogEnd> {
        self.replicas
            .awake()
            .filter_map(|(_, replica)| replica.candidacy())
            .collect()
    }

    /// The logs that the layout does not list, for
    /// [`removed_replicas`](placement_client::broker::Broker::removed_replicas).
    pub fn strays(&self) -> Vec<ShardLogEnd> {
        let has_layout = !self.context.peers.is_empty();
        self.replicas
            .awake()
            .map(|(_, replica)| replica)
            .filter(|replica| has_layout && !replica.is_assigned())
            // On a full disk, the sync may need the room that only the deletion makes.
            .filter(|replica| replica.log.is_synced() || self.context.syncs.failure().is_some())
            .map(Replica::log_end)
            .collect()
    }

    /// Deletes a stray that the center has removed, unless it was assigned again meanwhile. Returns whether it did.
    pub fn delete(&mut self, id: ShardId) -> bool {
        let stray = self.replicas.get_mut(&key(id));
        stray.is_some_and(|replica| replica.discard(&mut self.context))
            && self.replicas.remove(&key(id)).is_some()
    }

    /// The load of each replica since the last call, which was `elapsed` ago.
    pub fn take_loads(&mut self, elapsed: Duration) -> Vec<(ShardId, Resources)> {
        let seconds = elapsed.max(Duration::from_millis(1)).as_secs_f64();
        let rate = |count: u64| (count as f64 / seconds).round() as u64;
        let mut loads = Vec::with_capacity(self.replicas.len());
        let take_load = |replica: &mut Replica, context: &mut Context| {
            let traffic = std::mem::take(&mut replica.traffic);
            let load = Resources {
                disk_bytes: replica.log.bytes(context),
                bytes_in_per_second: rate(traffic.bytes_in),
                bytes_out_per_second: rate(traffic.bytes_out),
                requests_per_second: rate(traffic.requests),
            };
            loads.push((replica.log.id(), load));
            false
        };
        self.replicas.visit_all(&mut self.context, take_load);
        loads
    }

    /// Whether an append, here or on a leader, may still be waiting for this broker.
    pub(crate) fn is_awaited(&self) -> bool {
        self.context.admission.waiting_bytes() > 0
            || self.replicas.values().any(Replica::is_awaited)
    }
}
