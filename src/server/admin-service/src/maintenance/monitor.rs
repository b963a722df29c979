//! The task that scans this member's data, compares the members' hashes on the leader, and acts on corruption.

use super::MaintenanceService;
use crate::members::NodeStatus;
use consensus::Role;
use frontend::error::ServiceError;
use frontend::raft::Deadline;
use protocol::etcdserverpb::alarm_request::AlarmAction;
use state_machine::integrity::{Alarm, IntegrityReader, StateHash, hash};
use state_machine::machine;
use std::sync::Arc;
use std::time::Duration;
use storage::{LogStore, Snapshot};
use tokio::task::JoinError;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// How often the leader polls for hashes, and a member checks whether it must act on corruption.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The leader waits for the hashes for one check interval, and at least this long.
const HASH_WAIT_MIN: Duration = Duration::from_secs(60);

/// The dependencies of the integrity task.
pub struct Monitor {
    /// The services of this member.
    pub service: Arc<MaintenanceService>,
    /// This member's log.
    pub log: LogStore,
    /// Time between two checks; zero disables them.
    pub interval: Duration,
}

impl Monitor {
    /// Runs until stopped.
    ///
    /// # Errors
    /// When a scan panicked.
    pub async fn run(self, stop: CancellationToken) -> Result<(), JoinError> {
        tokio::select! {
            scanned = self.scan_on_request(&stop) => scanned,
            never = self.compare_periodically() => never,
            never = self.contain_corruption() => never,
        }
    }

