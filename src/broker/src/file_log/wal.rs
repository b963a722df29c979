//! The write-ahead log. Its generations overwrite two files in turn, so a sync changes no metadata and needs no space.
//!
//! Each sync writes one batch: `mark: u64, checksum: u32, length: u32, changes`. The mark names the generation.
//! Afterwards the file `synced` gets the end of the batch. That file is not synced itself, so it can be behind but
//! never ahead. A bad batch is a torn write if it is the last one and begins at or after that end, and otherwise
//! corruption. The replay continues after a corrupt batch, by the [`Anchor`]s of the later batches.

use std::collections::{HashMap, VecDeque};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use crc32c::crc32c;
use parking_lot::Mutex;
use prost::Message;

use super::gaps::Anchor;
use super::sectors::salvage;
use crate::storage::{corrupt, is_full, sync_path};
use crate::{ProducerTable, Record, ShardId, SyncJob};

const MARK_BYTES: usize = size_of::<u64>();
/// The size of a batch's mark and checksum, which precede the part that the checksum covers.
const UNCOVERED_BYTES: usize = MARK_BYTES + size_of::<u32>();
const HEADER_BYTES: usize = UNCOVERED_BYTES + size_of::<u32>();
/// The most memory that is allocated in advance for a new batch.
const CAPACITY_BYTES_MAX: usize = 4 << 20;
/// A file of the write-ahead log grows by this many zeros at a time.
const GROWTH_BYTES: usize = 256 << 10;
/// A file grows when less than this is left, so that deletions and commit offsets still fit once the disk is full.
const SPARE_BYTES: u64 = 64 << 10;

const SYNCED_FILE: &str = "synced";
pub(super) const FILES: [&str; 3] = ["wal-0", "wal-1", SYNCED_FILE];

/// A pseudo shard. Commit offsets and anchors are stored as its records, and the same batch deletes it again. Version
/// 0.5.0 replays that without effect, while it would reject a new kind of change.
const NOTES: ShardId = ShardId {
    group: u32::MAX,
    number: u32::MAX,
};
/// The epoch that marks a record of [`NOTES`] with commit offsets: `(group: u32, number: u32, end: u64)*`.
const COMMITS: u64 = 0;
/// The epoch that marks a record of [`NOTES`] with anchors: `(group: u32, number: u32, length-delimited anchor)*`.
const ANCHORS: u64 = 1;

const APPEND: u8 = 1;
const TRUNCATE: u8 = 2;
const TRIM: u8 = 3;
const RESET: u8 = 4;
/// The kind of change that ends a generation.
const LAST: u8 = 5;
/// The kind of change that appends a batch. Version 0.5.0 rejects a log with this kind or with [`PRODUCERS`].
const APPEND_BATCH: u8 = 6;
const PRODUCERS: u8 = 7;

/// A change of one shard, as the write-ahead log records it.
pub(super) enum Change {
    Append(Record),
    /// Removes the records from this offset on.
    Truncate(u64),
    /// Removes the records before this offset.
    Trim(u64),
    /// Removes all records, and continues at this offset.
    Reset(u64),
    Producers(Arc<ProducerTable>),
}

/// Collects the changes of all shards in one batch for each sync.
pub(super) struct Wal {
    pub(super) salt: u64,
    pub(super) generation: u64,
    pub(super) garbage: Garbage,
    /// The shards that the next batch changes, as they were before it.
    pub(super) anchors: HashMap<ShardId, Anchor>,
    /// The next batch, with room for its header.
    batch: Vec<u8>,
    position: u64,
    writer: Arc<Mutex<Writer>>,
}

/// The part of the write-ahead log that the sync jobs use on their threads.
struct Writer {
    /// The files of the even and the odd generations, each with its length.
    files: [(File, u64); 2],
    synced: File,
    /// The sealed batches that are not synced yet. After a failed sync, only writing a batch again makes it durable.
    pending: VecDeque<Batch>,
}

struct Batch {
    generation: u64,
    position: u64,
    bytes: Vec<u8>,
    garbage: Garbage,
}

/// Segments to delete once a batch is synced.
#[derive(Default)]
pub(super) struct Garbage {
    /// The segments that were truncated away. A crash before the sync makes them a part of the log again.
    pub(super) truncated: Vec<PathBuf>,
    /// The segments whose records have expired, or whose shard was reset. If the batch does not fit, they are deleted
    /// first to make room.
    pub(super) obsolete: Vec<PathBuf>,
}

