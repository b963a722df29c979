//! The versions of requests that Kafka 4 and `kafka-protocol` have dropped, but that Sarama and Burrow still send. Each
//! is translated to the next version.

use anyhow::{Result, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, ListOffsetsRequest, ListOffsetsResponse,
    OffsetCommitRequest, ProduceRequest,
};
use kafka_protocol::protocol::StrBytes;

use crate::api::check_items;
use crate::configs::DEFAULT_SOURCE;
use crate::decoding::decode;

/// The first version of Produce with record batches.
pub const BATCHES_VERSION: i16 = 3;
const NULL_STRING: [u8; 2] = (-1_i16).to_be_bytes();

/// Takes a string. Null counts as empty.
fn string(body: &mut Bytes) -> Result<StrBytes> {
    let length = body.try_get_i16()?.max(0) as usize;
    ensure!(length <= body.len(), "a string is cut off");
    Ok(StrBytes::from_utf8(body.split_to(length))?)
}

fn array<T>(body: &mut Bytes, item: impl Fn(&mut Bytes) -> Result<T>) -> Result<Vec<T>> {
    (0..body.try_get_i32()?).map(|_| item(body)).collect()
}

fn put_string(fields: &mut BytesMut, text: Option<&str>) {
    fields.put_i16(text.map_or(-1, |text| text.len() as i16));
    fields.put_slice(text.unwrap_or_default().as_bytes());
}

fn put_array<T>(fields: &mut BytesMut, items: &[T], put: impl Fn(&mut BytesMut, &T)) {
    fields.put_i32(items.len() as i32);
    items.iter().for_each(|item| put(fields, item));
}

/// Refuses each partition of a Produce of the versions 0 to 2, whose records have the format from before Kafka 0.11.
pub fn refuse_produce(body: &[u8], version: i16, fields: &mut BytesMut) -> Result<()> {
    // The next version begins with a transactional id.
    let request: ProduceRequest = decode([&NULL_STRING, body].concat().into(), BATCHES_VERSION)?;
    ensure!(request.acks != 0, "a Produce has version {version}");
    check_items(
        request
            .topic_data
            .iter()
            .map(|topic| topic.partition_data.len()),
    )?;
    put_array(fields, &request.topic_data, |fields, topic| {
        put_string(fields, Some(&topic.name));
        put_array(fields, &topic.partition_data, |fields, partition| {
            fields.put_i32(partition.index);
            fields.put_i16(ResponseError::UnsupportedVersion.code());
            fields.put_i64(-1); // base_offset
            if version >= 2 {
                fields.put_i64(-1); // log_append_time_ms
            }
        });
    });
    if version >= 1 {
        fields.put_i32(0); // throttle_time_ms
    }
    Ok(())
}

/// Decodes version 1 of OffsetCommit. Its response is that of version 2.
pub fn offset_commit(body: &mut Bytes) -> Result<OffsetCommitRequest> {
    let partition = |body: &mut Bytes| {
        let (index, offset, _time) = (
            body.try_get_i32()?,
            body.try_get_i64()?,
            body.try_get_i64()?,
        );
        Ok(OffsetCommitRequestPartition::default()
            .with_partition_index(index)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(string(body)?)))
    };
    Ok(OffsetCommitRequest::default()
        .with_group_id(string(body)?.into())
        .with_generation_id_or_member_epoch(body.try_get_i32()?)
        .with_member_id(string(body)?)
        .with_topics(array(body, |body| {
            Ok(OffsetCommitRequestTopic::default()
                .with_name(string(body)?.into())
                .with_partitions(array(body, partition)?))
        })?))
}

/// Decodes version 0 of ListOffsets.
pub fn list_offsets(body: &mut Bytes) -> Result<ListOffsetsRequest> {
    let partition = |body: &mut Bytes| {
        let (index, time, _count) = (
            body.try_get_i32()?,
            body.try_get_i64()?,
            body.try_get_i32()?,
        );
        Ok(ListOffsetsPartition::default()
            .with_partition_index(index)
            .with_timestamp(time))
    };
    let _replica = body.try_get_i32()?;
    Ok(
        ListOffsetsRequest::default().with_topics(array(body, |body| {
            Ok(ListOffsetsTopic::default()
                .with_name(string(body)?.into())
                .with_partitions(array(body, partition)?))
        })?),
    )
}

/// Encodes the response to version 0 of ListOffsets, which has a list of offsets for each partition.
pub fn put_offsets(response: &ListOffsetsResponse, fields: &mut BytesMut) {
    put_array(fields, &response.topics, |fields, topic| {
        put_string(fields, Some(&topic.name));
        put_array(fields, &topic.partitions, |fields, partition| {
            fields.put_i32(partition.partition_index);
            fields.put_i16(partition.error_code);
            let found = (partition.offset >= 0).then_some(partition.offset);
            put_array(fields, found.as_slice(), |fields, offset| {
                fields.put_i64(*offset)
            });
        });
    });
}

/// Decodes version 0 of DescribeConfigs.
pub fn describe_configs(body: &[u8]) -> Result<DescribeConfigsRequest> {
    // The next version ends with `include_synonyms`.
    decode([body, &[0]].concat().into(), 1)
}

/// Encodes the response to version 0 of DescribeConfigs.
pub fn put_configs(response: &DescribeConfigsResponse, fields: &mut BytesMut) {
    fields.put_i32(0); // throttle_time_ms
    put_array(fields, &response.results, |fields, result| {
        fields.put_i16(result.error_code);
        put_string(fields, result.error_message.as_deref());
        fields.put_i8(result.resource_type);
        put_string(fields, Some(&result.resource_name));
        put_array(fields, &result.configs, |fields, config| {
            put_string(fields, Some(&config.name));
            put_string(fields, config.value.as_deref());
            let is_default = config.config_source == DEFAULT_SOURCE;
            fields.put_slice(&[config.read_only, is_default, config.is_sensitive].map(u8::from));
        });
    });
}
