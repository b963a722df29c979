//! Kafka's record batches. Each is checked, and then stored as it came, as an opaque batch of the library.

use std::time::UNIX_EPOCH;

use bytes::{Buf, BufMut, Bytes};
use kafka_protocol::ResponseError;
use kafka_protocol::records::{BatchDecodeInfo, Compression, RecordBatchDecoder, TimestampType};
use placement_broker::{NewBatch, Sequence, StoredBatch};
use prost::encoding::decode_varint;

use crate::compression;
use crate::frame::Frame;

/// As Kafka's `message.max.bytes`.
pub const BATCH_BYTES_MAX: usize = 1_048_588;
/// As Kafka's `message.timestamp.after.max.ms`.
pub const FUTURE_MS_MAX: i64 = 3_600_000;

/// Positions in the header of a batch. The checksum covers all that follows it.
const LENGTH_AT: usize = 8;
const LEADER_EPOCH_AT: usize = 12;
const MAGIC_AT: usize = 16;
const CHECKSUM_AT: usize = 17;
const ATTRIBUTES_AT: usize = 21;
const LAST_OFFSET_DELTA_AT: usize = 23;
const MAX_TIMESTAMP_AT: usize = 35;
const COUNT_AT: usize = 57;
pub const RECORDS_AT: usize = 61;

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
    needs_keys: bool,
    plain_bytes: &mut usize,
) -> Result<NewBatch, ResponseError> {
    let header = check_header(&bytes)?;
    let records = bytes.slice(RECORDS_AT..);
    let (count, first_ms) = (header.record_count, header.min_timestamp);
    let check = move |plain: &[u8]| highest_timestamp(plain, count, first_ms, needs_keys);
    let highest = match header.compression {
        Compression::None => check(&records),
        codec => compression::inspect(records, codec, plain_bytes, check).await?,
    };
    let highest = highest.ok_or(ResponseError::InvalidRecord)?;
    let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
    if highest > now_ms + FUTURE_MS_MAX {
        return Err(ResponseError::InvalidTimestamp);
    }
    let batch = NewBatch::opaque(with_max_timestamp(bytes, count, highest), count as u32);
    Ok(batch
        .timestamp(highest.max(0) as u64)
        .sequence(sequence(&header)?))
}

fn check_header(bytes: &Bytes) -> Result<BatchDecodeInfo, ResponseError> {
    if bytes.len() > BATCH_BYTES_MAX {
        return Err(ResponseError::MessageTooLarge);
    }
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

/// The highest timestamp of the records; `None` unless `plain` is exactly `count` valid ones.
fn highest_timestamp(mut plain: &[u8], count: i32, first_ms: i64, needs_keys: bool) -> Option<i64> {
    let mut highest = i64::MIN;
    for index in 0..count as u32 {
        let record = Record::take(&mut plain, first_ms)?;
        if record.offset_delta != index || (needs_keys && record.key.is_none()) {
            return None;
        }
        highest = highest.max(record.timestamp);
    }
    plain.is_empty().then_some(highest)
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

/// Adds a batch to a fetch. It has no leader epoch, because clients see only committed records, and so need not check
/// for truncation.
pub fn write(batch: &StoredBatch, frame: &mut Frame) {
    let bytes = &batch.values[0];
    frame.fields.put_u64(batch.offsets.start);
    frame.fields.put_slice(&bytes[LENGTH_AT..LEADER_EPOCH_AT]);
    frame.fields.put_i32(-1);
    frame.put_shared(bytes.slice(MAGIC_AT..));
}

pub struct Found {
    pub offset: i64,
    pub timestamp: i64,
}

impl Found {
    pub fn at(offset: i64) -> Found {
        Found {
            offset,
            timestamp: -1,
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
    let search = move |mut plain: &[u8]| {
        while let Some(record) = Record::take(&mut plain, header.min_timestamp) {
            let offset = first_offset + u64::from(record.offset_delta);
            if offset >= from && record.timestamp >= wanted {
                let (offset, timestamp) = (offset as i64, record.timestamp);
                return Some(Found { offset, timestamp });
            }
        }
        None
    };
    compression::inspect(records, header.compression, &mut { usize::MAX }, search).await
}
