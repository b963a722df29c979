//! A member of a consumer group.

mod membership;
mod session;
mod subscription;

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::placement::v1::HeldShard;
use protocol::placement::v1::consumer_service_client::ConsumerServiceClient;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::client::{CallOptions, RESPONSE_BYTES_MAX};
use crate::cluster::ClusterName;
use crate::{Client, Code, Error};
use membership::{Holding, Memberships};
pub use session::Seek;
use session::Session;
pub use subscription::{StartAt, Subscription};

/// A member of a consumer group. It sends heartbeats in the background, and leaves when it is dropped.
///
/// ```no_run
/// # use placement_client::{Client, Error, cluster::cluster};
/// # async fn read_and_process(_: Option<&str>, _: u32, _: Option<u64>) -> u64 { 0 }
/// # async fn example(client: Client) -> Result<(), Error> {
/// let mut consumer = client.consume(cluster("tiny", "main"), "orders", "billing").await?;
/// loop {
///     for shard in consumer.poll().await? {
///         let next = read_and_process(shard.address(), shard.number(), shard.offset()).await;
///         if let Err(error) = shard.commit(next).await {
///             eprintln!("these records may come again: {error}");
///         }
///     }
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct Consumer {
    session: Arc<Session>,
    on_expired: StartAt,
    /// The shards of the last poll.
    known: BTreeMap<(usize, Holding), ConsumedShard>,
    stop: oneshot::Sender<()>,
    left: oneshot::Receiver<Result<(), Error>>,
}

/// A shard as of one [`Consumer::poll`].
#[derive(Clone, Debug)]
pub struct ConsumedShard {
    session: Arc<Session>,
    topic: usize,
    key: Holding,
    held: HeldShard,
}

/// The result of [`Consumer::poll_changes`].
#[derive(Debug)]
#[non_exhaustive]
pub struct ShardChanges {
    /// All shards to read now.
    pub shards: Vec<ConsumedShard>,
    /// The shards in `shards` that are new since the last call, or that an administrator has reset.
    pub gained: Vec<ConsumedShard>,
    /// The shards of the last call that must no longer be read. Their next holders wait for the next call, so commit
    /// them now.
    pub lost: Vec<ConsumedShard>,
}

/// When a poll releases the shards that it finds lost.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Release {
    AtOnce,
    AfterNotice,
}

