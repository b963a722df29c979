//! Distributed locks, held by one client at a time while its lease is alive.

use crate::backoff::FOREVER;
use crate::client::{CallOptions, Client};
use crate::{Condition, Error, Lease};
use bytes::Bytes;
use protocol::v3lockpb::LockRequest;
use protocol::v3lockpb::lock_client::LockClient;
use std::time::Duration;

/// A held lock. Lasts until released or dropped, or until its lease ends.
///
/// A process can be paused and resume after losing the lock. So have the protected resource check [`Lock::token`], or
/// guard writes to the center with [`Lock::condition`].
#[derive(Debug)]
pub struct Lock {
    lease: Lease,
    key: Bytes,
    token: i64,
}

impl Client {
    /// Acquires the lock `name`, waiting without limit. If this process dies, the lock is released after `time`.
    /// Dropping the future leaves the queue.
    ///
    /// ```no_run
    /// # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
    /// use placement_client::{Operation, Txn};
    /// use std::time::Duration;
    ///
    /// let lock = client.lock("compaction", Duration::from_secs(10)).await?;
    /// let write = Txn::new()
    ///     .when(lock.condition())
    ///     .then(Operation::put("compaction/last", "now"));
    /// assert!(client.txn(write).await?.succeeded, "the lock is still ours");
    /// lock.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Lost`] if the lease ends while waiting, otherwise as for any request.
    pub async fn lock(&self, name: impl Into<Bytes>, time: Duration) -> Result<Lock, Error> {
        self.lock_within(name, time, FOREVER).await
    }

    /// Acquires the lock `name`, waiting at most `wait`.
    ///
    /// # Errors
    /// As [`Client::lock`], and [`Error::Unavailable`] if the wait times out.
    pub async fn lock_within(
        &self,
        name: impl Into<Bytes>,
        time: Duration,
        wait: Duration,
    ) -> Result<Lock, Error> {
        let lease = self.lease(time).await?;
        let message = LockRequest {
            name: name.into(),
            lease: lease.id(),
        };
        // A retry with the same lease keeps its position in the queue.
        let waiting = self.call(
            CallOptions::BLOCKING.within(wait),
            message,
            |channel, request| async move { LockClient::new(channel).lock(request).await },
        );
        let response = tokio::select! {
            response = waiting => response?,
            () = lease.ended() => return Err(lost("lock")),
        };
        Ok(Lock {
            token: self.observe_header(response.header)?,
            key: response.key,
            lease,
        })
    }

    /// Runs `work` under the lock `name`, then releases the lock. `work` receives the fencing token, and is cancelled
    /// if the lock is lost.
    ///
    /// ```no_run
    /// # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
    /// use std::time::Duration;
    ///
    /// let cleaned = client.locked("cleaning", Duration::from_secs(10), |token| async move {
    ///     println!("cleaning with token {token}");
    ///     42
    /// });
    /// assert_eq!(cleaned.await?, 42);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Client::lock`]. [`Error::Lost`] also when the lock was lost while `work` ran.
    pub async fn locked<T, F: Future<Output = T>>(
        &self,
        name: impl Into<Bytes>,
        time: Duration,
        work: impl FnOnce(i64) -> F,
    ) -> Result<T, Error> {
        let lock = self.lock(name, time).await?;
        let done = tokio::select! {
            done = work(lock.token) => done,
            () = lock.lost() => return Err(lost("lock")),
        };
        // The work is done. If the release fails, others wait until the lease expires.
        let _ = lock.release().await;
        Ok(done)
    }
}

pub(crate) fn lost(what: &str) -> Error {
    Error::Lost(format!("the lease of this {what} has ended"))
}

impl Lock {
    /// The fencing token, higher than that of every earlier holder. The protected resource should remember the highest
    /// token it has seen and reject lower ones.
    pub fn token(&self) -> i64 {
        self.token
    }

    /// A transaction condition that is true while this lock is held.
    pub fn condition(&self) -> Condition {
        // The key contains the lease id, so it is never recreated.
        Condition::exists(self.key.clone())
    }

    /// Whether the lock is certainly held now: see [`Lease::holds`].
    pub fn holds(&self) -> bool {
        self.lease.holds()
    }

    /// Returns once the lock is lost, or may be.
    pub async fn lost(&self) {
        self.lease.ended().await;
    }

    /// Releases the lock to the next waiter. Dropping it does the same asynchronously.
    ///
    /// # Errors
    /// [`Error::Unavailable`]: the lock is released when the lease expires.
    pub async fn release(self) -> Result<(), Error> {
        self.lease.release().await
    }
}
