//! Random work on a [disk](super::disk), and what each shard must hold afterwards.

use test_random::Random;

use super::disk::{Disk, Image, REWRITE_THREAD, Target};
use super::has_reported_loss;
use crate::conformance::rewrites::with_gaps;
use crate::file_log::segment::header;
use crate::file_log::{FileLog, SplitManifest, WriteOnce};
use crate::storage::{end_of, numbered};
use crate::{Appended, CompactionMarks, Log, NewBatch, Record, Retention, Sequence, ShardId};

const SHARDS: [ShardId; 3] = [shard(0), shard(1), shard(2)];
const LARGE_BYTES: u64 = 400;
const CHECKPOINT_BYTES: u64 = 1_000;

const fn shard(number: u32) -> ShardId {
    ShardId { group: 1, number }
}

#[derive(Clone, Default)]
pub(super) struct Content {
    start: u64,
    records: Vec<Record>,
    /// The end of the last batch, by the table of producers.
    batches_end: u64,
    marks: CompactionMarks,
}

impl Content {
    /// Whether the log has this content. It may be unable to read the records that `may_be_lost`.
    fn is_in(
        &self,
        log: &mut FileLog,
        id: ShardId,
        may_be_lost: impl Fn(u64, &Record) -> bool,
    ) -> bool {
        let records = || numbered(self.start, &self.records);
        let is_lost = |offset| {
            records().any(|(own, record)| own.contains(&offset) && may_be_lost(own.start, record))
        };
        log.extent(id).offsets == (self.start..self.end())
            && log.producers(id).map_or(0, |table| table.end) == self.batches_end
            && log.compaction(id) == Some(self.marks)
            && records().all(
                |(own, record)| match log.read(id, own.start.max(self.start), 1) {
                    Ok(found) => found.first() == Some(record),
                    Err(_) => may_be_lost(own.start, record),
                },
            )
            && log.damaged_ranges(id).into_iter().flatten().all(is_lost)
    }

    fn has(&self, offset: u64, record: &Record) -> bool {
        numbered(self.start, &self.records)
            .any(|(own, found)| (own.start, found) == (offset, record))
    }

    fn end(&self) -> u64 {
        end_of(self.start, &self.records)
    }

    /// The first offset of a random record, and its index.
    fn boundary(&self, random: &mut Random) -> Option<(u64, usize)> {
        let index = random.index(self.records.len().max(1));
        Some((
            numbered(self.start, &self.records)
                .nth(index)?
                .0
                .start
                .max(self.start),
            index,
        ))
    }
}

/// What the shards must hold.
#[derive(Clone)]
pub(super) struct Expected {
    /// For each shard, every state since the last acknowledged one.
    states: [Vec<Content>; 3],
    /// For each shard, the states that the last acknowledged batch, or a change after it, has replaced.
    replaced: [Vec<Content>; 3],
    /// The shard and the content of a file that a fault has hit.
    pub(super) bad_file: Option<(ShardId, Vec<u8>)>,
    epoch: u64,
}

impl Expected {
    fn was_in_bad_file(&self, id: ShardId, offset: u64, record: &Record) -> bool {
        let stored = [&header(offset, record)[..], &record.value].concat();
        self.bad_file.as_ref().is_some_and(|(shard, bytes)| {
            *shard == id && memchr::memmem::find(bytes, &stored).is_some()
        })
    }

    /// Checks that every shard of an opened log is in a state since its last acknowledged one, and returns those.
    fn after_recovery(&self, log: &mut FileLog) -> Result<Expected, String> {
        let mut next = self.clone();
        for (index, id) in SHARDS.into_iter().enumerate() {
            let states = &self.states[index];
            let is_bad = |offset, record: &Record| self.was_in_bad_file(id, offset, record);
            let mut found = states.iter().find(|state| state.is_in(log, id, is_bad));
            // A bad file under the last pointer looks like a torn write, so its shard loses that batch. The segments
            // that the batch has dropped may be gone.
            if found.is_none()
                && let Some((_, bad_bytes)) =
                    next.bad_file.as_mut().filter(|(shard, _)| *shard == id)
            {
                let may_be_lost = |offset, record: &Record| {
                    is_bad(offset, record) || !states[0].has(offset, record)
                };
                let mut replaced = self.replaced[index].iter();
                found = replaced.rfind(|state| state.is_in(log, id, may_be_lost));
                let records = found
                    .iter()
                    .flat_map(|state| numbered(state.start, &state.records));
                for (own, record) in records.filter(|(own, record)| may_be_lost(own.start, record))
                {
                    bad_bytes.extend(header(own.start, record).iter().chain(&record.value));
                }
            }
            let found = found.ok_or(format!("{id:?} has lost acknowledged changes"))?;
            next.states[index] = vec![found.clone()];
        }
        Ok(next)
    }
}

