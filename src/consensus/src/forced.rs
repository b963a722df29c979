//! Makes a member the only one of its group, when a majority is lost for good: the last resort, which gives up
//! what only the lost members had. Works on the stores of a directory that no group runs on.
//!
//! One synced batch changes the log and nothing else, so that a crash leaves all of it or nothing:
//! * membership changes that were not applied yet become entries without effect: who they would add may be
//!   lost too;
//! * a last entry makes this member a voter, which it is; applying it stores the membership with the state. It is
//!   marked, so that a member that replays the log from its start drops all other members there too;
//! * until that entry is applied, a named value says that the group is this member alone. Without it the entry
//!   could not be committed.

use crate::core::MemberChange;
use crate::log::codec::{self, CodecError};
use crate::payload;
use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry, EntryType, HardState};
use raft_prost::Message as _;
use storage::{DataDir, LogStore, LogWrite, Record, Stores};

/// Named value of the log store: index of the last entry of a forced change, and the membership until then.
const FORCED: &str = "forced";
/// The context of the log entry of a forced change.
pub(crate) const ENTRY_MARK: &[u8] = b"forced";
/// Terms that a forced change skips. The lost members may have held later elections, and some clients distrust a
/// cluster whose term goes backwards.
const SKIPPED_TERMS: u64 = 100_000;
const INDEX_BYTES: usize = 8;
/// Bytes of entries read at once.
const READ_BYTES: usize = 4 << 20;

/// Why a member was not made the only one. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum ForceError {
    /// The directory holds nothing that could be saved.
    #[error("the data directory is new: there is nothing to recover")]
    Empty,
    /// The directory is that of another member.
    #[error("the data directory belongs to node {found}, not to node {expected}")]
    WrongNode {
        /// This member.
        expected: u64,
        /// The owner.
        found: u64,
    },
    /// The log cannot be read or written.
    #[error("change the log")]
    Log(#[from] storage::Error),
    /// The log holds bytes this code does not understand.
    #[error("understand the log")]
    Codec(#[from] CodecError),
}

/// Makes `node_id` the only member of the group on these stores, from the next start on. `context` is what the state
/// machine is told with that change. Blocks on the disk.
///
/// The other members must never run again on what they have: they know nothing of this, and would go on as the
/// group they were.
///
/// # Errors
/// [`ForceError`]; nothing was changed.
pub fn force_new_cluster(
    node_id: u64,
    directory: &DataDir,
    stores: &Stores,
    context: &[u8],
) -> Result<(), ForceError> {
    force_new_cluster_with_command(node_id, directory, stores, context, None)
}

/// Like [`force_new_cluster`], and has the state machine apply `command` just before the change. Unlike `context`, a
/// command survives when the group is forced again before it was applied.
///
/// # Errors
/// [`ForceError`]; nothing was changed.
pub fn force_new_cluster_with_command(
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
        "node {node_id} is made the only member of its group; what only other members had is lost"
    );
    Ok(())
}

/// The newest time stamp in the log, or 0. A new entry repeats it, so that the time of the log does not go back.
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

/// The entries from `first` to `last` as they should be, from the first one on that is to change.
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
