//! ListOffsets: the first and the last offset of a partition, and lookups by time.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use placement_broker::{Broker, Error, ShardId};
use tokio::sync::Semaphore;

use crate::api::check_items;
use crate::records::{self, Found};
use crate::server::{Server, code, partition_error};

/// The special timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// Bounds the memory of the lookups that decompress a batch.
static SEARCHES: Semaphore = Semaphore::const_new(2);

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
