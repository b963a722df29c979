//! A member of a consumer group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use wire::consumer_service_client::ConsumerServiceClient;
use wire::{CommitOffsetRequest, ConsumeRequest, ConsumeResponse, HeldShard};

use crate::client::{CallOptions, RESPONSE_BYTES_MAX};
use crate::cluster::ClusterName;
use crate::{Client, Code, Error, random};

/// Short, so that a member of the center that hangs does not cost the lease.
const HEARTBEAT_TIME: Duration = Duration::from_secs(2);
const HOST_NAME_FILE: &str = "/proc/sys/kernel/hostname";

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
    shared: Arc<Shared>,
    stop: oneshot::Sender<()>,
    left: oneshot::Receiver<Result<(), Error>>,
}

/// A shard as of one [`Consumer::poll`].
#[derive(Clone, Debug)]
pub struct ConsumedShard {
    shared: Arc<Shared>,
    key: Holding,
    held: HeldShard,
}

/// The number of a shard, and the epoch in which a member holds it.
type Holding = (u32, u64);

#[derive(Debug)]
struct Shared {
    client: Client,
    request: ConsumeRequest,
    state: watch::Sender<Membership>,
    released: Notify,
}

#[derive(Debug, Default)]
struct Membership {
    /// 0 while it has to join.
    member: u32,
    revision: u64,
    applied_revision: u64,
    interval: Duration,
    expires: Option<Instant>,
    assigned: BTreeMap<Holding, HeldShard>,
    /// The result of the last poll, sorted.
    in_use: Vec<Holding>,
    failure: Option<Error>,
}

impl Membership {
    fn has_lease(&self) -> bool {
        self.expires > Some(Instant::now())
    }

    fn uses_lost_shard(&self) -> bool {
        self.in_use
            .iter()
            .any(|key| !self.assigned.contains_key(key))
    }

    fn update(&mut self, response: ConsumeResponse, sent: Instant) {
        let shards = response.shards.into_iter().filter_map(|mut held| {
            let key = (held.leader.as_ref()?.number, held.epoch);
            // The response may be older than a commit.
            held.offset = held
                .offset
                .max(self.assigned.get(&key).and_then(|known| known.offset));
            Some((key, held))
        });
        self.assigned = shards.collect();
        self.member = response.member;
        self.revision = response.revision;
        self.interval = Duration::from_millis(response.interval_ms.into());
        self.expires = sent.checked_add(Duration::from_millis(response.lease_ms));
        self.failure = None;
        if !self.uses_lost_shard() {
            self.applied_revision = self.revision;
        }
    }
}

pub(crate) fn service(channel: Channel) -> ConsumerServiceClient<Channel> {
    ConsumerServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

impl Client {
    /// Joins the consumer group `name` of a group, and creates it if need be. Needs version 0.5.0 of the center.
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
        let mut incarnation = [0; 16];
        random::fill(&mut incarnation)?;
        let host = std::fs::read_to_string(HOST_NAME_FILE).unwrap_or_default();
        let request = ConsumeRequest {
            consumer: Some(wire::Consumer {
                cluster: Some(cluster),
                group: group.to_owned(),
                name: name.to_owned(),
                incarnation: incarnation.to_vec().into(),
            }),
            alias: format!("{}/{}", host.trim(), std::process::id()),
            listener: listener.to_owned(),
            ..ConsumeRequest::default()
        };
        let shared = Arc::new(Shared {
            client: self.clone(),
            request,
            state: watch::Sender::default(),
            released: Notify::new(),
        });
        shared
            .renew(CallOptions::IDEMPOTENT)
            .await
            .map_err(|error| match error.code() {
                Some(code @ Code::Unimplemented) => Error::Refused {
                    code,
                    message: "a consumer group needs version 0.5.0 on every member".to_owned(),
                },
                _ => error,
            })?;
        let (stop, stopped) = oneshot::channel();
        let (result, left) = oneshot::channel();
        let task = Arc::clone(&shared);
        self.spawn(async move {
            tokio::select! {
                () = task.keep_alive() => {}
                _ = stopped => {}
            }
            let _ = result.send(task.leave().await);
        });
        Ok(Consumer { shared, stop, left })
    }
}

