//! One pass of the cleaner over a log, which it neither reads nor writes itself.
//!
//! The pass first *maps* the keys of the uncleaned records up to its target. It then *filters* the log from its start,
//! and hands out the result in pieces. The last batch that it has mapped does not count as clean, and is filtered only
//! [on request](Pass::cover_last_batch). Its last record stays in any case, and so does that of the log.
//!
//! If the map gets full, the pass [spills](super::spill) the keys of the whole log. Without a scratch file, it ends its
//! mapping there instead, and further passes take the rest.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use broker_log::compaction::{clip_gaps, is_gap, thinned, with_value};
use mutants::mutant;

use super::key_map::KeyMap;
use super::piece::Piece;
use super::runs::{Run, Runs};
use super::spill::{OpenScratch, Spill};
use super::{Compactor, RecordKey};
use crate::storage::{bytes_of, end_of, numbered};
use crate::{CompactionMarks, Record, StoredBatch};

/// The pass reads this many bytes at a time.
const READ_BYTES: usize = if cfg!(test) { 1_000 } else { 1 << 20 };
/// A piece ends with the next short read once it has this size. A short read usually ends a file of the log, which
/// then has nothing to copy.
const PIECE_BYTES: u64 = 4 * READ_BYTES as u64;
/// A piece ends at this size in any case.
const PIECE_BYTES_MAX: u64 = 6 * PIECE_BYTES;

/// What a pass needs next.
pub(crate) enum Next {
    /// About `bytes` of the records at `offsets`, for [`Pass::take`].
    Read { offsets: Range<u64>, bytes: usize },
    /// A call of [`Pass::use_scratch`].
    Scratch,
    /// The keys are mapped. Raise the log's marks with [`Pass::begin_filtering`].
    Mapped,
    /// Replace the records from this offset on, and call [`Pass::end_piece`].
    Rewrite(u64, Arc<[Record]>),
    /// Raise the log's marks with [`Pass::finish`].
    Finished,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Mapping,
    /// The map is full.
    Spilling,
    /// The spilled keys are merged.
    Merging,
    Mapped,
    Filtering,
}

pub(crate) struct Pass {
    phase: Phase,
    /// The offsets that this phase has yet to read.
    rest: Range<u64>,
    /// The start of the log.
    start: u64,
    map: KeyMap,
    /// What opens a scratch file, and the size of the log, until the pass has tried that.
    scratch: Option<(OpenScratch, u64)>,
    spill: Option<Spill>,
    runs: Runs,
    /// The first offset that the pass has had to map.
    first: u64,
    /// The offsets of the last batch that was mapped, and its epoch.
    last_mapped: Range<u64>,
    last_epoch: u64,
    covers_last_batch: bool,
    /// Whether that batch is to be covered, and has a key twice.
    filters_last_batch: bool,
    /// The tombstones below this offset go.
    expired: u64,
    /// A piece ends with the next short read at this size.
    piece_bytes: u64,
    piece: Piece,
    first_tombstone: Option<u64>,
    kept_bytes: u64,
    mapped_bytes: u64,
}

fn malformed(batch: &StoredBatch, cause: &str) -> io::Error {
    io::Error::other(format!("offsets {:?}: {cause}", batch.offsets))
}

/// The application's keys of a batch, if their offsets fit it.
fn keys_of(compactor: &dyn Compactor, batch: &StoredBatch) -> io::Result<Vec<RecordKey>> {
    let keys = compactor.keys(batch);
    let keys = keys.map_err(|error| malformed(batch, &error.to_string()))?;
    let offsets = keys.iter().map(|key| key.offset);
    let fits = if batch.is_opaque() {
        offsets
            .clone()
            .all(|offset| batch.offsets.contains(&offset))
            && offsets.is_sorted_by(|one, next| one < next)
    } else {
        offsets.eq(batch.entries().map(|(offset, _)| offset))
    };
    if !fits {
        let cause = "`Compactor::keys` must return each record's offset, in order";
        return Err(malformed(batch, cause));
    }
    Ok(keys)
}

