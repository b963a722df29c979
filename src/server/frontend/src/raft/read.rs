//! Linearizable and authorized reads of the stored state.

use super::access::Claim;
use super::{Caller, Deadline, Interrupted, Raft};
use crate::error::{Outcome, ServiceError};
use crate::memory::{Account, Charge, RANGE_COPIES};
use state_machine::auth::AccessRequest;
use state_machine::kv;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use storage::View;

/// Maximum concurrent long reads. Each occupies a blocking thread and a core; more would only slow down each other and
/// the apply thread. Further reads queue.
pub const LONG_READS_MAX: usize = 8;
/// By how much the reservation grows each time that a range turns out to be larger.
const RESERVATION_GROWTH: usize = 4;

impl Raft {
    /// Returns once a local read sees everything acknowledged before the call, and there is memory for its response.
    ///
    /// # Errors
    /// There is no leader, the barrier does not complete in time, or the caller has lost its access by then.
    pub async fn read_barrier(&self, deadline: Deadline) -> Result<(), ServiceError> {
        if !super::last_known::is_accepted() {
            let passed = deadline.within(&self.abort, self.handle.read_barrier());
            passed.await.map_err(not_applied)??;
            if self.auth().is_enforced() && Caller::current().is_some() {
                self.reauthorize()?;
            }
        }
        self.wait_for_memory(deadline).await
    }

    /// Passes a read barrier, unless the read `is_serializable` and this member's state allows it. A refusal must rest
    /// on the current users.
    pub(crate) async fn prepare_read(
        &self,
        is_serializable: bool,
        read: AccessRequest<'_>,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        if is_serializable && self.authorize(read).is_ok() {
            return Ok(());
        }
        self.read_barrier(deadline).await
    }

    /// Waits until the current request may produce a response.
    pub async fn wait_for_memory(&self, deadline: Deadline) -> Result<(), ServiceError> {
        if self.memory.used() >= self.memory.limit()
            && let Some(account) = Account::current()
        {
            let room = Box::pin(deadline.within(&self.abort, account.room()));
            room.await.map_err(|it| self.no_memory(it))?;
        }
        Ok(())
    }

    /// Reserves `bytes`. More than the budget can grant is reserved as the largest range, which runs alone among those
    /// of its size. The member's own tasks need no reservation.
    pub(crate) async fn reserve(
        &self,
        bytes: usize,
        deadline: Deadline,
    ) -> Result<Option<Charge>, ServiceError> {
        let Some(account) = Account::current() else {
            return Ok(None);
        };
        let bytes = bytes.min(RANGE_COPIES * self.limits.range_bytes_fitting());
        let reserved = Box::pin(deadline.within(&self.abort, account.reserve(bytes)));
        reserved.await.map(Some).map_err(|it| self.no_memory(it))
    }

    /// The error for a wait for memory that was interrupted.
    pub(crate) fn no_memory(&self, interrupted: Interrupted) -> ServiceError {
        if interrupted == Interrupted::Stopping {
            return not_applied(interrupted);
        }
        self.memory.refusals.fetch_add(1, Relaxed);
        ServiceError::NoMemory
    }

    /// Like [`Raft::read`], for a response of unknown size. `read` is given a limit, and is repeated with more memory
    /// reserved while it fails with [`kv::ReadFailure::TooLong`].
    pub(crate) async fn read_range<T, F>(
        self: &Arc<Self>,
        claim: Claim,
        is_long: bool,
        deadline: Deadline,
        read: F,
    ) -> Result<T, ServiceError>
    where
        T: Send + 'static,
        F: Fn(&View, usize) -> Result<T, kv::ReadFailure> + Send + Sync + 'static,
    {
        let bytes_max = self.limits.range_bytes_max;
        let mut bytes = self.memory.unreserved_bytes_max().min(bytes_max);
        if !is_long {
            self.wait_for_memory(deadline).await?;
            match self.read_now(&claim, |view| read(view, bytes)) {
                Err(ServiceError::TooLong) if bytes < bytes_max => {}
                result => return result,
            }
        }
        let (read, mut must_reserve) = (Arc::new(read), !is_long);
        loop {
            let mut reservation = None;
            if std::mem::replace(&mut must_reserve, true) {
                bytes = (RESERVATION_GROWTH * bytes).min(bytes_max);
                reservation = self.reserve(RANGE_COPIES * bytes, deadline).await?;
            }
            let read = Arc::clone(&read);
            // The read runs to completion even if its client is gone, so it keeps the reservation.
            let attempt = move |view: &View| Ok((read(view, bytes)?, reservation));
            match Box::pin(self.read(claim.clone(), deadline, attempt)).await {
                Err(ServiceError::TooLong) if bytes < bytes_max => {}
                Err(failure) => return Err(failure),
                Ok((response, reservation)) => {
                    reservation.into_iter().for_each(Charge::keep_until_encoded);
                    return Ok(response);
                }
            }
        }
    }

    /// Authorizes `claim` and runs `read` on a view of the state, on a blocking thread.
    pub async fn read<T, F>(
        self: &Arc<Self>,
        claim: Claim,
        deadline: Deadline,
        read: F,
    ) -> Result<T, ServiceError>
    where
        T: Send + 'static,
        F: FnOnce(&View) -> Result<T, kv::ReadFailure> + Send + 'static,
    {
        let account = Account::current();
        let _reading = account.as_ref().map(Account::reading);
        // What is left of the deadline after a wait for memory may be too little for the read.
        let interrupted = |interrupted| match &account {
            Some(account) if account.has_waited() => self.no_memory(interrupted),
            _ => not_applied(interrupted),
        };
        let permit = loop {
            self.wait_for_memory(deadline).await?;
            let permit = deadline.within(&self.abort, Arc::clone(&self.long_reads).acquire_owned());
            let permit = permit.await.map_err(interrupted)?;
            // The reads ahead of this one may have used the memory up. It then waits without the permit.
            if account.as_deref().is_none_or(Account::has_room) {
                break permit.map_err(|error| ServiceError::internal(error))?;
            }
        };
        let context = Arc::clone(self);
        // The permit stays with the result, which is not charged before it is encoded.
        let reading = tokio::task::spawn_blocking(move || (context.read_now(&claim, read), permit));
        let result = deadline
            .within(&self.abort, reading)
            .await
            .map_err(interrupted)?;
        let (result, _permit) = result.map_err(|error| ServiceError::internal(error))?;
        // The other reads may have used the memory up, and as JSON the result can grow sixfold.
        self.wait_for_memory(deadline).await?;
        result
    }

    fn read_now<T>(
        &self,
        claim: &Claim,
        read: impl FnOnce(&View) -> Result<T, kv::ReadFailure>,
    ) -> Result<T, ServiceError> {
        let view = self.state.view();
        self.authorize_read(claim, &view)?;
        Ok(read(&view)?)
    }
}

/// The error for a wait that was interrupted before anything was proposed.
pub fn not_applied(interrupted: Interrupted) -> ServiceError {
    match interrupted {
        Interrupted::TimedOut => ServiceError::TimedOut(Outcome::NotApplied),
        Interrupted::Stopping => ServiceError::Stopping(Outcome::NotApplied),
    }
}
