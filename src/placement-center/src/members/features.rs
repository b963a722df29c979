//! Keeps commands out of the log until every member can apply them.

use super::service::MembersService;
use crate::error::ServiceError;
use crate::error::admin::AdminError;
use crate::raft::Deadline;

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
}
