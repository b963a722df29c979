//! Produce and InitProducerId. The library deduplicates, and every write waits for all in-sync replicas.

use std::collections::HashMap;

use bytes::Bytes;
use futures::TryFutureExt;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    InitProducerIdRequest, InitProducerIdResponse, ProduceRequest, ProduceResponse,
};
use placement_broker::{Appender, ShardId};

use crate::configs::rules_of;
use crate::records::{self, Found, NO_TIMESTAMP};
use crate::server::{Server, code, deadline, partition_error, within};

/// Clients give up at once after this error, while they retry most others.
pub const NO_TRANSACTIONS: ResponseError = ResponseError::TransactionalIdAuthorizationFailed;

/// Once a request has decompressed this much, its other compressed batches are refused.
const PLAIN_BYTES_MAX: usize = 256 << 20;

/// Those of one connection, which keep its batches in order.
pub type Appenders = HashMap<ShardId, Appender>;

pub fn init_producer(server: &Server, request: InitProducerIdRequest) -> InitProducerIdResponse {
    let response = InitProducerIdResponse::default();
    match request.transactional_id {
        Some(_) => response.with_error_code(NO_TRANSACTIONS.code()),
        None => response.with_producer_id(server.new_id().into()),
    }
}

/// Queues the batches, and returns the future of the response.
pub async fn produce<'a>(
    server: &'a Server,
    appenders: &mut Appenders,
    request: ProduceRequest,
) -> impl Future<Output = ProduceResponse> + use<'a> {
    let mut plain_bytes = PLAIN_BYTES_MAX;
    let mut topics = Vec::new();
    for topic in request.topic_data {
        let mut partitions = Vec::new();
        for partition in topic.partition_data {
            let index = partition.index;
            let shard = server.writable(&topic.name, index);
            let records = partition.records.unwrap_or_default();
            let queued = match (request.acks, shard) {
                (-1..=1, Ok(shard)) => {
                    queue(server, appenders, shard, records, &mut plain_bytes).await
                }
                (-1..=1, Err(error)) => Err(error),
                _ => Err(ResponseError::InvalidRequiredAcks),
            };
            partitions.push((index, shard, queued));
        }
        topics.push((topic.name, partitions));
    }
    // As in Kafka, the timeout is for the replicas that `acks=all` asks for.
    let timeout_ms = if request.acks == -1 {
        request.timeout_ms
    } else {
        0
    };
    async move {
        let deadline = deadline(timeout_ms);
        let mut response = ProduceResponse::default();
        for (name, partitions) in topics {
            let mut topic = TopicProduceResponse::default().with_name(name);
            for (index, shard, queued) in partitions {
                let result = within(deadline, async { queued?.await }).await;
                let error_code = code(&result);
                let first = result.unwrap_or(Found::at(-1));
                let partition = PartitionProduceResponse::default()
                    .with_index(index)
                    .with_error_code(error_code)
                    .with_log_start_offset(
                        shard.map_or(-1, |shard| server.broker.first_offset(shard) as i64),
                    )
                    .with_base_offset(first.offset)
                    .with_log_append_time_ms(first.timestamp);
                topic.partition_responses.push(partition);
            }
            response.responses.push(topic);
        }
        response
    }
}

/// The future yields the first offset of the batch, and its timestamp under `LogAppendTime`.
async fn queue(
    server: &Server,
    appenders: &mut Appenders,
    shard: ShardId,
    records: Bytes,
    plain_bytes: &mut usize,
) -> Result<impl Future<Output = Result<Found, ResponseError>> + use<>, ResponseError> {
    let rules = rules_of(&server.broker.view().layout(), shard.group);
    let batch = records::parse(records, rules, plain_bytes).await?;
    let appender = appenders
        .entry(shard)
        .or_insert_with(|| server.broker.appender(shard));
    // A client retries on the same connection. From here on, only its sequences keep the order.
    if appender.has_failed() {
        *appender = server.broker.appender(shard);
    }
    let appending = Box::pin(appender.append(batch).await).map_err(partition_error);
    Ok(appending.map_ok(move |appended| Found {
        offset: appended.offset as i64,
        timestamp: if rules.uses_append_time {
            appended.time_ms as i64
        } else {
            NO_TIMESTAMP
        },
    }))
}
