//! A test for implementations of [`Log`].

pub(crate) mod rewrites;

use std::io;
use std::path::Path;

use bytes::Bytes;

use crate::auxiliary::{floor_id, staged_id};
use crate::storage::{end_of, numbered};
use crate::{
    Appended, CompactionMarks, Directory, Log, NewBatch, ProducerTable, Record, Retention,
    Sequence, ShardId,
};

const STEPS: u64 = 2_000;
const SHARDS: [ShardId; 3] = [
    ShardId {
        group: 1,
        number: 0,
    },
    ShardId {
        group: 1,
        number: 1,
    },
    ShardId {
        group: 70_000,
        number: 1,
    },
];
/// The auxiliary logs of one of the [`SHARDS`].
const AUXILIARY: [ShardId; 2] = [staged_id(SHARDS[1]), floor_id(SHARDS[1])];
/// Added to epochs and times, because real ones need more than 32 bits.
const LARGE: u64 = 1 << 40;
const STEPS_PER_EPOCH: u64 = 10;

/// Runs random appends, truncations, resets, commits, expiries, syncs and restarts on a log in a new `directory`, and
/// compares the log with a model. `value` makes a record's value from a number, in a form that the log accepts.
///
/// Shard numbers with the highest bit are tested if the log [keeps auxiliary logs](Log::keeps_auxiliary_logs), which
/// state machines and deletions need. Marks and rewrites are tested if it [supports compaction](Log::compaction).
///
/// A restart in this test only drops and reopens the log, which finds a missing write, but not a missing `fsync`.
///
/// # Errors
/// The first difference, with the step that caused it.
pub fn check<L: Log>(
    directory: impl AsRef<Path>,
    open: impl Fn(&Directory) -> io::Result<L>,
    value: impl Fn(u64) -> Bytes,
) -> Result<(), String> {
    if directory
        .as_ref()
        .read_dir()
        .is_ok_and(|mut entries| entries.next().is_some())
    {
        return Err(format!("{} is not empty", directory.as_ref().display()));
    }
    let directory = Directory::open(directory.as_ref()).map_err(|error| error.to_string())?;
    let open = || open(&directory).map_err(|error| format!("cannot open the log: {error}"));
    // `Directory::report_loss` removes this mark, which shows whether the log has called it.
    directory
        .set_clean_shutdown(1)
        .map_err(|error| error.to_string())?;
    let mut log = open()?;
    if directory.clean_shutdown() != 0 {
        return Err(
            "the log has found no files, and has not called `Directory::report_loss`".to_owned(),
        );
    }
    let mut models = Model::all_for(&log);
    for step in 0..STEPS {
        let draw = |salt: u64, bound: u64| {
            let mut hasher = std::hash::DefaultHasher::new();
            std::hash::Hash::hash(&(step, salt), &mut hasher);
            std::hash::Hasher::finish(&hasher) % bound
        };
        let chosen = draw(0, models.len() as u64) as usize;
        let model = &mut models[chosen];
        let offset = model.committed + draw(1, model.content().end() - model.committed + 1);
        let uncommitted = model.content().start_of(offset);
        let record = |index| {
            Record::new(
                LARGE + step / STEPS_PER_EPOCH,
                LARGE + step,
                value(step * STEPS + index),
            )
        };
        let (action, result) = match draw(2, 40) {
            0 => ("reset", model.reset(&mut log, draw(3, 2) * step)),
            1..=3 => ("truncate", model.truncate(&mut log, uncommitted)),
            4..=5 => (
                "expire",
                model.expire(&mut log, LARGE + step - draw(3, 100)),
            ),
            6..=9 => {
                model.committed = uncommitted;
                log.commit(model.id, uncommitted);
                ("commit", Ok(()))
            }
            10..=13 => {
                models.iter_mut().for_each(Model::sync);
                (
                    "sync",
                    if draw(3, 2) == 0 {
                        log.sync()
                    } else {
                        log.start_sync()()
                    },
                )
            }
            14 => {
                drop(log);
                log = open()?;
                (
                    "restart",
                    models
                        .iter_mut()
                        .try_for_each(|model| model.recover(&mut log))
                        .and_then(|()| log.sync()),
                )
            }
            15..=22 if log.keeps_batches() => {
                let batch = NewBatch::opaque(value(step), 1 + draw(3, 9) as u32)
                    .timestamp(LARGE + draw(5, STEPS));
                ("append", model.append_batch(&mut log, batch, record(0)))
            }
            23..=24 if log.compaction(model.id).is_some() => ("mark", model.mark(&mut log, step)),
            25..=26 if log.compaction(model.id).is_some() => {
                let start = model.content().start;
                let offset = start + draw(3, model.committed.saturating_sub(start) + 1) / 2;
                (
                    "rewrite",
                    model.rewrite(&mut log, offset, draw(5, u64::MAX)),
                )
            }
            _ => (
                "append",
                model.append(&mut log, (0..draw(3, 4)).map(record).collect()),
            ),
        };
        result
            .and_then(|()| {
                models
                    .iter()
                    .try_for_each(|model| model.compare(&mut log, draw(4, 300) as usize + 1))
            })
            .map_err(|error| format!("step {step}, {action}: {error}"))?;
    }
    Ok(())
}

