//! Reads past changes from the store, for watches that start before the in-memory buffer.

use super::error::Corruption;
use super::event::{Collector, NewEvent, Revision};
use super::key::{Position, history_key};
use super::record::{Change, Record};
use super::skipped::Skipped;
use super::snapshot::Snapshot;
use super::{CURRENT, HISTORY, REVISION};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;
use storage::{Order, Read, Result};

/// The most changes whose versions are read together. Small in tests, to force many reads.
const READ_CHANGES_MAX: usize = if cfg!(test) { 3 } else { 128 };
/// The versions that are read together should fill at most this fraction of the memory limit, because those past the
/// limit are read in vain.
const READS_PER_REPLAY_MIN: usize = 8;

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
    let mut events = Events::new(request);
    let mut wanted = Vec::new();
    let (mut rows, mut at) = (0, from - 1);
    let (mut revisions, mut last_wanted) = (0, None);
    let mut upto = snapshot.revision.max(from - 1);
    while events.stopped_after.is_none()
        && let Some((key, row)) = cursor.entry()
    {
        let position = Position::decode(key)?;
        if position.main != at {
            if revisions >= request.revisions_max || rows >= request.rows_max {
                upto = at;
                break;
            }
            at = position.main;
        }
        rows += 1;
        let change = Change::decode(row)?;
        let interest = interest(at, change.key, change.is_tombstone);
        if interest != Interest::Skip {
            revisions += usize::from(last_wanted.replace(at) != Some(at));
            wanted.push(Wanted {
                position,
                key: change.key.to_vec(),
                is_tombstone: change.is_tombstone,
                by_deadline: change.by_deadline,
                replaced: change.replaced.map(|replaced| replaced.position),
                with_previous: interest == Interest::WithPrevious && at > snapshot.compacted,
            });
            if wanted.len() >= events.changes_per_read() {
                events.add(reader, &wanted)?;
                wanted.clear();
            }
        }
        cursor.advance()?;
    }
    events.add(reader, &wanted)?;
    let is_next_oversized = events.collector.is_oversized();
    events.close_revision();
    Ok(Replayed {
        revisions: events.revisions,
        upto: events.stopped_after.unwrap_or(upto),
        is_next_oversized,
        newest: snapshot.revision,
        compacted: snapshot.compacted,
        skipped: Skipped::load(reader)?,
    })
}

/// A change that the caller wants, and whose versions are not read yet.
struct Wanted {
    position: Position,
    key: Vec<u8>,
    is_tombstone: bool,
    by_deadline: bool,
    replaced: Option<Position>,
    with_previous: bool,
}

impl Wanted {
    /// The position of the previous version, if there is one and the caller wants it.
    fn previous(&self) -> Option<Position> {
        self.replaced.filter(|_| self.with_previous)
    }
}

/// The events of a replay, within its memory limits.
struct Events {
    collector: Collector,
    /// The revision that the collector has open.
    open: i64,
    revisions: Vec<Arc<Revision>>,
    /// The size of `revisions`.
    bytes: usize,
    bytes_max: usize,
    /// The size of the largest event so far.
    largest_bytes: usize,
    /// The last complete revision, once a limit is reached.
    stopped_after: Option<i64>,
}

impl Events {
    fn new(request: &ReplayRequest) -> Events {
        Events {
            collector: Collector::within(request.revision_bytes_max),
            open: 0,
            revisions: Vec::new(),
            bytes: 0,
            bytes_max: request.bytes_max,
            largest_bytes: 0,
            stopped_after: None,
        }
    }

    /// How many changes to read together: only one until the size of an event is known.
    fn changes_per_read(&self) -> usize {
        let fitting = (self.bytes_max / READS_PER_REPLAY_MIN).checked_div(self.largest_bytes);
        fitting.unwrap_or(1).clamp(1, READ_CHANGES_MAX)
    }

    /// Reads the versions of the next changes, and adds their events until a limit is reached.
    fn add<R: Read>(&mut self, reader: &R, changes: &[Wanted]) -> Result<()> {
        let written = written_versions(reader, changes)?;
        let previous =
            (changes.iter()).filter_map(|change| Some((&change.key[..], change.previous()?.main)));
        let mut previous = past_versions(reader, previous)?.into_iter();
        for (change, version) in changes.iter().zip(written) {
            if change.position.main != self.open {
                self.close_revision();
                if self.bytes >= self.bytes_max && !self.revisions.is_empty() {
                    self.stopped_after = Some(self.open);
                    break;
                }
                self.open = change.position.main;
            }
            let bytes_before = self.collector.open_bytes();
            let event = NewEvent {
                key: &change.key,
                revision: self.open,
                by_deadline: change.by_deadline,
                version,
                previous: change.previous().and_then(|_| previous.next()),
            };
            self.collector.add(reader, event)?;
            let event_bytes = self.collector.open_bytes() - bytes_before;
            self.largest_bytes = self.largest_bytes.max(event_bytes);
            if self.collector.is_oversized() {
                self.stopped_after = Some(self.open - 1);
                break;
            }
        }
        Ok(())
    }

