//! A single watch for in-process use, without a client stream.

use super::hub::{Hub, Subscription};
use super::outbox::{Batch, Cause, End, Notice, Oversized};
use super::spec::{Rejection, Spec};

/// Why a watch failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WatchError {
    /// The watch was rejected at creation.
    #[error(transparent)]
    Refused(#[from] Rejection),
    /// Undelivered revisions were compacted. Holds the lowest remaining revision.
    #[error("required revision has been compacted: the lowest remaining is {0}")]
    Compacted(i64),
    /// The store could not be read. The cause is logged.
    #[error("the history could not be read")]
    Unreadable,
    /// The events of one revision do not fit in memory.
    #[error(transparent)]
    Oversized(Oversized),
    /// The member is shutting down.
    #[error("the member is shutting down")]
    Stopping,
}

/// What a watch delivers.
#[derive(Debug)]
pub enum Update {
    Events(Batch),
    /// All events up to this revision have been delivered.
    Progress(i64),
}

/// An ordered stream of key changes.
#[derive(Debug)]
pub struct Watch {
    subscription: Subscription,
    revision: i64,
}

impl Hub {
    /// Starts a watch. It delivers everything after [`Watch::revision`], and earlier revisions if `spec` asks for them.
    /// The caller must bound the wait.
    ///
    /// # Errors
    /// [`WatchError::Refused`], [`WatchError::Stopping`].
    pub async fn watch(&self, spec: Spec) -> Result<Watch, WatchError> {
        let mut subscription = self.open(false);
        // The open request must be sent before the create request.
        std::future::poll_fn(|task| subscription.poll_ready(task))
            .await
            .map_err(ended)?;
        subscription.create(None, Ok(spec));
        match subscription.next().await.map_err(ended)? {
            Notice::Refused { refusal, .. } => Err(refusal.into()),
            Notice::Created { revision, .. } => Ok(Watch {
                subscription,
                revision,
            }),
            _ => Err(WatchError::Stopping),
        }
    }
}

impl Watch {
    /// The latest revision when the watch started.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The next events: one whole revision, or several while catching up. Waits indefinitely if nothing changes.
    /// Cancel-safe.
    ///
    /// # Errors
    /// The reason the watch ended.
    pub async fn next(&mut self) -> Result<Batch, WatchError> {
        loop {
            if let Update::Events(batch) = self.update().await? {
                return Ok(batch);
            }
        }
    }

    /// Like [`Watch::next`], and also returns the answers to [`Watch::request_progress`].
    pub async fn update(&mut self) -> Result<Update, WatchError> {
        loop {
            match self.subscription.next().await.map_err(ended)? {
                Notice::Events(batch) => {
                    self.subscription.count_events(batch.events().count());
                    return Ok(Update::Events(batch));
                }
                Notice::Progress { revision, .. } => return Ok(Update::Progress(revision)),
                Notice::Canceled { cause, .. } => return Err(canceled(cause)),
                Notice::Refused { refusal, .. } => return Err(refusal.into()),
                Notice::Created { .. } => {}
            }
        }
    }

    /// Asks for an [`Update::Progress`], which comes once the watch has caught up.
    pub async fn request_progress(&mut self) -> Result<(), WatchError> {
        std::future::poll_fn(|task| self.subscription.poll_ready(task))
            .await
            .map_err(ended)?;
        self.subscription.request_progress();
        Ok(())
    }
}

fn canceled(cause: Cause) -> WatchError {
    match cause {
        Cause::Compacted { revision } => WatchError::Compacted(revision),
        Cause::Unreadable => WatchError::Unreadable,
        Cause::Oversized(oversized) => WatchError::Oversized(oversized),
        Cause::Requested { .. } => WatchError::Stopping,
    }
}

fn ended(end: End) -> WatchError {
    match end {
        // This stream does not require a leader.
        End::NoLeader | End::Stopping => WatchError::Stopping,
    }
}
