//! The write-ahead log. Its generations overwrite two files in turn, so a sync changes no metadata and needs no space.
//!
//! Each sync writes one batch: `mark: u64, checksum: u32, length: u32, changes`. The mark names the generation.
//! Afterwards the file `synced` gets the end of the batch. That file is not synced itself, so it can be behind but
//! never ahead. A bad batch is a torn write if it is the last one and begins at or after that end, and otherwise
//! corruption. The replay continues after a corrupt batch, by the [`Anchor`]s of the later batches.
//!
//! If a batch in that place has a [`Pointer`] to records that the segment lacks, that shard's appends are torn too.

pub(super) mod format;
mod replay;

use std::collections::{HashMap, HashSet, VecDeque};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use parking_lot::Mutex;

use super::deleter::{Deleter, delete_segment};
use super::disk::{sync_data, sync_path};
use super::gaps::Anchor;
use super::index;
use super::segment::SegmentFile;
use super::write_once::{LargeWrite, Pointer, Prepared, write_beside};
use crate::storage::is_full;
use crate::{ShardId, SyncJob};
pub(super) use format::Change;
use format::{HEADER_BYTES, LAST, Values, fill_header};
pub(super) use replay::{Replay, Replayed, replay};

/// The most memory that the buffer for encoding keeps between two batches.
const CAPACITY_BYTES_MAX: usize = 4 << 20;
/// A file of the write-ahead log grows by this many zeros at a time.
const GROWTH_BYTES: usize = 256 << 10;
/// A file grows when less than this is left, so that deletions and commit offsets still fit once the disk is full.
const SPARE_BYTES: u64 = 64 << 10;

/// A batch that finds the disk full deletes this many segments before each further attempt.
const URGENT_DELETIONS: usize = 16;

const SYNCED_FILE: &str = "synced";
pub(super) const FILES: [&str; 3] = ["wal-0", "wal-1", SYNCED_FILE];

/// Collects the changes of all shards in one batch for each sync.
pub(super) struct Wal {
    pub(super) salt: u64,
    pub(super) generation: u64,
    pub(super) garbage: Garbage,
    /// The shards that the next batch changes, as they were before it.
    pub(super) anchors: HashMap<ShardId, Anchor>,
    /// The changes of the next batch.
    changes: Vec<(ShardId, Change)>,
    large_writes: Vec<LargeWrite>,
    /// About how large the next batch is.
    unsealed_bytes: u64,
    /// About how large the sealed batches of this generation are.
    sealed_bytes: u64,
    writer: Arc<Mutex<Writer>>,
}

/// The part of the write-ahead log that the sync jobs use on their threads.
struct Writer {
    files: Files,
    /// The sealed batches that are not synced yet. After a failed sync, only writing a batch again makes it durable.
    pending: VecDeque<Batch>,
    buffer: Vec<u8>,
    deleter: Deleter,
}

struct Files {
    directory: PathBuf,
    salt: u64,
    /// The files of the even and the odd generations, each with its length.
    generations: [(File, u64); 2],
    synced: File,
    /// The generation of the batch that was last attempted.
    generation: u64,
    /// The end of the synced batches of that generation.
    position: u64,
}

#[derive(Default)]
struct Batch {
    generation: u64,
    /// The encoded changes, if the batch is one that an earlier run has written.
    replayed: Bytes,
    changes: Vec<(ShardId, Change)>,
    /// The chunks that get one attempt. After a failure, the batch is written with all its values, and the chunks are
    /// left to a later sync or checkpoint.
    large_writes: Vec<LargeWrite>,
    ends_generation: bool,
    garbage: Garbage,
}

/// Segments to delete once a batch is synced.
#[derive(Default)]
pub(super) struct Garbage {
    /// The segments that were truncated away. A crash before the sync makes them a part of the log again.
    pub(super) truncated: Vec<SegmentFile>,
    /// The segments whose records have expired, or whose shard was reset. If the batch does not fit, they are deleted
    /// first to make room.
    pub(super) obsolete: Vec<SegmentFile>,
}

impl Garbage {
    /// The list for the segments that `change` drops.
    pub(super) fn of(&mut self, change: &Change) -> &mut Vec<SegmentFile> {
        match change {
            Change::Trim(_) | Change::Reset(_) => &mut self.obsolete,
            _ => &mut self.truncated,
        }
    }
}

fn path(directory: &Path, generation: u64) -> PathBuf {
    directory.join(FILES[generation as usize % 2])
}