    fn close_revision(&mut self) {
        self.bytes += self.collector.open_bytes();
        self.collector.close(self.open);
        self.revisions.append(&mut self.collector.take());
    }
}

/// The version that each change wrote; `None` for a deletion.
fn written_versions<R: Read>(reader: &R, changes: &[Wanted]) -> Result<Vec<Option<Bytes>>> {
    let mut versions = vec![None; changes.len()];
    // A version that one of these changes replaced is certainly in the history.
    let replaced: BTreeSet<Position> = (changes.iter())
        .filter_map(|change| change.replaced)
        .collect();
    let (mut past, maybe_current): (Vec<usize>, Vec<usize>) = (0..changes.len())
        .filter(|index| !changes[*index].is_tombstone)
        .partition(|index| replaced.contains(&changes[*index].position));
    let key = |index: usize| &changes[index].key[..];
    let revision = |index: usize| changes[index].position.main;
    let keys: Vec<&[u8]> = maybe_current.iter().copied().map(key).collect();
    for (index, current) in maybe_current
        .into_iter()
        .zip(reader.get_many(CURRENT, &keys)?)
    {
        if let Some(bytes) = current
            && Record::decode(CURRENT, &bytes)?.mod_revision == revision(index)
        {
            versions[index] = Some(bytes);
        } else {
            past.push(index);
        }
    }
    let found = past_versions(
        reader,
        past.iter().map(|index| (key(*index), revision(*index))),
    )?;
    for (index, bytes) in past.into_iter().zip(found) {
        versions[index] = Some(bytes);
    }
    Ok(versions)
}

/// Versions that have since been replaced, each by its key and revision.
fn past_versions<'k, R: Read>(
    reader: &R,
    versions: impl Iterator<Item = (&'k [u8], i64)>,
) -> Result<Vec<Bytes>> {
    let mut row_keys = Vec::new();
    for (key, revision) in versions {
        let mut row_key = Vec::new();
        history_key(key, revision, &mut row_key);
        row_keys.push(row_key);
    }
    let row_keys: Vec<&[u8]> = row_keys.iter().map(Vec::as_slice).collect();
    let mut versions = Vec::with_capacity(row_keys.len());
    for found in reader.get_many(HISTORY, &row_keys)? {
        let bytes = found.ok_or(Corruption {
            family: HISTORY,
            reason: "a change has no version",
        })?;
        Record::decode(HISTORY, &bytes)?;
        versions.push(bytes);
    }
    Ok(versions)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::tests::fixture::Fixture;
    use protocol::mvccpb::Event;

    fn messages(revisions: &[Arc<Revision>]) -> Vec<Event> {
        let events = revisions.iter().flat_map(|revision| revision.events());
        events.map(|event| event.to_message(true)).collect()
    }

    #[test]
    fn every_limit_ends_a_replay_after_a_whole_revision() {
        let mut fixture = Fixture::new();
        fixture.store.keep_changes(true);
        for number in 0..20_u8 {
            fixture.put(&[b'k', number % 2], &[number]);
            fixture.put(&[b'l', number], &[number; 50]);
            if number % 7 == 6 {
                fixture.delete(b"k", b"m");
            }
        }
        let expected = messages(&fixture.store.take_changes());
        assert!(expected.len() > 40);
        let view = fixture.stores.state.view();
        let all = usize::MAX;
        for (revisions_max, rows_max, bytes_max) in [
            (all, all, all),
            (5, all, all),
            (all, 4, all),
            (all, all, 1),
            (all, all, 9_000),
        ] {
            let (mut from, mut found, mut steps) = (1, Vec::new(), 0);
            while from <= fixture.published.revision() {
                let request = ReplayRequest {
                    from,
                    revisions_max,
                    rows_max,
                    bytes_max,
                    revision_bytes_max: all,
                };
                let step = replay(&view, &request, |_, _, _| Interest::WithPrevious).unwrap();
                assert!(step.upto >= from && step.revisions.len() <= revisions_max);
                found.extend(messages(&step.revisions));
                (from, steps) = (step.upto + 1, steps + 1);
            }
            assert_eq!(found, expected);
            assert_eq!(steps > 1, revisions_max.min(rows_max).min(bytes_max) < all);
        }
    }
}
