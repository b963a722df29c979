//! Finds and repairs the corrupt records of segments.
//!
//! A bad block can take seconds to fail, and a repair needs two syncs. So that work is done by jobs, which need nothing
//! of the log, and leave a [`Finding`] that the log takes in with its next call.

use std::collections::HashMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::chunk::Chunk;
use super::disk::{sync_data, sync_path};
use super::examine::{Examined, examine};
use super::filler::{self, Filler};
use super::sectors::is_denied;
use super::segment::CORRUPT_EXTENSION;
use super::segment::{Cache, CorruptRange, Reader, Segment};
use super::wal::Change;
use super::{FileLog, holding};
use crate::storage::corrupt;
use crate::{ReadJob, Record, ShardId, SyncJob, pool};

/// The most failed reads that are remembered. Beyond that, all are dropped.
const FAILURES_MAX: usize = 10_000;
/// The least time between two looks of one shard at a file that was unreadable.
const RECHECK_TIME: Duration = Duration::from_secs(1);

/// What jobs have found.
#[derive(Default)]
pub(super) struct Findings {
    new: Arc<Mutex<Vec<Finding>>>,
    /// Why the last job has failed to read a shard at an offset.
    failures: HashMap<(ShardId, u64), io::Error>,
}

impl Findings {
    /// Has the failed reads of a shard repeated, because they may succeed after a repair or a rewrite.
    pub(super) fn void_failures(&mut self, shard: ShardId) {
        let failures = self.failures.iter_mut();
        failures
            .filter(|((own, _), _)| *own == shard)
            .for_each(|(_, error)| *error = ErrorKind::WouldBlock.into());
    }
}

/// The segment on which a job works.
struct Place {
    directory: PathBuf,
    shard: ShardId,
    segment: Segment,
    offset: u64,
    /// The number of repairs that the shard had had when the job began.
    repairs: u64,
}

struct Finding {
    place: Place,
    examined: Option<Examined>,
    outcome: Outcome,
}

enum Outcome {
    /// A read has succeeded at its second attempt, or the job has only examined the segment.
    Read,
    ReadFailed(io::Error),
    Repaired(Vec<Record>),
    RepairFailed,
}

fn copy_of(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}

impl Place {
    fn path(&self) -> PathBuf {
        self.segment.path(&self.directory, self.shard)
    }

    /// Reads about `bytes`. After corruption, it examines the whole segment.
    fn read(
        self,
        reader: &Reader,
        bytes: u64,
        cache: Cache,
        findings: &Mutex<Vec<Finding>>,
    ) -> io::Result<Vec<Record>> {
        let path = self.path();
        let read = |segment: &Segment| reader.read(&path, segment, self.offset, bytes, cache);
        let error = match read(&self.segment) {
            Ok(records) => return Ok(records),
            Err(error) => error,
        };
        let examined = (error.kind() == ErrorKind::InvalidData).then(|| {
            reader.forget(self.segment.number);
            examine(&path, &self.segment, self.segment.start, 0)
        });
        let (result, examined) = match examined {
            // The error may have been transient, or the size of a segment that stands for lost batches was unknown.
            Some(Ok(examined)) if !examined.is_corrupt_at(self.offset) => {
                let bytes = self.segment.bytes.max(examined.intact_bytes);
                (
                    read(&Segment {
                        bytes,
                        ..self.segment.clone()
                    }),
                    Some(examined),
                )
            }
            Some(Ok(examined)) => (Err(error), Some(examined)),
            Some(Err(error)) => (Err(error), None),
            None => (Err(error), None),
        };
        let outcome = result
            .as_ref()
            .err()
            .map_or(Outcome::Read, |error| Outcome::ReadFailed(copy_of(error)));
        findings.lock().push(Finding {
            place: self,
            examined,
            outcome,
        });
        result
    }

