//! Encoding of entries, hard state, membership and the log boundary. Uses the protobuf types of raft-rs, whose prost
//! version differs from the rest of the product's.

use crate::payload::Decoder;
use bytes::Bytes;
use raft::eraftpb::{
    ConfChange, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType,
    HardState,
};
use raft_prost::Message as _;
use raft_prost::encoding::{self, DecodeContext};
use storage::Record;

/// Named value of the log store: term, vote, commit.
pub(crate) const HARD_STATE: &str = "hard_state";
/// Named value of the log store: the initial membership.
pub(crate) const FOUNDERS: &str = "founders";
/// Named value of the log store: term of the entry before the first one. Written by the store.
pub(crate) const BOUNDARY: &str = "boundary";

/// Named value of the log store: newest timestamp of the entries removed by a snapshot or truncation.
pub(crate) const STAMP: &str = "stamp";

/// Log data that cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    /// The bytes are not a protobuf of the expected type.
    #[error("decode {what}")]
    Decode {
        /// What was expected.
        what: &'static str,
        /// The decoder's error.
        #[source]
        source: raft_prost::DecodeError,
    },
    /// The entry's index differs from that of its record.
    #[error("the record at index {record} holds entry {entry}")]
    Misplaced {
        /// Index of the record.
        record: u64,
        /// Index in the entry.
        entry: u64,
    },
    /// The entry or its membership change has a type that would make raft-rs panic.
    #[error("entry {0} has an unknown entry or membership change type")]
    Unknown(u64),
    /// A boundary term or timestamp has the wrong length.
    #[error("a number of the log is {0} bytes long, expected 8")]
    Number(usize),
}

/// Encodes an entry as a log store record.
pub(crate) fn encode_entry(entry: &Entry) -> Record {
    Record {
        index: entry.index,
        payload: entry.encode_to_vec().into(),
    }
}

/// Decodes an entry and checks its index and type.
pub(crate) fn decode_entry(record: &Record) -> Result<Entry, CodecError> {
    let entry = Entry::decode(record.payload.as_ref()).map_err(|source| CodecError::Decode {
        what: "a log entry",
        source,
    })?;
    if entry.index != record.index {
        return Err(CodecError::Misplaced {
            record: record.index,
            entry: entry.index,
        });
    }
    if !is_well_formed(&entry) {
        return Err(CodecError::Unknown(entry.index));
    }
    Ok(entry)
}

/// The commands of an encoded entry, without copying them. None for a membership change or a malformed entry, which
/// apply reports.
pub(crate) fn commands(record: &Record) -> impl Iterator<Item = Bytes> + use<> {
    let decoder = normal_data(record.payload.clone()).and_then(|data| Decoder::new(data).ok());
    decoder.into_iter().flatten().flatten()
}

/// `Entry.data` of a normal entry. `Entry::decode` would copy it.
fn normal_data(mut entry: Bytes) -> Option<Bytes> {
    // Field numbers. The type is encoded first, and only if it is not `EntryNormal`.
    const ENTRY_TYPE: u32 = 1;
    const DATA: u32 = 4;
    loop {
        let context = DecodeContext::default();
        match encoding::decode_key(&mut entry).ok()? {
            (ENTRY_TYPE, _) => return None,
            (DATA, wire_type) => {
                let mut data = Bytes::new();
                encoding::bytes::merge(wire_type, &mut data, &mut entry, context).ok()?;
                return Some(data);
            }
            (field, wire_type) => {
                encoding::skip_field(wire_type, field, &mut entry, context).ok()?
            }
        }
    }
}

/// Whether raft-rs can process the entry. It panics on unknown enum values.
pub(crate) fn is_well_formed(entry: &Entry) -> bool {
    let is_known = |kind: i32| ConfChangeType::from_i32(kind).is_some();
    match EntryType::from_i32(entry.entry_type) {
        Some(EntryType::EntryNormal) => true,
        Some(EntryType::EntryConfChange) => ConfChange::decode(entry.data.as_slice())
            .is_ok_and(|change| is_known(change.change_type)),
        Some(EntryType::EntryConfChangeV2) => ConfChangeV2::decode(entry.data.as_slice())
            .is_ok_and(|change| {
                ConfChangeTransition::from_i32(change.transition).is_some()
                    && change.changes.iter().all(|one| is_known(one.change_type))
            }),
        None => false,
    }
}

pub(crate) fn encode_hard_state(state: &HardState) -> Bytes {
    state.encode_to_vec().into()
}

pub(crate) fn decode_hard_state(bytes: &[u8]) -> Result<HardState, CodecError> {
    HardState::decode(bytes).map_err(|source| CodecError::Decode {
        what: "the hard state",
        source,
    })
}

pub(crate) fn encode_conf_state(state: &ConfState) -> Bytes {
    state.encode_to_vec().into()
}

pub(crate) fn decode_conf_state(bytes: &[u8]) -> Result<ConfState, CodecError> {
    ConfState::decode(bytes).map_err(|source| CodecError::Decode {
        what: "the membership",
        source,
    })
}

pub(crate) fn encode_boundary(term: u64) -> Bytes {
    Bytes::copy_from_slice(&term.to_be_bytes())
}

pub(crate) fn decode_boundary(bytes: &[u8]) -> Result<u64, CodecError> {
    decode_number(bytes)
}

pub(crate) fn encode_stamp(time_ms: u64) -> Bytes {
    Bytes::copy_from_slice(&time_ms.to_be_bytes())
}

pub(crate) fn decode_stamp(bytes: &[u8]) -> Result<u64, CodecError> {
    decode_number(bytes)
}

fn decode_number(bytes: &[u8]) -> Result<u64, CodecError> {
    let number: [u8; 8] = bytes
        .try_into()
        .map_err(|_| CodecError::Number(bytes.len()))?;
    Ok(u64::from_be_bytes(number))
}
