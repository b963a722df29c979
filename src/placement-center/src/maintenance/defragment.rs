//! `Defragment`: reclaims the disk space of deleted data. Unlike in etcd, the member keeps serving meanwhile.

use crate::raft::Context;
use crate::raft::deadline::Deadline;
use crate::error::ServiceError;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

impl Context {
    /// Rewrites the files that hold deleted data, in small steps, until done or until the deadline. Stopping early is
    /// not an error: the store eventually does the same in the background.
    pub(super) async fn reclaim(self: &Arc<Self>, deadline: Deadline) -> Result<(), ServiceError> {
        let permit = deadline.within(&self.abort, Arc::clone(&self.reclaiming).acquire_owned());
        let Ok(permit) = permit.await else {
            // Another defragmentation is running.
            return Ok(());
        };
        let abandoned = CancellationToken::new();
        let _abandon_on_drop = abandoned.clone().drop_guard();
        let (context, abort) = (Arc::clone(self), self.abort.clone());
        let working = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            let should_continue = || !abandoned.is_cancelled() && !abort.is_cancelled();
            context.state().reclaim(should_continue)
        });
        match deadline.within(&self.abort, working).await {
            Ok(Ok(Ok(()))) | Err(_) => Ok(()),
            Ok(Ok(Err(error))) => Err(state::kv::ReadFailure::from(error).into()),
            Ok(Err(error)) => Err(ServiceError::internal(error)),
        }
    }
}