pub(super) struct Run {
    pub(super) random: Random,
    skipped: Option<Target>,
    layout: WriteOnce,
    pub(super) log: FileLog,
    pub(super) disk: Disk,
    pub(super) expected: Expected,
    /// Whether the changes include marks and rewrites.
    pub(super) compacts: bool,
    /// The rewrite that each shard has prepared, with its first offset.
    drafts: [Option<(u64, Vec<Record>)>; 3],
}

fn open(disk: &Disk, layout: WriteOnce, split: SplitManifest) -> Result<FileLog, String> {
    disk.directory.set_clean_shutdown(1).unwrap();
    let log = FileLog::opener_with(layout, split)(&disk.directory);
    let mut log = log.map_err(|error| error.to_string())?;
    log.checkpoint_bytes = CHECKPOINT_BYTES;
    if let Some(large) = &mut log.large {
        large.large_bytes = LARGE_BYTES;
    }
    Ok(log)
}

impl Run {
    pub(super) fn new(seed: u64, layout: WriteOnce, skipped: Option<Target>) -> Run {
        let disk = Image::default().mount();
        let log = open(&disk, layout, SplitManifest::IfNew).unwrap();
        disk.state.lock().images.clear();
        disk.state.lock().skipped = skipped;
        let mut random = Random::scrambled(seed);
        // Every crash of this run then finds deletions pending.
        if random.one_in(3) {
            log.deleter.close();
        }
        Run {
            random,
            skipped,
            layout,
            log,
            disk,
            compacts: false,
            drafts: Default::default(),
            expected: Expected {
                states: SHARDS.map(|_| vec![Content::default()]),
                replaced: Default::default(),
                bad_file: None,
                epoch: 1,
            },
        }
    }

    /// Makes up to `count` random changes.
    pub(super) fn change_some(&mut self, count: u64) {
        for _ in 0..self.random.below(count + 1) {
            self.change();
        }
    }

    fn change(&mut self) {
        let index = self.random.index(SHARDS.len());
        let (id, mut content) = (
            SHARDS[index],
            self.expected.states[index].last().unwrap().clone(),
        );
        match (self.random.below(20), content.boundary(&mut self.random)) {
            (0, _) => {
                content.start = self.random.below(2) * content.end();
                content.records.clear();
                (content.marks, self.drafts[index]) = Default::default();
                self.log.reset(id, content.start).unwrap();
            }
            (1..=2, Some((end, count))) => {
                self.expected.epoch += 1;
                content.records.truncate(count);
                self.drafts[index] = None;
                self.log.truncate(id, end).unwrap();
            }
            (3..=4, Some((start, count))) => {
                content.records.drain(..count);
                content.start = start;
                let retention = Retention::older_than(Retention::END_OF_TIME_MS, start);
                self.log.expire(id, retention).unwrap();
            }
            (5, Some(_)) => self.log.shards.get_mut(&id).unwrap().close_segment(),
            (6..=11, Some(first)) if self.compacts => self.compact(index, first, &mut content),
            _ => {
                let record = self.record(content.end());
                self.log.append(id, std::slice::from_ref(&record)).unwrap();
                content.records.push(record);
            }
        }
        content.batches_end = self.log.producers(id).map_or(0, |table| table.end);
        self.expected.states[index].push(content);
    }

    /// Finishes the rewrite of the shard with this `index`, or prepares one from the record `first` on.
    fn compact(&mut self, index: usize, first: (u64, usize), content: &mut Content) {
        let id = SHARDS[index];
        if let Some((offset, records)) = self.drafts[index].take() {
            self.log.finish_rewrite(id).unwrap();
            let end = end_of(offset, &records);
            let old = || numbered(content.start, &content.records);
            let all = (old().filter(|(own, _)| own.end <= offset))
                .chain(numbered(offset, &records).filter(|(own, _)| own.end > content.start))
                .chain(old().filter(|(own, _)| own.end > end));
            content.records = all.map(|(_, record)| record.clone()).collect();
            return;
        }
        content.marks.basis = 1 + self.random.below(1_000);
        self.log.set_compaction(id, content.marks, None).unwrap();
        let (offset, rest) = (first.0, &content.records[first.1..]);
        let replaced = &rest[..=self.random.index(rest.len())];
        let mut records = with_gaps(offset, replaced, self.random.bits());
        crate::compaction::clip_gaps(&mut records, offset..u64::MAX);
        if let Ok(job) = self.log.start_rewrite(id, offset, records[..].into()) {
            let thread = std::thread::Builder::new().name(REWRITE_THREAD.to_owned());
            let result = thread.spawn(job).unwrap().join().unwrap();
            self.drafts[index] = result.ok().map(|()| (offset, records));
        }
    }

