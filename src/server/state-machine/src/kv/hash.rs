//! etcd's hash of the key history. It is equal on any member or etcd server with the same history, regardless of disk
//! layout.
//!
//! It is the CRC-32C of etcd's bucket name followed, in revision order, by each change's bucket key and resulting
//! key-value. Changes up to the compacted revision count only if they are still visible at the requested revision. If
//! no key is live there, etcd counts the changes that the compaction kept.
//!
//! Versions are stored in key order, and a lookup for each change is slow. A CRC is linear, though, so scans can reduce
//! each version to a `Part` of eight bytes, which is then added in revision order.

use super::error::{Corruption, ReadFailure};
use super::key::{Position, Span, split_history_key};
use super::record::{Change, Record};
use super::snapshot::Snapshot;
use super::{CURRENT, HISTORY, REVISION};
use bytes::Bytes;
use crc32c::{crc32c, crc32c_append};
use prost::Message;
use protocol::mvccpb::KeyValue;
use std::num::NonZeroU32;
use std::ops::ControlFlow;
use storage::{Cursor, Family, Order, Read, Result};

/// Name of the bucket in which etcd keeps its keys.
const BUCKET: &[u8] = b"key";

/// Rows between two cancellation checks.
const CANCEL_CHECK_ROWS: u32 = 1024;

/// The changes for which the versions are scanned once. Their parts take 48 MiB.
const WINDOW_CHANGES: usize = 1 << 21;

/// The average changes in a slice of the [`Directory`], unless revisions are larger.
const SLICE_CHANGES: usize = if cfg!(test) { 2 } else { 8 };

const ALL_KEYS: Span<'static> = Span::Range {
    start: &[],
    end: None,
};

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
    hash_in_windows(snapshot, revision, WINDOW_CHANGES, &keep_going)
}

fn hash_in_windows<R: Read>(
    snapshot: &Snapshot<'_, R>,
    revision: i64,
    window_changes: usize,
    keep_going: &dyn Fn() -> bool,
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
    let mut hash = crc32c(BUCKET);
    let mut window = Window {
        changes: Vec::new(),
        directory: Directory::of(&[]),
        compacted: snapshot.compacted,
        encoded: Vec::new(),
        keep_going,
        rows: 0,
        is_cancelled: false,
    };
    while rows.entry().is_some() {
        window.list(&mut rows, window_changes)?;
        window.find_versions(snapshot, kept_at)?;
        if window.is_cancelled {
            return Ok(None);
        }
        hash = window.add_to(hash)?;
    }
    Ok(Some(HistoryHash {
        hash,
        hashed_revision: at,
        compacted_revision: snapshot.compacted,
        revision: snapshot.revision,
    }))
}

fn has_live_keys<R: Read>(snapshot: &Snapshot<'_, R>, at: i64) -> Result<bool> {
    let mut found = false;
    snapshot.walk(ALL_KEYS, at, &mut |_: &[u8], _: &Record<'_>| {
        found = true;
        Ok(ControlFlow::Break(()))
    })?;
    Ok(found)
}

/// What one change adds to the hash.
#[derive(Clone, Copy)]
enum Part {
    /// The version of the change has not been found yet.
    Wanted { key_crc: u32 },
    /// Appending the change's bytes to a CRC equals appending as many zeros, and then an XOR with `difference`.
    Known { difference: u32, bytes: NonZeroU32 },
}

impl Part {
    /// The part of the change that etcd stores as `kv`. `encoded` is a reusable buffer.
    fn of(position: Position, is_tombstone: bool, kv: &KeyValue, encoded: &mut Vec<u8>) -> Part {
        // The change's key in etcd's bucket comes first.
        encoded.clear();
        encoded.extend_from_slice(&position.main.to_be_bytes());
        encoded.push(b'_');
        encoded.extend_from_slice(&position.sub.to_be_bytes());
        if is_tombstone {
            encoded.push(b't');
        }
        kv.encode_raw(encoded);
        let bytes = u32::try_from(encoded.len()).ok().and_then(NonZeroU32::new);
        Part::Known {
            // CRC-32C inverts its register before and after the bytes, and both inversions are undone here.
            difference: !crc32c_append(u32::MAX, encoded),
            bytes: bytes.expect("a change has a bucket key, and is far below 4 GiB"),
        }
    }
}

/// Finds a change by its position. Versions arrive in key order, so a binary search of all changes would miss the
/// CPU's caches at most of its steps. This divides the changes into slices that span equally many revisions.
struct Directory {
    first_revision: i64,
    slice_revisions: u64,
    /// The index at which each slice starts, followed by the number of changes.
    starts: Vec<usize>,
}

impl Directory {
    fn of(changes: &[(Position, Part)]) -> Directory {
        let [first_revision, last_revision] = [changes.first(), changes.last()]
            .map(|change| change.map_or(0, |(position, _)| position.main));
        let slices_max = (changes.len() / SLICE_CHANGES + 1) as u64;
        let slice_revisions = last_revision.abs_diff(first_revision) / slices_max + 1;
        let mut starts = Vec::new();
        for (index, (position, _)) in changes.iter().enumerate() {
            let slice = position.main.abs_diff(first_revision) / slice_revisions;
            starts.resize(slice as usize + 1, index);
        }
        starts.push(changes.len());
        Directory {
            first_revision,
            slice_revisions,
            starts,
        }
    }

