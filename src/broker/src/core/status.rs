//! What a broker tells the center periodically: the states, ends and load of its replicas.

use placement_client::broker::CopyProgress;
use placement_client::cluster::{Resources, ShardLogEnd, ShardState, ShardStatus};

use super::replica::Replica;
use super::{Core, key};
use crate::ShardId;

/// While a leader reports this detail, the center keeps its shard's surplus replicas.
const VERIFYING: &str = "verifying";

/// Counted since the last load report.
#[derive(Default)]
pub(super) struct Traffic {
    pub(super) bytes_in: u64,
    pub(super) bytes_out: u64,
    pub(super) requests: u64,
}

/// The input of a [`ShardReporter`](placement_client::broker::ShardReporter).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Status {
    /// The leaders, the learners and the failing replicas. For the other followers, the ISR says everything.
    pub shards: Vec<ShardStatus>,
    /// The learners.
    pub copies: Vec<CopyProgress>,
}

fn refused_writes(cause: &str) -> String {
    format!("it cannot store records: {cause}; remedy: free space or inodes, or repair the disk")
}

fn broken_link(follower: u32) -> String {
    format!(
        "it hears nothing from its follower, broker {follower}; remedy: check that broker's disk, and \
         that it can reach the leader's replication address"
    )
}

impl Replica {
    fn log_end(&self) -> ShardLogEnd {
        ShardLogEnd {
            shard: Some(self.id),
            leader_epoch: self.shard.leader_epoch,
            last_epoch: self.tip.epoch,
            end: self.tip.end,
        }
    }

    /// A record that could still be lost must not decide an election.
    fn is_synced(&self) -> bool {
        self.synced == Some(self.tip)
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
        let error = assigned.and_then(|replica| self.shared.log.append(replica.id, &[]).err());
        self.refusal = error.map(|error| error.to_string());
    }

    /// The first replica that works carries the `warning` about the whole broker.
    pub(crate) fn status_with(&self, warning: Option<String>) -> Status {
        let contacts = &self.shared.contacts;
        let is_isolated = contacts.is_isolated();
        let refusal = self.refusal.as_deref().map(refused_writes);
        let mut warning = refusal
            .or(contacts.lost().next().map(broken_link))
            .or(self.limits_warning.clone())
            .or(warning);
        let mut status = Status::default();
        for replica in self.replicas.values().filter(|replica| replica.is_assigned) {
            let copy = replica.copy_progress(&self.shared);
            // The center finds other isolated leaders by their shrinking ISRs.
            let needs_successor =
                is_isolated && replica.leader.is_some() && replica.keeps_silent_followers();
            let cause = replica
                .failure
                .as_ref()
                .map(|(cause, _)| cause.as_str())
                .or(replica.lasting_damage(self.shared.now_ms))
                .or(needs_successor.then_some("no follower reaches this broker"));
            let (state, detail) = match cause {
                Some(cause) => (ShardState::Failing, cause.to_owned()),
                None if copy.is_some() => (ShardState::Starting, "copying".to_owned()),
                None if !replica.shard.isr.contains(&self.shared.me.node) => continue,
                None if replica.needs_surplus() => (ShardState::Ready, VERIFYING.to_owned()),
                None => match warning.take() {
                    Some(text) => (ShardState::Ready, format!("warning: {text}")),
                    None if replica.leader.is_some() => (ShardState::Ready, String::new()),
                    None => continue,
                },
            };
            status.copies.extend(copy);
            status.shards.push(ShardStatus {
                shard: Some(replica.id),
                leader_epoch: replica.shard.leader_epoch,
                state: state.into(),
                detail,
                ..ShardStatus::default()
            });
        }
        status
    }

    /// The committed offsets of the shards that it leads, for
    /// [`report_extents`](placement_client::broker::Broker::report_extents).
    pub fn extents(&self) -> Vec<(ShardId, std::ops::Range<u64>)> {
        let led = self
            .replicas
            .values()
            .filter(|replica| replica.leader.is_some());
        led.filter_map(|replica| Some((replica.id, replica.committed_offsets().ok()?)))
            .collect()
    }

    /// The logs of leaderless shards, for [`report_log_ends`](placement_client::broker::Broker::report_log_ends).
    pub fn leaderless(&self) -> Vec<ShardLogEnd> {
        self.replicas
            .values()
            .filter(|replica| replica.is_assigned && replica.shard.leader == 0)
            .filter(|replica| replica.is_synced())
            .map(Replica::log_end)
            .collect()
    }

    /// The logs that the layout does not list, for
    /// [`removed_replicas`](placement_client::broker::Broker::removed_replicas).
    pub fn strays(&self) -> Vec<ShardLogEnd> {
        let has_layout = !self.shared.peers.is_empty();
        self.replicas
            .values()
            .filter(|replica| has_layout && !replica.is_assigned)
            // On a full disk, the sync may need the room that only the deletion makes.
            .filter(|replica| replica.is_synced() || self.shared.sync_failure.is_some())
            .map(Replica::log_end)
            .collect()
    }

    /// Deletes a stray that the center has removed, unless it was assigned again meanwhile. Returns whether it did.
    pub fn delete(&mut self, id: ShardId) -> bool {
        let stray = self
            .replicas
            .get_mut(&key(id))
            .filter(|replica| !replica.is_assigned);
        stray.is_some_and(|replica| replica.restart(0, &mut self.shared).is_ok())
            && self.replicas.remove(&key(id)).is_some()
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
                        disk_bytes: self.shared.log.extent(replica.id).bytes,
                        bytes_in_per_second: rate(traffic.bytes_in),
                        bytes_out_per_second: rate(traffic.bytes_out),
                        requests_per_second: rate(traffic.requests),
                    },
                )
            })
            .collect()
    }
}