/// The state of one shard's log, as the model expects it or as the log returns it.
#[derive(Clone, Debug, Default, PartialEq)]
struct Content {
    start: u64,
    records: Vec<Record>,
    /// The next sequence number of producer 0, by the table of producers, which outlasts the records.
    next_sequence: u64,
    marks: CompactionMarks,
}

impl Content {
    fn end(&self) -> u64 {
        end_of(self.start, &self.records)
    }

    fn count_before(&self, offset: u64) -> usize {
        numbered(self.start, &self.records)
            .take_while(|(own, _)| own.end <= offset)
            .count()
    }

    /// The first offset of the record that contains `offset`, or the end if `offset` lies beyond it.
    fn start_of(&self, offset: u64) -> u64 {
        end_of(self.start, &self.records[..self.count_before(offset)])
    }

    fn read(log: &mut impl Log, id: ShardId, bytes: usize) -> io::Result<Content> {
        let offsets = log.extent(id).offsets;
        let mut content = Content {
            start: offsets.start,
            records: Vec::new(),
            next_sequence: next_sequence(log, id),
            marks: log.compaction(id).unwrap_or_default(),
        };
        while content.end() < offsets.end {
            let records = log.read(id, content.end(), bytes)?;
            ensure(!records.is_empty(), "a read returns no record")?;
            ensure(
                log.epoch_at(id, content.end())? == records[0].epoch,
                "epoch_at differs from the record's epoch",
            )?;
            let jobs = [
                log.start_read(id, content.end(), bytes),
                log.start_scrub(id, content.end(), bytes),
            ];
            for job in jobs.into_iter().flatten() {
                let found = job()?;
                ensure(
                    !found.is_empty()
                        && (found.starts_with(&records) || records.starts_with(&found)),
                    "a job returns other records than a read",
                )?;
            }
            content.records.extend(records);
        }
        ensure(
            content.end() == offsets.end,
            "a read returns records beyond the end",
        )?;
        Ok(content)
    }
}

/// The sequence number that the log's table of producers expects next from producer 0.
fn next_sequence(log: &impl Log, id: ShardId) -> u64 {
    match log
        .producers(id)
        .unwrap_or_default()
        .check(Sequence::new(0, u64::MAX), 1)
    {
        Err(crate::producer_table::Error::OutOfSequence(next)) => next,
        _ => u64::MAX,
    }
}

fn batch_offsets(records: &[Record]) -> u64 {
    records
        .iter()
        .filter(|record| record.is_batch)
        .map(Record::span)
        .sum()
}

/// What the log must hold for one shard.
struct Model {
    id: ShardId,
    /// Every state of the shard since the last sync, oldest first. A restart may lead to any of them.
    states: Vec<Content>,
    committed: u64,
    /// The highest commit offset before any reset since the last sync.
    committed_max: u64,
}

fn ensure(holds: bool, otherwise: impl std::fmt::Display) -> io::Result<()> {
    if holds {
        Ok(())
    } else {
        Err(io::Error::other(otherwise.to_string()))
    }
}

impl Model {
    /// The empty models of the shards with which `log` is tested.
    fn all_for(log: &impl Log) -> Vec<Model> {
        let auxiliary = log.keeps_auxiliary_logs().then_some(AUXILIARY);
        let ids = SHARDS.into_iter().chain(auxiliary.into_iter().flatten());
        Vec::from_iter(ids.map(|id| Model {
            id,
            states: vec![Content::default()],
            committed: 0,
            committed_max: 0,
        }))
    }

    fn content(&self) -> &Content {
        &self.states[self.states.len() - 1]
    }

    fn change(&mut self, change: impl FnOnce(&mut Content)) {
        let mut content = self.content().clone();
        change(&mut content);
        self.states.push(content);
    }

    fn append(&mut self, log: &mut impl Log, records: Vec<Record>) -> io::Result<()> {
        for record in &records {
            self.change(|content| {
                content.next_sequence += batch_offsets(std::slice::from_ref(record));
                content.records.push(record.clone());
            });
        }
        log.append(self.id, &records)
    }

