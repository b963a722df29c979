//! Requests for shards that another broker leads, and the application's own calls between brokers.
//!
//! Each request runs as a task on the application's runtime, so a future that is not polled holds no permit. It travels
//! on a connection of its own to the replication port, so that no commit waits behind it.

mod attempts;
mod connections;
pub(super) mod pipeline;
pub(crate) mod server;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::attempts::Writes;
use self::connections::Connections;
use super::Broker;
use crate::batch::{Content, appended_at};
use crate::cause::Unknown;
use crate::relay::{Effect, Operation, Request, Response};
use crate::runtime::driver::calls::stopped;
use crate::runtime::transport::tls::Identity;
use crate::{APPEND_BYTES_MAX, Appended, Batch, Error, NewBatch, Sequence, ShardId, StoredBatch};

const METHOD: &str = "/placement.broker.v1.Relay/Call";
/// A relayed read returns about this many bytes at most.
const READ_BYTES_MAX: usize = 4 << 20;
/// The leader keeps each waiting question in memory, and for some time after its callers have gone.
const WAITING_QUESTION_BYTES_MAX: usize = 64 << 10;

pub(crate) type OnCall =
    Arc<dyn Fn(Broker, u32, Bytes) -> BoxFuture<'static, Result<Bytes, Error>> + Send + Sync>;

/// What all relayed requests of a broker share.
pub(crate) struct Relay {
    connections: Connections,
    writes: Writes,
    on_call: Option<OnCall>,
}

impl Relay {
    pub(crate) fn new(identity: Option<Arc<Identity>>, on_call: Option<OnCall>) -> Relay {
        Relay {
            connections: Connections::new(identity),
            writes: Writes::default(),
            on_call,
        }
    }
}

/// The calls of a [`Broker`] for any shard, whichever broker leads it. Cheap to clone. See [`Broker::anywhere`].
///
/// A call follows the shard through failovers, and is repeated until its time is up. A write is applied at most once.
/// Calls that follow one another keep their order, and concurrent ones have none. A cancelled write has an unknown
/// outcome, and the other calls are cancel-safe.
///
/// The errors are those of the [`Broker`]'s call of the same name, but never [`Error::NotLeader`]:
///
/// * [`Error::Unavailable`] has the last cause for which the request was not applied. [Overload](Error::is_overloaded)
///   is returned without a repeat.
/// * [`Error::OutcomeUnknown`] says that a write had no response, and that no repeat could find out what became of it.
/// * [`Error::Outdated`] names a replica whose [program](crate::Options::version) is too old for the command.
#[derive(Clone)]
pub struct Anywhere {
    broker: Broker,
    time: Duration,
}