/// Deletes files, and ignores errors. The next start deletes any segments that are left.
pub(super) fn delete(segments: impl IntoIterator<Item = PathBuf>) {
    for segment in segments {
        let _ = fs::remove_file(segment);
    }
}

fn path(directory: &Path, generation: u64) -> PathBuf {
    directory.join(FILES[generation as usize % 2])
}

fn fill_header(batch: &mut [u8], mark: u64) {
    let length = (batch.len() - HEADER_BYTES) as u32;
    let (mut head, covered) = batch.split_at_mut(UNCOVERED_BYTES);
    (&mut *covered).put_u32(length);
    head.put_u64(mark);
    head.put_u32(crc32c(covered));
}

impl Wal {
    pub(super) fn open(directory: &Path, salt: u64, generation: u64) -> io::Result<Wal> {
        let open = |path: PathBuf| {
            let file = File::options()
                .write(true)
                .create(true)
                .truncate(false)
                .open(path)?;
            let length = file.metadata()?.len().max(HEADER_BYTES as u64);
            file.set_len(length)?;
            file.sync_all()?;
            io::Result::Ok((file, length))
        };
        let writer = Writer {
            files: [open(path(directory, 0))?, open(path(directory, 1))?],
            synced: open(directory.join(SYNCED_FILE))?.0,
            pending: VecDeque::new(),
        };
        sync_path(directory)?;
        Ok(Wal {
            salt,
            generation,
            garbage: Garbage::default(),
            anchors: HashMap::new(),
            batch: vec![0; HEADER_BYTES],
            position: 0,
            writer: Arc::new(Mutex::new(writer)),
        })
    }

    /// Continues the write-ahead log after a replayed batch. The batch is written again, because its sync may have
    /// failed.
    pub(super) fn resume_after(&mut self, batch: &Replayed) {
        self.generation = batch.generation;
        self.position = batch.position + batch.bytes.len() as u64;
        self.writer.lock().pending.push_back(Batch {
            generation: batch.generation,
            position: batch.position,
            bytes: batch.bytes.to_vec(),
            garbage: Garbage::default(),
        });
        if batch.ends_generation {
            self.next_generation();
        }
    }

    /// The size of the current generation, including the batch that is not sealed yet.
    pub(super) fn bytes(&self) -> u64 {
        self.position + self.batch.len() as u64
    }

    pub(super) fn is_written(&self) -> bool {
        self.writer.lock().pending.is_empty()
    }

    fn next_generation(&mut self) {
        self.generation += 1;
        self.position = 0;
    }

    pub(super) fn push(&mut self, shard: ShardId, change: &Change) {
        let mut table = Vec::new();
        let (kind, number) = match change {
            Change::Producers(producers) => {
                table = producers.encode();
                (PRODUCERS, table.len() as u64)
            }
            Change::Append(record) if record.is_batch => (APPEND_BATCH, record.epoch),
            Change::Append(record) => (APPEND, record.epoch),
            Change::Truncate(end) => (TRUNCATE, *end),
            Change::Trim(start) => (TRIM, *start),
            Change::Reset(start) => (RESET, *start),
        };
        self.batch.put_u8(kind);
        encode_shard(&mut self.batch, shard);
        self.batch.put_u64(number);
        self.batch.put_slice(&table);
        if let Change::Append(record) = change {
            self.batch.put_u64(record.time_ms);
            self.batch.put_u32(record.value.len() as u32);
            self.batch.put_slice(&record.value);
        }
    }

    /// Adds the commit offsets and the anchors to the next batch. They must follow all other changes of that batch.
    pub(super) fn push_notes(&mut self, commits: impl Iterator<Item = (ShardId, u64)>) {
        let mut ends = Vec::new();
        for (shard, end) in commits {
            encode_shard(&mut ends, shard);
            ends.put_u64(end);
        }
        let mut anchors = Vec::new();
        for (shard, anchor) in self.anchors.drain() {
            encode_shard(&mut anchors, shard);
            anchors.extend(anchor.encode_length_delimited_to_vec());
        }
        if ends.is_empty() && anchors.is_empty() {
            return;
        }
        self.push(NOTES, &Change::Append(Record::new(COMMITS, 0, ends)));
        self.push(NOTES, &Change::Append(Record::new(ANCHORS, 0, anchors)));
        self.push(NOTES, &Change::Reset(0));
    }