impl Pass {
    /// A pass that maps the `uncleaned` offsets of a log with these `marks`.
    pub(crate) fn new(uncleaned: Range<u64>, marks: CompactionMarks) -> Pass {
        Pass {
            phase: Phase::Mapping,
            first: uncleaned.start,
            last_mapped: uncleaned.start..uncleaned.start,
            rest: uncleaned,
            start: 0,
            map: KeyMap::default(),
            scratch: None,
            spill: None,
            runs: Runs::default(),
            last_epoch: 0,
            covers_last_batch: false,
            filters_last_batch: false,
            expired: marks.expired,
            piece_bytes: PIECE_BYTES,
            piece: Piece::default(),
            first_tombstone: None,
            kept_bytes: 0,
            mapped_bytes: 0,
        }
    }

    /// Has the pass also remove the records of the last batch that later ones of that batch have replaced.
    pub(crate) fn cover_last_batch(&mut self) {
        self.covers_last_batch = true;
    }

    /// Lets the pass spill the keys of a log of `log_bytes`.
    pub(crate) fn allow_spill(&mut self, open: OpenScratch, log_bytes: u64) {
        self.scratch = Some((open, log_bytes));
    }

    /// Makes the pieces as small as the log's files, for a disk that is short of room.
    pub(crate) fn save_room(&mut self) {
        self.piece_bytes = 0;
    }

    /// The end of the records whose keys the pass has seen.
    pub(crate) fn mapped_end(&self) -> u64 {
        self.last_mapped.end
    }

    /// The size of the records that the pass has mapped, less what it has freed.
    pub(crate) fn mapped_bytes(&self) -> u64 {
        self.mapped_bytes
    }

    /// What to do next in a log that begins at `start`.
    pub(crate) fn next(&mut self, start: u64) -> Next {
        self.start = start;
        if let Some(records) = &self.piece.complete {
            if self.piece.offset >= start {
                return Next::Rewrite(self.piece.offset, Arc::clone(records));
            }
            let unexpired = numbered(self.piece.offset, records).filter(|(own, _)| own.end > start);
            let mut records = Vec::from_iter(unexpired.map(|(_, record)| record.clone()));
            clip_gaps(&mut records, start..u64::MAX);
            if !records.is_empty() {
                self.piece.offset = start;
                return Next::Rewrite(
                    start,
                    Arc::clone(self.piece.complete.insert(records.into())),
                );
            }
        }
        if self.rest.start < start || self.piece.complete.is_some() {
            self.rest.start = self.rest.start.max(start);
            self.begin_piece();
        }
        let loaded = self.spill.as_ref().map(Spill::loaded);
        let needs_part = loaded.is_some_and(|loaded| !loaded.contains(&self.rest.start));
        match self.phase {
            Phase::Filtering if self.rest.is_empty() => Next::Finished,
            Phase::Filtering if needs_part => Next::Scratch,
            Phase::Mapping if self.rest.is_empty() && self.spill.is_some() => Next::Scratch,
            Phase::Mapping if self.rest.is_empty() => Next::Mapped,
            Phase::Mapping | Phase::Filtering => Next::Read {
                offsets: self.rest.clone(),
                bytes: READ_BYTES,
            },
            Phase::Spilling | Phase::Merging => Next::Scratch,
            Phase::Mapped => Next::Mapped,
        }
    }

    /// Takes the step of a [`Next::Scratch`], which blocks.
    pub(crate) fn use_scratch(&mut self) -> io::Result<()> {
        let Some(spill) = &mut self.spill else {
            self.begin_spill();
            return Ok(());
        };
        match self.phase {
            Phase::Mapping | Phase::Spilling => {
                spill.add(&std::mem::take(&mut self.map), self.last_mapped.end)?;
                self.phase = if self.rest.is_empty() {
                    Phase::Merging
                } else {
                    Phase::Mapping
                };
            }
            Phase::Merging => {
                if spill.merge(|offset| self.runs.mark_needed(offset))? {
                    self.end_mapping();
                }
            }
            Phase::Mapped | Phase::Filtering => spill.load(self.rest.start)?,
        }
        Ok(())
    }

    /// Opens the scratch file when the map is full for the first time, or else ends the mapping.
    fn begin_spill(&mut self) {
        let scratch = self.scratch.take().and_then(|(open, log_bytes)| {
            let maps = log_bytes.div_ceil(self.mapped_bytes.max(1));
            open(self.map.bytes().saturating_mul(maps))
        });
        self.spill = scratch.map(Spill::new);
        if self.spill.is_none() {
            self.end_mapping();
        } else if self.start < self.first {
            // Only the merge can tell which clean records are replaced, so it needs their keys too, and those first.
            (self.map, self.runs) = (KeyMap::default(), Runs::default());
            (self.phase, self.mapped_bytes) = (Phase::Mapping, 0);
            (self.rest.start, self.last_mapped) = (self.start, self.start..self.start);
        }
    }

