//! The commits in Kafka's format, for monitors such as Burrow that read the internal topic.
//!
//! One command commits many partitions, each of which is a record in Kafka. So each offset of the log stands for
//! [`SLOT`] offsets, of which the records take the last. Clients expect such gaps in a compacted topic.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::records::{
    Compression, NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, Record,
    RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use placement_broker::{Broker, StoredBatch};
use prost::Message;

use super::offsets::Change;

/// More than the partitions of one request.
pub const SLOT: u64 = 1 << 15;
/// The records of one command end at this size, since each repeats the group's name.
const BYTES_MAX: usize = 8 << 20;
/// The versions of Kafka's keys and values.
const COMMIT_KEY: i16 = 1;
const GROUP_KEY: i16 = 2;
const COMMIT_VALUE: i16 = 3;

fn put_string(bytes: &mut BytesMut, text: &str) {
    bytes.put_i16(text.len() as i16);
    bytes.put_slice(text.as_bytes());
}

/// The key and the value of each committed partition. A deleted offset has no value.
fn commits(broker: &Broker, change: &Change, time_ms: i64) -> Vec<(Bytes, Option<Bytes>)> {
    let view = broker.view();
    let layout = view.layout();
    let mut total = 0;
    let pairs = change.offsets.iter().filter_map(|committed| {
        let (mut key, mut value) = (BytesMut::new(), BytesMut::new());
        key.put_i16(COMMIT_KEY);
        put_string(&mut key, &change.group);
        put_string(&mut key, &layout.groups.get(&committed.topic)?.name);
        key.put_u32(committed.partition);
        value.put_i16(COMMIT_VALUE);
        value.put_i64(committed.offset);
        value.put_i32(NO_PARTITION_LEADER_EPOCH);
        put_string(&mut value, &committed.metadata);
        value.put_i64(time_ms);
        total += key.len() + value.len();
        let value = (!committed.is_deletion()).then(|| value.freeze());
        Some((total, (key.freeze(), value)))
    });
    pairs
        .map_while(|(total, pair)| (total < BYTES_MAX).then_some(pair))
        .collect()
}

/// Replaces a command or a chunk of a snapshot with a batch of Kafka's.
pub fn translate(broker: &Broker, mut batch: StoredBatch) -> anyhow::Result<StoredBatch> {
    let timestamp = batch.time_ms as i64;
    let command = batch
        .values
        .pop()
        .and_then(|value| Change::decode(value).ok());
    let change = command.unwrap_or_default();
    let mut pairs = commits(broker, &change, timestamp);
    // Not every client gets past an empty batch. So all else becomes the deletion of a group without a name.
    if pairs.is_empty() {
        let is_deletion = change.offsets.is_empty() && change.members.is_none();
        let mut key = BytesMut::new();
        key.put_i16(GROUP_KEY);
        put_string(&mut key, if is_deletion { &change.group } else { "" });
        pairs.push((key.freeze(), None));
    }
    let end = batch.offsets.end * SLOT;
    batch.offsets = end - pairs.len() as u64..end;
    let records = Vec::from_iter((0..).zip(pairs).map(|(index, (key, value))| Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        timestamp_type: TimestampType::Creation,
        offset: index.into(),
        sequence: NO_SEQUENCE + index,
        timestamp,
        key: Some(key),
        value,
        headers: Default::default(),
    }));
    let options = RecordEncodeOptions {
        version: 2,
        compression: Compression::None,
    };
    let mut bytes = BytesMut::new();
    RecordBatchEncoder::encode(&mut bytes, &records, &options)?;
    batch.values = vec![bytes.freeze()];
    Ok(batch)
}
