//! Fetch with its long poll, and ListOffsets.

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
};
use placement_broker::{Broker, Error, ShardId};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until};

use crate::api::check_items;
use crate::records::{self, Found};
use crate::server::{Server, code, partition_error};

const RESPONSE_BYTES_MAX: i32 = 8 << 20;
/// How long a fetch waits for the ends of its partitions. One that has records can be read without.
const ENDS_TIME: Duration = Duration::from_millis(100);
/// The special timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// Bounds the memory of the lookups that decompress a batch.
static SEARCHES: Semaphore = Semaphore::const_new(2);

/// One pass over the partitions of a fetch.
#[derive(Default)]
struct Pass {
    bytes: usize,
    bytes_max: usize,
    /// A partition has an error, or more records than fit.
    is_urgent: bool,
    /// Where new records will appear.
    ends: Vec<(ShardId, u64)>,
    /// The committed offsets of the partitions when the pass began, as far as they are known.
    committed: HashMap<ShardId, Range<u64>>,
}

pub async fn fetch(server: &Server, request: FetchRequest) -> anyhow::Result<FetchResponse> {
    check_items(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let deadline = Instant::now() + Duration::from_millis(request.max_wait_ms.max(0) as u64);
    loop {
        let mut pass = Pass {
            bytes_max: request.max_bytes.clamp(0, RESPONSE_BYTES_MAX) as usize,
            committed: committed_offsets(server, &request).await,
            ..Pass::default()
        };
        let response = pass.read_all(server, &request).await;
        if pass.is_urgent || pass.bytes as i64 >= request.min_bytes.into() {
            return Ok(response);
        }
        let polls = pass
            .ends
            .into_iter()
            .map(|(shard, end)| server.broker.wait_for(shard, end));
        let mut polls = FuturesUnordered::from_iter(polls);
        tokio::select! {
            biased;
            () = sleep_until(deadline) => return Ok(response),
            () = server.broker.stopping() => return Ok(response),
            Some(()) = polls.next() => {}
        }
    }
}

/// The replicas confirm each empty read. Asked for all partitions at once, they do so in one round trip.
async fn committed_offsets(
    server: &Server,
    request: &FetchRequest,
) -> HashMap<ShardId, Range<u64>> {
    let mut lookups = FuturesUnordered::new();
    for topic in &request.topics {
        let shards = topic
            .partitions
            .iter()
            .filter_map(|partition| server.partition(&topic.topic, partition.partition).ok());
        lookups.extend(
            shards.map(
                |shard| async move { Some((shard, server.broker.committed(shard).await.ok()?)) },
            ),
        );
    }
    if lookups.len() < 2 {
        return HashMap::new();
    }
    let found: Vec<_> = lookups.take_until(sleep(ENDS_TIME)).collect().await;
    found.into_iter().flatten().collect()
}

impl Pass {
    async fn read_all(&mut self, server: &Server, request: &FetchRequest) -> FetchResponse {
        let mut response = FetchResponse::default();
        for topic in &request.topics {
            let mut found = FetchableTopicResponse::default().with_topic(topic.topic.clone());
            for partition in &topic.partitions {
                let result = self.read(server, &topic.topic, partition).await;
                self.is_urgent |= result.is_err();
                let data = result.unwrap_or_else(|error| {
                    PartitionData::default()
                        .with_error_code(error.code())
                        .with_high_watermark(-1)
                });
                found
                    .partitions
                    .push(data.with_partition_index(partition.partition));
            }
            response.responses.push(found);
        }
        response
    }

    async fn read(
        &mut self,
        server: &Server,
        topic: &str,
        partition: &FetchPartition,
    ) -> Result<PartitionData, ResponseError> {
        let shard = server.partition(topic, partition.partition)?;
        let room = self
            .bytes_max
            .saturating_sub(self.bytes)
            .min(partition.partition_max_bytes.max(0) as usize);
        let mut offset = partition.fetch_offset as u64;
        let (batches, committed) = match self.committed.remove(&shard) {
            Some(committed) if committed.end == offset => (Vec::new(), committed),
            _ => {
                let read = server
                    .broker
                    .read_batches(shard, offset, room)
                    .await
                    .map_err(partition_error)?;
                (read.records, read.committed)
            }
        };
        let mut output = Vec::new();
        for batch in &batches {
            let bytes = batch.values[0].len();
            // The first batch of a response may exceed the limits, or its consumer would be stuck.
            if self.bytes > 0 && output.len() + bytes > room {
                break;
            }
            records::write(batch, &mut output);
            self.bytes += bytes;
            offset = batch.offsets.end;
        }
        self.is_urgent |= offset < committed.end;
        self.ends.push((shard, offset));
        Ok(PartitionData::default()
            .with_log_start_offset(committed.start as i64)
            .with_high_watermark(committed.end as i64)
            .with_last_stable_offset(committed.end as i64)
            .with_records(Some(output.into())))
    }
}

pub async fn list_offsets(
    server: &Server,
    request: ListOffsetsRequest,
) -> anyhow::Result<ListOffsetsResponse> {
    check_items(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let mut response = ListOffsetsResponse::default();
    for topic in request.topics {
        let mut listed = ListOffsetsTopicResponse::default();
        for partition in topic.partitions {
            let result = match server.partition(&topic.name, partition.partition_index) {
                Ok(_) if partition.timestamp < EARLIEST => Err(ResponseError::UnsupportedVersion),
                Ok(shard) => look_up(&server.broker, shard, partition.timestamp)
                    .await
                    .map_err(partition_error),
                Err(error) => Err(error),
            };
            let answer = ListOffsetsPartitionResponse::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code(&result));
            let found = result.unwrap_or(Found::at(-1));
            listed.partitions.push(
                answer
                    .with_offset(found.offset)
                    .with_timestamp(found.timestamp),
            );
        }
        response.topics.push(listed.with_name(topic.name));
    }
    Ok(response)
}

/// The library finds the batch, and the record is searched within that.
async fn look_up(broker: &Broker, shard: ShardId, timestamp: i64) -> Result<Found, Error> {
    let committed = broker.committed(shard).await?;
    let offset = match timestamp {
        EARLIEST => return Ok(Found::at(committed.start as i64)),
        LATEST => return Ok(Found::at(committed.end as i64)),
        _ => broker.offset_at(shard, timestamp as u64).await?,
    };
    if offset >= committed.end {
        return Ok(Found::at(-1));
    }
    let _permit = SEARCHES.acquire().await;
    let batches = broker.read_batches(shard, offset, 1).await?.records;
    let search = tokio::task::spawn_blocking(move || records::find(batches.first()?, timestamp));
    Ok(search
        .await
        .ok()
        .flatten()
        .unwrap_or(Found::at(offset as i64)))
}
