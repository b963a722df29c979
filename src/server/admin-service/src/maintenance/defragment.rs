//! `Defragment`: reclaims the disk space of deleted data. Unlike in etcd, the member keeps serving meanwhile.

use super::MaintenanceService;
use frontend::error::ServiceError;
use frontend::raft::Deadline;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

impl MaintenanceService {
    /// Rewrites the files that hold deleted data, in small steps, until done or until the deadline. Stopping early is
    /// not an error: the store eventually does the same in the background.
    pub(super) async fn reclaim(self: &Arc<Self>, deadline: Deadline) -> Result<(), ServiceError> {
        let permit = deadline.within(
            &self.raft.abort,
            Arc::clone(&self.reclaiming).acquire_owned(),
        );
        let Ok(permit) = permit.await else {
            // Another defragmentation is running.
            return Ok(());
        };
        let abandoned = CancellationToken::new();
        let _abandon_on_drop = abandoned.clone().drop_guard();
        let (service, abort) = (Arc::clone(self), self.raft.abort.clone());
        let working = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            let should_continue = || !abandoned.is_cancelled() && !abort.is_cancelled();
            service.raft.state.reclaim(should_continue)
        });
        match deadline.within(&self.raft.abort, working).await {
            Ok(Ok(Ok(()))) | Err(_) => Ok(()),
            Ok(Ok(Err(error))) if error.is_no_space() => Err(ServiceError::DiskFull),
            Ok(Ok(Err(error))) => Err(state_machine::kv::ReadFailure::from(error).into()),
            Ok(Err(error)) => Err(ServiceError::internal(error)),
        }
    }
}