pub(crate) fn service(channel: Channel) -> ConsumerServiceClient<Channel> {
    ConsumerServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

impl Client {
    /// Joins the consumer group `name` of a group, and creates it if need be.
    ///
    /// # Errors
    /// As for any request, such as if the group does not exist or the user lacks `consume` access.
    pub async fn consume(
        &self,
        cluster: ClusterName,
        group: &str,
        name: &str,
    ) -> Result<Consumer, Error> {
        self.consume_on(cluster, group, name, "").await
    }

    /// Like [`Client::consume`], with the leaders' addresses of a `listener`.
    pub async fn consume_on(
        &self,
        cluster: ClusterName,
        group: &str,
        name: &str,
        listener: &str,
    ) -> Result<Consumer, Error> {
        let subscription = Subscription::new(cluster, [group], name).listener(listener);
        self.join_consumers(subscription, false).await
    }

    /// Like [`Client::consume`], for several groups and with options.
    pub async fn subscribe(&self, subscription: Subscription) -> Result<Consumer, Error> {
        self.join_consumers(subscription, true).await
    }

    async fn join_consumers(
        &self,
        subscription: Subscription,
        is_numbered: bool,
    ) -> Result<Consumer, Error> {
        let on_expired = subscription.on_expired;
        let session = Arc::new(Session::new(self.clone(), subscription, is_numbered)?);
        session.renew(CallOptions::IDEMPOTENT).await?;
        let failure = session
            .state
            .borrow()
            .topics
            .iter()
            .find_map(|topic| topic.failure.clone());
        if let Some(error) = failure {
            let _ = session.leave().await;
            return Err(error);
        }
        let (stop, stopped) = oneshot::channel();
        let (result, left) = oneshot::channel();
        let task = Arc::clone(&session);
        self.spawn(async move {
            tokio::select! {
                () = task.keep_alive() => {}
                _ = stopped => {}
            }
            let _ = result.send(task.leave().await);
        });
        Ok(Consumer {
            session,
            on_expired,
            known: BTreeMap::new(),
            stop,
            left,
        })
    }
}

impl Consumer {
    /// Releases the shards of the last call, and returns those that the member holds now. It waits while there are
    /// none, as during an outage of the center. Cancel-safe.
    ///
    /// A shard goes to another member only during this call, so commit before it. A member that exceeds the poll limit
    /// loses its shards if another can take over, and joins again with its next call.
    ///
    /// # Errors
    /// While the center refuses the member in all its groups, as after their deletion. [`Code::OutOfRange`] with
    /// [`StartAt::Error`] for an expired offset.
    pub async fn poll(&mut self) -> Result<Vec<ConsumedShard>, Error> {
        Ok(self.next(Release::AtOnce).await?.shards)
    }

    /// Like [`Consumer::poll`], but it announces a lost shard, and releases it only with the next call.
    pub async fn poll_changes(&mut self) -> Result<ShardChanges, Error> {
        self.next(Release::AfterNotice).await
    }

    /// Like [`ConsumedShard::commit`], for many shards in one request.
    ///
    /// # Errors
    /// The first shard's that fails. The others are committed anyway.
    pub async fn commit(&self, offsets: &[(&ConsumedShard, u64)]) -> Result<(), Error> {
        self.session.commit_many(offsets).await
    }

    async fn next(&mut self, release: Release) -> Result<ShardChanges, Error> {
        // A loop that does nothing else must not starve the heartbeats.
        tokio::task::yield_now().await;
        let session = Arc::clone(&self.session);
        let mut updates = session.state.subscribe();
        loop {
            let mut current = Ok(BTreeMap::new());
            session.state.send_if_modified(|state| {
                current = self.take_shards(state, release);
                false
            });
            let mut current = current?;
            if let Err(error) = self.skip_expired(current.values_mut()).await {
                // Their next holders must not wait for a reset.
                let lost = Vec::from_iter(
                    self.known
                        .extract_if(.., |key, _| !current.contains_key(key))
                        .map(|(_, shard)| shard),
                );
                let is_announced = release == Release::AfterNotice && !lost.is_empty();
                return is_announced
                    .then_some(ShardChanges {
                        shards: Vec::new(),
                        gained: Vec::new(),
                        lost,
                    })
                    .ok_or(error);
            }
            let before = std::mem::replace(&mut self.known, current);
            let only_in = |one: &BTreeMap<_, ConsumedShard>, other: &BTreeMap<_, _>| {
                Vec::from_iter(
                    one.iter()
                        .filter(|(key, _)| !other.contains_key(*key))
                        .map(|(_, shard)| shard.clone()),
                )
            };
            let lost = only_in(&before, &self.known);
            if !self.known.is_empty() || (release == Release::AfterNotice && !lost.is_empty()) {
                return Ok(ShardChanges {
                    shards: self.known.values().cloned().collect(),
                    gained: only_in(&self.known, &before),
                    lost,
                });
            }
            tokio::select! {
                _ = updates.changed() => {}
                () = self.stop.closed() => return Err(stopped()),
            }
        }
    }

    fn take_shards(
        &mut self,
        state: &mut Memberships,
        release: Release,
    ) -> Result<BTreeMap<(usize, Holding), ConsumedShard>, Error> {
        state.polled = Instant::now();
        let mut shards = BTreeMap::new();
        for (index, topic) in state.topics.iter_mut().enumerate() {
            // A seek is neither a loss nor a gain, or a program that seeks each gained shard would never read.
            for key in std::mem::take(&mut topic.sought) {
                if let Some(mut shard) = self.known.remove(&(index, key)) {
                    shard.key.1 += 1;
                    self.known.insert((index, shard.key), shard);
                }
            }
            if topic.release(|key| {
                release == Release::AfterNotice && self.known.contains_key(&(index, *key))
            }) {
                self.session.hurry.notify_one();
            }
            let usable = topic.usable().map(|(key, held)| ConsumedShard {
                session: Arc::clone(&self.session),
                topic: index,
                key: *key,
                held: held.clone(),
            });
            for shard in Vec::from_iter(usable) {
                topic.in_use.insert(shard.key, shard.offset());
                shards.insert((index, shard.key), shard);
            }
        }
        let is_refused = state
            .topics
            .iter()
            .all(|topic| topic.failure.is_some() && topic.in_use.is_empty());
        state.topics[0]
            .failure
            .clone()
            .filter(|_| is_refused)
            .map_or(Ok(shards), Err)
    }

    async fn skip_expired(
        &self,
        shards: impl Iterator<Item = &mut ConsumedShard>,
    ) -> Result<(), Error> {
        let mut skips = Vec::new();
        for shard in shards {
            if self.on_expired == StartAt::Error
                && let Some(number) = self.session.state.borrow().topics[shard.topic].missed
            {
                let message = format!(
                    "shard {}/{number} was deleted unfinished; reset any shard to go on",
                    shard.group()
                );
                return Err(Error::Refused {
                    code: Code::OutOfRange,
                    message,
                });
            }
            let Some((offset, kept)) = shard
                .offset()
                .zip(shard.held.kept)
                .filter(|(offset, kept)| *offset < kept.start)
            else {
                continue;
            };
            let message = format!(
                "retention has deleted the offsets {offset} to {} of shard {}/{} before they were committed",
                kept.start - 1,
                shard.group(),
                shard.number()
            );
            let next = match self.on_expired {
                StartAt::Earliest => kept.start,
                StartAt::Latest => kept.end,
                StartAt::Error => {
                    return Err(Error::Refused {
                        code: Code::OutOfRange,
                        message,
                    });
                }
            };
            log::warn!("{message}; going on at {next}");
            shard.held.offset = Some(next);
            skips.push((&*shard, next));
        }
        // The next poll tries again.
        let _ = self.commit(&skips).await;
        Ok(())
    }

    /// Gives the shards to the other members. If that fails, they get them when the lease has expired.
    pub async fn leave(self) -> Result<(), Error> {
        drop(self.stop);
        self.left.await.map_err(|_| stopped())?
    }
}

fn stopped() -> Error {
    Error::Lost("the consumer's task has stopped".to_owned())
}

impl ConsumedShard {
    /// The name of its group.
    pub fn group(&self) -> &str {
        &self.session.identities[self.topic].group
    }

    /// The shard's number in its group.
    pub fn number(&self) -> u32 {
        self.key.0
    }

    /// The fencing token. It increases with each holder and each reset; go on from [`ConsumedShard::offset`] then.
    pub fn epoch(&self) -> u64 {
        self.key.1
    }

    /// The id of the broker that leads it, if any does.
    pub fn leader(&self) -> Option<u32> {
        Some(self.held.leader.as_ref()?.node).filter(|node| *node != 0)
    }

    /// The `host:port` of that broker.
    pub fn address(&self) -> Option<&str> {
        Some(self.held.leader.as_ref()?.address.as_str()).filter(|address| !address.is_empty())
    }

    /// The committed offset, at which to go on. `None` means the first record.
    pub fn offset(&self) -> Option<u64> {
        self.held.offset
    }

    /// The end of a sealed shard. Its children wait until that is committed.
    pub fn end(&self) -> Option<u64> {
        self.held.end
    }

    /// Whether no other member can have started it at this moment.
    pub fn is_held(&self) -> bool {
        let topic = &self.session.state.borrow().topics[self.topic];
        topic.has_lease() && topic.in_use.contains_key(&self.key)
    }
}