    /// Ends the current batch, and returns the job that writes and syncs it. With `is_last`, the batch ends its
    /// generation.
    pub(super) fn seal_batch(&mut self, is_last: bool) -> SyncJob {
        if is_last {
            self.batch.put_u8(LAST);
        }
        if self.batch.len() > HEADER_BYTES {
            // Allocate the next batch in advance, because growing it would copy its records again.
            let mut next = Vec::with_capacity(CAPACITY_BYTES_MAX.min(2 * self.batch.len()));
            next.resize(HEADER_BYTES, 0);
            let bytes = std::mem::replace(&mut self.batch, next);
            let batch = Batch {
                generation: self.generation,
                position: self.position,
                garbage: std::mem::take(&mut self.garbage),
                bytes,
            };
            self.position += batch.bytes.len() as u64;
            self.writer.lock().pending.push_back(batch);
        }
        if is_last {
            self.next_generation();
        }
        let writer = Arc::clone(&self.writer);
        let salt = self.salt;
        Box::new(move || writer.lock().write(salt))
    }
}

impl Writer {
    fn write(&mut self, salt: u64) -> io::Result<()> {
        match self.write_pending(salt) {
            Err(error) if is_full(&error) => {
                for batch in &mut self.pending {
                    delete(batch.garbage.obsolete.drain(..));
                }
                self.write_pending(salt)
            }
            result => result,
        }
    }

    fn write_pending(&mut self, salt: u64) -> io::Result<()> {
        while let Some(batch) = self.pending.front_mut() {
            let (file, length) = &mut self.files[batch.generation as usize % 2];
            let mark = salt ^ batch.generation;
            let end = batch.position + batch.bytes.len() as u64;
            fill_header(&mut batch.bytes, mark);
            file.write_all_at(&batch.bytes, batch.position)?;
            if end + SPARE_BYTES > *length {
                match file.write_all_at(&vec![0; GROWTH_BYTES], end) {
                    Ok(()) => *length = end + GROWTH_BYTES as u64,
                    Err(error) if is_full(&error) => {}
                    Err(error) => return Err(error),
                }
            }
            file.sync_data()?;
            let mut stamp = vec![0; HEADER_BYTES];
            stamp.put_u64(batch.generation);
            stamp.put_u64(end);
            fill_header(&mut stamp, salt);
            self.synced.write_all_at(&stamp, 0)?;
            delete(batch.garbage.truncated.drain(..));
            delete(batch.garbage.obsolete.drain(..));
            self.pending.pop_front();
        }
        Ok(())
    }
}

/// What a replay has found in the files of the write-ahead log.
#[derive(Default)]
pub(super) struct Replay {
    pub(super) batches: Vec<Replayed>,
    /// Whether no synced change is missing.
    pub(super) is_complete: bool,
    pub(super) has_bad_sectors: bool,
}

/// An intact batch that a replay has read.
#[derive(Default)]
pub(super) struct Replayed {
    generation: u64,
    position: u64,
    bytes: Bytes,
    pub(super) changes: Vec<(ShardId, Change)>,
    pub(super) commits: Vec<(ShardId, u64)>,
    pub(super) anchors: Vec<(ShardId, Anchor)>,
    /// Whether batches directly before this one are lost.
    pub(super) follows_gap: bool,
    pub(super) ends_generation: bool,
}

