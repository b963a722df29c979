//! The deletion of a shard's first records, and where its records begin.

use std::time::Duration;

use network::backoff::Backoff;
use tokio::time::Instant;

use super::Broker;
use crate::cause::Unknown;
use crate::core::Deletion;
use crate::runtime::driver::state::State;
use crate::{Error, ShardId};

/// The pauses between the checks of a deletion.
const CHECK_BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(100));
/// How long a deletion waits for the replicas. By default, one that hangs has left the ISR by then.
const DELETION_TIME: Duration = Duration::from_secs(15);

impl Broker {
    /// Deletes the records before `offset` on all replicas, and returns the shard's new first offset. An offset beyond
    /// the committed records stands for their end. The call is safe to cancel and to repeat.
    ///
    /// The call returns once every replica that could be elected has synced the deletion, so that only an unclean
    /// election can bring a record back. The storage frees whole batches, and [`FileLog`](crate::FileLog) whole
    /// segments.
    ///
    /// # Errors
    /// Those of [`Broker::committed`], and [`Error::Unavailable`] without a lease. [`Error::Invalid`] for the shard of
    /// a state machine, or if the log drops [bits of a shard's number](crate::Log::keeps_auxiliary_logs).
    /// After [`Error::OutcomeUnknown`], the records may be
    /// gone, and may return.
    pub async fn delete_before(&self, shard: ShardId, offset: u64) -> Result<u64, Error> {
        let deletion = self.plan_deletion(shard, offset).await?;
        let advance = move |state: &mut State| {
            let authority = state.check_authority();
            let is_complete = state.core.delete_before(shard, deletion, authority)?;
            state.publish_first_offset(shard);
            Ok(is_complete)
        };
        let first = self.0.control.request(advance).await?;
        let mut is_complete = self.with_leader(shard, first).await?;
        let (began, mut backoff) = (Instant::now(), CHECK_BACKOFF);
        while !is_complete {
            if began.elapsed() > DELETION_TIME {
                return Err(Unknown::CommitTimedOut.error());
            }
            self.pause(backoff.next_delay()).await;
            let next = self.0.control.request(advance).await.flatten();
            is_complete = next.map_err(|error| {
                Error::OutcomeUnknown(format!("the deletion has begun, and then failed: {error}"))
            })?;
        }
        Ok(deletion.offset)
    }

    async fn plan_deletion(&self, shard: ShardId, offset: u64) -> Result<Deletion, Error> {
        let (.., leader_epoch) = self.with_leader(shard, self.leadership(shard)).await?;
        let committed = self.committed(shard).await?;
        let offset = offset.clamp(committed.start, committed.end);
        let batch_start = if offset == committed.end {
            offset
        } else {
            // If the batch cannot be read, the records are only hidden, and the next deletion frees them.
            let read = self.read_batches(shard, offset, 1).await;
            let first = read.ok().and_then(|read| read.records.into_iter().next());
            first.map_or(0, |batch| batch.offsets.start)
        };
        Ok(Deletion {
            offset,
            batch_start,
            leader_epoch,
        })
    }

    /// The offset at which a reader of all records begins: the start of [`Broker::committed`]. Only the leader answers.
    /// Cancel-safe.
    ///
    /// Like a read that returns records, the call also succeeds while a new leader has yet to learn what is committed,
    /// and under a lease it waits for no other replica.
    ///
    /// # Errors
    /// The others of [`Broker::committed`].
    pub async fn earliest_offset(&self, shard: ShardId) -> Result<u64, Error> {
        let answer = self.0.requests.reads.request(move |state| {
            state.answer(shard, |core, authority| {
                core.earliest_offset(shard, authority)
            })
        });
        let earliest = answer.await?.confirmed().await;
        Ok(self.with_leader(shard, earliest).await?.0)
    }

    /// The first offset of a shard's replica on this broker, as of the last second or the last
    /// [deletion](Broker::delete_before); 0 without a replica. Unlike [`Broker::committed`], this asks no other broker.
    pub fn first_offset(&self, shard: ShardId) -> u64 {
        self.0
            .first_offsets
            .read()
            .get(&shard)
            .copied()
            .unwrap_or(0)
    }
}
