//! Saves a backup whenever the newest one in `backup.path` is too old. The directory is the only state, so a restart
//! neither skips nor repeats a backup, and members may share the directory.

use crate::maintenance::snapshot::Freshness;
use crate::maintenance::{MaintenanceService, snapshot};
use anyhow::{Context, Result};
use backup::{PARTIAL_PREFIX, Partial, Series, is_out_of_space};
use config::Config;
use frontend::raft::Deadline;
use host::clock::unix_seconds;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// The longest pause between two checks of the directory, and so before a failed backup is tried again.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

pub struct Schedule {
    service: Arc<MaintenanceService>,
    series: Series,
    interval: Duration,
    keep: usize,
}

impl Schedule {
    /// Returns `None` unless `backup.path` is set.
    pub fn new(config: &Config, service: &Arc<MaintenanceService>) -> Option<Schedule> {
        Some(Schedule {
            service: Arc::clone(service),
            series: Series::new(config.backup.path.as_ref()?, &config.cluster_name),
            interval: config.backup.interval,
            keep: config.backup.keep,
        })
    }

    /// A failure is logged and shows in the metrics. It never stops the member.
    pub async fn run(self, stop: CancellationToken) -> Result<(), !> {
        let checking = async {
            loop {
                let checked = self.check().await;
                self.service
                    .is_backup_failing
                    .store(checked.is_err(), Relaxed);
                let pause = checked.unwrap_or_else(|error| {
                    log::warn!(
                        "the scheduled backup to {} failed: {error:#}",
                        self.series.directory.display()
                    );
                    self.interval
                });
                sleep(pause.min(CHECK_INTERVAL)).await;
            }
        };
        stop.run_until_cancelled(checking).await;
        Ok(())
    }

    /// Saves a backup if one is due, and returns the time until the next one.
    async fn check(&self) -> Result<Duration> {
        if self.time_left().await?.is_none() {
            match self.save().await {
                Err(error)
                    if error.downcast_ref().is_some_and(is_out_of_space)
                        && self.make_room().await? =>
                {
                    self.save().await?
                }
                saved => saved?,
            }
        }
        Ok(self.time_left().await?.unwrap_or(self.interval))
    }

    /// Reads the directory and publishes the time of its newest backup. Returns `None` if a backup is due.
    async fn time_left(&self) -> Result<Option<Duration>> {
        let cluster_id = self.service.raft.identity.cluster_id;
        let now = unix_seconds();
        let reading = self.on_disk(move |series| {
            fs::create_dir_all(&series.directory)?;
            series.newest(cluster_id, now)
        });
        let newest = reading.await.context("read the directory")?;
        *self.service.newest_backup.lock() = newest;
        let left = newest.map(|time| {
            self.interval
                .saturating_sub(Duration::from_secs(now - time))
        });
        Ok(left.filter(|left| !left.is_zero()))
    }

    /// Returns whether a backup was deleted.
    async fn make_room(&self) -> Result<bool> {
        let raft = &self.service.raft;
        let (cluster_id, revision, keep) = (
            raft.identity.cluster_id,
            raft.published.kv.revision(),
            self.keep,
        );
        let deleted = self
            .on_disk(move |series| series.make_room(cluster_id, revision, keep))
            .await?;
        for path in &deleted {
            log::info!(
                "deleted the backup {} to make room for the next",
                path.display()
            );
        }
        Ok(!deleted.is_empty())
    }

    async fn save(&self) -> Result<()> {
        let raft = &self.service.raft;
        raft.handle.leader_known().await;
        // Backups of a corrupt member would displace the good ones.
        raft.check_integrity()?;
        let path = self.on_disk(Series::prepare).await?;
        let (cluster_id, node_id) = (raft.identity.cluster_id, raft.identity.node_id);
        let prefix = format!("{PARTIAL_PREFIX}{cluster_id:016x}-{node_id}-");
        let partial = self.on_disk(move |series| {
            // A member that keeps being killed while it saves would otherwise fill the volume.
            series.remove_partials(&prefix)?;
            Partial::create(&series.directory, &prefix)
        });
        let partial = partial.await?;
        let deadline = Deadline::after(raft.limits.request_timeout);
        let mut backup =
            snapshot::start(Arc::clone(&self.service), deadline, Freshness::Current).await?;
        let mut file = tokio::fs::File::from_std(partial.file().try_clone()?);
        while let Some(blob) = backup.blob().await? {
            file.write_all(&blob).await?;
        }
        file.flush().await?;
        file.sync_all().await?;
        let keep = self.keep;
        let finishing = self.on_disk(move |series| {
            match partial.persist(&path) {
                // A member that shares the directory has saved one in the same second.
                Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(()),
                result => result?,
            };
            File::open(&series.directory)?.sync_all()?;
            let deleted = series.rotate(&path, keep)?.len();
            log::info!(
                "saved the backup {}, and deleted {deleted} older",
                path.display()
            );
            Ok(())
        });
        finishing.await
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Series) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let series = self.series.clone();
        Ok(tokio::task::spawn_blocking(move || work(&series)).await??)
    }
}
