//! Random work on a [disk](super::disk) that loses power before each sync and after each acknowledgement.

use test_random::Random;

use super::disk::{Disk, Image, Target};
use super::has_reported_loss;
use crate::file_log::{FileLog, WriteOnce};
use crate::storage::{end_of, numbered};
use crate::{Appended, Log, NewBatch, Record, Retention, Sequence, ShardId};

const SHARDS: [ShardId; 3] = [shard(0), shard(1), shard(2)];
const SYNCS: u64 = 25;
const SEEDS: u64 = 12;
const LARGE_BYTES: u64 = 400;
const CHECKPOINT_BYTES: u64 = 1_000;

const fn shard(number: u32) -> ShardId {
    ShardId { group: 1, number }
}

#[derive(Clone, Default, PartialEq)]
struct Content {
    start: u64,
    records: Vec<Record>,
    /// The end of the last batch, by the table of producers.
    batches_end: u64,
}

impl Content {
    fn read(log: &mut FileLog, id: ShardId) -> Result<Content, String> {
        let extent = log.extent(id);
        extent.damage.map_or(Ok(()), Err)?;
        let mut content = Content {
            start: extent.offsets.start,
            records: Vec::new(),
            batches_end: log.producers(id).map_or(0, |table| table.end),
        };
        while content.end() < extent.offsets.end {
            let records = log.read(id, content.end(), 1 << 20);
            content
                .records
                .extend(records.map_err(|error| error.to_string())?);
        }
        Ok(content)
    }

    fn end(&self) -> u64 {
        end_of(self.start, &self.records)
    }

    /// The first offset of a random record, and its index.
    fn boundary(&self, random: &mut Random) -> Option<(u64, usize)> {
        let index = random.index(self.records.len().max(1));
        Some((
            numbered(self.start, &self.records).nth(index)?.0.start,
            index,
        ))
    }
}

struct Run {
    random: Random,
    skipped: Option<Target>,
    log: FileLog,
    disk: Disk,
    /// For each shard, every state since the last acknowledged one.
    states: [Vec<Content>; 3],
    epoch: u64,
}

fn open(disk: &Disk, mode: WriteOnce) -> Result<FileLog, String> {
    disk.directory.set_clean_shutdown(1).unwrap();
    let mut log = FileLog::opener(mode)(&disk.directory).map_err(|error| error.to_string())?;
    log.checkpoint_bytes = CHECKPOINT_BYTES;
    if let Some(large) = &mut log.large {
        large.large_bytes = LARGE_BYTES;
    }
    Ok(log)
}

impl Run {
    fn new(seed: u64, skipped: Option<Target>) -> Run {
        let disk = Image::default().mount();
        let log = open(&disk, WriteOnce::IfNew).unwrap();
        disk.state.lock().images.clear();
        disk.state.lock().skipped = skipped;
        Run {
            random: Random::scrambled(seed),
            skipped,
            log,
            disk,
            states: SHARDS.map(|_| vec![Content::default()]),
            epoch: 1,
        }
    }

    fn change(&mut self) {
        let index = self.random.index(SHARDS.len());
        let (id, mut content) = (SHARDS[index], self.states[index].last().unwrap().clone());
        match (self.random.below(20), content.boundary(&mut self.random)) {
            (0, _) => {
                content.start = self.random.below(2) * content.end();
                content.records.clear();
                self.log.reset(id, content.start).unwrap();
            }
            (1..=2, Some((end, count))) => {
                self.epoch += 1;
                content.records.truncate(count);
                self.log.truncate(id, end).unwrap();
            }
            (3..=4, Some((start, count))) => {
                content.records.drain(..count);
                content.start = start;
                let retention = Retention::older_than(Retention::END_OF_TIME_MS, start);
                self.log.expire(id, retention).unwrap();
            }
            _ => {
                let record = self.record(content.end());
                self.log.append(id, std::slice::from_ref(&record)).unwrap();
                content.records.push(record);
            }
        }
        content.batches_end = self.log.producers(id).map_or(0, |table| table.end);
        self.states[index].push(content);
    }

    fn record(&mut self, offset: u64) -> Record {
        let length = *self.random.pick(&[0, 30, 250, 500, 500, 3_000]);
        let value = self.random.bytes(length);
        if self.random.one_in(2) {
            return Record::new(self.epoch, 1, value);
        }
        let batch = NewBatch::opaque(value, 3).sequence(Sequence::new(7, offset));
        batch.into_record(self.epoch, 1, Appended { offset, time_ms: 1 })
    }

