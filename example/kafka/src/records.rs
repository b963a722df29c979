//! Kafka's record batches. Each is stored as it came, as an opaque batch of the library.

use std::io::Read;

use bytes::{Buf, BufMut, Bytes};
use kafka_protocol::ResponseError;
use kafka_protocol::records::{Compression, RecordBatchDecoder};
use placement_broker::{NewBatch, Sequence, StoredBatch};
use prost::encoding::decode_varint;

use crate::frame::Frame;

/// As Kafka's `message.max.bytes`.
pub const BATCH_BYTES_MAX: usize = 1_048_588;
/// A lookup by time decompresses no more than this.
const PLAIN_BYTES_MAX: usize = 32 << 20;

/// Positions in the header of a batch. The checksum covers nothing before the magic byte.
const LENGTH_AT: usize = 8;
const LEADER_EPOCH_AT: usize = 12;
const MAGIC_AT: usize = 16;
const LAST_OFFSET_DELTA_AT: usize = 23;
const MAX_TIMESTAMP_AT: usize = 35;
const RECORDS_AT: usize = 61;

/// Java's clients put their snappy blocks behind a header that begins so.
const SNAPPY_MAGIC: &[u8] = b"\x82SNAPPY\0";
const SNAPPY_HEADER_BYTES: usize = 16;

/// Checks what a Produce has for one partition, without decompressing it.
pub fn parse(bytes: Bytes) -> Result<NewBatch, ResponseError> {
    if bytes.len() > BATCH_BYTES_MAX {
        return Err(ResponseError::MessageTooLarge);
    }
    let mut rest = bytes.clone();
    let headers = RecordBatchDecoder::decode_batch_info(&mut rest)
        .map_err(|_| ResponseError::CorruptMessage)?;
    let ([header], []) = (&headers[..], &rest[..]) else {
        return Err(ResponseError::InvalidRecord);
    };
    let last_delta = (&bytes[LAST_OFFSET_DELTA_AT..]).get_i32();
    if header.record_count < 1
        || last_delta != header.record_count - 1
        || header.transactional
        || header.control
    {
        return Err(ResponseError::InvalidRecord);
    }
    let timestamp = (&bytes[MAX_TIMESTAMP_AT..])
        .get_i64()
        .max(header.min_timestamp);
    let batch =
        NewBatch::opaque(&bytes, header.record_count as u32).timestamp(timestamp.max(0) as u64);
    let Ok(producer) = u128::try_from(header.producer_id) else {
        return Ok(batch);
    };
    // Each epoch counts from 0 again, and so is a producer of its own.
    let epoch = u128::from(header.producer_epoch as u16) << u64::BITS;
    let number = u64::try_from(header.base_sequence).map_err(|_| ResponseError::InvalidRecord)?;
    Ok(batch.sequence(Sequence::new(epoch | producer, number)))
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

/// The first record with at least this timestamp; `None` if the batch cannot be opened.
pub fn find(batch: &StoredBatch, wanted: i64) -> Option<Found> {
    let bytes = &batch.values[0];
    let header = RecordBatchDecoder::decode_batch_info(&mut bytes.clone())
        .ok()?
        .pop()?;
    let plain = decompress(&bytes[RECORDS_AT..], header.compression).ok()?;
    let mut rest = &plain[..];
    for offset in batch.offsets.clone() {
        let length = signed_varint(&mut rest)?;
        let (_attributes, mut fields) = rest.split_off(..length as usize)?.split_first()?;
        let timestamp = header
            .min_timestamp
            .checked_add(signed_varint(&mut fields)?)?;
        if timestamp >= wanted {
            return Some(Found {
                offset: offset as i64,
                timestamp,
            });
        }
    }
    None
}

fn signed_varint(bytes: &mut &[u8]) -> Option<i64> {
    let zigzag = decode_varint(bytes).ok()?;
    Some((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
}

/// The decoders of `kafka-protocol` have no limit, so a small batch could take all memory.
fn decompress(bytes: &[u8], compression: Compression) -> anyhow::Result<Vec<u8>> {
    let decoder: Box<dyn Read> = match compression {
        Compression::None => Box::new(bytes),
        Compression::Gzip => Box::new(flate2::read::GzDecoder::new(bytes)),
        Compression::Lz4 => Box::new(lz4_flex::frame::FrameDecoder::new(bytes)),
        Compression::Zstd => Box::new(ruzstd::decoding::StreamingDecoder::new(bytes)?),
        Compression::Snappy => return decompress_snappy(bytes),
    };
    let mut plain = Vec::new();
    decoder
        .take(PLAIN_BYTES_MAX as u64)
        .read_to_end(&mut plain)?;
    Ok(plain)
}

fn decompress_snappy(mut bytes: &[u8]) -> anyhow::Result<Vec<u8>> {
    let is_framed =
        bytes.starts_with(SNAPPY_MAGIC) && bytes.split_off(..SNAPPY_HEADER_BYTES).is_some();
    let mut plain = Vec::new();
    while !bytes.is_empty() {
        let length = if is_framed {
            bytes.try_get_u32()? as usize
        } else {
            bytes.len()
        };
        let block = bytes.split_off(..length).unwrap_or_default();
        anyhow::ensure!(plain.len() + snap::raw::decompress_len(block)? <= PLAIN_BYTES_MAX);
        plain.extend(snap::raw::Decoder::new().decompress_vec(block)?);
    }
    Ok(plain)
}