impl Wal {
    pub(super) fn open(directory: &Path, salt: u64, generation: u64) -> io::Result<Wal> {
        let open = |path: PathBuf| {
            let file = crate::private::options().open(&path)?;
            let length = file.metadata()?.len().max(HEADER_BYTES as u64);
            file.set_len(length)?;
            sync_path(&path)?;
            io::Result::Ok((file, length))
        };
        let files = Files {
            directory: directory.to_owned(),
            salt,
            generations: [open(path(directory, 0))?, open(path(directory, 1))?],
            synced: open(directory.join(SYNCED_FILE))?.0,
            generation,
            position: 0,
        };
        let writer = Writer {
            files,
            pending: VecDeque::new(),
            buffer: Vec::new(),
            deleter: Deleter::new(directory),
        };
        sync_path(directory)?;
        Ok(Wal {
            salt,
            generation,
            garbage: Garbage::default(),
            anchors: HashMap::new(),
            changes: Vec::new(),
            large_writes: Vec::new(),
            unsealed_bytes: 0,
            sealed_bytes: 0,
            writer: Arc::new(Mutex::new(writer)),
        })
    }

    /// Continues the write-ahead log after a replayed batch. The batch is written again, because its sync may have
    /// failed. `garbage` is what all replayed batches have dropped.
    pub(super) fn resume_after(&mut self, batch: &Replayed, garbage: Garbage) {
        self.generation = batch.generation;
        self.sealed_bytes = batch.end();
        let mut writer = self.writer.lock();
        (writer.files.generation, writer.files.position) = (batch.generation, batch.position);
        writer.pending.push_back(Batch {
            generation: batch.generation,
            replayed: batch.encoded.clone(),
            garbage,
            ..Batch::default()
        });
        drop(writer);
        if batch.content.ends_generation {
            self.next_generation();
        }
    }

    /// The deleter for the garbage of the synced batches.
    pub(super) fn deleter(&self) -> Deleter {
        self.writer.lock().deleter.clone()
    }

    /// The size of the current generation, including the batch that is not sealed yet.
    pub(super) fn bytes(&self) -> u64 {
        self.sealed_bytes + self.unsealed_bytes
    }

    pub(super) fn has_large_writes(&self) -> bool {
        !self.large_writes.is_empty()
    }

    pub(super) fn unsealed_bytes(&self) -> u64 {
        self.unsealed_bytes
    }

    /// For each change of the next batch, the bytes that it would save if its shard were written once.
    pub(super) fn unsealed_values(&self) -> impl Iterator<Item = (ShardId, u64)> {
        self.changes.iter().map(|(shard, change)| {
            let saved = change.bytes(Values::Whole) - change.bytes(Values::Elided);
            (*shard, saved)
        })
    }

    /// Corrects the size of the current generation by what was written. No sync may be running.
    pub(super) fn measure(&mut self) {
        let writer = self.writer.lock();
        if writer.pending.is_empty() && writer.files.generation == self.generation {
            self.sealed_bytes = writer.files.position;
        }
    }

    pub(super) fn is_written(&self) -> bool {
        self.writer.lock().pending.is_empty()
    }

    fn next_generation(&mut self) {
        self.generation += 1;
        self.sealed_bytes = 0;
    }

    pub(super) fn push(&mut self, shard: ShardId, change: Change) {
        self.unsealed_bytes += change.bytes(Values::Whole);
        self.changes.push((shard, change));
    }

    /// Has the next sync write the chunks of one shard, which keeps `saved_bytes` out of the next batch.
    pub(super) fn write_once(
        &mut self,
        writes: impl Iterator<Item = LargeWrite>,
        saved_bytes: u64,
    ) {
        self.large_writes.extend(writes);
        self.unsealed_bytes -= saved_bytes;
    }

    /// Adds the commit offsets and the anchors to the next batch, after all changes of the shards.
    pub(super) fn push_notes(&mut self, commits: impl Iterator<Item = (ShardId, u64)>) {
        for (shard, change) in format::notes(commits, self.anchors.drain()) {
            self.push(shard, change);
        }
    }

    /// Ends the current batch, and returns the job that writes and syncs it. With `is_last`, the batch ends its
    /// generation.
    pub(super) fn seal_batch(&mut self, is_last: bool) -> SyncJob {
        if is_last || !self.changes.is_empty() {
            self.sealed_bytes += HEADER_BYTES as u64 + std::mem::take(&mut self.unsealed_bytes);
            let next = Vec::with_capacity(self.changes.len());
            self.writer.lock().pending.push_back(Batch {
                generation: self.generation,
                replayed: Bytes::new(),
                changes: std::mem::replace(&mut self.changes, next),
                large_writes: std::mem::take(&mut self.large_writes),
                ends_generation: is_last,
                garbage: std::mem::take(&mut self.garbage),
            });
        }
        if is_last {
            self.next_generation();
        }
        let writer = Arc::clone(&self.writer);
        Box::new(move || writer.lock().write())
    }
}

