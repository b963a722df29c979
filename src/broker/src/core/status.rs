//! What a broker tells the center periodically: the states, ends and load of its replicas.

use placement_client::broker::{CopyProgress, ShardOffsets};
use placement_client::cluster::{Resources, ShardLogEnd, ShardStatus};

use super::condition::{Condition, Fault, Warning};
use super::replica::Replica;
use super::{Core, key};
use crate::ShardId;
use crate::clock::Skew;

/// The input of a [`ShardReporter`](placement_client::broker::ShardReporter).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Status {
    /// The leaders, the learners and the failing replicas. For the other followers, the ISR says everything.
    pub shards: Vec<ShardStatus>,
    /// The learners.
    pub copies: Vec<CopyProgress>,
}

impl Replica {
    fn log_end(&self) -> ShardLogEnd {
        ShardLogEnd {
            shard: Some(self.id),
            leader_epoch: self.assignment.shard.leader_epoch,
            last_epoch: self.log.tip().epoch,
            end: self.log.end(),
        }
    }
}

impl Core {
    /// Which replicas work.
    pub fn status(&self) -> Status {
        self.status_with(None)
    }

    /// Asks the log whether it takes records, so that an idle broker on a full disk does not pass for healthy.
    pub(crate) fn probe_log(&mut self) {
        let assigned = self.replicas.values().find(|replica| replica.is_assigned);
        let error = assigned.and_then(|replica| self.context.storage.append(replica.id, &[]).err());
        self.refusal = error.map(|error| error.to_string());
    }

    /// The first replica that works carries the `warning` about the whole broker.
    pub(crate) fn status_with(&self, skew: Option<Skew>) -> Status {
        let contacts = &self.context.contacts;
        let is_isolated = contacts.is_isolated();
        let now_ms = self.context.now_ms;
        let refusal = self.refusal.clone().map(Warning::CannotStore);
        let mut warning = refusal
            .or(contacts
                .lost()
                .next()
                .map(|follower| Warning::BrokenLink { follower }))
            .or(contacts
                .slow(now_ms)
                .next()
                .map(|follower| Warning::SlowFollower { follower }))
            .or(self
                .context
                .admission
                .is_overloaded(now_ms)
                .then_some(Warning::Overloaded))
            .or(self
                .context
                .syncs
                .is_slow(now_ms)
                .then_some(Warning::SlowSyncs))
            .or(self.settings_warning.clone())
            .or(skew.map(Warning::WrongClock));
        let mut status = Status::default();
        for replica in self.replicas.values().filter(|replica| replica.is_assigned) {
            let copy = replica.copy_progress(&self.context);
            // The center finds other isolated leaders by their shrinking ISRs.
            let needs_successor =
                is_isolated && replica.leader.is_some() && replica.keeps_silent_followers();
            let mut damage = replica.log.lasting_corruption(now_ms);
            let own_warning = damage
                .take_if(|_| replica.has_lost_records(&self.context))
                .cloned()
                .map(Warning::LostRecords)
                .or_else(|| replica.excluded_follower(&self.context))
                .or_else(|| replica.machine.warning(replica.log.bounds()));
            let cause = replica
                .log
                .failure()
                .cloned()
                .map(Fault::Log)
                .or(damage.cloned().map(Fault::Corrupt))
                .or((if replica.leader.is_some() {
                    replica.machine.failure_as_leader(replica.log.bounds())
                } else {
                    replica.machine.failure()
                })
                .map(Fault::Machine))
                .or(needs_successor.then_some(Fault::Isolated));
            let condition = match cause {
                Some(cause) => Condition::Failing(cause),
                None if copy.is_some() => Condition::Copying,
                None if !replica.assignment.shard.isr.contains(&self.context.me.node) => continue,
                None if replica.needs_surplus() => Condition::Verifying,
                None => match own_warning.or_else(|| warning.take()) {
                    Some(warning) => Condition::Warning(warning),
                    None if replica.leader.is_some() => Condition::Ready,
                    None => continue,
                },
            };
            let resigning = replica
                .leader
                .as_ref()
                .and(replica.assignment.handover.as_ref());
            status.copies.extend(copy);
            status.shards.push(ShardStatus {
                shard: Some(replica.id),
                leader_epoch: replica.assignment.shard.leader_epoch,
                state: condition.state().into(),
                detail: condition.detail(),
                stopping_ms: resigning.map_or(0, |handover| 1 + now_ms - handover.since_ms),
                ..ShardStatus::default()
            });
        }
        status
    }