    /// Overwrites the records of a corrupt `range` from this place on with `records`. Only corrupt bytes are written,
    /// so a crash during the repair corrupts nothing more.
    fn repair(
        self,
        range: &CorruptRange,
        filler: Filler,
        records: Vec<Record>,
        findings: &Mutex<Vec<Finding>>,
    ) -> io::Result<()> {
        let path = self.path();
        let write = || {
            // The file may be whole, so it keeps its name until another replica supplies its records.
            if is_denied(&path) {
                fs::rename(&path, path.with_extension(CORRUPT_EXTENSION))?;
            }
            let (segment, mut all) = filler.lead_up_to(self.offset, range, &self.segment, &path)?;
            all.extend_from_slice(&records);
            let chunk = Chunk::new(self.shard, segment, all);
            let file = chunk.open(&self.directory, 0)?;
            chunk.write(&file, filler::headers(&chunk, self.offset))?;
            sync_data(&file, &path)?;
            sync_path(&self.directory)?;
            examine(&path, &self.segment, range.offsets.start, range.position)
        };
        let written = write();
        let (result, examined) = match written {
            Ok(examined) if examined.is_corrupt_at(self.offset) => (
                Err(corrupt("the rewritten records are unreadable too")),
                Some(examined),
            ),
            Ok(examined) => (Ok(()), Some(examined)),
            Err(error) => (Err(error), None),
        };
        let outcome = if result.is_ok() {
            Outcome::Repaired(records)
        } else {
            Outcome::RepairFailed
        };
        findings.lock().push(Finding {
            place: self,
            examined,
            outcome,
        });
        result
    }
}

impl FileLog {
    /// The place of the record at `offset`, which is not in memory.
    fn place(&mut self, shard: ShardId, offset: u64) -> io::Result<Place> {
        let log = holding(&mut self.shards, shard, offset)?;
        Ok(Place {
            directory: self.path.clone(),
            shard,
            segment: log.segment_of(offset)?,
            offset,
            repairs: log.repairs,
        })
    }

    /// The job for a read at `offset`, unless that record is in memory.
    pub(super) fn start_job(
        &mut self,
        shard: ShardId,
        offset: u64,
        bytes: usize,
        cache: Cache,
    ) -> Option<ReadJob> {
        holding(&mut self.shards, shard, offset)
            .ok()
            .filter(|log| offset < log.memory_start())?;
        self.take_findings();
        self.recheck_job(shard, offset, bytes)
            .or_else(|| self.read_job(shard, offset, bytes, cache).ok())
    }

    /// The job that examines a file again of which no record could be read, if that is due. An administrator may have
    /// restored the file or its permissions.
    fn recheck_job(&mut self, shard: ShardId, offset: u64, bytes: usize) -> Option<ReadJob> {
        let log = self.shards.get_mut(&shard)?;
        let corrupt = log.corrupt_range(offset)?.offsets.clone();
        let segment = log.segment_of(offset).ok()?;
        if corrupt.start > segment.start
            || corrupt.end < segment.end
            || log
                .rechecked
                .is_some_and(|last| last.elapsed() < RECHECK_TIME)
        {
            return None;
        }
        log.rechecked = Some(Instant::now());
        let known = self.read_job(shard, offset, bytes, Cache::Use).ok()?;
        let place = self.place(shard, offset).ok()?;
        let (reader, findings) = (self.reader.clone(), Arc::clone(&self.findings.new));
        Some(Box::new(move || {
            let path = place.path();
            let examined = examine(&path, &segment, segment.start, 0).ok();
            let Some(examined) = examined.filter(|examined| !examined.is_corrupt_at(offset)) else {
                return known();
            };
            findings.lock().push(Finding {
                place,
                examined: Some(examined),
                outcome: Outcome::Read,
            });
            reader.read(&path, &segment, offset, bytes as u64, Cache::Use)
        }))
    }

    /// The job that reads a segment at `offset`. It does not touch records that are known to be corrupt.
    pub(super) fn read_job(
        &mut self,
        shard: ShardId,
        offset: u64,
        bytes: usize,
        cache: Cache,
    ) -> io::Result<ReadJob> {
        let place = self.place(shard, offset)?;
        if self.is_known_corrupt(shard, offset) {
            let known = self
                .failure(shard, offset)
                .filter(|error| error.kind() == ErrorKind::InvalidData);
            let error = known.unwrap_or_else(|| {
                corrupt(format!(
                    "{}: record {offset} is corrupt",
                    place.path().display()
                ))
            });
            return Ok(Box::new(|| Err(error)));
        }
        self.findings.failures.remove(&(shard, offset));
        let (reader, findings) = (self.reader.clone(), Arc::clone(&self.findings.new));
        Ok(Box::new(move || {
            place.read(&reader, bytes as u64, cache, &findings)
        }))
    }

    fn is_known_corrupt(&self, shard: ShardId, offset: u64) -> bool {
        let log = self.shards.get(&shard);
        log.is_some_and(|log| log.corrupt_range(offset).is_some())
    }

