//! Keeps commands out of the log until every member can apply them.

use super::service::MembersService;
use crate::audit::audit_change;
use crate::error::ServiceError;
use crate::error::admin::AdminError;
use crate::raft::Deadline;
use state::machine;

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
}