    fn record(&mut self, offset: u64) -> Record {
        let length = *self.random.pick(&[0, 30, 250, 500, 500, 3_000]);
        let value = self.random.bytes(length);
        if self.random.one_in(2) {
            return Record::new(self.expected.epoch, 1, value);
        }
        let batch = NewBatch::opaque(value, 3).sequence(Sequence::new(7, offset));
        batch.into_record(self.expected.epoch, 1, Appended { offset, time_ms: 1 })
    }

    /// Runs a sync, beside which the log changes further, and calls `check` before and after its job. Returns the disk
    /// as it was before each of its own syncs, and what had to hold at those moments.
    pub(super) fn sync(
        &mut self,
        check: fn(&mut Run) -> Result<(), String>,
    ) -> Result<(Vec<Image>, Expected), String> {
        let covered = self.expected.states.each_ref().map(|all| all.len() - 1);
        // Closing a segment writes no batch, so after such a sync the earlier batch is still the last.
        let has_batch = self.log.wal.unsealed_bytes() > 0;
        let job = self.log.start_sync();
        self.change_some(2);
        check(self)?;
        let result = job();
        check(self)?;
        let images = std::mem::take(&mut self.disk.state.lock().images);
        let before = self.expected.clone();
        if result.is_ok() && covered != [0; 3] {
            let Expected {
                states, replaced, ..
            } = &mut self.expected;
            for ((states, replaced), covered) in states.iter_mut().zip(replaced).zip(covered) {
                if has_batch {
                    replaced.clear();
                }
                replaced.extend(states.drain(..covered));
            }
        }
        Ok((images, before))
    }

    pub(super) fn wait_for_checkpoint(&self) {
        if let Some(running) = &self.log.checkpoint {
            running.checkpoint.wait_for(f64::INFINITY);
        }
    }

    pub(super) fn check_live(&mut self) -> Result<(), String> {
        // The log may drop any durable record from memory at any time.
        for shard in self.log.shards.values_mut() {
            shard.release_memory();
        }
        for (id, states) in SHARDS.into_iter().zip(&self.expected.states) {
            let is_bad =
                |offset, record: &Record| self.expected.was_in_bad_file(id, offset, record);
            if !states.last().unwrap().is_in(&mut self.log, id, is_bad) {
                return Err(format!("the running log has other records in {id:?}"));
            }
        }
        Ok(())
    }

    /// Checks a power loss at the moment of `image`.
    pub(super) fn check_power_loss(
        &mut self,
        image: &Image,
        expected: &Expected,
    ) -> Result<(), String> {
        let disk = image.after_power_loss(&mut self.random).mount();
        self.recover(disk, expected).map(drop)
    }

    pub(super) fn check_power_loss_now(&mut self) -> Result<(), String> {
        let image = self.disk.state.lock().image();
        self.check_power_loss(&image, &self.expected.clone())
    }

    /// Opens a disk, checks it, and returns a run that goes on from there.
    pub(super) fn recover(&mut self, disk: Disk, expected: &Expected) -> Result<Run, String> {
        let layout = *self
            .random
            .pick(&[self.layout, self.layout, WriteOnce::Never]);
        let splits = [
            SplitManifest::Always,
            SplitManifest::Always,
            SplitManifest::Never,
        ];
        disk.state.lock().skipped = self.skipped;
        let mut log = open(&disk, layout, *self.random.pick(&splits))?;
        if has_reported_loss(&disk.directory) {
            return Err("the log has reported a loss".to_owned());
        }
        let mut expected = expected.after_recovery(&mut log)?;
        expected.epoch += self.random.below(2);
        Ok(Run {
            random: Random::scrambled(self.random.bits()),
            skipped: self.skipped,
            layout: self.layout,
            log,
            disk,
            expected,
            compacts: self.compacts,
            drafts: Default::default(),
        })
    }
}

/// The seeds of a simulation: `count`, or as many as `SIM_SEEDS` says.
pub(super) fn seeds(count: u64) -> std::ops::Range<u64> {
    let chosen = std::env::var("SIM_SEEDS").map(|count| count.parse().unwrap());
    0..chosen.unwrap_or(count)
}