    /// Runs a sync, beside which the log changes further.
    fn sync(&mut self) -> Result<(), String> {
        let failing = [
            Target::LargeBatch,
            Target::NewSegment,
            Target::WriteAheadLog,
        ];
        self.disk.state.lock().failing = failing.get(self.random.index(15)).copied();
        let covered = self.states.each_ref().map(|states| states.len() - 1);
        let job = self.log.start_sync();
        for _ in 0..self.random.below(3) {
            self.change();
        }
        self.check_live()?;
        let result = job();
        self.check_live()?;
        let images = std::mem::take(&mut self.disk.state.lock().images);
        for image in &images {
            self.check_power_loss(image)?;
        }
        if !images.is_empty() && self.random.one_in(6) {
            let image = self.random.pick(&images).clone();
            return self.restart(image);
        }
        if result.is_ok() {
            for (states, covered) in self.states.iter_mut().zip(covered) {
                states.drain(..covered);
            }
        }
        let image = self.disk.state.lock().image();
        self.check_power_loss(&image)
    }

    fn check_live(&mut self) -> Result<(), String> {
        // The log may drop any durable record from memory at any time.
        self.log
            .shards
            .values_mut()
            .for_each(|shard| shard.release_memory());
        for (id, states) in SHARDS.into_iter().zip(&self.states) {
            if Some(&Content::read(&mut self.log, id)?) != states.last() {
                return Err(format!("the running log has other records in {id:?}"));
            }
        }
        Ok(())
    }

    fn check_power_loss(&mut self, image: &Image) -> Result<(), String> {
        let disk = image.after_power_loss(&mut self.random).mount();
        self.recover(&disk).map(drop)
    }

    /// Opens a disk, and checks that every shard is in a state since its last acknowledged one.
    fn recover(&mut self, disk: &Disk) -> Result<(FileLog, Vec<Content>), String> {
        let mode = *self
            .random
            .pick(&[WriteOnce::Always, WriteOnce::Always, WriteOnce::Never]);
        let mut log = open(disk, mode)?;
        if has_reported_loss(&disk.directory) {
            return Err("the log has reported a loss".to_owned());
        }
        let mut contents = Vec::new();
        for (id, states) in SHARDS.into_iter().zip(&self.states) {
            let content = Content::read(&mut log, id)?;
            if !states.contains(&content) {
                return Err(format!("{id:?} has lost acknowledged changes"));
            }
            contents.push(content);
        }
        Ok((log, contents))
    }

    /// Goes on from a kill or a power loss, perhaps on a disk that is too full for a checkpoint.
    fn restart(&mut self, mut image: Image) -> Result<(), String> {
        if self.random.one_in(2) {
            image = image.after_power_loss(&mut self.random);
        }
        let disk = image.mount();
        disk.state.lock().skipped = self.skipped;
        disk.state.lock().is_full = self.random.one_in(3);
        let (mut log, contents) = self.recover(&disk)?;
        log.sync().map_err(|error| error.to_string())?;
        let images = std::mem::take(&mut disk.state.lock().images);
        for image in &images {
            self.check_power_loss(image)?;
        }
        for (states, content) in self.states.iter_mut().zip(contents) {
            *states = vec![content];
        }
        self.epoch += self.random.below(2);
        self.log = log;
        self.disk = disk;
        let image = self.disk.state.lock().image();
        self.check_power_loss(&image)
    }
}

fn simulate(seed: u64, skipped: Option<Target>) -> Result<(), String> {
    let mut run = Run::new(seed, skipped);
    for _ in 0..SYNCS {
        for _ in 0..run.random.below(6) {
            run.change();
        }
        run.sync()
            .map_err(|error| format!("seed {seed}: {error}"))?;
    }
    Ok(())
}

fn seeds() -> std::ops::Range<u64> {
    let count = std::env::var("SIM_SEEDS").map(|count| count.parse().unwrap());
    0..count.unwrap_or(SEEDS)
}

#[test]
fn power_loss_at_any_step_keeps_acknowledged_changes() {
    assert_eq!(seeds().try_for_each(|seed| simulate(seed, None)), Ok(()));
}

#[test]
fn power_loss_finds_each_missing_sync() {
    for target in [
        Target::WriteAheadLog,
        Target::LargeBatch,
        Target::NewSegment,
        Target::Segment,
    ] {
        let is_found = (0..10 * SEEDS).any(|seed| simulate(seed, Some(target)).is_err());
        assert!(is_found, "{target:?}");
    }
}
