//! Encoding of key versions and `REVISION` rows. Decoding borrows, so a scan copies only what it returns.

use super::attributes::Attributes;
use super::error::Corruption;
use super::key::Position;
use super::{CURRENT, REVISION, large, visited};
use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{decode_varint, encode_varint};
use protocol::mvccpb::KeyValue;
use std::ops::ControlFlow;
use storage::{Family, Read};

/// Per-version overhead beyond key and value: its metadata, its `REVISION` row with a second copy of the key, and
/// engine overhead, rounded up.
pub(super) const VERSION_OVERHEAD_BYTES: u64 = 64;

/// Logical size of one version, as counted by the quota. A tombstone has no value.
pub(super) fn version_bytes(key_bytes: usize, value_bytes: u64) -> u64 {
    key_bytes as u64 + value_bytes + VERSION_OVERHEAD_BYTES
}

/// Layout tags, the first byte of every record. A new layout needs a new tag; an unknown tag is corruption.
const LIVE_V1: u8 = 1;
const TOMBSTONE_V1: u8 = 2;
/// Like `LIVE_V1`, with the length of the value in its place.
const SEPARATE_V2: u8 = 3;
/// Like `LIVE_V1` and `SEPARATE_V2`, with the length and the bytes of the attributes before the value.
const LIVE_V6: u8 = 4;
const SEPARATE_V6: u8 = 5;
/// In `REVISION`: like `LIVE_V1` and `TOMBSTONE_V1`, for a change that the key's deadline has caused.
const DUE_V6: u8 = 6;
const EXPIRED_V6: u8 = 7;

/// Capacity reserved for a record's varints, which are mostly small.
const NUMBERS_BYTES: usize = 32;

/// A version of a key that is not a tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Record<'a> {
    pub(super) create_revision: i64,
    pub(super) mod_revision: i64,
    /// Index of the change within its revision. Together with `mod_revision`, the key of its `REVISION` row.
    pub(super) sub: i64,
    pub(super) version: i64,
    pub(super) lease: i64,
    pub(super) attributes: Attributes<'a>,
    pub(super) value: Value<'a>,
}

/// The value of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Value<'a> {
    Inline(&'a [u8]),
    /// In `LARGE`, at the position of the version.
    Separate {
        bytes: u64,
    },
}

impl<'a> Record<'a> {
    pub(super) fn encode(&self) -> Vec<u8> {
        let attributes = self.attributes.0;
        let (layouts, value) = match self.value {
            Value::Inline(value) => ([LIVE_V1, LIVE_V6], value),
            Value::Separate { bytes } => ([SEPARATE_V2, SEPARATE_V6], &bytes.to_le_bytes()[..]),
        };
        let mut out = Vec::with_capacity(NUMBERS_BYTES + attributes.len() + value.len());
        out.put_u8(layouts[usize::from(!attributes.is_empty())]);
        for number in [
            self.create_revision,
            self.mod_revision,
            self.sub,
            self.version,
            self.lease,
        ] {
            encode_varint(number as u64, &mut out);
        }
        if !attributes.is_empty() {
            encode_varint(attributes.len() as u64, &mut out);
            out.put_slice(attributes);
        }
        out.put_slice(value);
        out
    }

    /// Decodes a record that must not be a tombstone.
    #[inline]
    pub(super) fn decode(family: Family, bytes: &'a [u8]) -> Result<Self, Corruption> {
        Self::decode_version(family, bytes)?.ok_or(Corruption {
            family,
            reason: "unexpected tombstone",
        })
    }

