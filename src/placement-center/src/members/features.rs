//! Keeps commands out of the log until every member can apply them.

use super::MemberStats;
use super::service::MembersService;
use crate::audit::audit_change;
use crate::error::ServiceError;
use crate::error::admin::AdminError;
use crate::raft::Deadline;
use consensus::Role;
use state::kv::LARGE_VALUE_FORMAT;
use state::machine;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The time for one attempt to raise the format for large values, and the least time between two.
const RAISE_INTERVAL: Duration = Duration::from_secs(5);

impl MembersService {
    /// Checks that every member reports `feature`.
    ///
    /// # Errors
    /// [`AdminError::Refused`] names a member that runs an older version or does not respond.
    pub(crate) async fn require_feature(
        &self,
        feature: &str,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        self.require_feature_since(feature, None, deadline).await
    }

    async fn require_feature_since(
        &self,
        feature: &str,
        since: Option<Instant>,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        let is_newer = |stats: MemberStats| {
            since.is_some_and(|since| Duration::from_millis(stats.uptime_ms) < since.elapsed())
        };
        // The member list must be current.
        self.raft.read_barrier(deadline).await?;
        for (member, status) in self.admin.status_all().await.map_err(ServiceError::Admin)? {
            let problem = match status {
                Ok(status) if status.figures.is_some_and(is_newer) => {
                    "has started since".to_owned()
                }
                Ok(status) if status.features.iter().any(|name| name == feature) => continue,
                Ok(_) => "runs an older version".to_owned(),
                Err(reason) => format!("does not report its version: {reason}"),
            };
            let text = format!("member {} {problem}", member.id);
            return Err(ServiceError::Admin(AdminError::Refused(text)));
        }
        Ok(())
    }

    /// Checks that a command of data format `format` may be proposed: the cluster has that format already, or every
    /// member reads it.
    ///
    /// `since` is the time of the cause, if the center can do without the command. Every member must have been running
    /// since then, so that upgrading the last one raises no format for something that happened before.
    ///
    /// # Errors
    /// As [`MembersService::require_feature`].
    pub(crate) async fn require_format(
        &self,
        format: u8,
        since: Option<Instant>,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        if self.raft.state.format().map_err(ServiceError::internal)? >= format {
            return Ok(());
        }
        self.require_feature_since(&machine::format_feature(format), since, deadline)
            .await
    }

    /// Raises the data format of every member without using a feature that needs it. Idempotent.
    pub(crate) async fn raise_format(
        &self,
        format: u8,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        let raising = async {
            self.raft.read_barrier(deadline).await?;
            let current = self.raft.state.format().map_err(ServiceError::internal)?;
            if format < current {
                let text = format!("the data format is {current}, and cannot be lowered");
                return Err(AdminError::Refused(text).into());
            }
            if format > current {
                self.require_format(format, None, deadline).await?;
                let command = machine::encode_raise_format(format);
                // The leader tells a follower no outcome of this command, but the state does.
                if let Err(error) = self.raft.write(command, deadline).await {
                    let is_current = self.raft.read_barrier(deadline).await.is_ok();
                    if !is_current || self.raft.state.format().ok() < Some(format) {
                        return Err(error);
                    }
                }
            }
            Ok(())
        };
        audit_change(&format!("raise the data format to {format}"), raising).await
    }

    /// On the leader, raises the data format when a large value is written and every member reads the format that
    /// stores it separately. No write waits for this.
    pub(crate) async fn raise_format_for_large_values(
        self: Arc<Self>,
        stop: CancellationToken,
    ) -> Result<(), Infallible> {
        let mut inlined = self.raft.published.kv.large_value_inlined.subscribe();
        inlined.mark_changed();
        let (written_tx, mut written_rx) = watch::channel(Instant::now());
        let noticing = async {
            while inlined.changed().await.is_ok() {
                let status = self.raft.handle.status();
                // A value of an earlier term comes from the log, where an older version may have left it.
                if status.role == Role::Leader && status.term == *inlined.borrow_and_update() {
                    written_tx.send_replace(Instant::now());
                }
            }
        };
        let raising = async {
            while written_rx.changed().await.is_ok() {
                let written = *written_rx.borrow_and_update();
                let deadline = Deadline::after(RAISE_INTERVAL);
                if let Err(error) = self
                    .raise_format_since(LARGE_VALUE_FORMAT, written, deadline)
                    .await
                {
                    log::debug!("large values stay in data format 1: {error}");
                    tokio::time::sleep_until(deadline.at()).await;
                }
            }
        };
        stop.run_until_cancelled(futures::future::join(noticing, raising))
            .await;
        Ok(())
    }

    /// Raises the data format for something that happened at `cause`, if every member has been running since.
    pub(crate) async fn raise_format_since(
        &self,
        format: u8,
        cause: Instant,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        if self.raft.state.format().map_err(ServiceError::internal)? >= format {
            return Ok(());
        }
        // These refusals stay out of the audit log, which a rolling upgrade would fill.
        self.require_format(format, Some(cause), deadline).await?;
        self.raise_format(format, deadline).await
    }
}
