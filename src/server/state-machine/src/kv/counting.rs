//! Counts live keys at the latest revision: sums the buckets fully inside the range and scans the two partial buckets
//! at its edges.

use super::counts::{Visit, visit_page};
use super::key::Span;
use super::record::Record;
use super::resident::Resident;
use super::snapshot::Snapshot;
use super::subtotals::Recorder;
use super::{COUNT, CURRENT, visited};
use std::ops::ControlFlow;
use storage::{Cursor, Order, Read, Result};

/// A write that counts at most this many keys walks them too, so that the next one knows them; see `scanned`.
const WALKED_KEYS_MAX: u64 = if cfg!(test) { 4 } else { 64 };

/// Counts the live keys in `span`.
pub(super) fn count<R: Read>(snapshot: &Snapshot<'_, R>, span: Span<'_>) -> Result<u64> {
    match span {
        Span::Key(key) => Ok(u64::from(snapshot.reader.exists(CURRENT, key)?)),
        _ if span.is_empty() => Ok(0),
        Span::Range { start, end } => {
            let writer = snapshot.writer.zip(end);
            let known =
                writer.and_then(|(caches, end)| caches.scanned.borrow_mut().count(start, end));
            if let Some(keys) = known {
                return Ok(keys);
            }
            let keys = count_rest(snapshot, snapshot.scan_current(start, end)?, end)?;
            if writer.is_some() && keys <= WALKED_KEYS_MAX {
                let mut go_on = |_: &[u8], _: &Record<'_>| Ok(ControlFlow::Continue(()));
                snapshot.walk(span, snapshot.revision, &mut go_on)?;
            }
            Ok(keys)
        }
    }
}

/// Counts the remaining keys of `cursor`, a forward scan of `CURRENT` that ends at `end`.
pub(super) fn count_rest<R: Read>(
    snapshot: &Snapshot<'_, R>,
    cursor: Cursor<'_>,
    end: Option<&[u8]>,
) -> Result<u64> {
    let Some((first, _)) = cursor.entry() else {
        return Ok(0);
    };
    let (first, mut recorder) = (first.to_vec(), Recorder::default());
    let Some(Resident {
        subtotals,
        create_delete_log,
        ..
    }) = snapshot.resident
    else {
        return sum_buckets(snapshot, cursor, &first, end, &mut recorder);
    };
    if let Some(suffix) = subtotals.suffix(&first, end, snapshot.revision, create_delete_log) {
        let before = sum_buckets(snapshot, cursor, &first, Some(&suffix.start), &mut recorder)?;
        return Ok(before + suffix.keys);
    }
    let total = sum_buckets(snapshot, cursor, &first, end, &mut recorder)?;
    subtotals.keep(&first, end, snapshot.revision, total, recorder);
    Ok(total)
}

/// Counts the keys in `first..end`. `cursor` is at `first`, and ends no earlier than `end`.
fn sum_buckets<R: Read>(
    snapshot: &Snapshot<'_, R>,
    mut cursor: Cursor<'_>,
    first: &[u8],
    end: Option<&[u8]>,
    recorder: &mut Recorder,
) -> Result<u64> {
    let mut total = 0;
    // The bucket whose end has not been seen yet, and the first bucket after the range.
    let mut open: Option<(Vec<u8>, u64)> = None;
    let mut next = None;
    visit_buckets_from(snapshot.reader, first, &mut |start, keys| {
        if end.is_some_and(|end| start >= end) {
            next = Some(start.to_vec());
            return Ok(ControlFlow::Break(()));
        }
        if let Some(open) = &mut open {
            total += open.1;
            open.0.clear();
            open.0.extend_from_slice(start);
            open.1 = keys;
        } else {
            total += count_until(&mut cursor, Some(start))?;
            open = Some((start.to_vec(), keys));
        }
        recorder.bucket(start, total);
        Ok(ControlFlow::Continue(()))
    })?;
    let Some((start, keys)) = open else {
        return count_until(&mut cursor, end);
    };
    if reaches(snapshot, end, next.as_deref())? {
        return Ok(total + keys);
    }
    cursor.seek(&start)?;
    Ok(total + count_until(&mut cursor, end)?)
}

/// Visits the buckets that start at or after `first`, in order, until the visitor breaks.
fn visit_buckets_from<R: Read>(reader: &R, first: &[u8], visit: &mut impl Visit) -> Result<()> {
    // The page containing `first` starts at or before it.
    let after = [first, &[0]].concat();
    let cursor = reader.scan(COUNT, &[], Some(&after), Order::Reverse)?;
    if let Some((start, page)) = cursor.entry() {
        let flow = visit_page(start, page, &mut |start, keys| {
            if start < first {
                Ok(ControlFlow::Continue(()))
            } else {
                visit(start, keys)
            }
        })?;
        if flow.is_break() {
            return Ok(());
        }
    }
    let mut cursor = reader.scan(COUNT, &after, None, Order::Forward)?;
    while let Some((start, page)) = cursor.entry() {
        if visit_page(start, page, visit)?.is_break() {
            break;
        }
        cursor.advance()?;
    }
    Ok(())
}

/// Whether a range ending at `end` includes all keys below `next`. One seek past the end avoids scanning an edge bucket
/// in the common case of a prefix range.
fn reaches<R: Read>(
    snapshot: &Snapshot<'_, R>,
    end: Option<&[u8]>,
    next: Option<&[u8]>,
) -> Result<bool> {
    let Some(end) = end else {
        return Ok(true);
    };
    if next == Some(end) {
        return Ok(true);
    }
    Ok(snapshot.scan_current(end, next)?.entry().is_none())
}

/// Counts keys below `stop`, or to the end of the scan.
fn count_until(cursor: &mut Cursor<'_>, stop: Option<&[u8]>) -> Result<u64> {
    let mut keys = 0;
    while cursor
        .entry()
        .is_some_and(|(key, _)| stop.is_none_or(|stop| key < stop))
    {
        visited();
        keys += 1;
        cursor.advance()?;
    }
    Ok(keys)
}
