//! The client's side of an append, over the builder's own protocol.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use placement_client::cluster::Leaders;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use crate::Error;

/// The records that wait for one shard, and the most in one batch.
const RECORDS_MAX: usize = 1_024;
/// A larger record is sent alone.
const BATCH_BYTES_MAX: usize = 1 << 20;
const FIRST_PAUSE: Duration = Duration::from_millis(5);
/// A deposed leader still acknowledges the records that its successor commits.
const DEPOSED_GRACE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// A batch that your protocol has to pass to [`Broker::append`](crate::Broker::append).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Delivery {
    /// The `host:port` of the shard's leader.
    pub address: String,
    /// The shard's number in its group.
    pub shard: u32,
    /// In order.
    pub values: Vec<Bytes>,
}

/// Where a record is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Written {
    /// The shard's number in its group.
    pub shard: u32,
    /// The record's offset.
    pub offset: u64,
}

/// Sends records to the leaders of one group. It batches those that arrive while a shard's last batch is on its way,
/// and retries only what was certainly not applied, so it never duplicates a record. Cheap to clone.
#[derive(Clone)]
pub struct Producer {
    route: Route,
    queues: Arc<Mutex<Queues>>,
}

#[derive(Clone)]
struct Route {
    leaders: Leaders,
    time: Duration,
    deliver: Arc<dyn Fn(Delivery) -> BoxFuture<'static, Result<u64, Error>> + Send + Sync>,
}

#[derive(Default)]
struct Queues {
    by_shard: HashMap<u32, Queue>,
    tasks: JoinSet<()>,
}

/// The channel alone would let a record overtake one that has waited for room. The mutex is fair.
type Queue = Arc<tokio::sync::Mutex<mpsc::Sender<Queued>>>;

struct Queued {
    value: Bytes,
    deadline: Instant,
    reply: oneshot::Sender<Result<u64, Error>>,
}

impl Producer {
    /// A record is retried for `time`, and one attempt may take as long. `deliver` returns the offset of the batch's
    /// first record, or the broker's error. If it cannot connect, it returns [`Error::Unavailable`]; if it gets no
    /// response, [`Error::OutcomeUnknown`].
    pub fn new<F>(
        leaders: Leaders,
        time: Duration,
        deliver: impl Fn(Delivery) -> F + Send + Sync + 'static,
    ) -> Producer
    where
        F: Future<Output = Result<u64, Error>> + Send + 'static,
    {
        Producer {
            route: Route {
                leaders,
                time,
                deliver: Arc::new(move |delivery| Box::pin(deliver(delivery))),
            },
            queues: Arc::default(),
        }
    }

    /// Sends a record to the shard of `key`, and returns once it is committed. The key is not part of the record.
    ///
    /// The records of a shard keep the order in which their futures were first polled, except for those with an unknown
    /// outcome.
    pub async fn send(
        &self,
        key: impl AsRef<[u8]>,
        value: impl Into<Bytes>,
    ) -> Result<Written, Error> {
        let shard = self
            .route
            .leaders
            .locate(key)
            .map_or(0, |leader| leader.number);
        self.send_to(shard, value).await
    }

    /// Like [`Producer::send`], to the shard with this number.
    pub async fn send_to(&self, shard: u32, value: impl Into<Bytes>) -> Result<Written, Error> {
        self.route
            .leaders
            .shard(shard)
            .ok_or_else(|| Error::NotFound("such group or shard".to_owned()))?;
        let (reply, result) = oneshot::channel();
        let queued = Queued {
            value: value.into(),
            deadline: Instant::now() + self.route.time,
            reply,
        };
        // Tokio's budget could otherwise let a later record overtake this one.
        let _ =
            tokio::task::unconstrained(async { self.queue(shard).lock().await.send(queued).await })
                .await;
        let offset = result
            .await
            .map_err(|_| Error::unknown("the delivery has panicked"))??;
        Ok(Written { shard, offset })
    }

    fn queue(&self, shard: u32) -> Queue {
        let Queues { by_shard, tasks } = &mut *self.queues.lock();
        let start = || {
            let (sender, queue) = mpsc::channel(RECORDS_MAX);
            tasks.spawn(self.route.clone().serve(shard, queue));
            Arc::new(sender.into())
        };
        by_shard.entry(shard).or_insert_with(start).clone()
    }
}

impl Route {
    async fn serve(mut self, shard: u32, mut queue: mpsc::Receiver<Queued>) {
        let mut waiting: Vec<Queued> = Vec::new();
        let mut pause = FIRST_PAUSE;
        while !waiting.is_empty() || queue.recv_many(&mut waiting, RECORDS_MAX).await > 0 {
            let mut bytes = 0;
            let count = waiting
                .iter()
                .take_while(|queued| {
                    bytes += queued.value.len();
                    bytes <= BATCH_BYTES_MAX
                })
                .count()
                .max(1);
            match self
                .attempt(
                    shard,
                    waiting[..count]
                        .iter()
                        .map(|queued| queued.value.clone())
                        .collect(),
                )
                .await
            {
                Err(error) if error.may_retry() => {
                    let now = Instant::now();
                    for late in waiting.extract_if(.., |queued| queued.deadline <= now) {
                        let _ = late.reply.send(Err(error.clone()));
                    }
                    let _ = timeout_at(now + pause, self.leaders.changed()).await;
                    pause = PAUSE_MAX.min(2 * pause);
                }
                result => {
                    pause = FIRST_PAUSE;
                    for (index, queued) in (0..).zip(waiting.drain(..count)) {
                        let _ = queued.reply.send(result.clone().map(|first| first + index));
                    }
                }
            }
        }
    }

    async fn attempt(&mut self, shard: u32, values: Vec<Bytes>) -> Result<u64, Error> {
        let leader = self
            .leaders
            .shard(shard)
            .filter(|leader| !leader.address.is_empty())
            .ok_or_else(|| Error::unavailable("the shard has no leader with an address"))?;
        // A leader that hangs or is cut off never responds.
        let replaced = async {
            while self
                .leaders
                .shard(shard)
                .is_none_or(|now| [0, leader.node].contains(&now.node))
                && self.leaders.changed().await.is_ok()
            {}
            tokio::time::sleep(DEPOSED_GRACE).await;
        };
        tokio::select! {
            result = (self.deliver)(Delivery { address: leader.address, shard, values }) => result,
            _ = timeout(self.time, replaced) => Err(Error::unknown("the leader has not responded")),
        }
    }
}
