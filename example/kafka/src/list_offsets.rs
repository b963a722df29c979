//! ListOffsets: the first and the last offset of a partition, and lookups by time.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse, TopicName};
use placement_broker::{Broker, ShardId};
use tokio::sync::Semaphore;

use crate::api::check_items;
use crate::groups::{OFFSETS_TOPIC, feed};
use crate::items::side_by_side;
use crate::records::{self, Found};
use crate::server::{Server, code, partition_error};

/// The special timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// The first version that has `OFFSET_NOT_AVAILABLE`.
const OFFSET_NOT_AVAILABLE_VERSION: i16 = 5;
/// A lookup reads about this much at a time.
const SEARCH_BYTES: usize = 64 << 10;
/// The lookups by time of one request that run at a time. Each holds a batch in memory.
const SEARCHES_MAX: usize = 4;

/// One partition of a request.
struct Wanted {
    topic: TopicName,
    index: i32,
    timestamp: i64,
}

pub async fn list_offsets(
    server: &Server,
    request: ListOffsetsRequest,
    version: i16,
) -> anyhow::Result<ListOffsetsResponse> {
    check_items(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let mut all = Vec::new();
    for topic in &request.topics {
        all.extend(topic.partitions.iter().map(|partition| Wanted {
            topic: topic.name.clone(),
            index: partition.partition_index,
            timestamp: partition.timestamp,
        }));
    }
    let searches = Semaphore::new(SEARCHES_MAX);
    let answers = side_by_side(
        all,
        |wanted| (wanted.topic.clone(), wanted.index),
        |wanted| answer(server, wanted, &searches, version),
    )
    .await;
    let mut answers = answers.into_iter();
    let mut response = ListOffsetsResponse::default();
    for topic in request.topics {
        let own = answers.by_ref().take(topic.partitions.len());
        let listed = ListOffsetsTopicResponse::default().with_partitions(own.collect());
        response.topics.push(listed.with_name(topic.name));
    }
    Ok(response)
}

async fn answer(
    server: &Server,
    wanted: Wanted,
    searches: &Semaphore,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let _search = match wanted.timestamp {
        0.. => searches.acquire().await.ok(),
        _ => None,
    };
    let result = match server.partition(&wanted.topic, wanted.index) {
        Ok(_) if wanted.timestamp < EARLIEST => Err(ResponseError::UnsupportedVersion),
        Ok(shard) => look_up(&server.broker, &wanted.topic, shard, wanted.timestamp)
            .await
            .map_err(|error| of_leader(server, shard, error, version)),
        Err(error) => Err(error),
    };
    let error_code = code(&result);
    let found = result.unwrap_or(Found::at(-1));
    ListOffsetsPartitionResponse::default()
        .with_partition_index(wanted.index)
        .with_error_code(error_code)
        .with_offset(found.offset)
        .with_timestamp(found.timestamp)
}

/// A leader that does not know yet what is committed says so, and does not send the client to look for another.
fn of_leader(server: &Server, shard: ShardId, error: ResponseError, version: i16) -> ResponseError {
    if error != ResponseError::NotLeaderOrFollower || !server.leads(shard) {
        error
    } else if version >= OFFSET_NOT_AVAILABLE_VERSION {
        ResponseError::OffsetNotAvailable
    } else {
        ResponseError::LeaderNotAvailable
    }
}

/// The library finds the batch, and the record is searched within that.
async fn look_up(
    broker: &Broker,
    topic: &str,
    shard: ShardId,
    timestamp: i64,
) -> Result<Found, ResponseError> {
    let scale = if topic == OFFSETS_TOPIC {
        feed::SLOT
    } else {
        1
    };
    if timestamp == EARLIEST {
        let earliest = broker.earliest_offset(shard).await;
        return Ok(Found::at(
            (earliest.map_err(partition_error)? * scale) as i64,
        ));
    }
    let committed = broker.committed(shard).await.map_err(partition_error)?;
    let mut offset = match timestamp {
        LATEST => committed.end,
        _ => broker
            .offset_at(shard, timestamp as u64)
            .await
            .map_err(partition_error)?,
    };
    if timestamp >= 0 && offset >= committed.end {
        return Ok(Found::at(-1));
    }
    if timestamp == LATEST || topic == OFFSETS_TOPIC {
        return Ok(Found::at((offset * scale) as i64));
    }
    // The records with that time may be the deleted part of the first batch, and then the later batches are searched.
    offset = offset.max(committed.start);
    while offset < committed.end {
        let read = broker.read_batches(shard, offset, SEARCH_BYTES).await;
        for batch in read.map_err(partition_error)?.records {
            let (from, end) = (offset, batch.offsets.end);
            if !batch.is_gap()
                && let Some(found) = records::find(batch, from, timestamp).await?
            {
                return Ok(found);
            }
            offset = end;
        }
    }
    Ok(Found::at(-1))
}
