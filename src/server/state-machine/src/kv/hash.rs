//! etcd's hash of the key history. It is equal on any member or etcd server with the same history, regardless of disk
//! layout.
//!
//! It is the CRC-32C of etcd's bucket name followed, in revision order, by each change's bucket key and resulting
//! key-value. Changes up to the compacted revision count only if they are still visible at the requested revision. If
//! no key is live there, etcd counts the changes that the compaction kept.

use super::REVISION;
use super::error::{Corruption, ReadFailure};
use super::key::{Position, Span};
use super::record::{Change, Record};
use super::snapshot::Snapshot;
use bytes::Bytes;
use prost::Message;
use protocol::mvccpb::KeyValue;
use std::ops::ControlFlow;
use storage::{Order, Read, Result};

/// Name of the bucket in which etcd keeps its keys.
const BUCKET: &[u8] = b"key";

/// Rows between two cancellation checks.
const CANCEL_CHECK_ROWS: u32 = 1024;

/// A history hash and the revisions it covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryHash {
    pub hash: u32,
    /// The last revision included.
    pub hashed_revision: i64,
    /// The compacted revision, which affects the hash; -1 before the first compaction.
    pub compacted_revision: i64,
    /// The latest revision.
    pub revision: i64,
}

/// Hashes the changes up to `revision` (0: latest); `None` if `keep_going` returned false.
pub(super) fn hash<R: Read>(
    snapshot: &Snapshot<'_, R>,
    revision: i64,
    keep_going: impl Fn() -> bool,
) -> std::result::Result<Option<HistoryHash>, ReadFailure> {
    let at = snapshot.resolve(revision)?;
    let kept_at = if has_live_keys(snapshot, at)? {
        at
    } else {
        snapshot.compacted
    };
    let end = Position {
        main: at.saturating_add(1),
        sub: 0,
    };
    let mut rows = snapshot
        .reader
        .scan(REVISION, &[], Some(&end.encode()), Order::Forward)?;
    let mut hash = crc32c::crc32c(BUCKET);
    let mut encoded = Vec::new();
    let mut number = 0_u32;
    while let Some((key, row)) = rows.entry() {
        number = number.wrapping_add(1);
        if number.is_multiple_of(CANCEL_CHECK_ROWS) && !keep_going() {
            return Ok(None);
        }
        let (position, change) = (Position::decode(key)?, Change::decode(row)?);
        if let Some(kv) = hashed_value(snapshot, position, &change, kept_at)? {
            hash = crc32c::crc32c_append(hash, &bucket_key(position, change.is_tombstone));
            encoded.clear();
            kv.encode_raw(&mut encoded);
            hash = crc32c::crc32c_append(hash, &encoded);
        }
        rows.advance()?;
    }
    Ok(Some(HistoryHash {
        hash,
        hashed_revision: at,
        compacted_revision: snapshot.compacted,
        revision: snapshot.revision,
    }))
}

fn has_live_keys<R: Read>(snapshot: &Snapshot<'_, R>, at: i64) -> Result<bool> {
    let all = Span::Range {
        start: &[],
        end: None,
    };
    let mut found = false;
    snapshot.walk(all, at, &mut |_: &[u8], _: &Record<'_>| {
        found = true;
        Ok(ControlFlow::Break(()))
    })?;
    Ok(found)
}

/// The key-value that etcd stores for a change; `None` if it is excluded from the hash.
fn hashed_value<R: Read>(
    snapshot: &Snapshot<'_, R>,
    position: Position,
    change: &Change<'_>,
    kept_at: i64,
) -> Result<Option<KeyValue>> {
    let key = Bytes::copy_from_slice(change.key);
    let is_compacted = position.main <= snapshot.compacted;
    if change.is_tombstone {
        let tombstone = KeyValue {
            key,
            ..KeyValue::default()
        };
        return Ok((!is_compacted).then_some(tombstone));
    }
    let at = if is_compacted { kept_at } else { position.main };
    let found = snapshot.get(change.key, at)?;
    let found = match &found {
        Some(found) if found.record()?.position() == position => found,
        _ if is_compacted => return Ok(None),
        _ => {
            let reason = "a change has no version";
            let family = REVISION;
            return Err(Corruption { family, reason }.into());
        }
    };
    Ok(Some(
        found
            .record()?
            .to_key_value(key, found.value(snapshot.reader)?),
    ))
}

/// The key of a change in etcd's bucket.
fn bucket_key(position: Position, is_tombstone: bool) -> Vec<u8> {
    let mut key = Vec::with_capacity(18);
    key.extend_from_slice(&position.main.to_be_bytes());
    key.push(b'_');
    key.extend_from_slice(&position.sub.to_be_bytes());
    if is_tombstone {
        key.push(b't');
    }
    key
}

#[cfg(test)]
mod tests;