    /// The committed offsets of the shards that it leads, for
    /// [`report_extents`](placement_client::broker::Broker::report_extents).
    pub fn extents(&self) -> Vec<(ShardId, std::ops::Range<u64>)> {
        let offsets = self.offsets().into_iter();
        offsets
            .map(|offsets| (offsets.shard, offsets.committed))
            .collect()
    }

    /// The same with the followers' lag, for [`report_offsets`](placement_client::broker::Broker::report_offsets).
    pub fn offsets(&self) -> Vec<ShardOffsets> {
        let of = |replica: &Replica| {
            let mut offsets =
                ShardOffsets::new(replica.log.id(), replica.committed_offsets().ok()?);
            offsets
                .follower_lag
                .extend(replica.followers().filter_map(|progress| {
                    Some((progress.member.node, replica.log.end() - progress.matched?))
                }));
            Some(offsets)
        };
        self.replicas.values().filter_map(of).collect()
    }

    /// The logs of leaderless shards, for [`report_log_ends`](placement_client::broker::Broker::report_log_ends).
    pub fn leaderless(&self) -> Vec<ShardLogEnd> {
        self.replicas
            .values()
            .filter(|replica| replica.is_assigned && replica.assignment.shard.leader == 0)
            // A record that could still be lost must not decide an election.
            .filter(|replica| replica.log.is_synced())
            .map(|replica| {
                let mut log = replica.log_end();
                if replica.machine.lacks_snapshot(replica.log.bounds()) {
                    (log.last_epoch, log.end) = (0, 0);
                }
                log
            })
            .collect()
    }

    /// The logs that the layout does not list, for
    /// [`removed_replicas`](placement_client::broker::Broker::removed_replicas).
    pub fn strays(&self) -> Vec<ShardLogEnd> {
        let has_layout = !self.context.peers.is_empty();
        self.replicas
            .values()
            .filter(|replica| has_layout && !replica.is_assigned)
            // On a full disk, the sync may need the room that only the deletion makes.
            .filter(|replica| replica.log.is_synced() || self.context.syncs.failure().is_some())
            .map(Replica::log_end)
            .collect()
    }

    /// Deletes a stray that the center has removed, unless it was assigned again meanwhile. Returns whether it did.
    pub fn delete(&mut self, id: ShardId) -> bool {
        let stray = self
            .replicas
            .get_mut(&key(id))
            .filter(|replica| !replica.is_assigned);
        stray.is_some_and(|replica| {
            replica
                .log
                .restart(
                    0,
                    None,
                    &mut replica.pending,
                    &mut replica.machine,
                    &mut self.context,
                )
                .is_ok()
        }) && self.replicas.remove(&key(id)).is_some()
    }

    /// The load of each replica since the last call, which was `elapsed` ago.
    pub fn take_loads(&mut self, elapsed: std::time::Duration) -> Vec<(ShardId, Resources)> {
        let seconds = elapsed
            .max(std::time::Duration::from_millis(1))
            .as_secs_f64();
        let rate = |count: u64| (count as f64 / seconds).round() as u64;
        self.replicas
            .values_mut()
            .map(|replica| {
                let traffic = std::mem::take(&mut replica.traffic);
                (
                    replica.id,
                    Resources {
                        disk_bytes: self.context.storage.extent(replica.id).bytes,
                        bytes_in_per_second: rate(traffic.bytes_in),
                        bytes_out_per_second: rate(traffic.bytes_out),
                        requests_per_second: rate(traffic.requests),
                    },
                )
            })
            .collect()
    }
}