impl Shared {
    async fn renew(&self, options: CallOptions) -> Result<(), Error> {
        let request = {
            let state = self.state.borrow();
            // A program that hangs must not get shards again.
            if state.member == 0 && !state.in_use.is_empty() {
                return Ok(());
            }
            ConsumeRequest {
                member: state.member,
                revision: state.revision,
                applied_revision: state.applied_revision,
                ..self.request.clone()
            }
        };
        let sent = Instant::now();
        let call = |channel, request| async move { service(channel).consume(request).await };
        let response = self.client.call(options, request, call).await?;
        self.state.send_modify(|state| state.update(response, sent));
        Ok(())
    }

    async fn keep_alive(&self) {
        loop {
            let interval = self.state.borrow().interval;
            let _ = timeout(interval, self.released.notified()).await;
            if let Err(error) = self
                .renew(CallOptions::IDEMPOTENT.within(HEARTBEAT_TIME))
                .await
                && !error.may_retry()
            {
                self.state.send_modify(|state| state.failure = Some(error));
            }
        }
    }

    async fn leave(&self) -> Result<(), Error> {
        self.state.send_modify(|state| state.expires = None);
        let request = self.request.consumer.clone().unwrap_or_default();
        let call =
            |channel, request| async move { service(channel).leave_consumer_group(request).await };
        self.client
            .call(CallOptions::IDEMPOTENT, request, call)
            .await
            .map(drop)
    }
}

impl Consumer {
    /// Releases the shards of the last call, and returns those that the member holds now. It waits while there are
    /// none, as during an outage of the center. Cancel-safe.
    ///
    /// A shard goes to another member only during this call, so commit before it. A member that keeps another one
    /// waiting for three leases, twelve seconds by default, loses all its shards and joins again with its next call.
    ///
    /// # Errors
    /// While the center refuses the member, as after the deletion of the group.
    pub async fn poll(&mut self) -> Result<Vec<ConsumedShard>, Error> {
        // A loop that does nothing else must not starve the heartbeats.
        tokio::task::yield_now().await;
        let shared = &self.shared;
        let mut changes = shared.state.subscribe();
        loop {
            let mut result = Ok(Vec::new());
            shared.state.send_if_modified(|state| {
                if state.uses_lost_shard() {
                    shared.released.notify_one();
                }
                state.in_use.clear();
                state.applied_revision = state.revision;
                if let Some(failure) = &state.failure {
                    result = Err(failure.clone());
                } else if state.has_lease() {
                    state.in_use.extend(state.assigned.keys());
                    let shards = state.assigned.iter().map(|(key, held)| ConsumedShard {
                        shared: Arc::clone(shared),
                        key: *key,
                        held: held.clone(),
                    });
                    result = Ok(shards.collect());
                }
                false
            });
            if !result.as_ref().is_ok_and(Vec::is_empty) {
                return result;
            }
            tokio::select! {
                _ = changes.changed() => {}
                () = self.stop.closed() => return Err(stopped()),
            }
        }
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
    /// Its number in the group.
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
        let state = self.shared.state.borrow();
        state.has_lease() && state.in_use.binary_search(&self.key).is_ok()
    }

    /// Stores the offset of the next record to read. Idempotent.
    ///
    /// # Errors
    /// [`Error::Deposed`] once another member may have started the shard, or after a reset. A lower offset than the
    /// committed one is refused. [`Error::OutcomeUnknown`] if the center does not respond.
    pub async fn commit(&self, offset: u64) -> Result<(), Error> {
        let (number, epoch) = self.key;
        let request = CommitOffsetRequest {
            consumer: self.shared.request.consumer.clone(),
            number,
            epoch,
            offset,
        };
        let call = |channel, request| async move { service(channel).commit_offset(request).await };
        self.shared
            .client
            .call(CallOptions::IDEMPOTENT, request, call)
            .await
            .map_err(|error| match error {
                Error::Unavailable { message, leader } => Error::OutcomeUnknown { message, leader },
                Error::Deposed => {
                    self.shared
                        .state
                        .send_modify(|state| drop(state.assigned.remove(&self.key)));
                    Error::Deposed
                }
                error => error,
            })?;
        self.shared.state.send_modify(|state| {
            if let Some(held) = state.assigned.get_mut(&self.key) {
                // Asks for the children at once.
                if held.offset < held.end && held.end <= Some(offset) {
                    self.shared.released.notify_one();
                }
                held.offset = held.offset.max(Some(offset));
            }
        });
        Ok(())
    }
}
