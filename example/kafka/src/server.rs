//! What all connections share.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use placement_broker::client::{Client, cluster::ClusterName};
use placement_broker::{Broker, Error, ShardId};
use tokio::time::Instant;

use crate::Flags;
use crate::groups::{Coordinator, OFFSETS_TOPIC};

/// A broker's id is the lowest part of the ids that it gives out.
pub const NODES_MAX: i64 = 1_024;

pub struct Server {
    pub flags: Flags,
    pub center: Client,
    pub cluster: ClusterName,
    pub broker: Broker,
    pub coordinator: Arc<Coordinator>,
    /// When a request has first met the crash of a broker, by its id and epoch.
    pub noticed_crashes: Mutex<HashMap<(u32, u64), Instant>>,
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
        Server {
            flags,
            center,
            cluster,
            broker,
            coordinator,
            noticed_crashes: Mutex::default(),
            last_id_micros: Mutex::new(0),
        }
    }

    pub fn partition(&self, topic: &str, index: i32) -> Result<ShardId, ResponseError> {
        self.broker
            .shard(topic, index as u32)
            .map_err(|_| self.unknown_topic(ResponseError::NotLeaderOrFollower))
    }

    /// The error for a topic or partition that the view lacks. Without a lease, that may exist all the same, and the
    /// error is the one for a `stale` view.
    pub fn unknown_topic(&self, stale: ResponseError) -> ResponseError {
        if self.broker.has_lease() {
            ResponseError::UnknownTopicOrPartition
        } else {
            stale
        }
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
        *last * NODES_MAX + i64::from(self.flags.node)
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
