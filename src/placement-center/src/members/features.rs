//! Keeps commands out of the log until every member can apply them.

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
        // The member list must be current.
        self.raft.read_barrier(deadline).await?;
        for (member, status) in self.admin.status_all().await.map_err(ServiceError::Admin)? {
            let problem = match status {
                Ok(status) if status.features.iter().any(|it| it == feature) => continue,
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
    /// # Errors
    /// As [`MembersService::require_feature`].
    pub(crate) async fn require_format(
        &self,
        format: u8,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        if self.raft.state.format().map_err(ServiceError::internal)? >= format {
            return Ok(());
        }
        self.require_feature(&machine::format_feature(format), deadline)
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
                self.require_format(format, deadline).await?;
                let command = machine::encode_raise_format(format);
                self.raft.write(command, deadline).await?;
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
        let inlined = &self.raft.published.kv.large_value_inlined;
        let attempt = || async {
            inlined.notified().await;
            let is_raised = (self.raft.state.format()).is_ok_and(|it| it >= LARGE_VALUE_FORMAT);
            if is_raised || self.raft.handle.status().role != Role::Leader {
                return;
            }
            let deadline = Deadline::after(RAISE_INTERVAL);
            // Checked first, so that a rolling upgrade does not fill the audit log with refusals.
            let raised = match self.require_format(LARGE_VALUE_FORMAT, deadline).await {
                Ok(()) => self.raise_format(LARGE_VALUE_FORMAT, deadline).await,
                refused => refused,
            };
            if let Err(error) = raised {
                log::debug!("large values stay in data format 1: {error}");
                tokio::time::sleep_until(deadline.at()).await;
            }
        };
        while stop.run_until_cancelled(attempt()).await.is_some() {}
        Ok(())
    }
}