    /// The index of `position` in the `changes` that the directory was made of.
    fn find(&self, changes: &[(Position, Part)], position: Position) -> Option<usize> {
        let revisions = u64::try_from(position.main - self.first_revision).ok()?;
        let slice = usize::try_from(revisions / self.slice_revisions).ok()?;
        let [start, end] = *self.starts.get(slice..)?.first_chunk::<2>()?;
        let near = &changes[start..end];
        // A slice that is one whole revision needs no search.
        if let Ok(sub) = usize::try_from(position.sub)
            && near.get(sub).is_some_and(|(known, _)| *known == position)
        {
            return Some(start + sub);
        }
        let found = near.binary_search_by_key(&position, |(known, _)| *known);
        found.ok().map(|index| start + index)
    }
}

/// Consecutive changes, in revision order.
struct Window<'a> {
    changes: Vec<(Position, Part)>,
    directory: Directory,
    compacted: i64,
    encoded: Vec<u8>,
    keep_going: &'a dyn Fn() -> bool,
    /// Rows read so far, in all windows.
    rows: u32,
    is_cancelled: bool,
}

impl Window<'_> {
    /// Replaces the changes with the next ones of `rows`.
    fn list(&mut self, rows: &mut Cursor<'_>, changes_max: usize) -> Result<()> {
        self.changes.clear();
        while self.changes.len() < changes_max
            && let Some((key, row)) = rows.entry()
            && self.count_row().is_continue()
        {
            let (position, change) = (Position::decode(key)?, Change::decode(row)?);
            if !change.is_tombstone {
                let key_crc = crc32c(change.key);
                self.changes.push((position, Part::Wanted { key_crc }));
            } else if position.main > self.compacted {
                let tombstone = KeyValue {
                    key: Bytes::copy_from_slice(change.key),
                    ..KeyValue::default()
                };
                let part = Part::of(position, true, &tombstone, &mut self.encoded);
                self.changes.push((position, part));
            }
            rows.advance()?;
        }
        self.directory = Directory::of(&self.changes);
        Ok(())
    }

    /// Finds the versions of the changes. A compacted change gets its version only if that is visible at `kept_at`.
    fn find_versions<R: Read>(&mut self, snapshot: &Snapshot<'_, R>, kept_at: i64) -> Result<()> {
        if self.wanted().any(|main| main <= self.compacted) {
            snapshot.walk(ALL_KEYS, kept_at, &mut |key: &[u8], record: &Record<'_>| {
                self.offer(snapshot.reader, key, record)?;
                Ok(self.count_row())
            })?;
        }
        // `CURRENT` comes last, because the walk has usually covered it.
        for family in [HISTORY, CURRENT] {
            if self.wanted().any(|main| main > self.compacted) {
                self.offer_uncompacted(snapshot.reader, family)?;
            }
        }
        Ok(())
    }

    /// The revisions of the changes that still lack their versions.
    fn wanted(&self) -> impl Iterator<Item = i64> {
        let changes = self.changes.iter();
        changes
            .filter(|(_, part)| matches!(part, Part::Wanted { .. }))
            .map(|(position, _)| position.main)
    }

    /// Offers all versions in `family` above the compacted revision.
    fn offer_uncompacted<R: Read>(&mut self, reader: &R, family: Family) -> Result<()> {
        let mut versions = reader.scan(family, &[], None, Order::Forward)?;
        let mut unescaped = Vec::new();
        while let Some((key, bytes)) = versions.entry()
            && self.count_row().is_continue()
        {
            if let Some(record) = Record::decode_version(family, bytes)?
                && record.mod_revision > self.compacted
            {
                if family == HISTORY {
                    split_history_key(key, &mut unescaped)?;
                    self.offer(reader, &unescaped, &record)?;
                } else {
                    self.offer(reader, key, &record)?;
                }
            }
            versions.advance()?;
        }
        Ok(())
    }

    /// Reduces a version to its part, if a change in this window wants it.
    fn offer<R: Read>(&mut self, reader: &R, key: &[u8], record: &Record<'_>) -> Result<()> {
        let position = record.position();
        if let Some(index) = self.directory.find(&self.changes, position)
            && matches!(self.changes[index].1, Part::Wanted { key_crc } if key_crc == crc32c(key))
        {
            let kv = record.to_key_value(Bytes::copy_from_slice(key), record.read_value(reader)?);
            self.changes[index].1 = Part::of(position, false, &kv, &mut self.encoded);
        }
        Ok(())
    }

    /// Appends the changes to `hash`.
    fn add_to(&self, mut hash: u32) -> Result<u32> {
        for (position, part) in &self.changes {
            match *part {
                Part::Known { difference, bytes } => {
                    hash = append_zeros(hash, bytes.get() as usize) ^ difference;
                }
                Part::Wanted { .. } if position.main <= self.compacted => {}
                Part::Wanted { .. } => {
                    let reason = "a change has no version";
                    let family = REVISION;
                    return Err(Corruption { family, reason }.into());
                }
            }
        }
        Ok(hash)
    }

    /// Counts a row that was read. Breaks once the caller has given up.
    fn count_row(&mut self) -> ControlFlow<()> {
        self.rows = self.rows.wrapping_add(1);
        self.is_cancelled |= self.rows.is_multiple_of(CANCEL_CHECK_ROWS) && !(self.keep_going)();
        if self.is_cancelled {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

/// For lengths of a typical change, this is much faster than `crc32c_combine`, which multiplies matrices.
fn append_zeros(mut crc: u32, mut bytes: usize) -> u32 {
    static ZEROS: [u8; 4096] = [0; 4096];
    while bytes > 0 {
        let step = bytes.min(ZEROS.len());
        crc = crc32c_append(crc, &ZEROS[..step]);
        bytes -= step;
    }
    crc
}

#[cfg(test)]
mod tests;
