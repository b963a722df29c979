//! Counts keys at a past revision. Where that is cheaper than a scan, it takes the latest count and corrects it by the
//! creations and deletions since: the recent ones from memory, earlier ones from `REVISION`.

use super::counting;
use super::error::Corruption;
use super::key::{Position, Span};
use super::record::{Change, Record};
use super::snapshot::Snapshot;
use super::{COUNT, REVISION};
use std::ops::ControlFlow;
use storage::{Order, Read, Result};

/// Counts the keys of `span` that were live at `at`, which must be readable.
pub(super) fn count<R: Read>(snapshot: &Snapshot<'_, R>, span: Span<'_>, at: i64) -> Result<u64> {
    if at < snapshot.revision && matches!(span, Span::Key(_)) {
        return walk(snapshot, span, at);
    }
    let newest = counting::count(snapshot, span)?;
    if at >= snapshot.revision {
        return Ok(newest);
    }
    let (from, recent) = resident_growth(snapshot, span, at).unwrap_or((snapshot.revision, 0));
    let Some(earlier) = stored_growth(snapshot, span, at, from, newest)? else {
        return walk(snapshot, span, at);
    };
    let count = newest.checked_add_signed(-(earlier + recent));
    Ok(count.ok_or(Corruption {
        family: COUNT,
        reason: "a range holds fewer keys than were created in it",
    })?)
}

/// The earliest revision, `at` or later, since which the growth of `span` is known from memory, and that growth.
fn resident_growth<R>(snapshot: &Snapshot<'_, R>, span: Span<'_>, at: i64) -> Option<(i64, i64)> {
    let create_delete_log = &snapshot.resident?.create_delete_log;
    let from = create_delete_log.floor().clamp(at, snapshot.revision);
    let difference = create_delete_log.between(span, from, snapshot.revision)?;
    Some((from, difference.growth))
}

/// Creations minus deletions in `span` after revision `from`, up to and including `to`. Returns `None` after `rows_max`
/// changes to any key, at which point a scan is no more expensive.
fn stored_growth<R: Read>(
    snapshot: &Snapshot<'_, R>,
    span: Span<'_>,
    from: i64,
    to: i64,
    rows_max: u64,
) -> Result<Option<i64>> {
    if from == to {
        return Ok(Some(0));
    }
    let [start, end] = [from + 1, to + 1].map(|main| Position { main, sub: 0 }.encode());
    let mut cursor = snapshot
        .reader
        .scan(REVISION, &start, Some(&end), Order::Forward)?;
    let (mut rows, mut growth) = (0, 0);
    while let Some((_, row)) = cursor.entry() {
        if rows == rows_max {
            return Ok(None);
        }
        rows += 1;
        let change = Change::decode(row)?;
        if span.contains(change.key) {
            growth += i64::from(change.replaced.is_none()) - i64::from(change.is_tombstone);
        }
        cursor.advance()?;
    }
    Ok(Some(growth))
}

fn walk<R: Read>(snapshot: &Snapshot<'_, R>, span: Span<'_>, at: i64) -> Result<u64> {
    let mut count = 0;
    snapshot.walk(span, at, &mut |_: &[u8], _: &Record<'_>| {
        count += 1;
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(count)
}
