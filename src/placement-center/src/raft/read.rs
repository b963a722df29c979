//! Linearizable and authorized reads of the stored state.

use super::access::Claim;
use super::{Deadline, Interrupted, Raft};
use crate::error::{Outcome, ServiceError};
use state::kv;
use std::sync::Arc;
use storage::View;

/// Maximum concurrent long reads. Each occupies a blocking thread and a core; more would only slow down each other and
/// the apply thread. Further reads queue.
pub(crate) const LONG_READS_MAX: usize = 8;

impl Raft {
    /// Returns once a local read sees everything acknowledged before the call.
    ///
    /// # Errors
    /// There is no leader, or the barrier does not complete in time.
    pub async fn read_barrier(&self, deadline: Deadline) -> Result<(), ServiceError> {
        match deadline
            .within(&self.abort, self.handle.read_barrier())
            .await
        {
            Ok(passed) => Ok(passed?),
            Err(interrupted) => Err(not_applied(interrupted)),
        }
    }

    /// Authorizes `claim` and runs `read` on a view of the state; on a blocking thread if `is_long`.
    pub(crate) async fn read<T, F>(
        self: &Arc<Self>,
        claim: Claim,
        is_long: bool,
        deadline: Deadline,
        read: F,
    ) -> Result<T, ServiceError>
    where
        T: Send + 'static,
        F: FnOnce(&View) -> Result<T, kv::ReadFailure> + Send + 'static,
    {
        if !is_long {
            let view = self.state.view();
            self.authorize_read(&claim, &view)?;
            return Ok(read(&view)?);
        }
        let permit = deadline.within(&self.abort, Arc::clone(&self.long_reads).acquire_owned());
        let permit = permit
            .await
            .map_err(not_applied)?
            .map_err(|error| ServiceError::internal(error))?;
        let context = Arc::clone(self);
        let reading = tokio::task::spawn_blocking(move || {
            // The read runs to completion even if its client is gone, so it keeps the permit.
            let _permit = permit;
            let view = context.state.view();
            context.authorize_read(&claim, &view)?;
            Ok::<T, ServiceError>(read(&view)?)
        });
        let result = deadline
            .within(&self.abort, reading)
            .await
            .map_err(not_applied)?;
        result.map_err(|error| ServiceError::internal(error))?
    }
}

/// The error for a wait that was interrupted before anything was proposed.
pub(crate) fn not_applied(interrupted: Interrupted) -> ServiceError {
    match interrupted {
        Interrupted::TimedOut => ServiceError::TimedOut(Outcome::NotApplied),
        Interrupted::Stopping => ServiceError::Stopping(Outcome::NotApplied),
    }
}
