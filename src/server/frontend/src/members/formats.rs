//! Keeps the commands of a new data format out of the log until every member can apply them.
//!
//! Every member that may run beside this one reads [`FORMAT_BASE`], to which each member's announcement raises the
//! cluster. No feature has a second path for a lower format.

use super::{Admin, NodeStatus};
use crate::audit::audit_change;
use crate::error::ServiceError;
use crate::error::admin::AdminError;
use crate::raft::{Deadline, Raft, not_applied};
use config::Config;
use consensus::Role;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::time::Duration;
use storage::{FORMAT_BASE, FORMAT_MAX, FORMAT_MIN};
use tokio_util::sync::CancellationToken;

/// A member reports this, followed by a number, for each format that it reads.
const READS_PREFIX: &str = "data-format-";
/// A member with a new data directory reports this, followed by its `storage.initial_format`.
const NEW_PREFIX: &str = "initial-format-";
/// How often a new member asks whether all others have started.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

type Result<T> = std::result::Result<T, ServiceError>;

/// What a member reports in its status. `initial_format` is given while its data directory is new.
pub fn capabilities(initial_format: Option<u8>) -> Vec<String> {
    (FORMAT_MIN..=FORMAT_MAX)
        .map(|format| format!("{READS_PREFIX}{format}"))
        .chain(initial_format.map(|format| format!("{NEW_PREFIX}{format}")))
        .collect()
}

/// Decides whether the commands of a data format may be proposed.
pub struct Gate {
    raft: Arc<Raft>,
    admin: Arc<dyn Admin>,
    /// The setting `placement.auto_raise_format`.
    raises_for_requests: bool,
    set_size: usize,
    /// The highest format that the state was seen to have. A format is never lowered.
    reached: AtomicU8,
}

impl Gate {
    pub fn new(raft: Arc<Raft>, admin: Arc<dyn Admin>, config: &Config) -> Gate {
        Gate {
            raft,
            admin,
            raises_for_requests: config.placement.auto_raise_format,
            set_size: config.set_size,
            reached: AtomicU8::new(FORMAT_BASE),
        }
    }

    /// The data format of this member's state.
    fn format(&self) -> Result<u8> {
        self.raft.state.format().map_err(ServiceError::internal)
    }

    /// Whether no member that cannot read `format` can be in the cluster.
    pub fn is_open_for(&self, format: u8) -> bool {
        if format > self.reached.load(Relaxed)
            && let Ok(current) = self.format()
        {
            self.reached.fetch_max(current, Relaxed);
        }
        format <= self.reached.load(Relaxed)
    }

    /// Checks that a request may propose a command of `format`. That command then raises the format.
    ///
    /// # Errors
    /// [`AdminError::Refused`] names the setting, or a member that runs an older version or does not respond.
    pub async fn require(&self, format: u8, deadline: Deadline) -> Result<()> {
        if self.is_open_for(format) {
            return Ok(());
        }
        if !self.raises_for_requests {
            return refuse(format!(
                "the request needs data format {format}, and placement.auto_raise_format is false: run \
                 `placement-ctl data-format raise {format}`"
            ));
        }
        self.check_members(format, deadline).await
    }

    async fn check_members(&self, format: u8, deadline: Deadline) -> Result<()> {
        // The member list must be current.
        self.raft.read_barrier(deadline).await?;
        let statuses = deadline
            .within(&self.raft.abort, self.admin.status_all())
            .await;
        let capability = format!("{READS_PREFIX}{format}");
        for (member, status) in statuses.map_err(not_applied)?? {
            let problem = match status {
                Ok(status) if status.features.contains(&capability) => continue,
                Ok(_) => "runs an older version".to_owned(),
                Err(reason) => format!("does not report its version: {reason}"),
            };
            let id = member.id;
            return refuse(format!(
                "every member must read data format {format}, but member {id} {problem}"
            ));
        }
        Ok(())
    }

    /// Raises the data format of every member to at least `format`, and returns the result.
    pub async fn raise(&self, format: u8, deadline: Deadline) -> Result<u8> {
        let raising = async {
            self.raft.read_barrier(deadline).await?;
            let current = self.format()?;
            // Any other number may come from a script that prepares a new center for a feature.
            if format == FORMAT_MIN && format < current {
                return refuse(format!(
                    "the data format is {current}, and cannot be lowered"
                ));
            }
            self.propose(format, deadline).await?;
            Ok(format.max(current))
        };
        audit_change(&format!("raise the data format to {format}"), raising).await
    }

    async fn propose(&self, format: u8, deadline: Deadline) -> Result<()> {
        if self.format()? >= format {
            return Ok(());
        }
        if !self.is_open_for(format) {
            self.check_members(format, deadline).await?;
        }
        let raising = state_machine::machine::encode_raise_format(format);
        let written = self.raft.write(raising, deadline).await;
        // The leader tells a follower no outcome of this command, but the state does.
        if self.raft.read_barrier(deadline).await.is_ok() && self.format()? >= format {
            return Ok(());
        }
        written.map(drop)
    }

    /// Gives a new cluster its initial format, and then waits for `stop`.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) -> std::result::Result<(), !> {
        let starting = async {
            while self.raft.state.is_directory_new() {
                if let Err(error) = self.take_initial_format().await {
                    log::debug!("waiting for the other members: {error}");
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        stop.run_until_cancelled(starting).await;
        stop.cancelled().await;
        Ok(())
    }

    /// A cluster is new if the directories of all its members are. It takes the lowest format that one of them asks
    /// for.
    async fn take_initial_format(&self) -> Result<()> {
        let deadline = Deadline::after(self.raft.limits.request_timeout);
        self.raft.read_barrier(deadline).await?;
        let statuses = self.admin.status_all().await?;
        let reported = statuses
            .iter()
            .filter_map(|(_, status)| status.as_ref().ok());
        let lowest = reported.map(initial_format).min().flatten();
        let format = lowest.unwrap_or(FORMAT_BASE).max(FORMAT_BASE);
        if self.format()? < format {
            // The first server of a set bootstraps alone, so it waits for the set to be complete.
            if format == FORMAT_BASE
                || self.raft.handle.status().role != Role::Leader
                || statuses.len() < self.set_size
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
}

/// `None` if the member's directory is not new.
fn initial_format(status: &NodeStatus) -> Option<u8> {
    let mut names = status.features.iter();
    names.find_map(|name| name.strip_prefix(NEW_PREFIX)?.parse().ok())
}

fn refuse<T>(reason: String) -> Result<T> {
    Err(AdminError::Refused(reason).into())
}
