//! Kafka's record batches. Each is checked, and then stored as it came, as an opaque batch of the library.

use std::time::UNIX_EPOCH;

use bytes::{Buf, BufMut, Bytes};
use kafka_protocol::ResponseError;
use kafka_protocol::records::{BatchDecodeInfo, Compression, RecordBatchDecoder, TimestampType};
use placement_broker::{APPEND_BYTES_MAX, NewBatch, Sequence, StoredBatch};
use prost::encoding::decode_varint;

use crate::compression;
use crate::frame::Frame;

/// The highest `max.message.bytes`, which leaves room for the library's headers.
pub const BATCH_BYTES_MAX: i64 = APPEND_BYTES_MAX as i64 - 1_024;
/// The timestamp of a record that has none.
pub const NO_TIMESTAMP: i64 = -1;

/// Positions in the header of a batch. The checksum covers all that follows it.
const LENGTH_AT: usize = 8;
const LEADER_EPOCH_AT: usize = 12;
const MAGIC_AT: usize = 16;
const CHECKSUM_AT: usize = 17;
const ATTRIBUTES_AT: usize = 21;
const TIMESTAMP_TYPE_AT: usize = 22;
const LAST_OFFSET_DELTA_AT: usize = 23;
const MAX_TIMESTAMP_AT: usize = 35;
const COUNT_AT: usize = 57;
pub const RECORDS_AT: usize = 61;
/// In the byte at [`TIMESTAMP_TYPE_AT`]: the header's highest timestamp is that of every record.
const APPEND_TIME_BIT: u8 = 8;

/// What a topic's configs ask of its batches.
#[derive(Clone, Copy)]
pub struct Rules {
    pub needs_keys: bool,
    pub bytes_max: i64,
    /// The time of the append replaces the producer's timestamps, which are then not checked.
    pub uses_append_time: bool,
    /// How far a timestamp may be from this broker's clock.
    pub future_ms_max: i64,
    pub past_ms_max: i64,
}

impl Rules {
    /// As in Kafka.
    pub const DEFAULT: Rules = Rules {
        needs_keys: false,
        bytes_max: 1_048_588,
        uses_append_time: false,
        future_ms_max: 3_600_000,
        past_ms_max: i64::MAX,
    };
}

/// One record of a batch.
pub struct Record<'a> {
    /// All of it, with its length.
    pub bytes: &'a [u8],
    pub offset_delta: u32,
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    /// False for a tombstone.
    pub has_value: bool,
}

/// Checks what a Produce has for one partition. `plain_bytes` is how much the request may still decompress.
pub async fn parse(
    bytes: Bytes,
    rules: Rules,
    plain_bytes: &mut usize,
) -> Result<NewBatch, ResponseError> {
    if bytes.len() as i64 > rules.bytes_max {
        return Err(ResponseError::MessageTooLarge);
    }
    let header = check_header(&bytes)?;
    let records = bytes.slice(RECORDS_AT..);
    let (count, first_ms) = (header.record_count, header.min_timestamp);
    let check = move |plain: &[u8]| timestamps(plain, count, first_ms, rules.needs_keys);
    let checked = match header.compression {
        Compression::None => check(&records),
        codec => compression::inspect(records, codec, plain_bytes, check).await?,
    };
    let (lowest, highest) = checked.ok_or(ResponseError::InvalidRecord)?;
    if rules.uses_append_time {
        // The library dates the batch, and `write` puts that time into the header.
        let mut marked = bytes.to_vec();
        marked[TIMESTAMP_TYPE_AT] |= APPEND_TIME_BIT;
        let batch = NewBatch::opaque(with_count(marked, count, highest), count as u32);
        return Ok(batch.sequence(sequence(&header)?));
    }
    let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
    if highest.saturating_sub(now_ms) > rules.future_ms_max
        || now_ms.saturating_sub(lowest) > rules.past_ms_max
    {
        return Err(ResponseError::InvalidTimestamp);
    }
    let batch = NewBatch::opaque(with_max_timestamp(bytes, count, highest), count as u32);
    Ok(batch
        .timestamp(highest.max(0) as u64)
        .sequence(sequence(&header)?))
}

