//! Reads of committed records, and lookups by time.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Broker;
use super::requests::Requests;
use crate::cause::Unavailable;
use crate::core::Read;
use crate::runtime::driver::answers::Unconfirmed;
use crate::runtime::driver::disk_reads::Pace;
use crate::runtime::driver::state::State;
use crate::storage::{end_of, numbered};
use crate::{APPEND_BYTES_MAX, Batch, Error, ShardId, StoredBatch};

/// A lookup by time reads this many bytes at a time.
const LOOKUP_BYTES: usize = 128 << 10;
/// A disk read is started at most this often, if the leader epoch keeps changing while it runs.
const ATTEMPTS_MAX: usize = 3;
/// For this long after a sync, each disk read of a client is followed by a pause of its own length, which leaves the
/// disk time for syncs.
const WRITING_TIME: Duration = Duration::from_secs(1);

impl Requests {
    async fn offset_at(&self, shard: ShardId, time_ms: u64) -> Result<u64, Error> {
        let mut from = 0;
        loop {
            let seek = move |state: &mut State| {
                state.answer(shard, |core, authority| {
                    core.seek(shard, from, time_ms, authority)
                })
            };
            let rest = self.reads.request(seek).await?.confirmed().await?;
            if rest.is_empty() {
                return Ok(rest.end);
            }
            let records = match self.read(shard, rest.start, LOOKUP_BYTES).await {
                // The records have just expired, so seek again.
                Err(Error::OutOfRange(_)) => continue,
                result => result?.records,
            };
            if let Some((found, _)) =
                numbered(rest.start, &records).find(|(_, record)| record.lookup_ms() >= time_ms)
            {
                // The first offsets of the batch may be deleted.
                return Ok(found.start.max(rest.start));
            }
            from = end_of(rest.start, &records);
            if from >= rest.end {
                return Ok(from);
            }
        }
    }

    /// Reads committed records as the log stores them, with batches still encoded. A read from the disk runs outside
    /// the driver's thread.
    pub(super) async fn read(
        &self,
        shard: ShardId,
        offset: u64,
        bytes: usize,
    ) -> Result<Batch, Error> {
        enum Start {
            Done(Unconfirmed<Batch>),
            OnDisk { read: Read, synced: Instant },
        }
        let bytes = bytes.min(APPEND_BYTES_MAX);
        let start = move |state: &mut State| match state.core.start_read(shard, offset, bytes) {
            Some(read) => Start::OnDisk {
                read,
                synced: state.synced,
            },
            None => Start::Done(state.answer(shard, |core, authority| {
                core.read_stored(shard, offset, bytes, authority)
            })),
        };
        for _ in 0..ATTEMPTS_MAX {
            let (read, pace) = match self.reads.request(start).await? {
                Start::Done(answer) => return answer.confirmed().await,
                Start::OnDisk { read, synced } if synced.elapsed() < WRITING_TIME => {
                    (read, Pace::HalfSpeed)
                }
                Start::OnDisk { read, .. } => (read, Pace::NoPause),
            };
            let (reply, fetched) = oneshot::channel();
            self.runtime.spawn(Arc::clone(&self.disk_reads).run(
                read,
                Arc::clone(&self.turns),
                pace,
                reply,
            ));
            let fetched = fetched
                .await
                .map_err(|_| Unavailable::ReadAborted.error())?;
            let finish = move |state: &mut State| {
                (!state.core.is_outdated(&fetched)).then(|| {
                    state.answer(shard, |core, authority| {
                        core.read_fetched(fetched, bytes, authority)
                    })
                })
            };
            if let Some(answer) = self.reads.request(finish).await? {
                return answer.confirmed().await;
            }
        }
        Err(Unavailable::ReadDelayed.error())
    }
}

impl Broker {
    /// Reads up to about `bytes` of committed records, one for each offset, and at least one unless `offset` is their
    /// end. The read stops before an opaque batch or a record that compaction has removed, and fails with
    /// [`Error::Invalid`] at one. Only the leader reads. Cancel-safe.
    ///
    /// The records come in the order of their offsets, and any record that was acknowledged before the call can be
    /// read. The call does not wait for new records; see [`Broker::wait_for`].
    ///
    /// # Errors
    /// Those of [`Broker::committed`]. [`Error::OutOfRange`] if `offset` has expired or lies beyond the end, and
    /// [`Error::Unavailable`] while the log cannot read the records.
    pub async fn read(&self, shard: ShardId, offset: u64, bytes: usize) -> Result<Batch, Error> {
        let read = self.0.requests.read(shard, offset, bytes).await;
        self.with_leader(shard, read).await?.unpack(offset, bytes)
    }

    /// Like [`Broker::read`], but returns whole batches, including opaque ones and [gaps](StoredBatch::is_gap). The
    /// first batch may begin before `offset`. The order and the errors are the same. Cancel-safe.
    pub async fn read_batches(
        &self,
        shard: ShardId,
        offset: u64,
        bytes: usize,
    ) -> Result<Batch<StoredBatch>, Error> {
        let read = self.0.requests.read(shard, offset, bytes).await;
        Ok(self.with_leader(shard, read).await?.into_batches(offset))
    }

    /// The offset of the first committed record or batch with at least the Unix time `time_ms`, or else the end of the
    /// committed records. A batch's [timestamp](crate::NewBatch::timestamp) counts in place of the leader's time. The
    /// errors are those of [`Broker::read`]. Cancel-safe.
    pub async fn offset_at(&self, shard: ShardId, time_ms: u64) -> Result<u64, Error> {
        let found = self.0.requests.offset_at(shard, time_ms).await;
        self.with_leader(shard, found).await
    }
}