    /// Decodes a version; `None` is a tombstone.
    pub(super) fn decode_version(
        family: Family,
        bytes: &'a [u8],
    ) -> Result<Option<Self>, Corruption> {
        visited();
        let mut rest = bytes;
        let layout = rest.try_get_u8();
        match layout {
            Ok(LIVE_V1 | SEPARATE_V2 | LIVE_V6 | SEPARATE_V6) => {}
            Ok(TOMBSTONE_V1) if rest.is_empty() => return Ok(None),
            _ => {
                return Err(Corruption {
                    family,
                    reason: "unknown record layout",
                });
            }
        }
        let mut number = || number(family, &mut rest);
        let (create_revision, mod_revision, sub) = (number()?, number()?, number()?);
        let version = number()?;
        // A lease id may be any non-zero number, including a negative one.
        let lease = decode_varint(&mut rest).map_err(|_| Corruption {
            family,
            reason: "truncated varint",
        })?;
        if create_revision < 1 || create_revision > mod_revision || version < 1 {
            return Err(Corruption {
                family,
                reason: "inconsistent revisions in a record",
            });
        }
        let attributes = match layout {
            Ok(LIVE_V6 | SEPARATE_V6) => take_attributes(family, &mut rest)?,
            _ => Attributes::default(),
        };
        let value = match (layout, rest.try_into().map(u64::from_le_bytes)) {
            (Ok(LIVE_V1 | LIVE_V6), _) => Value::Inline(rest),
            (_, Ok(bytes)) => Value::Separate { bytes },
            (_, Err(_)) => {
                return Err(Corruption {
                    family,
                    reason: "the length of a large value is not 8 bytes",
                });
            }
        };
        Ok(Some(Record {
            create_revision,
            mod_revision,
            sub,
            version,
            lease: lease.cast_signed(),
            attributes,
            value,
        }))
    }

    pub(super) fn position(&self) -> Position {
        Position {
            main: self.mod_revision,
            sub: self.sub,
        }
    }

    /// The reference to this version that the replacing change stores.
    pub(super) fn replaced(&self) -> Replaced {
        Replaced {
            position: self.position(),
            value_bytes: self.attributes.0.len() as u64
                + match self.value {
                    Value::Inline(value) => value.len() as u64,
                    Value::Separate { bytes } => bytes,
                },
        }
    }

    /// A copy of the value. `reader` is where the record came from.
    #[inline]
    pub(super) fn read_value<R: Read>(&self, reader: &R) -> storage::Result<Bytes> {
        match self.value {
            Value::Inline(value) => Ok(Bytes::copy_from_slice(value)),
            Value::Separate { bytes } => large::load(reader, self.position(), bytes),
        }
    }

    /// Builds the wire form. The caller passes `key` and `value` because it knows whether their memory can be shared.
    #[inline]
    pub(super) fn to_key_value(self, key: Bytes, value: Bytes) -> KeyValue {
        KeyValue {
            key,
            create_revision: self.create_revision,
            mod_revision: self.mod_revision,
            version: self.version,
            value,
            lease: self.lease,
            attributes: None,
        }
    }

    /// Like [`Record::to_key_value`], with the attributes if they are wanted. etcd's clients do not get them.
    #[inline]
    pub(super) fn to_key_value_with(
        self,
        key: Bytes,
        value: Bytes,
        with_attributes: bool,
    ) -> KeyValue {
        let mut found = self.to_key_value(key, value);
        if with_attributes {
            found.attributes = self.attributes.to_message();
        }
        found
    }
}

/// Takes a length and that many bytes of attributes from the front.
fn take_attributes<'a>(family: Family, bytes: &mut &'a [u8]) -> Result<Attributes<'a>, Corruption> {
    let length = usize::try_from(number(family, bytes)?).unwrap_or(usize::MAX);
    let attributes = bytes.split_off(..length).map(Attributes);
    attributes
        .filter(|attributes| attributes.is_well_formed())
        .ok_or(Corruption {
            family,
            reason: "malformed labels or deadline",
        })
}

/// The encoded tombstone.
pub(super) const TOMBSTONE: [u8; 1] = [TOMBSTONE_V1];

/// The version that a change replaced, with enough detail for the sweep to remove it without reading it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Replaced {
    pub(super) position: Position,
    /// The size of its value and its attributes.
    pub(super) value_bytes: u64,
}