    fn integrity(&self) -> &IntegrityReader {
        self.service.raft.integrity()
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.service.raft.limits.request_timeout)
    }

    /// Scans at the start, when the leader requests a hash, and without a request after two intervals.
    async fn scan_on_request(&self, stop: &CancellationToken) -> Result<(), JoinError> {
        let is_enabled = !self.interval.is_zero();
        let mut is_due = is_enabled;
        loop {
            if is_due {
                self.integrity().request_scan(&self.service.raft.state);
            }
            let requested = tokio::select! {
                () = stop.cancelled() => return Ok(()),
                snapshot = self.integrity().next_scan() => Some(snapshot),
                () = sleep(2 * self.interval), if is_enabled => None,
            };
            is_due = requested.is_none();
            if let Some(snapshot) = requested {
                self.scan(snapshot, stop.clone()).await?;
            }
        }
    }

    /// Awaited to its end even at shutdown, which it notices within a row: the stores must not outlive the node.
    async fn scan(&self, snapshot: Snapshot, stop: CancellationToken) -> Result<(), JoinError> {
        let (index, log) = (snapshot.applied().index, self.log.clone());
        let scanning = tokio::task::spawn_blocking(move || {
            let should_continue = || !stop.is_cancelled();
            log.verify(should_continue)?;
            hash::hash(&snapshot, should_continue)
        });
        match scanning.await? {
            Ok(Some(hash)) => self.integrity().set_state_hash(StateHash { index, hash }),
            Ok(None) => {}
            Err(error) => {
                let cause = std::error::Error::source(&error).map(ToString::to_string);
                let cause = cause.unwrap_or_else(|| error.to_string());
                if error.is_corruption() {
                    self.integrity().set_fault(cause)
                } else {
                    log::warn!("the corruption check could not read the data: {cause}")
                }
            }
        }
        Ok(())
    }

    async fn compare_periodically(&self) -> ! {
        if self.interval.is_zero() {
            std::future::pending::<!>().await;
        }
        loop {
            sleep(self.interval).await;
            let status = self.service.raft.handle.status();
            if status.role != Role::Leader {
                continue;
            }
            if status.voters.len() + status.learners.len() == 1 {
                self.integrity().request_scan(&self.service.raft.state);
            } else if let Err(failure) = self.compare(status.last_index, &status.voters).await {
                log::info!("skipped the comparison of state hashes: {failure}");
            }
        }
    }

    /// Makes all members hash their state at one index above `after`, and raises CORRUPT for those that differ.
    async fn compare(&self, after: u64, voters: &[u64]) -> Result<(), ServiceError> {
        let command = machine::encode_hash_state();
        self.service
            .write_integrity(command, self.deadline())
            .await?;
        let wait_until = Instant::now() + self.interval.max(HASH_WAIT_MIN);
        let own_id = self.service.raft.identity.node_id;
        let (index, hashes, divergent) = loop {
            sleep(POLL_INTERVAL).await;
            let members = self.service.admin.status_all().await?;
            let members = members.into_iter().filter_map(|(_, status)| status.ok());
            let members: Vec<_> = members.filter_map(newest_hash).collect();
            // A corrupt leader is about to transfer leadership.
            let Some((_, own)) = members.iter().find(|(id, _)| *id == own_id) else {
                return Ok(());
            };
            let index = own.as_ref().map_or(0, |own| own.index);
            let is_done =
                |hash: &Option<StateHash>| hash.as_ref().is_some_and(|hash| hash.index >= index);
            let all_done = index > after && members.iter().all(|(_, hash)| is_done(hash));
            let is_overtaken = members
                .iter()
                .flat_map(|it| &it.1)
                .any(|it| it.index > index);
            let hashes = members
                .into_iter()
                .filter_map(|(id, hash)| Some((id, hash.filter(|hash| hash.index == index)?.hash)));
            let hashes: Vec<_> = hashes.collect();
            let divergent = hash::divergent(&hashes, voters);
            // An alarm for member 0 stops them all, although a hash that is missing would show which one is wrong.
            let has_hash = |voter: &u64| hashes.iter().any(|(id, _)| id == voter);
            let is_undecided = divergent == [0] && !voters.iter().all(has_hash);
            if is_undecided && is_overtaken {
                return Ok(());
            }
            if all_done && !is_undecided || Instant::now() >= wait_until {
                break (index, hashes, divergent);
            }
        };
        for member_id in divergent {
            let alarm = Alarm::corrupt(member_id);
            log::error!(
                "the members' state hashes differ at index {index}, raising {alarm}: {hashes:?}"
            );
            self.activate(alarm).await?;
        }
        Ok(())
    }

    async fn activate(&self, alarm: Alarm) -> Result<(), ServiceError> {
        let command = machine::encode_alarm(AlarmAction::Activate, alarm);
        self.service.write_integrity(command, self.deadline()).await
    }

    /// Replicates the alarm for corruption in this member's files, and transfers leadership to a member without an
    /// alarm.
    async fn contain_corruption(&self) -> ! {
        let own_alarm = Alarm::corrupt(self.service.raft.identity.node_id);
        loop {
            sleep(POLL_INTERVAL).await;
            if self.service.raft.corruption().is_none() {
                continue;
            }
            let integrity = self.integrity();
            if integrity.has_fault()
                && !integrity.is_active(own_alarm)
                && let Err(failure) = self.activate(own_alarm).await
            {
                log::debug!("raise {own_alarm}: {failure}");
            }
            let status = self.service.raft.handle.status();
            let is_sound = |id| {
                [id, 0]
                    .into_iter()
                    .all(|id| !integrity.is_active(Alarm::corrupt(id)))
            };
            // Only a leader has the progress of the others.
            let successor = (status.progress.iter())
                .filter(|peer| status.voters.contains(&peer.node_id) && is_sound(peer.node_id))
                .filter_map(|peer| Some((peer.silent_ticks?, peer.node_id)))
                .min_by_key(|(silent_ticks, _)| *silent_ticks)
                .filter(|(silent_ticks, _)| *silent_ticks <= 1);
            if let Some((_, id)) = successor {
                let transfer = self.service.raft.handle.transfer_leader(Some(id));
                let result = timeout(self.service.raft.limits.request_timeout, transfer).await;
                log::warn!(
                    "transfer of leadership from this corrupt member to member {id}: {result:?}"
                );
            }
        }
    }
}

/// The id and newest hash of a member that takes part in the comparison: one already known as corrupt does not.
fn newest_hash(status: NodeStatus) -> Option<(u64, Option<StateHash>)> {
    let integrity = status
        .integrity
        .filter(|known| known.corruption.is_none())?;
    let hash = integrity.state_hash.map(|view| StateHash {
        index: view.index,
        hash: view.hash,
    });
    Some((status.node_id, hash))
}
