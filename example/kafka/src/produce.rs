//! Produce and InitProducerId. The library deduplicates, and every write waits for all in-sync replicas.

use std::collections::HashMap;

use futures::TryFutureExt;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    InitProducerIdRequest, InitProducerIdResponse, ProduceRequest, ProduceResponse,
};
use placement_broker::{Appended, Appender, ShardId};

use crate::records;
use crate::server::{Server, code, partition_error};

/// Clients give up at once after this error, while they retry most others.
pub const NO_TRANSACTIONS: ResponseError = ResponseError::TransactionalIdAuthorizationFailed;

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
pub async fn produce(
    server: &Server,
    appenders: &mut Appenders,
    request: ProduceRequest,
) -> impl Future<Output = ProduceResponse> + use<> {
    let mut topics = Vec::new();
    for topic in request.topic_data {
        let mut partitions = Vec::new();
        for partition in topic.partition_data {
            let index = partition.index;
            let queued = match request.acks {
                -1..=1 => queue(server, appenders, &topic.name, partition).await,
                _ => Err(ResponseError::InvalidRequiredAcks),
            };
            partitions.push((index, queued));
        }
        topics.push((topic.name, partitions));
    }
    async move {
        let mut response = ProduceResponse::default();
        for (name, partitions) in topics {
            let mut topic = TopicProduceResponse::default().with_name(name);
            for (index, queued) in partitions {
                let result = async { queued?.await }.await;
                let partition = PartitionProduceResponse::default()
                    .with_index(index)
                    .with_error_code(code(&result))
                    .with_base_offset(result.map_or(-1, |appended| appended.offset as i64));
                topic.partition_responses.push(partition);
            }
            response.responses.push(topic);
        }
        response
    }
}

async fn queue(
    server: &Server,
    appenders: &mut Appenders,
    topic: &str,
    partition: PartitionProduceData,
) -> Result<impl Future<Output = Result<Appended, ResponseError>> + use<>, ResponseError> {
    let shard = server.partition(topic, partition.index)?;
    let batch = records::parse(partition.records.unwrap_or_default())?;
    let appender = appenders
        .entry(shard)
        .or_insert_with(|| server.broker.appender(shard));
    // A client retries on the same connection. From here on, only its sequences keep the order.
    if appender.has_failed() {
        *appender = server.broker.appender(shard);
    }
    Ok(Box::pin(appender.append(batch).await).map_err(partition_error))
}
