//! The write-ahead log. Its generations overwrite two files in turn, so a sync changes no metadata and needs no space.
//!
//! Each sync writes one batch: `mark: u64, checksum: u32, length: u32, changes`. The mark names the generation.
//! Afterwards the file `synced` gets the end of the batch. That file is not synced itself, so it can be behind but
//! never ahead. A bad batch is a torn write if it is the last one and begins at or after that end, and otherwise
//! corruption.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use crc32c::crc32c;
use parking_lot::Mutex;

use crate::storage::corrupt;
use crate::{Record, ShardId, SyncJob};

const MARK_BYTES: usize = size_of::<u64>();
/// What precedes the part of a batch that its checksum covers.
const UNCOVERED_BYTES: usize = MARK_BYTES + size_of::<u32>();
const HEADER_BYTES: usize = UNCOVERED_BYTES + size_of::<u32>();
/// A file grows by this many zeros at a time.
const GROWTH_BYTES: usize = 256 << 10;

const SYNCED_FILE: &str = "synced";

const APPEND: u8 = 1;
const TRUNCATE: u8 = 2;
const TRIM: u8 = 3;
const RESET: u8 = 4;
/// Ends a generation.
const LAST: u8 = 5;

pub(super) enum Change {
    Append(Record),
    Truncate(u64),
    Trim(u64),
    Reset(u64),
}

pub(super) struct Wal {
    pub(super) salt: u64,
    pub(super) generation: u64,
    /// Segments to delete once the changes so far are synced.
    pub(super) garbage: Vec<PathBuf>,
    /// The next batch, with room for its header.
    batch: Vec<u8>,
    position: u64,
    writer: Arc<Mutex<Writer>>,
}

struct Writer {
    /// Each with its length.
    files: [(File, u64); 2],
    synced: File,
    /// A batch stays until it is synced. After a failed sync, only writing it again makes it durable.
    pending: VecDeque<Batch>,
}

struct Batch {
    generation: u64,
    position: u64,
    bytes: Vec<u8>,
    garbage: Vec<PathBuf>,
}

fn path(directory: &Path, generation: u64) -> PathBuf {
    directory.join(format!("wal-{}", generation % 2))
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
        Ok(Wal {
            salt,
            generation,
            garbage: Vec::new(),
            batch: vec![0; HEADER_BYTES],
            position: 0,
            writer: Arc::new(Mutex::new(writer)),
        })
    }

    /// The size of this generation.
    pub(super) fn bytes(&self) -> u64 {
        self.position + self.batch.len() as u64
    }

    pub(super) fn is_written(&self) -> bool {
        self.writer.lock().pending.is_empty()
    }

    pub(super) fn next_generation(&mut self) {
        self.generation += 1;
        self.position = 0;
    }

    pub(super) fn push(&mut self, shard: ShardId, change: &Change) {
        let (kind, number) = match change {
            Change::Append(record) => (APPEND, record.epoch),
            Change::Truncate(end) => (TRUNCATE, *end),
            Change::Trim(start) => (TRIM, *start),
            Change::Reset(start) => (RESET, *start),
        };
        self.batch.put_u8(kind);
        self.batch.put_u32(shard.group);
        self.batch.put_u32(shard.number);
        self.batch.put_u64(number);
        if let Change::Append(record) = change {
            self.batch.put_u64(record.time_ms);
            self.batch.put_u32(record.value.len() as u32);
            self.batch.put_slice(&record.value);
        }
    }

    /// Returns the job that writes and syncs the changes so far.
    pub(super) fn seal_batch(&mut self, is_last: bool) -> SyncJob {
        if is_last {
            self.batch.put_u8(LAST);
        }
        if self.batch.len() > HEADER_BYTES {
            let bytes = std::mem::replace(&mut self.batch, vec![0; HEADER_BYTES]);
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
        while let Some(batch) = self.pending.front_mut() {
            let (file, length) = &mut self.files[batch.generation as usize % 2];
            let mark = salt ^ batch.generation;
            let end = batch.position + batch.bytes.len() as u64;
            fill_header(&mut batch.bytes, mark);
            file.write_all_at(&batch.bytes, batch.position)?;
            if end > *length {
                file.write_all_at(&vec![0; GROWTH_BYTES], end)?;
                *length = end + GROWTH_BYTES as u64;
            }
            file.sync_data()?;
            let mut stamp = vec![0; HEADER_BYTES];
            stamp.put_u64(batch.generation);
            stamp.put_u64(end);
            fill_header(&mut stamp, salt);
            self.synced.write_all_at(&stamp, 0)?;
            // The next start deletes any that are left.
            for segment in &batch.garbage {
                let _ = fs::remove_file(segment);
            }
            self.pending.pop_front();
        }
        Ok(())
    }
}

