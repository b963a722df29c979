//! What all connections share.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use placement_broker::client::{Client, cluster::ClusterName};
use placement_broker::{Broker, Error, ShardId};
use tokio::time::{Instant, timeout_at};

use crate::Flags;
use crate::groups::{Coordinator, OFFSETS_TOPIC};
use crate::refused_names::RefusedNames;

/// A broker's id is the lowest part of the ids that it gives out.
pub const NODES_MAX: i64 = 1_024;

pub struct Server {
    pub flags: Flags,
    pub center: Client,
    pub cluster: ClusterName,
    pub broker: Broker,
    pub coordinator: Arc<Coordinator>,
    pub refused_names: Arc<RefusedNames>,
    /// When a request has first met the crash of a broker, by its id and epoch.
    pub noticed_crashes: Mutex<HashMap<(u32, u64), Instant>>,
    /// When a request has first met the election of a shard, by its id and leader epoch.
    pub noticed_elections: Mutex<HashMap<(ShardId, u64), Instant>>,
    last_id_micros: Mutex<i64>,
}

impl Server {
    pub fn new(
        flags: Flags,
        center: Client,
        cluster: ClusterName,
        broker: Broker,
        coordinator: Arc<Coordinator>,
    ) -> Server {
        let refused_names = Arc::new(RefusedNames::new(center.registry(cluster.clone())));
        Server {
            flags,
            center,
            cluster,
            broker,
            coordinator,
            refused_names,
            noticed_crashes: Mutex::default(),
            noticed_elections: Mutex::default(),
            last_id_micros: Mutex::new(0),
        }
    }

    pub fn partition(&self, topic: &str, index: i32) -> Result<ShardId, ResponseError> {
        let shard = self.broker.shard(topic, index as u32);
        shard.map_err(|error| missing(&error, ResponseError::NotLeaderOrFollower))
    }

    /// The error for a topic that the view lacks, which is `stale` if the topic may exist all the same.
    pub fn unknown_topic(&self, topic: &str, stale: ResponseError) -> ResponseError {
        let found = self.broker.shard(topic, 0);
        found.map_or_else(
            |error| missing(&error, stale),
            |_| ResponseError::UnknownTopicOrPartition,
        )
    }

    /// Whether this broker serves, and is a shard's leader as far as it knows.
    pub fn leads(&self, shard: ShardId) -> bool {
        let view = self.broker.view();
        let leader = view.layout().shards.get(&shard).map(|known| known.leader);
        leader == Some(self.flags.broker.node()) && self.broker.is_serving()
    }

    /// The shard of a partition that clients may change.
    pub fn writable(&self, topic: &str, index: i32) -> Result<ShardId, ResponseError> {
        if topic == OFFSETS_TOPIC {
            return Err(ResponseError::InvalidTopicException);
        }
        self.partition(topic, index)
    }

    /// For producers and members. Unlike a counter in the center, the time does not go back when a backup is restored.
    pub fn new_id(&self) -> i64 {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as i64;
        let mut last = self.last_id_micros.lock();
        *last = now.max(*last + 1);
        *last * NODES_MAX + i64::from(self.flags.broker.node())
    }
}

/// Kafka's error for a failed lookup. The library knows whether its view is in touch with the center.
fn missing(error: &Error, stale: ResponseError) -> ResponseError {
    match error {
        Error::Unavailable(_) => stale,
        _ => ResponseError::UnknownTopicOrPartition,
    }
}

/// When a request with this `timeout_ms` is due. Without a positive one, only the library limits the wait.
pub fn deadline(timeout_ms: i32) -> Option<Instant> {
    (timeout_ms > 0).then(|| Instant::now() + Duration::from_millis(timeout_ms as u64))
}

/// Stops waiting for a change at the `deadline`. The change may still take effect.
pub async fn within<T>(
    deadline: Option<Instant>,
    change: impl Future<Output = Result<T, ResponseError>>,
) -> Result<T, ResponseError> {
    match deadline {
        Some(deadline) => timeout_at(deadline, change)
            .await
            .unwrap_or(Err(ResponseError::RequestTimedOut)),
        None => change.await,
    }
}

/// Kafka's error for an append or a read.
pub fn partition_error(error: Error) -> ResponseError {
    log::debug!("{error}");
    match error {
        _ if error.is_below_min_isr() => ResponseError::NotEnoughReplicas,
        // This one makes a client look up the leader before it retries.
        Error::NotLeader(_) | Error::Unavailable(_) => ResponseError::NotLeaderOrFollower,
        Error::NotFound(_) => ResponseError::UnknownTopicOrPartition,
        Error::OutOfRange(_) => ResponseError::OffsetOutOfRange,
        Error::OutcomeUnknown(_) => ResponseError::RequestTimedOut,
        Error::OutOfSequence(_) | Error::Forgotten => ResponseError::OutOfOrderSequenceNumber,
        Error::StaleEpoch => ResponseError::InvalidProducerEpoch,
        Error::Outdated(_) => ResponseError::UnsupportedVersion,
        Error::Invalid(_) => ResponseError::InvalidRecord,
        _ => ResponseError::UnknownServerError,
    }
}

/// The `error_code` of a response.
pub fn code<T>(result: &Result<T, ResponseError>) -> i16 {
    result.as_ref().err().map_or(0, ResponseError::code)
}