    fn end_mapping(&mut self) {
        self.phase = Phase::Mapped;
        for offset in self.map.offsets() {
            self.runs.mark_needed(offset);
        }
        self.runs.drop_needed();
    }

    /// Takes the records of a [`Next::Read`]. This calls the application's code.
    pub(crate) fn take(
        &mut self,
        mut records: Vec<Record>,
        compactor: &dyn Compactor,
    ) -> io::Result<()> {
        let is_short = bytes_of(&records) < READ_BYTES as u64;
        let first = self.rest.start;
        let part_end = (self.spill.as_ref()).map_or(u64::MAX, |spill| spill.loaded().end);
        let end = match self.phase {
            Phase::Filtering => self.rest.end.min(self.runs.next_start(first)).min(part_end),
            _ => self.rest.end,
        };
        let wanted = numbered(first, &records).take_while(|(own, _)| own.start < end);
        records.truncate(wanted.count());
        clip_gaps(&mut records, first..end);
        self.rest.start = end_of(first, &records);
        if self.phase == Phase::Filtering {
            for (offsets, record) in numbered(first, &records) {
                self.filter_record(offsets, record, compactor)?;
            }
            let is_at_file_end = is_short && self.rest.start < end;
            self.skip_replaced(if is_at_file_end {
                self.piece_bytes
            } else {
                PIECE_BYTES_MAX
            });
            return Ok(());
        }
        for (offsets, record) in numbered(first, &records) {
            if self.phase == Phase::Mapping {
                self.map_record(offsets, record, compactor)?;
            }
        }
        if self.phase == Phase::Spilling {
            self.rest.start = self.last_mapped.end;
        }
        if self.rest.is_empty() && self.spill.is_none() {
            self.end_mapping();
        }
        Ok(())
    }

    /// Passes over the replaced runs that follow, and completes the piece if that reaches the weight `limit`.
    fn skip_replaced(&mut self, limit: u64) {
        while self.piece.weight() < limit
            && let Some(run) = self.runs.take(&self.rest)
        {
            self.rest.start = run.offsets.end;
            self.piece.replaced_bytes += run.bytes;
            self.piece.is_changed = true;
            self.piece.remove(run);
        }
        if self.rest.is_empty() || self.piece.weight() >= limit {
            self.complete_piece();
        }
    }

    fn map_record(
        &mut self,
        offsets: Range<u64>,
        record: &Record,
        compactor: &dyn Compactor,
    ) -> io::Result<()> {
        let is_uncleaned = offsets.end > self.first;
        self.filters_last_batch = false;
        if !is_gap(record) {
            let batch = StoredBatch::of(offsets.start, record.clone());
            let keys = keys_of(compactor, &batch)?;
            if is_uncleaned && !keys.is_empty() && keys.iter().all(|record| record.key.is_some()) {
                self.runs.push(Run::of(offsets.clone(), record));
            }
            for RecordKey { offset, key, .. } in keys {
                let is_repeated = |key: &[u8]| self.map.get(key) >= Some(offsets.start);
                self.filters_last_batch |=
                    self.covers_last_batch && key.as_deref().is_some_and(is_repeated);
                let inserted = key.map_or(Some(()), |key| self.map.insert(&key, offset));
                inserted.ok_or_else(|| malformed(&batch, "the keys are too large"))?;
            }
        }
        self.mapped_bytes += u64::from(is_uncleaned) * record.bytes();
        // A pass that has mapped only one batch would clean nothing.
        if self.map.is_full() && (offsets.start > self.first || self.spill.is_some()) {
            self.phase = Phase::Spilling;
        }
        (self.last_mapped, self.last_epoch) = (offsets, record.epoch);
        Ok(())
    }

