//! The indexes of the current versions' deadlines and labels. A row has no value, and its key is a tag, the deadline's
//! time or the label, and the user key.
//!
//! The rows are in `META`. A column family of their own would be created at a member's first start, after which the
//! previous release could not open its directory.

use super::META;
use super::attributes::Attributes;
use super::error::Corruption;
use super::key::Span;
use super::prefix_end;
use super::write::Writer;
use bytes::Bytes;
use mutants::mutant;
use storage::{Cursor, Order, Read, Result};

/// The other rows of `META` begin with a small letter.
const DEADLINE: u8 = b'D';
const LABEL: u8 = b'L';
/// What the quota counts for a row, beyond its key.
const ROW_OVERHEAD_BYTES: u64 = 16;
/// A [`Place`] has at most this much of a key. A shorter one only begins a scan earlier.
const PLACE_KEY_BYTES_MAX: usize = 256;

/// Whether a row of `META` belongs to an index.
pub(super) fn is_row(row: &[u8]) -> bool {
    matches!(row, [DEADLINE | LABEL, ..])
}

/// The size of some rows of the indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IndexRows {
    pub count: usize,
    /// The length of their keys together.
    pub bytes: usize,
}

impl IndexRows {
    /// The rows of a version. Those of a leased key are stored, so the result is part of the log's semantics.
    pub fn of(key: &[u8], attributes: Attributes<'_>) -> IndexRows {
        let count = usize::from(attributes.deadline().is_some()) + attributes.labels().count();
        let bytes = count * key.len() + attributes.0.len();
        IndexRows { count, bytes }
    }

    pub(crate) fn plus(self, other: IndexRows) -> IndexRows {
        IndexRows {
            count: self.count.saturating_add(other.count),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    pub(crate) fn minus(self, other: IndexRows) -> IndexRows {
        IndexRows {
            count: self.count.saturating_sub(other.count),
            bytes: self.bytes.saturating_sub(other.bytes),
        }
    }
}

/// A lower bound in the index of deadlines: a row's key without its tag, or the beginning of that.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place(pub(super) Bytes);

impl Place {
    pub(super) fn new(time_ms: u64, key: &[u8]) -> Place {
        let key = &key[..key.len().min(PLACE_KEY_BYTES_MAX)];
        Place([&time_ms.to_be_bytes(), key].concat().into())
    }
}

/// Scans the deadlines from a place on, up to and including a time.
pub(super) fn scan_deadlines<'r, R: Read>(
    reader: &'r R,
    from: &[u8],
    up_to_ms: u64,
) -> Result<Cursor<'r>> {
    let start = [&[DEADLINE], from].concat();
    let end = [&[DEADLINE][..], &up_to_ms.saturating_add(1).to_be_bytes()].concat();
    reader.scan(META, &start, Some(&end), Order::Forward)
}

/// The time and the user key of a deadline's row.
pub(super) fn split_deadline(row: &[u8]) -> std::result::Result<(u64, &[u8]), Corruption> {
    let (time, key) = row[1..].split_first_chunk().ok_or(Corruption {
        family: META,
        reason: "the row of a deadline has no time",
    })?;
    Ok((u64::from_be_bytes(*time), key))
}

/// A cursor over the user keys of a span that have a label.
pub(super) struct Labeled<'r> {
    cursor: Cursor<'r>,
    key_at: usize,
}

impl<'r> Labeled<'r> {
    pub(super) fn open<R: Read>(reader: &'r R, label: &[u8], span: Span<'_>) -> Result<Self> {
        let row = |key: &[u8]| [&[LABEL], label, key].concat();
        let (start, end) = match span {
            Span::Key(key) => (row(key), row(&[key, &[0]].concat())),
            Span::Range {
                start,
                end: Some(end),
            } => (row(start), row(end)),
            Span::Range { start, end: None } => (row(start), prefix_end(&row(&[])).into()),
        };
        let cursor = reader.scan(META, &start, Some(&end), Order::Forward)?;
        Ok(Labeled {
            cursor,
            key_at: 1 + label.len(),
        })
    }

    pub(super) fn key(&self) -> Option<&[u8]> {
        self.cursor.entry().map(|(row, _)| &row[self.key_at..])
    }

    pub(super) fn advance(&mut self) -> Result<()> {
        super::visited();
        self.cursor.advance()
    }

    /// Counts the remaining keys, and stops at `keys_max`.
    pub(super) fn count(mut self, keys_max: u64) -> Result<u64> {
        let mut keys = 0;
        while keys < keys_max && self.key().is_some() {
            keys += 1;
            self.advance()?;
        }
        Ok(keys)
    }
}

impl Writer<'_, '_> {
    /// Replaces the rows of a key's `old` version by those of its `new` one. Rows that both have are not written.
    pub(super) fn reindex(&mut self, key: &[u8], old: Attributes<'_>, new: Attributes<'_>) {
        if old == new {
            return;
        }
        let [before, after] = [old, new].map(|it| it.deadline().map(|deadline| deadline.time_ms));
        if before != after {
            // The new row comes first, so that the renewal of the only deadline does not interrupt `deadlines_since_ms`.
            if let Some(time_ms) = after {
                self.add_deadline(time_ms, key);
            }
            if let Some(time_ms) = before.filter(|_| !mutant!(RewrittenKeyExpires)) {
                self.remove_deadline(time_ms, key);
            }
        }
        for label in old.labels().filter(|label| !new.has(label)) {
            if !mutant!(StaleLabelRow) {
                self.set_row(LABEL, label, key, false);
            }
        }
        for label in new.labels().filter(|label| !old.has(label)) {
            self.set_row(LABEL, label, key, true);
        }
    }

    fn add_deadline(&mut self, time_ms: u64, key: &[u8]) {
        self.set_row(DEADLINE, &time_ms.to_be_bytes(), key, true);
        let store = &mut *self.store;
        if store.meta.deadlines == 0 {
            store.meta.deadlines_since_ms = store.time_ms;
        }
        store.meta.deadlines += 1;
        store.earliest_added_ms = Some(
            store
                .earliest_added_ms
                .map_or(time_ms, |earliest| earliest.min(time_ms)),
        );
    }

    pub(super) fn remove_deadline(&mut self, time_ms: u64, key: &[u8]) {
        self.set_row(DEADLINE, &time_ms.to_be_bytes(), key, false);
        let meta = &mut self.store.meta;
        meta.deadlines = meta.deadlines.saturating_sub(1);
        if meta.deadlines == 0 {
            meta.deadlines_since_ms = 0;
        }
    }

    fn set_row(&mut self, tag: u8, middle: &[u8], key: &[u8], exists: bool) {
        let row = &mut self.store.scratch.key;
        row.clear();
        row.push(tag);
        row.extend_from_slice(middle);
        row.extend_from_slice(key);
        let bytes = row.len() as u64 + ROW_OVERHEAD_BYTES;
        let total = &mut self.store.meta.logical_bytes;
        if exists {
            self.batch.put_shared(META, row, Bytes::new());
            *total += bytes;
        } else {
            self.batch.delete(META, row);
            *total = total.saturating_sub(bytes);
        }
    }
}
