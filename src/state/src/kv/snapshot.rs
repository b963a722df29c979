//! Point and range reads at any retained revision, over a view or the batch being applied. Yields versions in key
//! order; `range` applies the request's options.

use super::key::{Span, history_after, history_key, history_prefix, split_history_key};
use super::meta::Meta;
use super::record::Record;
use super::resident::Resident;
use super::{CURRENT, HISTORY, Rejection, visited};
use bytes::Bytes;
use std::cmp::Ordering;
use std::ops::ControlFlow;
use storage::{Cursor, Order, Read, Result};

/// One reader's consistent view of the store.
pub(super) struct Snapshot<'r, R> {
    pub(super) reader: &'r R,
    /// The latest revision visible to the reader.
    pub(super) revision: i64,
    pub(super) compacted: i64,
    /// Present only if the reader is a committed state.
    pub(super) resident: Option<&'r Resident>,
}

/// An encoded version that owns its bytes.
#[derive(Clone, Debug)]
pub(super) struct OwnedRecord {
    bytes: Bytes,
}

impl OwnedRecord {
    pub(super) fn of(record: &Record<'_>) -> Self {
        OwnedRecord {
            bytes: record.encode().into(),
        }
    }

    pub(super) fn record(&self) -> Result<Record<'_>> {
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

    /// The value, sharing the memory of the record.
    pub(super) fn value(&self) -> Result<Bytes> {
        Ok(self.bytes.slice_ref(self.record()?.value))
    }
}

/// Visitor called for each visible key, in key order.
pub(super) trait Visit: FnMut(&[u8], &Record<'_>) -> ControlFlow<()> {}
impl<F: FnMut(&[u8], &Record<'_>) -> ControlFlow<()>> Visit for F {}

impl<'r, R: Read> Snapshot<'r, R> {
    /// Opens the latest state of `reader`.
    pub(super) fn open(reader: &'r R) -> Result<Self> {
        Ok(Self::new(reader, &reader.derived(Meta::load)?))
    }

    /// Like `open`, with the counters already known.
    pub(super) fn new(reader: &'r R, meta: &Meta) -> Self {
        Snapshot {
            reader,
            revision: meta.revision,
            compacted: meta.compacted,
            resident: None,
        }
    }

    /// Like `open`, for a committed state of the store that `resident` belongs to.
    pub(super) fn open_with(reader: &'r R, resident: Option<&'r Resident>) -> Result<Self> {
        Ok(Snapshot {
            resident,
            ..Self::open(reader)?
        })
    }

    /// Scans the live keys in `start..end`, in order. The cursor may be unable to seek below its first key.
    pub(super) fn scan_current(&self, start: &[u8], end: Option<&[u8]>) -> Result<Cursor<'r>> {
        match self.resident {
            Some(Resident {
                create_delete_log,
                gaps,
                ..
            }) => gaps.scan(self.reader, self.revision, create_delete_log, start, end),
            None => self.reader.scan(CURRENT, start, end, Order::Forward),
        }
    }

    /// Resolves a requested revision; 0 or less means the latest.
    pub(super) fn resolve(&self, requested: i64) -> std::result::Result<i64, Rejection> {
        match requested {
            ..=0 => Ok(self.revision),
            _ if requested > self.revision => Err(Rejection::FutureRevision),
            _ if requested < self.compacted => Err(Rejection::Compacted),
            _ => Ok(requested),
        }
    }

    /// The version of `key` at revision `at`.
    pub(super) fn get(&self, key: &[u8], at: i64) -> Result<Option<OwnedRecord>> {
        let current = self.reader.get(CURRENT, key)?;
        if let Some(bytes) = current {
            let visible = Record::decode(CURRENT, &bytes)?.mod_revision <= at;
            if visible {
                return Ok(Some(OwnedRecord { bytes }));
            }
        }
        if at >= self.revision {
            return Ok(None);
        }
        let (mut from, mut to) = (Vec::new(), Vec::new());
        history_key(key, at, &mut from);
        history_after(key, &mut to);
        let cursor = self
            .reader
            .scan(HISTORY, &from, Some(&to), Order::Forward)?;
        let Some((_, bytes)) = cursor.entry() else {
            return Ok(None);
        };
        let is_alive = Record::decode_version(HISTORY, bytes)?.is_some();
        Ok(is_alive.then(|| OwnedRecord {
            bytes: Bytes::copy_from_slice(bytes),
        }))
    }

    /// Visits each key of `span` that is live at revision `at`, until the visitor breaks.
    pub(super) fn walk(&self, span: Span<'_>, at: i64, visit: &mut impl Visit) -> Result<()> {
        match span {
            Span::Key(key) => {
                if let Some(found) = self.get(key, at)? {
                    let _ = visit(key, &found.record()?);
                }
                Ok(())
            }
            _ if span.is_empty() => Ok(()),
            Span::Range { start, end } if at >= self.revision => {
                let cursor = self.scan_current(start, end)?;
                walk_current(cursor, visit)
            }
            Span::Range { start, end } => self.walk_past(start, end, at, visit),
        }
    }

    /// Merges scans of `CURRENT` and `HISTORY` in key order.
    fn walk_past(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: i64,
        visit: &mut impl Visit,
    ) -> Result<()> {
        let mut current = self.scan_current(start, end)?;
        let mut history = History::open(self.reader, start, end)?;
        loop {
            let order = match (current.entry(), history.key()) {
                (None, None) => return Ok(()),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some((key, _)), Some(past)) => key.cmp(past),
            };
            let flow = if order == Ordering::Greater {
                history.visit(at, visit)?
            } else {
                let (key, bytes) = current.entry().expect("the comparison above saw an entry");
                let record = Record::decode(CURRENT, bytes)?;
                if record.mod_revision <= at {
                    visit(key, &record)
                } else if order == Ordering::Equal {
                    history.visit(at, visit)?
                } else {
                    ControlFlow::Continue(())
                }
            };
            if flow.is_break() {
                return Ok(());
            }
            if order != Ordering::Less {
                history.next_key()?;
            }
            if order != Ordering::Greater {
                current.advance()?;
            }
        }
    }
}