/// Replays the generation of the manifest, and the next one if a checkpoint was cut short. Returns false if synced
/// changes are missing.
pub(super) fn replay(
    directory: &Path,
    salt: u64,
    first: u64,
    mut apply: impl FnMut(ShardId, Change),
) -> io::Result<bool> {
    let mut is_reached = true;
    let mut replayed = (first, 0);
    for generation in [first, first + 1] {
        let mut rest = match fs::read(path(directory, generation)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            read => Bytes::from(read?),
        };
        if rest.is_empty() {
            return Ok(false);
        }
        let mark = salt ^ generation;
        let mut has_ended = false;
        let length = rest.len();
        while is_reached && let Some(changes) = batch_at(rest.clone(), mark) {
            rest.advance(HEADER_BYTES + changes.len());
            replayed = (generation, (length - rest.len()) as u64);
            has_ended |= decode(changes, &mut apply)
                .ok_or_else(|| corrupt("the write-ahead log has an unknown change"))?;
        }
        if memchr::memmem::find_iter(&rest, &mark.to_be_bytes())
            .any(|start| batch_at(rest.slice(start..), mark).is_some())
        {
            return Ok(false);
        }
        is_reached = has_ended;
    }
    Ok(Some(replayed) >= synced_end(directory, salt))
}

/// A generation, and a position in it up to which it was certainly synced.
fn synced_end(directory: &Path, salt: u64) -> Option<(u64, u64)> {
    let mut stamp = batch_at(fs::read(directory.join(SYNCED_FILE)).ok()?.into(), salt)?;
    stamp.try_get_u64().ok().zip(stamp.try_get_u64().ok())
}

/// The changes of the batch with which `bytes` begin, if it is intact.
fn batch_at(mut bytes: Bytes, mark: u64) -> Option<Bytes> {
    bytes.try_get_u64().ok().filter(|found| *found == mark)?;
    let checksum = bytes.try_get_u32().ok()?;
    let end = size_of::<u32>() + (&bytes[..]).try_get_u32().ok()? as usize;
    (crc32c(bytes.get(..end)?) == checksum).then(|| bytes.slice(size_of::<u32>()..end))
}

/// Returns whether the batch ends its generation.
fn decode(mut bytes: Bytes, apply: &mut impl FnMut(ShardId, Change)) -> Option<bool> {
    while let Ok(kind) = bytes.try_get_u8() {
        if kind == LAST {
            return Some(true);
        }
        let shard = ShardId {
            group: bytes.try_get_u32().ok()?,
            number: bytes.try_get_u32().ok()?,
        };
        let number = bytes.try_get_u64().ok()?;
        let change = match kind {
            APPEND => {
                let time_ms = bytes.try_get_u64().ok()?;
                let length = bytes.try_get_u32().ok()? as usize;
                Change::Append(Record::new(
                    number,
                    time_ms,
                    (length <= bytes.len()).then(|| bytes.split_to(length))?,
                ))
            }
            TRUNCATE => Change::Truncate(number),
            TRIM => Change::Trim(number),
            RESET => Change::Reset(number),
            _ => return None,
        };
        apply(shard, change);
    }
    Some(false)
}