/// A row of the `REVISION` column family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Change<'a> {
    pub(super) key: &'a [u8],
    pub(super) is_tombstone: bool,
    pub(super) by_deadline: bool,
    pub(super) replaced: Option<Replaced>,
}

impl<'a> Change<'a> {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.clear();
        out.reserve(32 + self.key.len());
        out.put_u8(match (self.is_tombstone, self.by_deadline) {
            (false, false) => LIVE_V1,
            (true, false) => TOMBSTONE_V1,
            (false, true) => DUE_V6,
            (true, true) => EXPIRED_V6,
        });
        // Revision 0 never holds a change, so 0 encodes "replaced nothing".
        encode_varint(
            self.replaced
                .map_or(0, |replaced| replaced.position.main as u64),
            out,
        );
        if let Some(replaced) = self.replaced {
            encode_varint(replaced.position.sub as u64, out);
            encode_varint(replaced.value_bytes, out);
        }
        out.put_slice(self.key);
    }

    #[inline]
    pub(super) fn decode(bytes: &'a [u8]) -> Result<Self, Corruption> {
        visited();
        let mut rest = bytes;
        let (is_tombstone, by_deadline) = match rest.try_get_u8() {
            Ok(LIVE_V1) => (false, false),
            Ok(TOMBSTONE_V1) => (true, false),
            Ok(DUE_V6) => (false, true),
            Ok(EXPIRED_V6) => (true, true),
            _ => {
                return Err(Corruption {
                    family: REVISION,
                    reason: "unknown record layout",
                });
            }
        };
        let mut number = || number(REVISION, &mut rest);
        let replaced = match number()? {
            0 => None,
            main => Some(Replaced {
                position: Position {
                    main,
                    sub: number()?,
                },
                value_bytes: number()?.unsigned_abs(),
            }),
        };
        if is_tombstone && replaced.is_none() {
            return Err(Corruption {
                family: REVISION,
                reason: "a tombstone that replaced nothing",
            });
        }
        Ok(Change {
            key: rest,
            is_tombstone,
            by_deadline,
            replaced,
        })
    }
}

/// Decodes one non-negative varint.
#[inline]
pub(super) fn number(family: Family, bytes: &mut &[u8]) -> Result<i64, Corruption> {
    let number = decode_varint(bytes).map_err(|_| Corruption {
        family,
        reason: "truncated varint",
    })?;
    i64::try_from(number).map_err(|_| Corruption {
        family,
        reason: "varint out of range",
    })
}

/// Visitor called for each visible key, in key order.
pub(super) trait Visit:
    FnMut(&[u8], &Record<'_>) -> storage::Result<ControlFlow<()>>
{
}

impl<F: FnMut(&[u8], &Record<'_>) -> storage::Result<ControlFlow<()>>> Visit for F {}

/// An encoded version that owns its bytes.
#[derive(Clone, Debug)]
pub(super) struct OwnedRecord {
    pub(super) bytes: Bytes,
}

impl OwnedRecord {
    pub(super) fn of(record: &Record<'_>) -> Self {
        OwnedRecord {
            bytes: record.encode().into(),
        }
    }

    pub(super) fn record(&self) -> storage::Result<Record<'_>> {
        Ok(Record::decode(CURRENT, &self.bytes)?)
    }

    /// The encoded record.
    pub(super) fn encoded(&self) -> &[u8] {
        &self.bytes
    }

    /// The encoded record as a shared buffer.
    pub(super) fn shared(&self) -> Bytes {
        self.bytes.clone()
    }

    /// The value; an inline one shares the memory of the record.
    pub(super) fn value<R: Read>(&self, reader: &R) -> storage::Result<Bytes> {
        let record = self.record()?;
        match record.value {
            Value::Inline(value) => Ok(self.bytes.slice_ref(value)),
            Value::Separate { .. } => record.read_value(reader),
        }
    }
}

#[cfg(test)]
mod tests;
