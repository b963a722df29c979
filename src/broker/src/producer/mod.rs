//! The client's side of an append, over the application's own protocol.

mod queue;
mod sender;
pub(crate) mod window;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use placement_client::cluster::Leaders;
use placement_client::cluster::{KeyRange, key_hash};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::cause::{Unavailable, Unknown};
use crate::{Error, Sequence};
use queue::Queue;
use sender::Sender;

/// The capacity of one shard's queue, and the most records in one batch, for a producer without sequences.
const RECORDS_MAX: usize = 1_024;
/// Replaces [`RECORDS_MAX`] for an idempotent producer. The records of its batches share one entry of the log, and so
/// cost the brokers less.
const BATCHED_RECORDS_MAX: usize = 4_096;

/// A batch that your protocol has to pass to the broker.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Delivery {
    /// The `host:port` of the shard's leader.
    pub address: String,
    /// The shard's number in its group.
    pub shard: u32,
    /// The values of the batch's records, in order.
    pub values: Vec<Bytes>,
    /// The batch's sequence. Only a producer from [`Producer::idempotent`] sets it.
    pub sequence: Option<Sequence>,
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

/// Sends records to the leaders of one group, and never duplicates a record. Records that arrive while earlier batches
/// are in flight are batched. Cheap to clone.
#[derive(Clone)]
pub struct Producer {
    route: Route,
    queues: Arc<Mutex<Queues>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Guarantee {
    AtMostOnce,
    ExactlyOnce,
}

/// How a producer reaches the leaders. The [`Sender`] of each shard has a clone.
#[derive(Clone)]
struct Route {
    guarantee: Guarantee,
    leaders: Leaders,
    /// For how long a record is retried.
    time: Duration,
    deliver: Arc<dyn Fn(Delivery) -> BoxFuture<'static, Result<u64, Error>> + Send + Sync>,
}

#[derive(Default)]
struct Queues {
    /// The queue of each shard by its number, with the key range of an elastic shard.
    by_shard: HashMap<u32, (Option<KeyRange>, Queue)>,
    /// The key range of each task that sends to an elastic shard, with a channel that closes when the task has ended.
    ranges: Vec<(KeyRange, watch::Receiver<()>)>,
    tasks: JoinSet<()>,
}

/// A record that waits for its result.
struct Queued {
    value: Bytes,
    /// The hash of the record's key, by which the record follows its key to the children of an elastic shard. `None` if
    /// the caller has chosen the shard.
    hash: Option<u64>,
    deadline: Instant,
    reply: oneshot::Sender<Result<Written, Error>>,
}

impl Producer {
    /// A producer with one batch in flight for each shard, which retries only what was certainly not applied.
    ///
    /// A record is retried for `time`, and one attempt may take as long. `deliver` returns the offset of the batch's
    /// first record, or the broker's error. If it cannot connect, it returns [`Error::Unavailable`]; if it gets no
    /// response, [`Error::OutcomeUnknown`].
    ///
    /// An attempt has an unknown outcome a second after another broker took over its shard, or at once if the center
    /// has replaced its leader for being [silent](Leaders::is_silent).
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
                guarantee: Guarantee::AtMostOnce,
                leaders,
                time,
                deliver: Arc::new(move |delivery| Box::pin(deliver(delivery))),
            },
            queues: Arc::default(),
        }
    }

    /// Like [`Producer::new`], but the producer keeps five batches in flight for each shard, and retries unknown
    /// outcomes too. One attempt may take a third of `time`.
    ///
    /// Your protocol must pass [`Delivery::sequence`] to [`append_batch`](crate::Broker::append_batch) on exactly
    /// [`Delivery::shard`], and return the kind of its error, with the address of [`Error::NotLeader`].
    pub fn idempotent<F>(
        leaders: Leaders,
        time: Duration,
        deliver: impl Fn(Delivery) -> F + Send + Sync + 'static,
    ) -> Producer
    where
        F: Future<Output = Result<u64, Error>> + Send + 'static,
    {
        let mut producer = Producer::new(leaders, time, deliver);
        producer.route.guarantee = Guarantee::ExactlyOnce;
        producer
    }

    /// Sends a record to the shard of `key`, and returns once it is committed. The key is not part of the record.
    ///
    /// Through splits and merges too, the records of a key keep the order in which their futures were first polled,
    /// except for those with an unknown outcome.
    ///
    /// Dropping the future abandons the reply: a record that was queued is still sent. Dropping the last clone of the
    /// producer ends all sending, and leaves the outcome of its records unknown.
    ///
    /// # Errors
    /// [`Error::NotFound`] at once if the table of leaders lacks the group, or [`Error::Unavailable`] if that table
    /// is also out of touch with the center. [`Error::OutcomeUnknown`] if an attempt
    /// may have been committed, so that sending the record again can duplicate it. Otherwise the last attempt's
    /// error: at once if a retry cannot help, or else when the record's time is up.
    pub async fn send(
        &self,
        key: impl AsRef<[u8]>,
        value: impl Into<Bytes>,
    ) -> Result<Written, Error> {
        let hash = key_hash(&key);
        let queue = self.queue(|leaders| {
            let number = leaders.locate(key).map(|leader| leader.number);
            let range = leaders.ranges().find(hash);
            Some((range.map(|range| range.number).or(number)?, range))
        })?;
        self.enqueue(queue, Some(hash), value.into()).await
    }

    /// Like [`Producer::send`], to the shard with the number `shard`. The records of a shard keep the order in which
    /// their futures were first polled. Cancellation works as for `send`.
    ///
    /// # Errors
    /// Those of [`Producer::send`]. [`Error::NotFound`] if there is no such open shard, and [`Error::Sealed`] if it
    /// is sealed while the record waits.
    pub async fn send_to(&self, shard: u32, value: impl Into<Bytes>) -> Result<Written, Error> {
        let queue = self.queue(|leaders| {
            let range = leaders
                .ranges()
                .iter()
                .copied()
                .find(|range| range.number == shard);
            leaders.shard(shard).map(|_| (shard, range))
        })?;
        self.enqueue(queue, None, value.into()).await
    }

    async fn enqueue(
        &self,
        queue: Queue,
        hash: Option<u64>,
        value: Bytes,
    ) -> Result<Written, Error> {
        let (reply, result) = oneshot::channel();
        let queued = Queued {
            value,
            hash,
            deadline: Instant::now() + self.route.time,
            reply,
        };
        let _overflow = queue.push(queued)?;
        result
            .await
            .map_err(|_| Unknown::DeliveryPanicked.error())?
    }

    /// The queue of the shard that `find` returns, which is created on first use. The task of an elastic shard starts
    /// to send only when its ancestors' queues have emptied, so that each key keeps its order.
    fn queue(
        &self,
        find: impl FnOnce(&Leaders) -> Option<(u32, Option<KeyRange>)>,
    ) -> Result<Queue, Error> {
        let Queues {
            by_shard,
            ranges,
            tasks,
        } = &mut *self.queues.lock();
        let (shard, range) =
            find(&self.route.leaders).ok_or_else(|| missing(&self.route.leaders))?;
        if let Some((_, queue)) = by_shard.get(&shard).filter(|(known, _)| *known == range) {
            return Ok(queue.clone());
        }
        while tasks.try_join_next().is_some() {}
        ranges.retain(|(_, task)| task.has_changed().is_ok());
        let overlaps = |other: &KeyRange| {
            range.is_some_and(|own| own.first <= other.last && other.first <= own.last)
        };
        let ancestors = Vec::from_iter(ranges.iter().filter(|(other, _)| overlaps(other)).cloned());
        for (ancestor, _) in &ancestors {
            by_shard.remove(&ancestor.number);
        }
        let (running, task) = watch::channel(());
        ranges.extend(range.zip(Some(task)));
        let (queue, receiver) = queue::with_capacity(match self.route.guarantee {
            Guarantee::AtMostOnce => RECORDS_MAX,
            Guarantee::ExactlyOnce => BATCHED_RECORDS_MAX,
        });
        let serving = Sender::new(self.route.clone(), shard, receiver).run();
        tasks.spawn(async move {
            for (_, mut task) in ancestors {
                let _ = task.changed().await;
            }
            serving.await;
            drop(running);
        });

        by_shard.insert(shard, (range, queue.clone()));
        Ok(queue)
    }
}

/// The error for a group or shard that the table of `leaders` lacks.
fn missing(leaders: &Leaders) -> Error {
    let what = "such group or open shard".to_owned();
    match leaders.trouble() {
        Some(error) if error.code() != Some(tonic::Code::NotFound) => {
            Unavailable::MayExist(what).error()
        }
        _ => Error::NotFound(what),
    }
}
