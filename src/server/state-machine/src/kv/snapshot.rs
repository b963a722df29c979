//! Point and range reads at any retained revision, over a view or the batch being applied. Yields versions in key
//! order; `range` applies the request's options.

use super::cache::LatestVersionCache;
use super::history::History;
use super::key::{Span, history_after, history_key};
use super::meta::Meta;
use super::record::{OwnedRecord, Record, Visit};
use super::resident::Resident;
use super::scanned::{self, Access, ScannedRanges};
use super::{CURRENT, HISTORY, Rejection};
use bytes::Bytes;
use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use storage::{Cursor, Order, Read, Result};

/// One reader's consistent view of the store.
pub(super) struct Snapshot<'r, R> {
    pub(super) reader: &'r R,
    /// The latest revision visible to the reader.
    pub(super) revision: i64,
    pub(super) compacted: i64,
    /// Absent while a revision is half written.
    pub(super) resident: Option<&'r Resident>,
    /// Present if the reader is the batch that the store is writing.
    pub(super) writer: Option<WriterCaches<'r>>,
}

/// What the store's writer remembers of the latest revision.
#[derive(Clone, Copy)]
pub(super) struct WriterCaches<'r> {
    pub(super) latest: &'r LatestVersionCache,
    pub(super) scanned: &'r RefCell<ScannedRanges>,
}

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
            writer: None,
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

    /// The latest version of `key`.
    pub(super) fn latest(&self, key: &[u8]) -> Result<Option<OwnedRecord>> {
        if let Some(caches) = self.writer {
            let cached = caches.latest.get(key);
            if cached.is_some() || caches.scanned.borrow_mut().is_absent(key) {
                return Ok(cached.cloned());
            }
        }
        let bytes = self.reader.get(CURRENT, key)?;
        Ok(bytes.map(|bytes| OwnedRecord { bytes }))
    }

    /// The version of `key` at revision `at`.
    pub(super) fn get(&self, key: &[u8], at: i64) -> Result<Option<OwnedRecord>> {
        if let Some(found) = self.latest(key)?
            && found.record()?.mod_revision <= at
        {
            return Ok(Some(found));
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
                    let _ = visit(key, &found.record()?)?;
                }
                Ok(())
            }
            _ if span.is_empty() => Ok(()),
            Span::Range { start, end } if at >= self.revision => match self.writer.zip(end) {
                Some((caches, end)) => self.walk_in_write(caches, start, end, visit),
                None => walk_current(self.scan_current(start, end)?, visit),
            },
            Span::Range { start, end } => {
                let log = self.resident.map(|resident| &resident.create_delete_log);
                match log.and_then(|log| log.deleted_between(span, at, self.revision)) {
                    Some(deleted) => self.walk_recent_past(start, end, at, deleted, visit),
                    None => self.walk_past(start, end, at, visit),
                }
            }
        }
    }

    /// Walks the latest keys with the help of the ranges that earlier writes have scanned, and adds to them.
    fn walk_in_write(
        &self,
        caches: WriterCaches<'_>,
        start: &[u8],
        end: &[u8],
        visit: &mut impl Visit,
    ) -> Result<()> {
        let access = caches.scanned.borrow_mut().access(start, end);
        if let Access::Keys(keys) = access {
            for key in keys {
                if let Some(found) = self.latest(&key)?
                    && visit(&key, &found.record()?)?.is_break()
                {
                    break;
                }
            }
            return Ok(());
        }
        let mut live = matches!(access, Access::Unknown).then(BTreeSet::new);
        let mut bytes = 0;
        let cursor = self.scan_current(start, Some(end))?;
        walk_current(cursor, &mut |key: &[u8], record: &Record<'_>| {
            let flow = visit(key, record)?;
            bytes += key.len();
            let goes_on = flow.is_continue() && bytes < scanned::BYTES_MAX;
            match &mut live {
                Some(live) if goes_on && live.len() < scanned::KEYS_MAX => {
                    live.insert(Bytes::copy_from_slice(key));
                }
                _ => live = None,
            }
            Ok(flow)
        })?;
        if let Some(live) = live {
            caches.scanned.borrow_mut().insert(start, end, live);
        }
        Ok(())
    }

    /// Scans `CURRENT`, and reads `HISTORY` only for the keys that have changed since `at`. `deleted` has all that were
    /// deleted since.
    fn walk_recent_past(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: i64,
        mut deleted: BTreeSet<Vec<u8>>,
        visit: &mut impl Visit,
    ) -> Result<()> {
        let mut current = self.scan_current(start, end)?;
        let mut history = None;
        let mut visit_past = |key: &[u8], visit: &mut _| match &mut history {
            Some(history) => History::visit_key(history, key, at, visit),
            None => history
                .insert(History::open(self.reader, key, end)?)
                .visit_key(key, at, visit),
        };
        loop {
            let next = current.entry();
            let is_due = |gone: &Vec<u8>| next.is_none_or(|(key, _)| &gone[..] <= key);
            let gone = deleted
                .first()
                .is_some_and(is_due)
                .then(|| deleted.pop_first());
            let (flow, is_passed) = match (gone.flatten(), next) {
                (None, None) => return Ok(()),
                (Some(gone), _) => {
                    let is_created_again = next.is_some_and(|(key, _)| key == gone);
                    (visit_past(&gone, visit)?, is_created_again)
                }
                (None, Some((key, bytes))) => match Record::decode(CURRENT, bytes)? {
                    record if record.mod_revision <= at => (visit(key, &record)?, true),
                    record if record.create_revision <= at => (visit_past(key, visit)?, true),
                    _ => (ControlFlow::Continue(()), true),
                },
            };
            if flow.is_break() {
                return Ok(());
            }
            if is_passed {
                current.advance()?;
            }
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
                    visit(key, &record)?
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
        if visit(key, &Record::decode(CURRENT, bytes)?)?.is_break() {
            break;
        }
        cursor.advance()?;
    }
    Ok(())
}