/// Reads the generation of the manifest, and the next one if a checkpoint was cut short.
pub(super) fn replay(directory: &Path, salt: u64, first: u64) -> io::Result<Replay> {
    let mut replay = Replay::default();
    let mut has_gap = false;
    let mut end = (first, 0);
    let mut next = end;
    for generation in [first, first + 1] {
        // Sync first, because segments are deleted on the strength of what is read here. A file that cannot be synced
        // is read all the same.
        let _ = sync_path(&path(directory, generation));
        let file = salvage(&path(directory, generation), 0)?;
        replay.has_bad_sectors |= file.has_bad_sectors;
        let file = Bytes::from(file.bytes);
        has_gap |= file.is_empty();
        let mut position = 0;
        while let Some((start, changes)) = next_batch(&file, position, salt ^ generation) {
            position = start + HEADER_BYTES + changes.len();
            let content = decode(changes)
                .ok_or_else(|| corrupt("the write-ahead log has an unknown change"))?;
            let batch = Replayed {
                generation,
                position: start as u64,
                bytes: file.slice(start..position),
                follows_gap: (generation, start as u64) != next,
                ..content
            };
            has_gap |= batch.follows_gap;
            end = (generation, position as u64);
            next = if batch.ends_generation {
                (generation + 1, 0)
            } else {
                end
            };
            replay.batches.push(batch);
        }
    }
    if has_gap {
        return Ok(replay);
    }
    let stamp = salvage(&directory.join(SYNCED_FILE), 0)?;
    replay.is_complete = match synced_end(stamp.bytes.into(), salt) {
        Some(synced) => end >= synced,
        // Without the file `synced`, nothing shows whether a bad sector has held the last batches.
        None => !replay.has_bad_sectors,
    };
    replay.has_bad_sectors |= stamp.has_bad_sectors;
    Ok(replay)
}

/// Decodes the file `synced`: a generation, and a position up to which that generation was certainly synced.
fn synced_end(file: Bytes, salt: u64) -> Option<(u64, u64)> {
    let mut stamp = batch_at(file, salt)?;
    stamp.try_get_u64().ok().zip(stamp.try_get_u64().ok())
}

/// The position and the changes of the first intact batch at or after `from`.
fn next_batch(file: &Bytes, from: usize, mark: u64) -> Option<(usize, Bytes)> {
    memchr::memmem::find_iter(&file[from..], &mark.to_be_bytes())
        .map(|distance| from + distance)
        .find_map(|start| Some((start, batch_at(file.slice(start..), mark)?)))
}

/// The changes of the batch with which `bytes` begin, if it is intact.
fn batch_at(mut bytes: Bytes, mark: u64) -> Option<Bytes> {
    bytes.try_get_u64().ok().filter(|found| *found == mark)?;
    let checksum = bytes.try_get_u32().ok()?;
    let end = size_of::<u32>() + (&bytes[..]).try_get_u32().ok()? as usize;
    (crc32c(bytes.get(..end)?) == checksum).then(|| bytes.slice(size_of::<u32>()..end))
}

fn encode_shard(bytes: &mut Vec<u8>, shard: ShardId) {
    bytes.put_u32(shard.group);
    bytes.put_u32(shard.number);
}

fn decode_shard(bytes: &mut Bytes) -> Option<ShardId> {
    Some(ShardId {
        group: bytes.try_get_u32().ok()?,
        number: bytes.try_get_u32().ok()?,
    })
}

fn decode(mut bytes: Bytes) -> Option<Replayed> {
    let mut batch = Replayed::default();
    while let Ok(kind) = bytes.try_get_u8() {
        if kind == LAST {
            batch.ends_generation = true;
            break;
        }
        let shard = decode_shard(&mut bytes)?;
        let number = bytes.try_get_u64().ok()?;
        let change = match kind {
            APPEND | APPEND_BATCH => {
                let time_ms = bytes.try_get_u64().ok()?;
                let length = bytes.try_get_u32().ok()? as usize;
                let value = (length <= bytes.len()).then(|| bytes.split_to(length))?;
                Change::Append(Record::new(number, time_ms, value).batch(kind == APPEND_BATCH))
            }
            PRODUCERS => {
                let table = ProducerTable::decode(bytes.get(..number as usize)?).ok()?;
                bytes.advance(number as usize);
                Change::Producers(table.into())
            }
            TRUNCATE => Change::Truncate(number),
            TRIM => Change::Trim(number),
            RESET => Change::Reset(number),
            _ => return None,
        };
        if shard != NOTES {
            batch.changes.push((shard, change));
        } else if let Change::Append(Record { mut value, .. }) = change {
            while let Some(shard) = decode_shard(&mut value) {
                match number {
                    COMMITS => batch.commits.push((shard, value.try_get_u64().ok()?)),
                    ANCHORS => batch
                        .anchors
                        .push((shard, Anchor::decode_length_delimited(&mut value).ok()?)),
                    _ => break,
                }
            }
        }
    }
    Some(batch)
}
