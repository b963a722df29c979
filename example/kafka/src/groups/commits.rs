//! OffsetCommit and OffsetFetch.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestPartition;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse, TopicName,
};
use prost::Message;

use super::offsets::{Change, Committed, GroupOffsets, Offsets, kept};
use super::{coordinator_error, shard_of, with_group};
use crate::api::check_items;
use crate::server::{Server, code};

/// As Kafka's `offset.metadata.max.bytes`.
const METADATA_BYTES_MAX: usize = 4_096;

pub(super) async fn store(
    server: &Server,
    group: &str,
    offsets: Vec<Committed>,
) -> Result<(), ResponseError> {
    let change = Change::of_offsets(group.to_owned(), offsets);
    let proposal = server
        .broker
        .propose(shard_of(server, group)?, change.encode_to_vec(), None);
    proposal.await.map(drop).map_err(coordinator_error)
}

pub(super) async fn load(server: &Server, group: &str) -> Result<Arc<GroupOffsets>, ResponseError> {
    let name = group.to_owned();
    let read = move |offsets: &Offsets| offsets.commits.get(&name).cloned().unwrap_or_default();
    server
        .broker
        .query(shard_of(server, group)?, read)
        .await
        .map_err(coordinator_error)
}

fn parse(
    server: &Server,
    topic: &str,
    partition: &OffsetCommitRequestPartition,
) -> Result<Committed, ResponseError> {
    let shard = server.partition(topic, partition.partition_index)?;
    let metadata = partition.committed_metadata.as_deref().unwrap_or_default();
    if metadata.len() > METADATA_BYTES_MAX {
        return Err(ResponseError::OffsetMetadataTooLarge);
    }
    Ok(Committed {
        topic: shard.group,
        partition: shard.number,
        offset: partition.committed_offset,
        metadata: metadata.to_owned(),
    })
}

pub async fn commit_offsets(
    server: &Server,
    request: OffsetCommitRequest,
) -> anyhow::Result<OffsetCommitResponse> {
    check_items(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let mut response = OffsetCommitResponse::default();
    let mut offsets = Vec::new();
    for topic in request.topics {
        let mut checked = OffsetCommitResponseTopic::default();
        for partition in topic.partitions {
            let parsed = parse(server, &topic.name, &partition);
            let answer = OffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index);
            checked
                .partitions
                .push(answer.with_error_code(code(&parsed)));
            offsets.extend(parsed);
        }
        response.topics.push(checked.with_name(topic.name));
    }
    let mut result = with_group(server, &request.group_id, |group, now| {
        group.check_commit(
            &request.member_id,
            &request.group_instance_id,
            request.generation_id_or_member_epoch,
            now,
        )
    });
    if result.is_ok() && !offsets.is_empty() {
        result = store(server, &request.group_id, offsets).await;
    }
    let partitions = response
        .topics
        .iter_mut()
        .flat_map(|topic| &mut topic.partitions);
    for valid in partitions.filter(|partition| partition.error_code == 0) {
        valid.error_code = code(&result);
    }
    Ok(response)
}

pub async fn fetch_offsets(
    server: &Server,
    request: OffsetFetchRequest,
) -> anyhow::Result<OffsetFetchResponse> {
    check_items(
        request
            .topics
            .iter()
            .flatten()
            .map(|topic| topic.partition_indexes.len()),
    )?;
    let loaded = load(server, &request.group_id).await;
    let mut response = OffsetFetchResponse::default().with_error_code(code(&loaded));
    let offsets = loaded.unwrap_or_default();
    for topic in request
        .topics
        .unwrap_or_else(|| all_partitions(server, &offsets))
    {
        let mut found = OffsetFetchResponseTopic::default();
        for index in topic.partition_indexes {
            let shard = server.partition(&topic.name, index).ok();
            let answer = OffsetFetchResponsePartition::default()
                .with_partition_index(index)
                .with_error_code(response.error_code);
            found.partitions.push(
                match shard.and_then(|shard| offsets.get(&(shard.group, shard.number))) {
                    Some(committed) => answer
                        .with_committed_offset(committed.offset)
                        .with_metadata(Some(committed.metadata.clone().into())),
                    None => answer.with_committed_offset(-1),
                },
            );
        }
        response.topics.push(found.with_name(topic.name));
    }
    Ok(response)
}

fn all_partitions(server: &Server, offsets: &GroupOffsets) -> Vec<OffsetFetchRequestTopic> {
    let view = server.broker.view();
    let all = Vec::from_iter(kept(offsets));
    let topics = all
        .chunk_by(|one, next| one.topic == next.topic)
        .filter_map(|own| {
            let name = view.layout().groups.get(&own[0].topic)?.name.clone();
            let indexes = own.iter().map(|committed| committed.partition as i32);
            Some(
                OffsetFetchRequestTopic::default()
                    .with_name(TopicName(name.into()))
                    .with_partition_indexes(indexes.collect()),
            )
        });
    topics.collect()
}