    fn append_batch(
        &mut self,
        log: &mut impl Log,
        batch: NewBatch,
        Record { epoch, time_ms, .. }: Record,
    ) -> io::Result<()> {
        let appended = Appended {
            offset: self.content().end(),
            time_ms,
        };
        let batch = batch.sequence(Sequence::new(0, self.content().next_sequence));
        self.append(log, vec![batch.into_record(epoch, time_ms, appended)])
    }

    fn truncate(&mut self, log: &mut impl Log, end: u64) -> io::Result<()> {
        if end == self.content().end() {
            return Ok(());
        }
        let count = self.content().count_before(end);
        self.change(|content| {
            content.next_sequence -= batch_offsets(&content.records.split_off(count))
        });
        log.truncate(self.id, end)
    }

    fn reset(&mut self, log: &mut impl Log, start: u64) -> io::Result<()> {
        let kept = log
            .producers(self.id)
            .filter(|_| start >= self.content().end().max(1));
        let next_sequence = kept.as_ref().map_or(0, |_| self.content().next_sequence);
        self.states.push(Content {
            start,
            records: Vec::new(),
            next_sequence,
            marks: CompactionMarks::default(),
        });
        self.committed_max = self.committed_max.max(self.committed);
        self.committed = start;
        match kept {
            Some(table) => log.reset_with(self.id, start, ProducerTable::clone(&table))?,
            None => log.reset(self.id, start)?,
        }
        ensure(
            start > 0 || !log.shards().contains(&self.id),
            "a deleted shard is still listed",
        )
    }

    fn expire(&mut self, log: &mut impl Log, oldest_ms: u64) -> io::Result<()> {
        log.expire(self.id, Retention::older_than(oldest_ms, self.committed))?;
        let start = log.extent(self.id).offsets.start;
        ensure(
            (self.content().start..=self.committed).contains(&start),
            "records from keep_from on were deleted",
        )?;
        let count = self.content().count_before(start);
        ensure(
            self.content().records[..count]
                .iter()
                .all(|record| record.time_ms < oldest_ms),
            "a record was deleted before it had expired",
        )?;
        self.change(|content| {
            *content = Content {
                start,
                records: content.records.split_off(count),
                ..*content
            }
        });
        Ok(())
    }

    fn sync(&mut self) {
        self.committed_max = 0;
        self.states.drain(..self.states.len() - 1);
    }

    fn recover(&mut self, log: &mut impl Log) -> io::Result<()> {
        let found = Content::read(log, self.id, crate::APPEND_BYTES_MAX)?;
        ensure(
            self.states.contains(&found),
            format_args!(
                "{:?} has the offsets {}..{}, in a state that it has not had since its last sync",
                self.id,
                found.start,
                found.end()
            ),
        )?;
        // The restart may have undone a reset.
        let committed = self
            .committed
            .max(log.stored_commit(self.id).min(self.committed_max));
        self.committed = found.start_of(committed.max(found.marks.basis));
        self.states = vec![found];
        Ok(())
    }

    fn compare(&self, log: &mut impl Log, bytes: usize) -> io::Result<()> {
        let Model { id, .. } = *self;
        let expected = self.content();
        let extent = log.extent(id);
        ensure(
            extent.offsets == (expected.start..expected.end()),
            format_args!(
                "{id:?} has the offsets {:?} instead of {}..{}",
                extent.offsets,
                expected.start,
                expected.end()
            ),
        )?;
        ensure(
            expected.end() == 0 || log.shards().contains(&id),
            format_args!("{id:?} is not listed"),
        )?;
        ensure(
            log.stored_commit(id) <= self.committed,
            format_args!("{id:?} stores a commit offset beyond its committed records"),
        )?;
        let found = Content::read(log, id, bytes)?;
        ensure(
            found.next_sequence == expected.next_sequence,
            "the table of producers differs from the batches",
        )?;
        ensure(
            found.marks == expected.marks,
            "the marks differ from the last ones",
        )?;
        if let Some((offsets, record)) =
            numbered(expected.start, &expected.records).nth(bytes % expected.records.len().max(1))
        {
            ensure(
                log.read(id, offsets.end - 1, 1)?.first() == Some(record),
                "a batch is not read at its last offset",
            )?;
            ensure(
                log.seek(id, expected.start, record.lookup_ms()) <= Some(offsets.start),
                "seek passes a record that is late enough",
            )?;
        }
        found
            .records
            .iter()
            .zip(&expected.records)
            .try_for_each(|(found, expected)| {
                ensure(
                    found == expected,
                    format_args!("{id:?} has {found:?} instead of {expected:?}"),
                )
            })
    }
}
