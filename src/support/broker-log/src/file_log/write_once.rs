//! Writes large batches once: straight to their segment, while the write-ahead log gets a [`Pointer`] to them.
//!
//! The segments and the write-ahead log are synced side by side, so a crash can leave a pointer without its records.
//! Only the last batch of the write-ahead log can be torn like that, and recovery [checks](Pointer::recover) it. Bytes
//! that a pointer names are never overwritten with others, because a truncation closes its segment.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;

use crc32c::crc32c_append;
use parking_lot::Mutex;

use super::FileLog;
use super::chunk::Chunk;
use super::disk::{sync_data, sync_path};
use super::sectors::salvage;
use super::segment::{RecordHeader, Segment, find_corrupt_ranges, split_record};
use crate::storage::{HEADER_BYTES, bytes_of, end_of};
use crate::{ShardId, pool};

/// A shard is written once if that keeps this many bytes out of one batch of the write-ahead log. Below that, the
/// segment's own sync costs more than the second write.
pub(super) const LARGE_BYTES: u64 = 64 << 10;
/// `LARGE_BYTES` holds for the shard with the most bytes. Each further shard in the same sync needs this many times as
/// much, because many syncs cost much CPU time, even side by side.
const CROWDED_FACTOR: u64 = 4;
/// Writing a shard once also writes its earlier small appends, for which all commits of that sync wait. They may have
/// this many times the large size, plus as much as the shard's large batches among them.
const BACKLOG_FACTOR: u64 = 8;
/// This many bytes of the latest large batches stay in memory, for the readers that are just behind.
const RECENT_BYTES_MAX: u64 = 16 << 20;
/// The most threads that write and sync segments for one sync. Each needs one file descriptor.
const THREADS_MAX: usize = 8;

/// Whether a [`FileLog`] writes large batches only to their segments, and not to the write-ahead log first. See
/// [`FileLog::opener`].
///
/// As text, the variants are `never`, `if-new` and `always`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WriteOnce {
    /// Writes every record twice.
    Never,
    /// Writes once in a new directory, and in one that did so in its last run.
    IfNew,
    /// Writes once in any directory.
    Always,
}

impl FromStr for WriteOnce {
    type Err = String;

    fn from_str(text: &str) -> Result<WriteOnce, String> {
        match text {
            "never" => Ok(WriteOnce::Never),
            "if-new" => Ok(WriteOnce::IfNew),
            "always" => Ok(WriteOnce::Always),
            _ => Err(format!("{text:?} is none of never, if-new and always")),
        }
    }
}

/// Says in the write-ahead log that a chunk is in its segment. The appends of the same batch and shard have no values,
/// apart from the headers of batches.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Pointer {
    /// The segment as the shard lists it after the batch.
    #[prost(message, required, tag = "1")]
    pub(super) segment: Segment,
    /// The chunk's first offset.
    #[prost(uint64, tag = "2")]
    start: u64,
    /// The offset after the chunk. A truncation may have ended the segment before it.
    #[prost(uint64, tag = "3")]
    end: u64,
    #[prost(uint64, tag = "4")]
    position: u64,
    #[prost(uint64, tag = "5")]
    bytes: u64,
    /// The checksum of the records' headers, which have the checksums of the records. It tells them from the intact
    /// records that an earlier, torn write has left in the same place.
    #[prost(fixed32, tag = "6")]
    checksum: u32,
}

/// What recovery has found at a pointer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Found {
    Records,
    OtherBytes,
    BadSectors,
}

fn checksum<'a>(headers: impl Iterator<Item = &'a [u8]>) -> u32 {
    headers.fold(0, crc32c_append)
}

impl Pointer {
    /// Checks a pointer whose sync may not have ended. If its records are there, they are written again, because that
    /// sync may have failed, and made durable.
    pub(super) fn recover(&self, directory: &Path, shard: ShardId) -> io::Result<Found> {
        let path = self.segment.path(directory, shard);
        let rest = salvage(&path, self.position)?;
        let bytes = rest.bytes.get(..self.bytes as usize).unwrap_or_default();
        let mut unread = bytes;
        let headers = std::iter::from_fn(|| {
            let record;
            (record, unread) = split_record(unread)?;
            Some(&record[..HEADER_BYTES])
        });
        let (corrupt_ranges, _) = find_corrupt_ranges(&path, self.start..self.end, self.position)?;
        if checksum(headers) != self.checksum || !corrupt_ranges.is_empty() {
            return Ok(if rest.has_bad_sectors {
                Found::BadSectors
            } else {
                Found::OtherBytes
            });
        }
        let file = File::options().write(true).open(&path)?;
        file.write_all_at(bytes, self.position)?;
        sync_data(&file, &path)?;
        sync_path(directory)?;
        Ok(Found::Records)
    }
}

/// A chunk that a sync writes to its segment.
pub(super) struct LargeWrite {
    pub(super) chunk: Arc<Chunk>,
    /// The segment as the shard lists it when the sync begins.
    listed: Segment,
    /// How much of the segment is durable already.
    written_bytes: u64,
}

/// A [`LargeWrite`] with the checksums of its records.
pub(super) struct Prepared {
    write: LargeWrite,
    headers: Vec<RecordHeader>,
}

impl LargeWrite {
    pub(super) fn prepare(self) -> Prepared {
        Prepared {
            headers: self.chunk.headers().collect(),
            write: self,
        }
    }
}

