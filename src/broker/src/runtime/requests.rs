//! Appends and reads, on their way between the builder's tasks and the driver.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::Broker;
use super::calls::{Call, Calls, stopped};
use super::driver::State;
use crate::core::{Read, append_bytes};
use crate::{APPEND_BYTES_MAX, Batch, Error, ShardId, clock};

/// Of the appends that the driver has yet to see. They pile up only while the log blocks.
const QUEUED_BYTES_MAX: usize = 4 * APPEND_BYTES_MAX;
/// A refusal for overload takes at least this long, so that a client that retries at once does not spin.
const REFUSAL_TIME: Duration = Duration::from_millis(500);
/// The reads of clients that wait for the disk at a time.
const DISK_READS_MAX: usize = 2;
/// For this long after a sync, each of them is followed by a pause of its own length, which leaves room for syncs.
const WRITING_TIME: Duration = Duration::from_secs(1);
/// The timer would lengthen a shorter pause too much.
const PAUSE_MIN: Duration = Duration::from_micros(300);

pub(super) struct Requests {
    pub(super) appends: Calls,
    pub(super) reads: Calls,
    queued_bytes: Arc<Semaphore>,
    disk_reads: Arc<Semaphore>,
    /// A builder may poll its requests on threads without one.
    pub(super) runtime: tokio::runtime::Handle,
}

impl Requests {
    pub(super) fn new(receivers: &mut Vec<mpsc::Receiver<Call>>) -> Requests {
        Requests {
            appends: Calls::new(receivers),
            reads: Calls::new(receivers),
            queued_bytes: Arc::new(Semaphore::new(QUEUED_BYTES_MAX)),
            disk_reads: Arc::new(Semaphore::new(DISK_READS_MAX)),
            runtime: tokio::runtime::Handle::current(),
        }
    }

    pub(super) async fn within<T>(
        &self,
        time: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let limited = {
            let _entered = self.runtime.enter();
            timeout(time, work)
        };
        limited.await.ok()
    }

    async fn append(&self, shard: ShardId, values: Vec<Bytes>) -> Result<u64, Error> {
        let bytes = append_bytes(&values).min(APPEND_BYTES_MAX as u64) as u32;
        // An append that waited here could be overtaken.
        let room = Arc::clone(&self.queued_bytes)
            .try_acquire_many_owned(bytes)
            .map_err(|_| Error::overloaded())?;
        let (reply, result) = oneshot::channel();
        let append = move |state: &mut State| {
            drop(room);
            if state.is_closing {
                return drop(reply.send(Err(Error::NotLeader(None))));
            }
            let time_ms = state.reference.lock().latest(clock::unix_ms());
            match state
                .core
                .append(shard, values, time_ms, state.lease.holds())
            {
                Ok(ticket) => drop(state.appends.insert(ticket, reply)),
                Err(error) => drop(reply.send(Err(error))),
            }
        };
        self.appends.send(append).await?;
        result
            .await
            .unwrap_or_else(|_| Err(Error::unknown("the broker has stopped")))
    }

    async fn read(&self, shard: ShardId, offset: u64, bytes: usize) -> Result<Batch, Error> {
        enum Start {
            Done(Result<Batch, Error>),
            OnDisk { read: Read, synced: Instant },
        }
        let start = move |state: &mut State| match state.core.start_read(shard, offset, bytes) {
            Some(read) => Start::OnDisk {
                read,
                synced: state.synced,
            },
            None => Start::Done(state.core.read(shard, offset, bytes, state.lease.holds())),
        };
        let (read, is_writing) = match self.reads.ask(start).await? {
            Start::Done(result) => return result,
            Start::OnDisk { read, synced } => (read, synced.elapsed() < WRITING_TIME),
        };
        let permit = Arc::clone(&self.disk_reads).acquire_owned().await;
        let (reply, fetched) = oneshot::channel();
        self.runtime.spawn(async move {
            let began = Instant::now();
            let _ = spawn_blocking(move || drop(reply.send(read.run()))).await;
            if is_writing && began.elapsed() >= PAUSE_MIN {
                sleep(began.elapsed().min(WRITING_TIME)).await;
            }
            drop(permit);
        });
        let fetched = fetched.await.map_err(|_| stopped())?;
        self.reads
            .ask(move |state| state.core.read_fetched(fetched, bytes, state.lease.holds()))
            .await?
    }
}

impl Broker {
    /// Appends records, and returns the offset of the first one once all in-sync replicas have synced them. Concurrent
    /// calls share messages and syncs. Dropping the future abandons the reply, not the records.
    ///
    /// While the replicas are behind, it waits for about two seconds, and is then [`Error::Unavailable`]. A later
    /// append that is in flight at the same time can still succeed.
    pub async fn append(&self, shard: ShardId, values: Vec<Bytes>) -> Result<u64, Error> {
        let began = Instant::now();
        let result = self.0.requests.append(shard, values).await;
        self.0.meters.lock().note_append(&result, began.elapsed());
        if result
            .as_ref()
            .is_err_and(|error| *error == Error::overloaded())
        {
            let rest = REFUSAL_TIME.saturating_sub(began.elapsed());
            self.0
                .requests
                .within(rest, std::future::pending::<()>())
                .await;
        }
        self.with_leader(shard, result).await
    }

    /// Reads up to about `bytes` of committed records, and at least one unless `offset` is their end. Only the leader
    /// reads.
    pub async fn read(&self, shard: ShardId, offset: u64, bytes: usize) -> Result<Batch, Error> {
        let read = self
            .0
            .requests
            .read(shard, offset, bytes.min(APPEND_BYTES_MAX));
        self.with_leader(shard, read.await).await
    }
}
