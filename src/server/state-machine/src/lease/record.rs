//! Encoding of lease records and their row keys.

use super::{LEASE, LEASE_KEY, LeaseInfo, TTL_MAX};
use crate::kv::IndexRows;
use bytes::{Buf, BufMut};
use prost::encoding::{decode_varint, encode_varint};
use storage::{Error, Family};

/// First byte of every record. A new layout needs a new tag; an unknown tag is corruption.
const LAYOUT_V1: u8 = 1;

/// Length of a lease id, which is the lease's row key and the prefix of its attachment rows.
pub(super) const ID_BYTES: usize = 8;

pub(super) fn id_key(id: i64) -> [u8; ID_BYTES] {
    id.to_be_bytes()
}

/// Row key that attaches `user_key` to a lease.
pub(super) fn attached_key(id: i64, user_key: &[u8]) -> Vec<u8> {
    [&id_key(id)[..], user_key].concat()
}

/// The first row key after those of a lease; `None` for the last possible id.
pub(super) fn after_id(id: i64) -> Option<[u8; ID_BYTES]> {
    u64::from_be_bytes(id_key(id))
        .checked_add(1)
        .map(u64::to_be_bytes)
}

pub(super) fn split_id(family: Family, key: &[u8]) -> Result<(i64, &[u8]), Error> {
    let (id, rest) = key
        .split_first_chunk::<ID_BYTES>()
        .ok_or_else(|| corrupt(family, "the key is too short for a lease id"))?;
    Ok((i64::from_be_bytes(*id), rest))
}

pub(super) fn encode(info: &LeaseInfo) -> Vec<u8> {
    let mut out = Vec::with_capacity(24);
    out.put_u8(LAYOUT_V1);
    for number in [info.ttl.unsigned_abs(), info.granted, info.remaining_ms] {
        encode_varint(number, &mut out);
    }
    out
}

pub(super) fn decode(bytes: &[u8]) -> Result<LeaseInfo, Error> {
    let mut rest = bytes;
    if rest.try_get_u8() != Ok(LAYOUT_V1) {
        return Err(corrupt(LEASE, "unknown record layout"));
    }
    let mut number = || decode_varint(&mut rest).map_err(|_| corrupt(LEASE, "truncated varint"));
    let (ttl, granted, remaining_ms) = (number()?, number()?, number()?);
    if !rest.is_empty() {
        return Err(corrupt(LEASE, "trailing bytes after the record"));
    }
    let ttl = i64::try_from(ttl).ok().filter(|ttl| *ttl <= TTL_MAX);
    Ok(LeaseInfo {
        ttl: ttl.ok_or_else(|| corrupt(LEASE, "the TTL exceeds the maximum"))?,
        granted,
        remaining_ms,
        keys: 0,
        key_bytes: 0,
        labels: IndexRows::default(),
    })
}

/// The value of an attached key's row.
pub(super) fn encode_labels(labels: IndexRows) -> Vec<u8> {
    let mut value = Vec::new();
    if labels.count > 0 {
        encode_varint(labels.count as u64, &mut value);
        encode_varint(labels.bytes as u64, &mut value);
    }
    value
}

pub(super) fn decode_labels(mut value: &[u8]) -> Result<IndexRows, Error> {
    if value.is_empty() {
        return Ok(IndexRows::default());
    }
    let mut number =
        || decode_varint(&mut value).map_err(|_| corrupt(LEASE_KEY, "truncated varint"));
    Ok(IndexRows {
        count: number()? as usize,
        bytes: number()? as usize,
    })
}

pub(super) fn corrupt(family: Family, reason: &str) -> Error {
    Error::Corrupt(format!("{reason}, in {}", family.0))
}

/// The error for a key attached to a missing lease.
pub(super) fn missing_lease() -> Error {
    corrupt(
        LEASE_KEY,
        "a key is attached to a lease that does not exist",
    )
}