impl Prepared {
    pub(super) fn pointer(&self) -> (ShardId, Pointer) {
        let LargeWrite { chunk, listed, .. } = &self.write;
        let pointer = Pointer {
            segment: listed.clone(),
            start: chunk.segment.end,
            end: end_of(chunk.segment.end, &chunk.records),
            position: chunk.segment.bytes,
            bytes: bytes_of(&chunk.records),
            checksum: checksum(self.headers.iter().map(|header| &header[..])),
        };
        (chunk.shard, pointer)
    }

    fn write(&self, directory: &Path) -> io::Result<()> {
        let chunk = &self.write.chunk;
        let file = chunk.open(directory, self.write.written_bytes)?;
        chunk.write(&file, self.headers.iter().copied())?;
        chunk.sync(&file, directory)?;
        drop(file);
        let is_new_file = chunk.segment.bytes == 0;
        if is_new_file {
            sync_path(directory)?;
        }
        Ok(())
    }
}

/// Writes and syncs `chunks` on the pool, while this thread runs `beside`. Returns whether all has succeeded, and only
/// once nothing writes any more.
pub(super) fn write_beside(
    directory: &Path,
    chunks: Vec<Prepared>,
    beside: impl FnOnce() -> io::Result<()>,
) -> bool {
    let threads = chunks.len().min(THREADS_MAX);
    let queue = Arc::new(Mutex::new(chunks.into_iter()));
    let (sender, results) = sync_channel(threads);
    for _ in 0..threads {
        let (queue, sender, directory) = (Arc::clone(&queue), sender.clone(), directory.to_owned());
        pool::spawn(move || {
            let mut chunks = std::iter::from_fn(|| queue.lock().next());
            sender.send(chunks.try_for_each(|chunk| chunk.write(&directory)))
        });
    }
    drop(sender);
    let result = beside();
    results.iter().flatten().count() == threads && result.is_ok()
}

/// The state of a log that writes large batches once.
pub(super) struct LargeBatches {
    /// The value of [`LARGE_BYTES`], which tests lower.
    pub(super) large_bytes: u64,
    /// The bytes that were written once since the last checkpoint began.
    pub(super) since_checkpoint: u64,
    /// The latest chunks, oldest first, each with its size.
    recent: VecDeque<(Arc<Chunk>, u64)>,
}

impl LargeBatches {
    pub(super) fn new() -> LargeBatches {
        LargeBatches {
            large_bytes: LARGE_BYTES,
            since_checkpoint: 0,
            recent: VecDeque::new(),
        }
    }

    /// The first offset of each shard's recent chunks, which stay in memory through checkpoints.
    pub(super) fn recent_starts(&self) -> HashMap<ShardId, u64> {
        let oldest_last = self.recent.iter().rev();
        oldest_last
            .map(|(chunk, _)| (chunk.shard, chunk.segment.end))
            .collect()
    }

    /// Forgets the latest chunks that have failed, and returns their shards. No sync may be running.
    pub(super) fn take_failed(&mut self) -> impl Iterator<Item = ShardId> {
        let failed = || self.recent.pop_back_if(|(chunk, _)| !chunk.is_durable());
        std::iter::from_fn(failed).map(|(chunk, _)| chunk.shard)
    }

    /// The bytes that the running sync has yet to write to segments.
    pub(super) fn unwritten_bytes(&self) -> u64 {
        let unwritten = self.recent.iter().filter(|(chunk, _)| !chunk.is_durable());
        unwritten.map(|(_, bytes)| bytes).sum()
    }
}

impl FileLog {
    /// Has the next sync write the shards with many new bytes to their segments. No sync may be running.
    pub(super) fn plan_large_writes(&mut self) {
        let Some(large) = self.large.as_mut().filter(|_| self.wal.is_written()) else {
            return;
        };
        let mut recent_bytes: u64 = large.recent.iter().map(|(_, bytes)| bytes).sum();
        while recent_bytes > RECENT_BYTES_MAX
            && let Some((chunk, bytes)) = large.recent.pop_front()
        {
            recent_bytes -= bytes;
            if let Some(shard) = self.shards.get_mut(&chunk.shard) {
                shard.release_before(end_of(chunk.segment.end, &chunk.records));
            }
        }
        if self.wal.unsealed_bytes() < large.large_bytes {
            return;
        }
        let mut saved = HashMap::<ShardId, u64>::new();
        for (id, bytes) in self.wal.unsealed_values() {
            *saved.entry(id).or_default() += bytes;
        }
        let mut saved = Vec::from_iter(saved);
        saved.sort_unstable_by_key(|(_, bytes)| Reverse(*bytes));
        for (rank, (id, saved_bytes)) in saved.into_iter().enumerate() {
            let factor = if rank == 0 { 1 } else { CROWDED_FACTOR };
            if saved_bytes < factor * large.large_bytes {
                break;
            }
            let Some(shard) = self.shards.get_mut(&id) else {
                continue;
            };
            shard.large_bytes += saved_bytes;
            let small_bytes = shard.unwritten_bytes().saturating_sub(shard.large_bytes);
            if small_bytes > BACKLOG_FACTOR * large.large_bytes + shard.large_bytes {
                continue;
            }
            let Some(chunk) = shard.plan(&mut self.last_segment) else {
                continue;
            };
            self.reader.remember_end(&chunk.segment);
            let bytes = bytes_of(&chunk.records);
            large.since_checkpoint += bytes;
            large.recent.push_back((chunk, bytes));
            // The pointers must cover the chunks of a running checkpoint too, which may never end.
            let mut written = HashMap::new();
            let writes = shard.unwritten().map(|(chunk, listed)| LargeWrite {
                chunk: Arc::clone(chunk),
                listed: listed.clone(),
                written_bytes: *written.entry(listed.number).or_insert(chunk.segment.bytes),
            });
            self.wal.write_once(writes, saved_bytes);
        }
    }
}
