//! DeleteRecords: moves the first offset of partitions.

use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_request::DeleteRecordsPartition;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};

use crate::api::check_items;
use crate::configs::Configs;
use crate::server::{Server, code, deadline, partition_error, within};

/// The offset that stands for the end of the committed records.
const HIGH_WATERMARK: i64 = -1;

pub async fn delete_records(
    server: &Server,
    request: DeleteRecordsRequest,
) -> anyhow::Result<DeleteRecordsResponse> {
    check_items(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let deadline = deadline(request.timeout_ms);
    let topics = request.topics.into_iter().map(async |topic| {
        let partitions = topic.partitions.iter().map(async |partition| {
            let result = within(deadline, delete(server, &topic.name, partition)).await;
            DeleteRecordsPartitionResult::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code(&result))
                .with_low_watermark(result.map_or(-1, |start| start as i64))
        });
        DeleteRecordsTopicResult::default()
            .with_partitions(join_all(Vec::from_iter(partitions)).await)
            .with_name(topic.name)
    });
    Ok(DeleteRecordsResponse::default().with_topics(join_all(Vec::from_iter(topics)).await))
}

async fn delete(
    server: &Server,
    topic: &str,
    partition: &DeleteRecordsPartition,
) -> Result<u64, ResponseError> {
    let shard = server.writable(topic, partition.partition_index)?;
    let end = server
        .broker
        .committed(shard)
        .await
        .map_err(partition_error)?
        .end;
    let configs = Configs::shown(&server.broker.view().layout(), shard.group);
    if configs.is_some_and(|configs| !configs.deletes()) {
        return Err(ResponseError::PolicyViolation);
    }
    let offset = match partition.offset {
        HIGH_WATERMARK => end,
        offset => u64::try_from(offset)
            .ok()
            .filter(|offset| *offset <= end)
            .ok_or(ResponseError::OffsetOutOfRange)?,
    };
    let deleting = server.broker.delete_before(shard, offset);
    deleting.await.map_err(partition_error)
}
