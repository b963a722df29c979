//! Appends, on their way between the application's tasks and the driver.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Broker;
use crate::cause::{Unavailable, Unknown};
use crate::core::Payload;
use crate::runtime::driver::state::{OnCommit, Reply, State};
use crate::{APPEND_BYTES_MAX, Appended, Error, NewBatch, ShardId};

/// A rejection for overload takes at least this long, so that a client that retries at once does not spin.
pub(super) const REJECTION_TIME: Duration = Duration::from_millis(500);

/// An append that has entered the driver's queue, or was rejected before that.
pub(super) struct Submitted {
    shard: ShardId,
    began: Instant,
    result: Result<oneshot::Receiver<Result<Appended, Error>>, Error>,
}

impl Broker {
    /// Queues an append for the driver. Its order among other appends is fixed once this call has returned.
    pub(super) fn submit(
        &self,
        shard: ShardId,
        payload: Payload,
        on_commit: Option<OnCommit>,
    ) -> Submitted {
        let began = Instant::now();
        let requests = &self.0.requests;
        let bytes = payload.bytes().min(APPEND_BYTES_MAX as u64) as u32;
        let queue = || {
            // A full queue rejects the append, because an append that waited here could be overtaken.
            let room = Arc::clone(&requests.queued_bytes)
                .try_acquire_many_owned(bytes)
                .map_err(|_| Unavailable::Overloaded.error())?;
            let (sender, result) = oneshot::channel();
            let append = move |state: &mut State| {
                drop(room);
                state.submit(shard, payload, Reply { sender, on_commit });
            };
            requests.appends.try_send(append).map(|()| result)
        };
        Submitted {
            shard,
            began,
            result: queue(),
        }
    }

    /// Waits for the result of an append, records it in the metrics, and adds the leader's address to a redirect.
    pub(super) async fn outcome(&self, submitted: Submitted) -> Result<Appended, Error> {
        let Submitted {
            shard,
            began,
            result,
        } = submitted;
        let result = async { result?.await.map_err(|_| Unknown::BrokerStopped.error())? }.await;
        self.0
            .meters
            .lock()
            .appends
            .note(&result, Some(began.elapsed()));
        if result.as_ref().is_err_and(Error::is_overloaded) {
            self.pause(REJECTION_TIME.saturating_sub(began.elapsed()))
                .await;
        }
        self.with_leader(shard, result).await
    }

    /// Appends records at consecutive offsets, and returns the first offset once all in-sync replicas have synced
    /// them. Concurrent calls share messages and syncs.
    ///
    /// A call that begins after another has succeeded gets higher offsets. Concurrent calls have no order, and one
    /// can succeed after an earlier one has failed; see [`Broker::appender`].
    ///
    /// Dropping the future abandons the reply, not the records, so their outcome is unknown.
    ///
    /// # Errors
    /// Nothing was appended, except after the last of these:
    ///
    /// * [`Error::NotLeader`] on any broker but the shard's leader, or [`Error::NotFound`] if the shard is gone.
    /// * [`Error::Unavailable`] without a lease, below the minimum ISR, or if the log refuses the records. While the
    ///   replicas are behind, the call first waits for about two seconds. A broker that
    ///   [serves without the center](crate::Options::serve_without_center) needs all replicas in place of the lease.
    /// * [`Error::Sealed`] if an elastic shard is being replaced, or has been.
    /// * [`Error::Invalid`] without a record, or above [`APPEND_BYTES_MAX`].
    /// * [`Error::OutcomeUnknown`] if a fault or a timeout came between the write and its commit. Some or all of the
    ///   records may be committed, now or later.
    pub async fn append(&self, shard: ShardId, values: Vec<Bytes>) -> Result<u64, Error> {
        let submitted = self.submit(shard, Payload::Values(values), None);
        Ok(self.outcome(submitted).await?.offset)
    }

    /// Like [`Broker::append`], but the batch is committed whole or not at all. A batch is rejected until the logs of
    /// all the shard's replicas [keep batches](crate::Log::keeps_batches).
    ///
    /// With a [sequence](NewBatch::sequence), a repeat returns the first result, also from a sealed shard.
    /// [`Error::Sealed`] then says that no attempt is or will be committed there.
    ///
    /// Sequences also order the batches of a producer. Without them, concurrent calls have no order. A cancelled call
    /// has an unknown outcome, which a repeat of its sequence resolves.
    ///
    /// # Errors
    /// Those of [`Broker::append`]. With a sequence, also [`Error::OutOfSequence`] while an earlier batch is missing,
    /// and [`Error::Forgotten`] if the batch or its producer is too old to check.
    pub async fn append_batch(&self, shard: ShardId, batch: NewBatch) -> Result<Appended, Error> {
        let submitted = self.submit(shard, Payload::Batch(batch.into(), None), None);
        self.outcome(submitted).await
    }
}