    /// Ends the mapping. Returns the marks that the log needs before the first rewrite, or `None` if the pass would
    /// change nothing.
    pub(crate) fn begin_filtering(
        &mut self,
        start: u64,
        mut marks: CompactionMarks,
    ) -> Option<CompactionMarks> {
        let has_new_keys = self.last_mapped.start > self.first || self.filters_last_batch;
        if self.last_mapped.is_empty() || !has_new_keys && marks.purged >= self.expired {
            return None;
        }
        // The last records to map have expired, so the runs with live records were never marked.
        // And a piece that saves room has to end with a file, which only a read shows.
        if self.phase == Phase::Mapping || self.piece_bytes == 0 {
            self.runs = Runs::default();
        }
        self.phase = Phase::Filtering;
        self.rest = if self.filters_last_batch {
            start..self.last_mapped.end
        } else {
            start..self.last_mapped.start
        };
        self.begin_piece();
        if self.last_mapped.end > marks.basis {
            (marks.basis, marks.basis_epoch) = (self.last_mapped.end, self.last_epoch);
        }
        Some(marks)
    }

    fn stays(&self, record: &RecordKey) -> bool {
        let Some(key) = &record.key else {
            return true;
        };
        let has_expired = record.offset < self.expired || mutant!(DropsTombstonesAtOnce);
        let is_last = match &self.spill {
            Some(spill) => spill.is_last(record.offset),
            None => self.map.get(key) <= Some(record.offset),
        };
        is_last && !(record.is_tombstone && has_expired)
    }

    fn filter_record(
        &mut self,
        offsets: Range<u64>,
        record: &Record,
        compactor: &dyn Compactor,
    ) -> io::Result<()> {
        self.piece.replaced_bytes += record.bytes();
        if is_gap(record) {
            self.piece.remove(Run::of(offsets, record));
            return Ok(());
        }
        let batch = StoredBatch::of(offsets.start, record.clone());
        let mut keys = keys_of(compactor, &batch)?;
        let count = keys.len();
        keys.retain(|key| self.stays(key));
        let tombstone = keys.iter().find(|key| key.is_tombstone);
        self.first_tombstone = self.first_tombstone.or(tombstone.map(|key| key.offset));
        self.piece.is_changed |= keys.len() < count;
        if keys.len() == count {
            self.piece.keep(record.clone());
        } else if keys.is_empty() {
            self.piece.remove(Run::of(offsets, record));
        } else {
            self.piece.keep(retain(record, &batch, &keys, compactor)?);
        }
        Ok(())
    }

    fn complete_piece(&mut self) {
        if self.rest.is_empty() {
            // The map is large, and is freed here, away from the driver's thread.
            (self.map, self.spill) = (KeyMap::default(), None);
        }
        self.piece.close_gap();
        if self.piece.is_changed {
            self.piece.complete = Some(std::mem::take(&mut self.piece.records).into());
        } else {
            self.kept_bytes += self.piece.replaced_bytes;
            self.begin_piece();
        }
    }

    fn begin_piece(&mut self) {
        self.piece = Piece::at(self.rest.start);
    }

    /// Goes on after a [`Next::Rewrite`], and returns how many bytes that frees.
    pub(crate) fn end_piece(&mut self) -> u64 {
        let freed = self.piece.replaced_bytes.saturating_sub(self.piece.bytes);
        self.kept_bytes += self.piece.bytes;
        self.mapped_bytes = self.mapped_bytes.saturating_sub(freed);
        self.begin_piece();
        freed
    }

    /// The log's marks after all rewrites of the pass.
    pub(crate) fn finish(&self, mut marks: CompactionMarks) -> CompactionMarks {
        marks.clean = marks.clean.max(self.last_mapped.start);
        marks.purged = self
            .last_mapped
            .start
            .min(self.first_tombstone.unwrap_or(u64::MAX));
        marks.clean_bytes = self.kept_bytes;
        marks
    }
}

/// The `record` of a `batch` with only the records that are `kept`.
fn retain(
    record: &Record,
    batch: &StoredBatch,
    kept: &[RecordKey],
    compactor: &dyn Compactor,
) -> io::Result<Record> {
    let offsets = Vec::from_iter(kept.iter().map(|key| key.offset));
    if !batch.is_opaque() {
        let entries = batch.entries();
        let values = entries.filter(|(offset, _)| offsets.binary_search(offset).is_ok());
        return Ok(thinned(record, values));
    }
    let value = compactor.retain(batch, &offsets);
    let value = value.map_err(|error| malformed(batch, &error.to_string()))?;
    let result = with_value(record, &value);
    if keys_of(
        compactor,
        &StoredBatch::of(batch.offsets.start, result.clone()),
    )? != kept
    {
        let cause = "`Compactor::retain` has kept other records than it was asked to";
        return Err(malformed(batch, cause));
    }
    Ok(result)
}