fn check_header(bytes: &Bytes) -> Result<BatchDecodeInfo, ResponseError> {
    let mut rest = bytes.clone();
    let mut headers = RecordBatchDecoder::decode_batch_info(&mut rest)
        .map_err(|_| ResponseError::CorruptMessage)?;
    let header = headers
        .pop()
        .filter(|_| headers.is_empty() && rest.is_empty());
    let header = header.ok_or(ResponseError::InvalidRecord)?;
    let last_delta = (&bytes[LAST_OFFSET_DELTA_AT..]).get_i32();
    if header.min_offset != 0
        || header.record_count < 1
        || last_delta != header.record_count - 1
        || header.transactional
        || header.control
    {
        return Err(ResponseError::InvalidRecord);
    }
    if header.timestamp_type == TimestampType::LogAppend {
        return Err(ResponseError::InvalidTimestamp);
    }
    Ok(header)
}

pub fn stored_header(bytes: &Bytes) -> Option<BatchDecodeInfo> {
    RecordBatchDecoder::decode_batch_info(&mut bytes.clone())
        .ok()?
        .pop()
}

fn sequence(header: &BatchDecodeInfo) -> Result<Option<Sequence>, ResponseError> {
    let Ok(producer) = u64::try_from(header.producer_id) else {
        return Ok(None);
    };
    let epoch = u16::try_from(header.producer_epoch);
    match (epoch, u32::try_from(header.base_sequence)) {
        (Ok(epoch), Ok(number)) => Ok(Some(Sequence::kafka(producer, epoch, number))),
        _ => Err(ResponseError::InvalidRecord),
    }
}

/// Corrects the header's highest timestamp, which some clients leave out.
fn with_max_timestamp(bytes: Bytes, count: i32, timestamp: i64) -> Bytes {
    if (&bytes[MAX_TIMESTAMP_AT..]).get_i64() == timestamp {
        return bytes;
    }
    with_count(bytes.to_vec(), count, timestamp)
}

/// Makes the header of a batch fit its records. The producer's fields and the last offset stay, as in Kafka, so that
/// clients go on behind the records that compaction has removed.
pub fn with_count(mut bytes: Vec<u8>, count: i32, max_timestamp: i64) -> Bytes {
    let length = bytes.len() - LEADER_EPOCH_AT;
    (&mut bytes[LENGTH_AT..]).put_u32(length as u32);
    (&mut bytes[MAX_TIMESTAMP_AT..]).put_i64(max_timestamp);
    (&mut bytes[COUNT_AT..]).put_i32(count);
    let checksum = crc32c::crc32c(&bytes[ATTRIBUTES_AT..]);
    (&mut bytes[CHECKSUM_AT..]).put_u32(checksum);
    bytes.into()
}

/// The lowest and the highest timestamp of the records; `None` unless `plain` is exactly `count` valid ones.
fn timestamps(mut plain: &[u8], count: i32, first_ms: i64, needs_keys: bool) -> Option<(i64, i64)> {
    let (mut lowest, mut highest) = (i64::MAX, i64::MIN);
    for index in 0..count as u32 {
        let record = Record::take(&mut plain, first_ms)?;
        if record.offset_delta != index || (needs_keys && record.key.is_none()) {
            return None;
        }
        if record.timestamp != NO_TIMESTAMP {
            lowest = lowest.min(record.timestamp);
        }
        highest = highest.max(record.timestamp);
    }
    plain.is_empty().then_some((lowest, highest))
}

impl<'a> Record<'a> {
    /// Takes the next record of a batch whose first timestamp is `first_ms`. `None` if it is malformed.
    pub fn take(plain: &mut &'a [u8], first_ms: i64) -> Option<Record<'a>> {
        let start = *plain;
        let (_attributes, mut fields) = sized(plain)??.split_first()?;
        let timestamp = first_ms.checked_add(signed_varint(&mut fields)?)?;
        let offset_delta = signed_varint(&mut fields)?.try_into().ok()?;
        let (key, value) = (sized(&mut fields)?, sized(&mut fields)?);
        for _ in 0..u32::try_from(signed_varint(&mut fields)?).ok()? {
            let (_name, _value) = (sized(&mut fields)??, sized(&mut fields)?);
        }
        fields.is_empty().then_some(Record {
            bytes: &start[..start.len() - plain.len()],
            offset_delta,
            timestamp,
            key,
            has_value: value.is_some(),
        })
    }
}

/// Takes a field that begins with its length. A negative length stands for null.
fn sized<'a>(bytes: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match usize::try_from(signed_varint(bytes)?) {
        Ok(length) => bytes.split_off(..length).map(Some),
        Err(_) => Some(None),
    }
}