impl Batch {
    /// Encodes the batch after room for its header. The shards that have `pointers` are encoded without their values.
    fn encode(&self, pointers: Vec<(ShardId, Pointer)>, bytes: &mut Vec<u8>) {
        let elided: HashSet<ShardId> = pointers.iter().map(|(shard, _)| *shard).collect();
        bytes.clear();
        bytes.resize(HEADER_BYTES, 0);
        bytes.put_slice(&self.replayed);
        for (shard, change) in &self.changes {
            let values = if elided.contains(shard) {
                Values::Elided
            } else {
                Values::Whole
            };
            change.encode(*shard, values, bytes);
        }
        for (shard, pointer) in pointers {
            Change::Pointer(pointer.into()).encode(shard, Values::Whole, bytes);
        }
        if self.ends_generation {
            bytes.put_u8(LAST);
        }
    }

    /// Writes the batch's chunks to their segments, and the batch with pointers to them. Returns whether all of that is
    /// durable.
    fn write_once(&mut self, files: &mut Files, bytes: &mut Vec<u8>) -> bool {
        let writes = std::mem::take(&mut self.large_writes);
        if writes.is_empty() {
            return false;
        }
        let chunks: Vec<_> = writes
            .iter()
            .map(|write| Arc::clone(&write.chunk))
            .collect();
        let prepared: Vec<_> = writes.into_iter().map(LargeWrite::prepare).collect();
        self.encode(prepared.iter().map(Prepared::pointer).collect(), bytes);
        let directory = files.directory.clone();
        let is_written = write_beside(&directory, prepared, || files.write(self.generation, bytes))
            && files.stamp(bytes.len() as u64).is_ok();
        if is_written {
            for chunk in &chunks {
                index::extend(&directory, chunk);
                chunk.set_durable();
            }
        }
        is_written
    }
}

impl Files {
    /// Writes and syncs a batch after the last one that was [stamped](Files::stamp).
    fn write(&mut self, generation: u64, batch: &mut [u8]) -> io::Result<()> {
        if std::mem::replace(&mut self.generation, generation) != generation {
            self.position = 0;
        }
        let (file, length) = &mut self.generations[generation as usize % 2];
        let end = self.position + batch.len() as u64;
        fill_header(batch, self.salt ^ generation);
        file.write_all_at(batch, self.position)?;
        if end + SPARE_BYTES > *length {
            match file.write_all_at(&vec![0; GROWTH_BYTES], end) {
                Ok(()) => *length = end + GROWTH_BYTES as u64,
                Err(error) if is_full(&error) => {}
                Err(error) => return Err(error),
            }
        }
        sync_data(file, &path(&self.directory, generation))
    }

    /// Records that a batch of `bytes` is synced.
    fn stamp(&mut self, bytes: u64) -> io::Result<()> {
        let mut stamp = vec![0; HEADER_BYTES];
        stamp.put_u64(self.generation);
        stamp.put_u64(self.position + bytes);
        fill_header(&mut stamp, self.salt);
        self.synced.write_all_at(&stamp, 0)?;
        self.position += bytes;
        Ok(())
    }
}

impl Writer {
    fn write(&mut self) -> io::Result<()> {
        let mut result = self.write_pending();
        if result.as_ref().is_err_and(is_full) {
            // Without the stamp, a pointer to a segment that is deleted here would pass for a torn write. If the stamp
            // cannot be synced, making room still matters more.
            let stamp = self.files.directory.join(SYNCED_FILE);
            let _ = sync_data(&self.files.synced, &stamp);
        }
        while result.as_ref().is_err_and(is_full) && self.make_room() {
            result = self.write_pending();
        }
        result
    }

    /// Deletes a few segments on this thread, and returns whether there were any.
    fn make_room(&mut self) -> bool {
        let mut files = self.deleter.take(URGENT_DELETIONS);
        let mut obsolete = (self.pending.iter_mut()).map(|batch| &mut batch.garbage.obsolete);
        if files.is_empty()
            && let Some(obsolete) = obsolete.find(|obsolete| !obsolete.is_empty())
        {
            files.extend(obsolete.drain(..URGENT_DELETIONS.min(obsolete.len())));
        }
        for file in &files {
            let _ = delete_segment(&file.path(&self.files.directory));
        }
        !files.is_empty()
    }

    fn write_pending(&mut self) -> io::Result<()> {
        while let Some(batch) = self.pending.front_mut() {
            if !batch.write_once(&mut self.files, &mut self.buffer) {
                batch.encode(Vec::new(), &mut self.buffer);
                self.files.write(batch.generation, &mut self.buffer)?;
                self.files.stamp(self.buffer.len() as u64)?;
            }
            self.buffer.clear();
            self.buffer.shrink_to(CAPACITY_BYTES_MAX);
            let Garbage {
                truncated,
                obsolete,
            } = std::mem::take(&mut batch.garbage);
            self.deleter.enqueue(obsolete.into_iter().chain(truncated));
            self.pending.pop_front();
        }
        Ok(())
    }
}