    /// Why the last job has failed to read at `offset`, if it has.
    fn failure(&self, shard: ShardId, offset: u64) -> Option<io::Error> {
        self.findings.failures.get(&(shard, offset)).map(copy_of)
    }

    /// Reads a segment on this thread, unless a job has just failed to.
    pub(super) fn read_segment(
        &mut self,
        shard: ShardId,
        offset: u64,
        bytes: usize,
    ) -> io::Result<Vec<Record>> {
        let is_known = self.is_known_corrupt(shard, offset);
        match self.failure(shard, offset) {
            Some(error) if !is_known || error.kind() == ErrorKind::InvalidData => {
                return Err(error);
            }
            _ => {}
        }
        let result = self.read_job(shard, offset, bytes, Cache::Use)?();
        self.take_findings();
        // A caller without jobs expects the next read to try again.
        self.findings.failures.remove(&(shard, offset));
        result
    }

    /// The job that overwrites the corrupt range which begins at `offset` with `records`.
    pub(super) fn repair_job(
        &mut self,
        shard: ShardId,
        offset: u64,
        records: &[Record],
    ) -> io::Result<SyncJob> {
        let place = self.place(shard, offset)?;
        let log = holding(&mut self.shards, shard, offset)?;
        let range = log.corrupt_range(offset);
        let range = range.filter(|range| range.offsets.start.max(log.start) == offset);
        let range = range
            .ok_or_else(|| corrupt(format!("no corrupt range begins at offset {offset}")))?
            .clone();
        let filler = match log.producers {
            Some(_) => Filler::Batches,
            None => Filler::Records,
        };
        let (records, findings) = (records.to_vec(), Arc::clone(&self.findings.new));
        Ok(Box::new(move || {
            place.repair(&range, filler, records, &findings)
        }))
    }

    /// Checks in the background whether the file of a shard's last segment, to which a write has failed, still has its
    /// records.
    pub(super) fn check_last_segment(&mut self, shard: ShardId) {
        let Some(log) = self.shards.get_mut(&shard) else {
            return;
        };
        log.release_memory();
        let last = log.segments.back().map(|last| last.start.max(log.start));
        let Some(place) = last.and_then(|offset| self.place(shard, offset).ok()) else {
            return;
        };
        let findings = Arc::clone(&self.findings.new);
        pool::spawn(move || {
            let (path, segment) = (place.path(), &place.segment);
            if segment.is_cut_short(&path) {
                let examined = examine(&path, segment, segment.start, 0).ok();
                findings.lock().push(Finding {
                    place,
                    examined,
                    outcome: Outcome::Read,
                });
            }
        });
    }

    /// Takes in what the jobs have found since the last call.
    pub(super) fn take_findings(&mut self) {
        let findings = std::mem::take(&mut *self.findings.new.lock());
        findings
            .into_iter()
            .for_each(|finding| self.take_finding(finding));
    }

    fn take_finding(
        &mut self,
        Finding {
            place,
            examined,
            outcome,
        }: Finding,
    ) {
        let Place { shard, offset, .. } = place;
        let log = self.shards.get_mut(&shard);
        let listed = log.and_then(|log| Some((log.segments.index_of(&place.segment)?, log)));
        let Some((index, log)) = listed else {
            // A repair may have recreated the file of a segment that was deleted meanwhile.
            return self.wal.garbage.truncated.push(place.segment.file(shard));
        };
        // A read that ran beside a repair may have seen the records before they were replaced.
        let is_outdated = log.repairs != place.repairs
            && matches!(outcome, Outcome::Read | Outcome::ReadFailed(_));
        if let Some(examined) = examined.filter(|_| !is_outdated) {
            log.set_corrupt_ranges(index, examined);
        }
        match outcome {
            Outcome::ReadFailed(error) => {
                if self.findings.failures.len() >= FAILURES_MAX {
                    self.findings.failures.clear();
                }
                let error = if is_outdated {
                    ErrorKind::WouldBlock.into()
                } else {
                    error
                };
                self.findings.failures.insert((shard, offset), error);
            }
            Outcome::Repaired(records) => {
                self.findings.void_failures(shard);
                if let Some(changed) = log.note_repair(index, offset, &records) {
                    self.change(shard, Change::Producers(changed));
                }
            }
            Outcome::Read => drop(self.findings.failures.remove(&(shard, offset))),
            Outcome::RepairFailed => {}
        }
    }
}