fn signed_varint(bytes: &mut &[u8]) -> Option<i64> {
    let zigzag = decode_varint(bytes).ok()?;
    Some((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
}

/// The timestamp of all records of a batch that was written under `LogAppendTime`.
fn append_time(batch: &StoredBatch) -> Option<i64> {
    let header = batch.values.first()?.get(..RECORDS_AT)?;
    (header[TIMESTAMP_TYPE_AT] & APPEND_TIME_BIT != 0).then_some(batch.time_ms as i64)
}

/// Adds a batch to a fetch. It has no leader epoch, because clients see only committed records, and so need not check
/// for truncation.
pub fn write(batch: &StoredBatch, frame: &mut Frame) {
    let bytes = &batch.values[0];
    frame.fields.put_u64(batch.offsets.start);
    frame.fields.put_slice(&bytes[LENGTH_AT..LEADER_EPOCH_AT]);
    frame.fields.put_i32(-1);
    let Some(time_ms) = append_time(batch) else {
        frame.put_shared(bytes.slice(MAGIC_AT..));
        return;
    };
    let (mut header, records) = (bytes[..RECORDS_AT].to_vec(), bytes.slice(RECORDS_AT..));
    (&mut header[MAX_TIMESTAMP_AT..]).put_i64(time_ms);
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&header[ATTRIBUTES_AT..]), &records);
    (&mut header[CHECKSUM_AT..]).put_u32(checksum);
    frame.fields.put_slice(&header[MAGIC_AT..]);
    frame.put_shared(records);
}

/// Adds a batch without records to a fetch, as Kafka's cleaner leaves one. It takes only this offset.
pub fn write_empty(offset: u64, frame: &mut Frame) {
    // The epochs, the timestamps, the producer and its sequence are all -1.
    let mut header = vec![u8::MAX; RECORDS_AT];
    (&mut header[..]).put_u64(offset);
    header[MAGIC_AT] = 2;
    header[ATTRIBUTES_AT..LAST_OFFSET_DELTA_AT + 4].fill(0);
    frame.fields.put_slice(&with_count(header, 0, NO_TIMESTAMP));
}

pub struct Found {
    pub offset: i64,
    pub timestamp: i64,
}

impl Found {
    pub fn at(offset: i64) -> Found {
        Found {
            offset,
            timestamp: NO_TIMESTAMP,
        }
    }
}

/// Whether compaction has removed all records of a batch from `offset` on.
pub async fn ends_before(batch: &StoredBatch, offset: u64) -> bool {
    let count = batch
        .values
        .first()
        .and_then(|bytes| bytes.get(COUNT_AT..RECORDS_AT));
    // The records have distinct offsets, so enough of them cannot all be before it.
    let before = offset.saturating_sub(batch.offsets.start);
    count.is_some_and(|mut count| (1..=before).contains(&count.get_u32().into()))
        && matches!(find(batch.clone(), offset, i64::MIN).await, Ok(None))
}

/// The first record from the offset `from` on with at least the `wanted` timestamp.
pub async fn find(
    batch: StoredBatch,
    from: u64,
    wanted: i64,
) -> Result<Option<Found>, ResponseError> {
    let bytes = &batch.values[0];
    let header = stored_header(bytes).ok_or(ResponseError::CorruptMessage)?;
    let (records, first_offset) = (bytes.slice(RECORDS_AT..), batch.offsets.start);
    let appended_ms = append_time(&batch);
    let search = move |mut plain: &[u8]| {
        while let Some(record) = Record::take(&mut plain, header.min_timestamp) {
            let offset = first_offset + u64::from(record.offset_delta);
            let timestamp = appended_ms.unwrap_or(record.timestamp);
            if offset >= from && timestamp >= wanted {
                let offset = offset as i64;
                return Some(Found { offset, timestamp });
            }
        }
        None
    };
    compression::inspect(records, header.compression, &mut { usize::MAX }, search).await
}
