//! Reads past changes from the store, for watches that start before the in-memory buffer.

use super::error::Corruption;
use super::event::{Collector, NewEvent, Revision};
use super::key::{Position, history_key};
use super::record::{Change, Record};
use super::skipped::Skipped;
use super::snapshot::Snapshot;
use super::{CURRENT, HISTORY, REVISION};
use bytes::Bytes;
use std::sync::Arc;
use storage::{Order, Read, Result};

/// Start and limits of a replay.
#[derive(Clone, Copy, Debug)]
pub struct ReplayRequest {
    /// First revision.
    pub from: i64,
    /// Maximum number of revisions with matching events.
    pub revisions_max: usize,
    /// Maximum number of changes scanned, matching or not.
    pub rows_max: usize,
    /// Memory limit for the events, as counted by [`Revision::bytes`].
    pub bytes_max: usize,
    /// The replay ends before a revision whose wanted events alone exceed this.
    pub revision_bytes_max: usize,
}

/// What the caller wants for one change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interest {
    /// Nothing.
    Skip,
    Event,
    /// An event with the previous version.
    WithPrevious,
}

/// The result of a replay.
#[derive(Debug)]
pub struct Replayed {
    /// Revisions with matching events, containing only those events.
    pub revisions: Vec<Arc<Revision>>,
    /// The result is complete up to this revision.
    pub upto: i64,
    /// The revision after `upto` exceeds [`ReplayRequest::revision_bytes_max`].
    pub is_next_oversized: bool,
    /// The store's latest revision at the time of the read.
    pub newest: i64,
    /// The lowest readable revision. A request that starts below it is replayed from here.
    pub compacted: i64,
    /// Revisions at which no watch may start.
    pub skipped: Skipped,
}

/// Reads whole revisions starting at `request.from` until a limit is reached. `interest` gets the revision and the key
/// of each change, and whether it is a deletion.
///
/// # Errors
/// When the store cannot be read.
pub fn replay<R: Read>(
    reader: &R,
    request: &ReplayRequest,
    mut interest: impl FnMut(i64, &[u8], bool) -> Interest,
) -> Result<Replayed> {
    let snapshot = Snapshot::open(reader)?;
    let from = request.from.max(snapshot.compacted).max(0);
    let start = Position { main: from, sub: 0 }.encode();
    let mut cursor = reader.scan(REVISION, &start, None, Order::Forward)?;
    let mut collector = Collector::within(request.revision_bytes_max);
    let mut revisions: Vec<Arc<Revision>> = Vec::new();
    let (mut rows, mut bytes, mut at) = (0, 0, from - 1);
    let mut upto = snapshot.revision.max(from - 1);
    while let Some((key, row)) = cursor.entry() {
        let position = Position::decode(key)?;
        if position.main != at {
            bytes += collector.open_bytes();
            collector.close(at);
            revisions.append(&mut collector.take());
            let is_full = revisions.len() >= request.revisions_max || bytes >= request.bytes_max;
            if is_full || rows >= request.rows_max {
                upto = at;
                break;
            }
            at = position.main;
        }
        rows += 1;
        let change = Change::decode(row)?;
        let interest = interest(at, change.key, change.is_tombstone);
        if interest != Interest::Skip {
            let with_previous = interest == Interest::WithPrevious && at > snapshot.compacted;
            add(reader, &mut collector, position, change, with_previous)?;
        }
        if collector.is_oversized() {
            upto = at - 1;
            break;
        }
        cursor.advance()?;
    }
    let is_next_oversized = collector.is_oversized();
    collector.close(at);
    revisions.append(&mut collector.take());
    Ok(Replayed {
        revisions,
        upto,
        is_next_oversized,
        newest: snapshot.revision,
        compacted: snapshot.compacted,
        skipped: Skipped::load(reader)?,
    })
}

fn add<R: Read>(
    reader: &R,
    collector: &mut Collector,
    position: Position,
    change: Change<'_>,
    with_previous: bool,
) -> Result<()> {
    let version = if change.is_tombstone {
        None
    } else {
        Some(version(reader, change.key, position.main)?)
    };
    let previous = match change.replaced.filter(|_| with_previous) {
        Some(replaced) => Some(past_version(reader, change.key, replaced.position.main)?),
        None => None,
    };
    let event = NewEvent {
        key: change.key,
        revision: position.main,
        by_deadline: change.by_deadline,
        version,
        previous,
    };
    collector.add(reader, event)
}

/// The version written at `revision`.
fn version<R: Read>(reader: &R, key: &[u8], revision: i64) -> Result<Bytes> {
    if let Some(bytes) = reader.get(CURRENT, key)?
        && Record::decode(CURRENT, &bytes)?.mod_revision == revision
    {
        return Ok(bytes);
    }
    past_version(reader, key, revision)
}

/// A version that has since been replaced.
fn past_version<R: Read>(reader: &R, key: &[u8], revision: i64) -> Result<Bytes> {
    let mut history = Vec::new();
    history_key(key, revision, &mut history);
    let found = reader.get(HISTORY, &history)?;
    let bytes = found.ok_or(Corruption {
        family: HISTORY,
        reason: "a change has no version",
    })?;
    Record::decode(HISTORY, &bytes)?;
    Ok(bytes)
}