fn walk_current(mut cursor: Cursor<'_>, visit: &mut impl Visit) -> Result<()> {
    while let Some((key, bytes)) = cursor.entry() {
        if visit(key, &Record::decode(CURRENT, bytes)?).is_break() {
            break;
        }
        cursor.advance()?;
    }
    Ok(())
}

/// Rows to step over before seeking instead. Most keys have few old versions, and a seek costs many steps.
const STEPS_BEFORE_SEEK: usize = 2;

/// A cursor over the user keys in `HISTORY`.
struct History<'r> {
    cursor: Cursor<'r>,
    /// User key under the cursor, unescaped; meaningless past the end.
    key: Vec<u8>,
    /// Reusable buffer for seek keys.
    target: Vec<u8>,
}

impl<'r> History<'r> {
    fn open<R: Read>(reader: &'r R, start: &[u8], end: Option<&[u8]>) -> Result<Self> {
        let (mut from, mut to) = (Vec::new(), Vec::new());
        history_prefix(start, &mut from);
        if let Some(end) = end {
            history_prefix(end, &mut to);
        }
        let cursor = reader.scan(
            HISTORY,
            &from,
            end.is_some().then_some(&to[..]),
            Order::Forward,
        )?;
        let mut history = History {
            cursor,
            key: Vec::new(),
            target: from,
        };
        history.read_key()?;
        Ok(history)
    }

    fn key(&self) -> Option<&[u8]> {
        self.cursor.entry().is_some().then_some(&self.key[..])
    }

    /// Visits the current key's version at `at`, if it was live then. Leaves the cursor within or after that key's
    /// versions, so `next_key` must follow.
    fn visit(&mut self, at: i64, visit: &mut impl Visit) -> Result<ControlFlow<()>> {
        history_key(&self.key, at, &mut self.target);
        // A version that is too new is often followed by many more, so stepping would be wasted.
        self.forward(0)?;
        let prefix = &self.target[..self.target.len() - size_of::<i64>()];
        if let Some((key, bytes)) = self.cursor.entry()
            && key.starts_with(prefix)
            && let Some(record) = Record::decode_version(HISTORY, bytes)?
        {
            return Ok(visit(&self.key, &record));
        }
        Ok(ControlFlow::Continue(()))
    }

    fn next_key(&mut self) -> Result<()> {
        history_after(&self.key, &mut self.target);
        self.forward(STEPS_BEFORE_SEEK)?;
        self.read_key()
    }

    /// Moves to the first row at or after `target`, unless the cursor is there or beyond. Seeks after `steps` rows.
    fn forward(&mut self, steps: usize) -> Result<()> {
        for step in 0..=steps {
            if self
                .cursor
                .entry()
                .is_none_or(|(key, _)| key >= &self.target[..])
            {
                break;
            }
            visited();
            match step < steps {
                true => self.cursor.advance()?,
                false => self.cursor.seek(&self.target)?,
            }
        }
        Ok(())
    }

    fn read_key(&mut self) -> Result<()> {
        if let Some((key, _)) = self.cursor.entry() {
            split_history_key(key, &mut self.key)?;
        }
        Ok(())
    }
}
