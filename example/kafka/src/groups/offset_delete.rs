//! OffsetDelete, which removes a group's offsets in topics that none of its members reads.

use std::collections::BTreeSet;

use bytes::Buf;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{
    ConsumerProtocolSubscription, OffsetDeleteRequest, OffsetDeleteResponse,
};

use super::commits::{load, store};
use super::offsets::Committed;
use super::requests::find;
use crate::api::check_items;
use crate::decoding;
use crate::server::{Server, code};

/// The protocol type of a group whose subscriptions name topics.
const CONSUMER: &str = "consumer";

pub async fn delete_offsets(
    server: &Server,
    request: OffsetDeleteRequest,
) -> anyhow::Result<OffsetDeleteResponse> {
    check_items(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let result = delete(server, request).await;
    Ok(OffsetDeleteResponse::default()
        .with_error_code(code(&result))
        .with_topics(result.unwrap_or_default()))
}

async fn delete(
    server: &Server,
    request: OffsetDeleteRequest,
) -> Result<Vec<OffsetDeleteResponseTopic>, ResponseError> {
    let offsets = load(server, &request.group_id).await?;
    let group = find(server, &request.group_id).await?;
    if !group.members.is_empty() && group.protocol_type.as_str() != CONSUMER {
        return Err(ResponseError::NonEmptyGroup);
    }
    let subscribed = subscribed_topics(&group);
    let (mut topics, mut deletions) = (Vec::new(), Vec::new());
    for topic in request.topics {
        let is_read = subscribed
            .as_ref()
            .is_none_or(|names| names.contains(topic.name.as_str()));
        let mut answered = OffsetDeleteResponseTopic::default();
        for partition in topic.partitions {
            let shard = match server.partition(&topic.name, partition.partition_index) {
                Ok(_) if is_read => Err(ResponseError::GroupSubscribedToTopic),
                found => found,
            };
            let answer = OffsetDeleteResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code(&shard));
            answered.partitions.push(answer);
            let committed = shard
                .ok()
                .and_then(|shard| offsets.get(&(shard.group, shard.number)));
            deletions.extend(committed.map(Committed::deletion));
        }
        topics.push(answered.with_name(topic.name));
    }
    // A change without offsets would delete the group.
    if !deletions.is_empty() {
        store(server, &request.group_id, deletions).await?;
    }
    Ok(topics)
}

/// `None` if a subscription is unknown, as it is before the group has chosen a protocol.
fn subscribed_topics(group: &DescribedGroup) -> Option<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for member in &group.members {
        let mut bytes = member.member_metadata.clone();
        // Every version begins with the fields of version 0.
        let _version = bytes.try_get_i16().ok()?;
        let subscription: ConsumerProtocolSubscription = decoding::decode(bytes, 0).ok()?;
        names.extend(
            subscription
                .topics
                .iter()
                .map(|name| name.as_str().to_owned()),
        );
    }
    Some(names)
}
