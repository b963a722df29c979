//! Removes compacted versions in steps small enough not to delay writes. Each `REVISION` row names the version it
//! replaced, so a step deletes by key without lookups.

use super::key::{Position, history_key};
use super::meta::{Meta, Sweep};
use super::record::{Change, Replaced, version_bytes};
use super::{HISTORY, LARGE, REVISION, large};
use storage::{ApplyBatch, Order, Read, Result};

/// Rows per step, a fraction of a millisecond of work. Small in tests, to force many steps.
const STEP_ROWS: usize = if cfg!(test) { 3 } else { 200 };

/// Rows that are swept for each change that is written meanwhile. More than one, so that a backlog shrinks.
const ROWS_PER_CHANGE: u64 = 2;

/// Keeps the sweep ahead of the writes, which could otherwise fill the quota with versions that are already compacted.
#[derive(Debug, Default)]
pub(super) struct Pace {
    rows_owed: u64,
}

impl Pace {
    pub(super) fn written(&mut self, meta: &Meta, changes: u64) {
        if meta.compacted > meta.swept {
            self.rows_owed += ROWS_PER_CHANGE * changes;
        }
    }

    /// Counts a step, which has left the sweep at `meta`.
    pub(super) fn stepped(&mut self, meta: &Meta) {
        self.rows_owed = if meta.compacted > meta.swept {
            self.rows_owed.saturating_sub(STEP_ROWS as u64)
        } else {
            0
        };
    }

    /// Whether a whole step is owed.
    pub(super) fn is_behind(&self) -> bool {
        self.rows_owed >= STEP_ROWS as u64
    }
}

/// Runs one step; false if there was nothing to do.
pub(super) fn step(meta: &mut Meta, batch: &mut ApplyBatch<'_>) -> Result<bool> {
    let Some(sweep) = meta.sweep.or_else(|| begin(meta)) else {
        return Ok(false);
    };
    let rows = rows(batch, sweep)?;
    let mut key = Vec::new();
    for (position, row) in &rows {
        let change = Change::decode(row)?;
        for version in released(*position, &change, meta.swept, sweep.target) {
            history_key(change.key, version.position.main, &mut key);
            batch.delete(HISTORY, &key);
            batch.delete(REVISION, &version.position.encode());
            // A value from before the format was raised is inline, and this deletes nothing.
            if large::is_separate(version.value_bytes, batch)? {
                batch.delete(LARGE, &version.position.encode());
            }
            let freed = version_bytes(change.key.len(), version.value_bytes);
            meta.logical_bytes = meta.logical_bytes.saturating_sub(freed);
        }
    }
    match rows.last() {
        Some((last, _)) if rows.len() == STEP_ROWS => {
            let next = Position {
                sub: last.sub + 1,
                ..*last
            };
            meta.sweep = Some(Sweep { next, ..sweep });
        }
        _ => {
            meta.swept = sweep.target;
            meta.sweep = None;
        }
    }
    meta.save(batch);
    Ok(true)
}

/// The sweep needed for the latest compaction, if any. It starts at the previous sweep's target, where tombstones may
/// remain.
fn begin(meta: &Meta) -> Option<Sweep> {
    let next = Position {
        main: meta.swept.max(0),
        sub: 0,
    };
    (meta.compacted > meta.swept).then_some(Sweep {
        target: meta.compacted,
        next,
    })
}

fn rows(batch: &ApplyBatch<'_>, sweep: Sweep) -> Result<Vec<(Position, Vec<u8>)>> {
    let end = Position {
        main: sweep.target + 1,
        sub: 0,
    }
    .encode();
    let mut cursor = batch.scan(REVISION, &sweep.next.encode(), Some(&end), Order::Forward)?;
    let mut rows = Vec::new();
    while rows.len() < STEP_ROWS
        && let Some((key, row)) = cursor.entry()
    {
        rows.push((Position::decode(key)?, row.to_vec()));
        cursor.advance()?;
    }
    Ok(rows)
}

/// The versions that the change at `position` makes removable, given a compaction at `target` and a completed sweep up
/// to `swept`.
fn released(
    position: Position,
    change: &Change<'_>,
    swept: i64,
    target: i64,
) -> impl Iterator<Item = Replaced> {
    // An earlier sweep already removed the versions replaced up to `swept`.
    let replaced = change.replaced.filter(|_| position.main > swept);
    // A tombstone at the compacted revision itself stays: a watch may still start there and must see it.
    let tombstone = (change.is_tombstone && position.main < target).then_some(Replaced {
        position,
        value_bytes: 0,
    });
    replaced.into_iter().chain(tombstone)
}