fn check_size(payload: &[u8]) -> Result<(), Error> {
    if payload.len() > APPEND_BYTES_MAX {
        return Err(Error::Invalid(format!(
            "a request has at most {APPEND_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

impl Broker {
    /// The calls that reach a shard wherever it is led, for clients that follow no redirects. Each call tries for
    /// `time`, and its last attempt gets at least a second. With the defaults, 15 seconds outlast a failover, and the
    /// removal of a hung follower from the ISR.
    ///
    /// The first such call has the broker follow the [whole cluster](Broker::cluster_view).
    pub fn anywhere(&self, time: Duration) -> Anywhere {
        Anywhere {
            broker: self.clone(),
            time,
        }
    }

    /// Sends a request of up to [`APPEND_BYTES_MAX`] to the [handler](crate::Options::on_call) of broker `node`, which
    /// may be this one, and returns the handler's result. The request is sent once, and has no order with others.
    ///
    /// The call waits for as long as the handler runs, and for about six seconds if that broker hangs. Cancelling the
    /// call drops the handler's future.
    ///
    /// # Errors
    /// [`Error::NotFound`] if the cluster has no such broker, [`Error::Unavailable`] if it cannot be reached, and
    /// [`Error::Invalid`] if it has no handler.
    /// [`Error::OutcomeUnknown`] if the connection has failed or the handler has panicked.
    pub async fn call(&self, node: u32, request: impl Into<Bytes>) -> Result<Bytes, Error> {
        let request =
            Request::new(Operation::Call, ShardId::default(), 0).with_payload(request.into());
        check_size(&request.payload)?;
        let broker = self.clone();
        let sending = async move { broker.send(node, request).await };
        let began = Instant::now();
        let result = self.run_as_task(sending).await;
        self.0
            .meters
            .lock()
            .calls
            .note(&result, Some(began.elapsed()));
        Ok(result?.payload)
    }

    /// Runs `work` on the broker's runtime until it ends or the returned future is dropped.
    async fn run_as_task(
        &self,
        work: impl Future<Output = Result<Response, Error>> + Send + 'static,
    ) -> Result<Response, Error> {
        let mut task = JoinSet::new();
        task.spawn_on(work, &self.0.requests.runtime);
        match task.join_next().await {
            Some(Ok(result)) => result,
            _ => Err(Unknown::BrokerStopped.error()),
        }
    }

    /// Makes one attempt at a request on broker `node`.
    async fn send(&self, node: u32, mut request: Request) -> Result<Response, Error> {
        if self.0.session.strong_count() == 0 {
            return Err(stopped());
        }
        request.to = node;
        let me = self.0.member.node;
        if node == me {
            return self.execute(me, request).await;
        }
        self.0.relay.connections.send(self, request).await
    }
}

impl Anywhere {
    /// Like [`Broker::append_batch`] with a batch of these `values`. Returns the first offset.
    pub async fn append(&self, shard: ShardId, values: Vec<Bytes>) -> Result<u64, Error> {
        let appended = self.append_batch(shard, NewBatch::new(&values)).await?;
        Ok(appended.offset)
    }

    /// Like [`Broker::append_batch`]. A batch needs a sequence only if your client may repeat it.
    pub async fn append_batch(&self, shard: ShardId, batch: NewBatch) -> Result<Appended, Error> {
        let Response {
            offset, time_ms, ..
        } = self.write(shard, batch).await?;
        Ok(appended_at(offset, time_ms))
    }

    /// Like [`Broker::propose`]. A command needs a sequence only if your client may repeat it.
    pub async fn propose(
        &self,
        shard: ShardId,
        command: impl AsRef<[u8]>,
        sequence: Option<Sequence>,
    ) -> Result<Bytes, Error> {
        let batch = NewBatch::of(Content::Command, command.as_ref()).sequence(sequence);
        let batch = self.broker.with_version(shard, batch)?;
        Ok(self.write(shard, batch).await?.payload)
    }

    /// The highest [version](crate::Options::version) that a command for this shard may need: the lowest of its
    /// replicas and learners, or that of its newest command if that is higher. A broker that is down counts with its
    /// last version.
    ///
    /// The result can fall again until a command has needed it, so [`Anywhere::propose`] checks it once more.
    /// Cancel-safe.
    ///
    /// # Errors
    /// [`Error::NotFound`] if the shard is gone, and [`Error::Unavailable`] if no leader has responded in time.
    pub async fn common_version(&self, shard: ShardId) -> Result<u32, Error> {
        let request = Request::new(Operation::CommonVersion, shard, 0);
        Ok(self.request(request, Effect::Nothing).await?.offset as u32)
    }

    /// Like [`Broker::query`], with a question for [`StateMachine::ask`](crate::StateMachine::ask).
    /// [`Error::Invalid`] if that has no answer, or panics.
    pub async fn ask(&self, shard: ShardId, question: impl Into<Bytes>) -> Result<Bytes, Error> {
        let request = Request::new(Operation::Ask, shard, 0).with_payload(question.into());
        check_size(&request.payload)?;
        Ok(self.request(request, Effect::Nothing).await?.payload)
    }

    /// Waits on the shard's leader until [`StateMachine::wake`](crate::StateMachine::wake) has an answer for this
    /// caller. The state has every command that was acknowledged before the call. Use a timeout for a long poll.
    ///
    /// The answer reserves nothing, so take a message with a command, and wait again if another caller was faster.
    /// Cancel-safe: if a woken caller has gone away, the next one is woken after 100 ms.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the question is larger than 64 KiB, or if `wake` refuses it or panics. The call goes on
    /// waiting through failovers, and returns [`Error::Unavailable`] once no leader has served it for the handle's
    /// time, or when this broker is [stopping](Broker::stopping).
    pub async fn wait_until(
        &self,
        shard: ShardId,
        question: impl Into<Bytes>,
    ) -> Result<Bytes, Error> {
        let request = Request::new(Operation::WaitUntil, shard, 0).with_payload(question.into());
        if request.payload.len() > WAITING_QUESTION_BYTES_MAX {
            return Err(Error::Invalid(format!(
                "a waiting question has at most {WAITING_QUESTION_BYTES_MAX} bytes"
            )));
        }
        tokio::select! {
            result = self.request(request, Effect::Nothing) => Ok(result?.payload),
            () = self.broker.stopping() => Err(stopped()),
        }
    }

    /// Like [`Broker::read`], for up to about 4 MiB.
    pub async fn read(&self, shard: ShardId, offset: u64, bytes: usize) -> Result<Batch, Error> {
        let stored = self.read_stored(shard, offset, bytes).await?;
        stored.unpack(offset, bytes)
    }

    /// Like [`Broker::read_batches`], for up to about 4 MiB.
    pub async fn read_batches(
        &self,
        shard: ShardId,
        offset: u64,
        bytes: usize,
    ) -> Result<Batch<StoredBatch>, Error> {
        let stored = self.read_stored(shard, offset, bytes).await?;
        Ok(stored.into_batches(offset))
    }

    /// Like [`Broker::committed`].
    pub async fn committed(&self, shard: ShardId) -> Result<Range<u64>, Error> {
        let request = Request::new(Operation::Committed, shard, 0);
        let response = self.request(request, Effect::Nothing).await?;
        Ok(response.offset..response.end)
    }

    /// Like [`Broker::offset_at`].
    pub async fn offset_at(&self, shard: ShardId, time_ms: u64) -> Result<u64, Error> {
        let request = Request::new(Operation::OffsetAt, shard, time_ms);
        Ok(self.request(request, Effect::Nothing).await?.offset)
    }

    /// Like [`Broker::wait_for`], but goes on waiting through a failover. The call also returns once no leader has
    /// served it for the handle's time, and when this broker is [stopping](Broker::stopping).
    pub async fn wait_for(&self, shard: ShardId, offset: u64) {
        let request = Request::new(Operation::WaitFor, shard, offset);
        tokio::select! {
            _ = self.request(request, Effect::Nothing) => {}
            () = self.broker.stopping() => {}
        }
    }

    /// Like [`Broker::delete_before`].
    pub async fn delete_before(&self, shard: ShardId, offset: u64) -> Result<u64, Error> {
        // A repeat must not delete the records that were appended after the first attempt.
        let offset = offset.min(self.committed(shard).await?.end);
        let request = Request::new(Operation::DeleteBefore, shard, offset);
        Ok(self.request(request, Effect::Idempotent).await?.offset)
    }

    async fn read_stored(&self, shard: ShardId, offset: u64, bytes: usize) -> Result<Batch, Error> {
        let mut request = Request::new(Operation::Read, shard, offset);
        request.bytes = bytes.min(READ_BYTES_MAX) as u32;
        Ok(self.request(request, Effect::Nothing).await?.into_read())
    }

    async fn request(&self, request: Request, effect: Effect) -> Result<Response, Error> {
        let began = (!request.operation().is_long_poll()).then(Instant::now);
        self.run(began, self.clone().deliver(request, effect)).await
    }

    /// Runs a request, and records it in the metrics. A long poll has no time at which it `began`.
    async fn run(
        &self,
        began: Option<Instant>,
        delivering: impl Future<Output = Result<Response, Error>> + Send + 'static,
    ) -> Result<Response, Error> {
        let result = self.broker.run_as_task(delivering).await;
        let time = began.map(|began| began.elapsed());
        self.broker.0.meters.lock().relays.note(&result, time);
        result
    }

    async fn write(&self, shard: ShardId, batch: NewBatch) -> Result<Response, Error> {
        check_size(&batch.bytes)?;
        if batch.header.span == 0 {
            return Err(Error::Invalid("an append needs a record".to_owned()));
        }
        let delivering = self.clone().deliver_batch(shard, batch);
        self.run(Some(Instant::now()), delivering).await
    }
}
