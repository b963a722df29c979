//! Forces a single-member group after the permanent loss of a majority. This is a last resort: it discards entries that
//! only the lost members had. Operates on the stores of a stopped member.
//!
//! The change is one synced, atomic write to the log:
//! - unapplied membership changes become no-op entries, because the members they add may be lost too;
//! - a final entry adds this member as a voter; applying it stores the membership with the state. The entry is marked,
//!   so that a member that replays the whole log also drops all other members at that point;
//! - until that entry is applied, a named log value overrides the membership with this member alone. The entry could
//!   not be committed otherwise.

use crate::core::MemberChange;
use crate::log::codec::{self, CodecError};
use crate::payload;
use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry, EntryType, HardState};
use raft_prost::Message as _;
use storage::{DataDir, LogStore, LogWrite, Record, Stores};

/// Named log value: the index of a forced change's final entry, and the membership to use until it is applied.
const FORCED: &str = "forced";
/// The context of the log entry of a forced change.
pub(crate) const ENTRY_MARK: &[u8] = b"forced";
/// Terms that a forced change skips. The lost members may have held later elections, and some clients distrust a
/// cluster whose term goes backwards.
const SKIPPED_TERMS: u64 = 100_000;
const INDEX_BYTES: usize = 8;
/// Bytes of entries read at once.
const READ_BYTES: usize = 4 << 20;

/// Why forcing a new cluster failed. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum ForceError {
    /// The directory holds no data to recover.
    #[error("the data directory is new: there is nothing to recover")]
    Empty,
    /// The directory belongs to another member.
    #[error("the data directory belongs to node {found}, not to node {expected}")]
    WrongNode {
        /// The configured node ID.
        expected: u64,
        /// The node ID in the identity file.
        found: u64,
    },
    /// The log cannot be read or written.
    #[error("read or write the log")]
    Log(#[from] storage::Error),
    /// The log cannot be decoded.
    #[error("decode the log")]
    Codec(#[from] CodecError),
}

/// Makes `node_id` the only member of the group on these stores, from the next start on. `context` is passed to the
/// state machine with the change. Blocks on disk I/O.
///
/// The other members must never be restarted with their old data: they would continue as the old group.
///
/// The state machine applies `command` just before the change. Unlike `context`, the command survives if the group is
/// forced again before it is applied.
///
/// # Errors
/// [`ForceError`]; nothing was changed.
pub fn force_new_cluster(
    node_id: u64,
    directory: &DataDir,
    stores: &Stores,
    context: &[u8],
    command: Option<&[u8]>,
) -> Result<(), ForceError> {
    let owner = directory.identity().ok_or(ForceError::Empty)?;
    if owner.node_id != node_id {
        return Err(ForceError::WrongNode {
            expected: node_id,
            found: owner.node_id,
        });
    }
    let applied = stores.state.applied().index;
    let last = stores.log.last_index();
    if applied.max(last) == 0 {
        return Err(ForceError::Empty);
    }
    let mut write = LogWrite {
        records: without_changes(&stores.log, applied + 1, last)?,
        values: Vec::new(),
    };
    let mut hard_state = match stores.log.value(codec::HARD_STATE)? {
        Some(bytes) => codec::decode_hard_state(&bytes)?,
        None => HardState::default(),
    };
    (hard_state.term, hard_state.vote) = (hard_state.term + SKIPPED_TERMS, 0);
    let encoded = codec::encode_hard_state(&hard_state);
    write.values.push((codec::HARD_STATE, encoded));
    let mut index = last + 1;
    if let Some(command) = command {
        let mut encoder = payload::Encoder::new(newest_time_ms(&stores.log)?, command.len());
        encoder.push(command);
        write.records.push(codec::encode_entry(&Entry {
            index,
            term: hard_state.term,
            data: encoder.finish(),
            ..Entry::default()
        }));
        index += 1;
    }
    let alone = crate::core::conf_change(&[MemberChange::AddVoter(node_id)], context);
    let mut entry = Entry {
        index,
        term: hard_state.term,
        data: alone.encode_to_vec(),
        context: ENTRY_MARK.to_vec(),
        ..Entry::default()
    };
    entry.set_entry_type(EntryType::EntryConfChangeV2);
    write.records.push(codec::encode_entry(&entry));
    let membership = ConfState {
        voters: vec![node_id],
        ..ConfState::default()
    };
    write
        .values
        .push((FORCED, encode(entry.index, &membership)));
    stores.log.write(&write, true)?;
    log::warn!(
        target: "raft",
        "forced node {node_id} to be the only member; entries that only other members had are lost"
    );
    Ok(())
}

/// The newest timestamp in the log, or 0. A new entry reuses it so that log time does not go backwards.
fn newest_time_ms(log: &LogStore) -> Result<u64, ForceError> {
    for index in (log.first_index().max(1)..=log.last_index()).rev() {
        for record in log.read(index..index + 1, READ_BYTES)? {
            if let Some(time_ms) = payload::time_ms(&codec::decode_entry(&record)?.data) {
                return Ok(time_ms);
            }
        }
    }
    Ok(0)
}

/// Returns the suffix of `first..=last` that starts at the first membership change, with all changes made no-ops.
fn without_changes(log: &LogStore, first: u64, last: u64) -> Result<Vec<Record>, ForceError> {
    let mut kept = Vec::new();
    let mut next = first;
    while next <= last {
        let records = log.read(next..last + 1, READ_BYTES)?;
        next += records.len() as u64;
        for record in records {
            let mut entry = codec::decode_entry(&record)?;
            if entry.entry_type == EntryType::EntryNormal as i32 {
                if !kept.is_empty() {
                    kept.push(record);
                }
                continue;
            }
            entry.set_entry_type(EntryType::EntryNormal);
            entry.data.clear();
            kept.push(codec::encode_entry(&entry));
        }
    }
    Ok(kept)
}

/// The membership of a forced change whose last entry is not applied yet.
///
/// # Errors
/// When the log cannot be read.
pub(crate) fn membership(log: &LogStore, applied: u64) -> Result<Option<Bytes>, storage::Error> {
    let Some(forced) = log.value(FORCED)? else {
        return Ok(None);
    };
    let Some((index, membership)) = forced.split_first_chunk::<INDEX_BYTES>() else {
        return Err(storage::Error::Corrupt("the forced membership".into()));
    };
    let is_ahead = applied < u64::from_be_bytes(*index);
    Ok(is_ahead.then(|| Bytes::copy_from_slice(membership)))
}

fn encode(index: u64, membership: &ConfState) -> Bytes {
    let mut bytes = index.to_be_bytes().to_vec();
    bytes.extend_from_slice(&codec::encode_conf_state(membership));
    bytes.into()
}
