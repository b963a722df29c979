//! Raises the data format where no request waits for that: in a new cluster, and for large values.

use super::{Feature, Gate, NEW_PREFIX, RETRY_INTERVAL, Result};
use crate::error::ServiceError;
use crate::members::NodeStatus;
use crate::raft::Deadline;
use consensus::Role;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// How often a new member asks whether all others have started.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How many of those a request waits for.
const POLLS_MAX: u32 = 5;

impl Gate {
    /// Like [`Gate::is_enabled`], but gives a cluster that has just started the time to take its initial format.
    pub async fn is_soon_enabled(&self, feature: Feature) -> bool {
        for _ in 0..POLLS_MAX {
            if self.is_enabled(feature) || !self.raft.state.is_directory_new() {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
        self.is_enabled(feature)
    }

    pub async fn run(self: Arc<Self>, stop: CancellationToken) -> std::result::Result<(), !> {
        let starting = async {
            while self.raft.state.is_directory_new() {
                if let Err(error) = self.take_initial_format().await {
                    log::debug!("waiting for the other members: {error}");
                }
                sleep(POLL_INTERVAL).await;
            }
            let wanted = self.config.storage.initial_format;
            if let Some(format) = self.format().ok().filter(|format| *format > wanted) {
                log::warn!(
                    "storage.initial_format = {wanted} has no effect: the data format is {format} already"
                );
            }
        };
        stop.run_until_cancelled(futures::future::join(starting, self.follow_large_values()))
            .await;
        Ok(())
    }

    /// A cluster is new if the directories of all its members are. It takes the lowest format that one of them asks
    /// for.
    async fn take_initial_format(&self) -> Result<()> {
        let deadline = Deadline::after(RETRY_INTERVAL);
        self.raft.read_barrier(deadline).await?;
        let statuses = self.admin.status_all().await?;
        let reported = statuses
            .iter()
            .filter_map(|(_, status)| status.as_ref().ok());
        let lowest = reported.map(initial_format).min().flatten();
        if let Some(format) = lowest.filter(|format| !self.is_enabled(Feature::of_format(*format)))
        {
            // The first server of a set bootstraps alone, so it waits for the set to be complete.
            if self.raft.handle.status().role != Role::Leader
                || statuses.len() < self.config.set_size
                || statuses.iter().any(|(_, status)| status.is_err())
            {
                return Ok(());
            }
            self.propose(format, deadline).await?;
        }
        // Another member may be done because of an entry that has not arrived here, and that must cause no warning.
        self.raft.read_barrier(deadline).await?;
        let state = self.raft.state.clone();
        let unmarking = tokio::task::spawn_blocking(move || state.set_directory_new(false));
        unmarking
            .await
            .map_err(ServiceError::internal)?
            .map_err(ServiceError::internal)
    }

    /// On the leader, enables separate storage when a large value has been written.
    async fn follow_large_values(&self) {
        let mut inlined = self.raft.published.kv.large_value_inlined.subscribe();
        inlined.mark_changed();
        let (written_tx, mut written_rx) = watch::channel(None);
        let noticing = async {
            while inlined.changed().await.is_ok() {
                let status = self.raft.handle.status();
                // A value of an earlier term comes from the log, where an older version may have left it.
                if status.role == Role::Leader && status.term == *inlined.borrow_and_update() {
                    written_tx.send_replace(Some(Instant::now()));
                }
            }
        };
        let raising = async {
            while written_rx.changed().await.is_ok() {
                let written = *written_rx.borrow_and_update();
                if let Err(error) = self
                    .enable(
                        Feature::LARGE_VALUES,
                        written,
                        Deadline::after(RETRY_INTERVAL),
                    )
                    .await
                {
                    log::debug!("large values stay in data format 1: {error}");
                    sleep(RETRY_INTERVAL).await;
                }
            }
        };
        futures::future::join(noticing, raising).await;
    }
}

/// `None` if the member's directory is not new.
fn initial_format(status: &NodeStatus) -> Option<u8> {
    status
        .features
        .iter()
        .find_map(|name| name.strip_prefix(NEW_PREFIX)?.parse().ok())
}
