//! Writes records to their segments, and then replaces the manifest, which frees a generation of the write-ahead log.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::Receiver;
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use crc32c::crc32c;
use parking_lot::{Condvar, Mutex};
use prost::Message;
use tokio::time::Instant;

use super::Shards;
use super::disk::{sync_data, sync_path};
use super::sectors::salvage;
use super::segment::{self, Chunk};
use super::shard::{ShardLog, StoredShard};
use crate::ProducerTable;
use crate::storage::corrupt;

pub(super) const FILE: &str = "manifest";
/// The manifest's format for a log without batches.
const FORMAT: u32 = 1;
/// The manifest's format for a log with batches. Version 0.5.0 rejects this format, and would otherwise take the
/// batches for corrupt.
const BATCHES_FORMAT: u32 = 2;
/// The manifest's format for a log that has written a batch once. Version 0.6.0 rejects this format.
pub(super) const WRITTEN_ONCE_FORMAT: u32 = 3;
/// How many copies of the manifest its file has, each followed by a checksum. Every shard depends on the manifest.
pub(super) const COPIES: usize = 2;
/// Each copy of the manifest is padded to a multiple of this size. A disk loses whole blocks, so the copies share none.
const BLOCK_BYTES: usize = 4_096;
/// The least padding of the manifest. From this size on, and for more than a block, the padding's length is encoded in
/// two bytes, so that adding padding changes the size by exactly that much.
const PADDING_BYTES_MIN: usize = 128;
/// This many segments are written before the first is synced, so that they share a commit of the file system's journal.
const OPEN_FILES_MAX: usize = 32;
/// A checkpoint that has not advanced for this long no longer holds appends back at admission. Its disk is sick, which
/// has to show in the syncs.
pub(super) const STALL_TIME: Duration = Duration::from_secs(1);

/// The state of the log when a generation of the write-ahead log began.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Manifest {
    #[prost(uint32, tag = "1")]
    pub(super) format: u32,
    /// A random number in the mark of each batch of the write-ahead log, so that no record's value can pass for a
    /// batch.
    #[prost(uint64, tag = "2")]
    pub(super) salt: u64,
    #[prost(uint64, tag = "3")]
    pub(super) generation: u64,
    /// The highest segment number that has been assigned.
    #[prost(uint64, tag = "4")]
    pub(super) last_segment: u64,
    #[prost(message, repeated, tag = "5")]
    pub(super) shards: Vec<StoredShard>,
    #[prost(bytes = "vec", tag = "6")]
    pub(super) padding: Vec<u8>,
    /// Whether the log writes large batches once. Version 0.6.0 ignores and drops this field.
    #[prost(bool, tag = "7")]
    pub(super) writes_once: bool,
}

/// The format of a manifest without tables of producers.
pub(super) fn lowest_format(has_written_once: bool) -> u32 {
    if has_written_once {
        WRITTEN_ONCE_FORMAT
    } else {
        FORMAT
    }
}

impl Manifest {
    pub(super) fn create() -> io::Result<Manifest> {
        Ok(Manifest {
            salt: getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?,
            ..Manifest::default()
        })
    }

    /// Reads the first intact copy of the manifest in `directory`. Returns `None` for a new log.
    pub(super) fn read(directory: &Path) -> io::Result<Option<Manifest>> {
        let path = directory.join(FILE);
        if !path.try_exists()? && (!directory.exists() || segment::list(directory)?.is_empty()) {
            return Ok(None);
        }
        let bytes = salvage(&path, 0)?.bytes;
        let intact = bytes
            .chunks((bytes.len() / COPIES).max(1))
            .find_map(|copy| {
                let (body, checksum) = copy.split_last_chunk()?;
                Manifest::decode(body)
                    .ok()
                    .filter(|_| crc32c(body).to_be_bytes() == *checksum)
            });
        match intact {
            Some(manifest) if (FORMAT..=WRITTEN_ONCE_FORMAT).contains(&manifest.format) => {
                Ok(Some(manifest))
            }
            Some(Manifest { format, .. }) => Err(io::Error::other(format!(
                "{} has format {format}, but this version reads only up to {WRITTEN_ONCE_FORMAT}",
                path.display()
            ))),
            None => Err(corrupt(format!(
                "{} is missing or corrupt; move its directory away to copy the replicas from other brokers",
                path.display()
            ))),
        }
    }
}

/// The planned writes of one checkpoint, and the progress of the thread that performs them.
pub(super) struct Checkpoint {
    pub(super) path: PathBuf,
    pub(super) chunks: Vec<Arc<Chunk>>,
    pub(super) manifest: Manifest,
    /// The table of producers of each shard, in the order of the manifest's shards.
    producers: Vec<Option<Arc<ProducerTable>>>,
    /// The size of the tables of producers, once they are encoded.
    pub(super) producers_bytes: AtomicU64,
    /// How many chunks the current attempt has synced, and `usize::MAX` once the attempt has ended.
    progress: Mutex<usize>,
    advanced: Condvar,
    advanced_at: Mutex<Instant>,
    /// Whether the broker's start or the next checkpoint waits for this one. Only then are segments synced in parallel,
    /// which delays other syncs.
    is_late: AtomicBool,
}

impl Checkpoint {
    /// Plans a checkpoint, which assigns the records in memory to segments. `manifest` has no shards yet, and names its
    /// lowest format, and the generation of the write-ahead log to which later changes belong.
    pub(super) fn plan(path: &Path, shards: &mut Shards, mut manifest: Manifest) -> Checkpoint {
        let mut chunks = Vec::new();
        for shard in shards.values_mut() {
            shard.plan(&mut manifest.last_segment);
            chunks.extend(shard.unwritten().map(|(chunk, _)| Arc::clone(chunk)));
        }
        manifest.shards = shards.values().map(ShardLog::stored).collect();
        manifest.padding = vec![0; PADDING_BYTES_MIN];
        Checkpoint {
            path: path.to_owned(),
            chunks,
            manifest,
            producers: shards
                .values()
                .map(|shard| shard.producers.clone())
                .collect(),
            producers_bytes: AtomicU64::new(0),
            progress: Mutex::new(0),
            advanced: Condvar::new(),
            advanced_at: Mutex::new(Instant::now()),
            is_late: AtomicBool::new(true),
        }
    }

    fn encode_manifest(&self) -> Vec<u8> {
        let mut manifest = self.manifest.clone();
        for (shard, producers) in manifest.shards.iter_mut().zip(&self.producers) {
            shard.producers = producers.as_deref().map(ProducerTable::encode);
        }
        let tables = manifest.shards.iter().flat_map(|shard| &shard.producers);
        let bytes = tables.map(|table| table.len() as u64).sum();
        self.producers_bytes.store(bytes, Relaxed);
        if bytes > 0 {
            manifest.format = manifest.format.max(BATCHES_FORMAT);
        }
        let copy_bytes = manifest.encoded_len() + size_of::<u32>();
        let missing_bytes = copy_bytes.next_multiple_of(BLOCK_BYTES) - copy_bytes;
        manifest
            .padding
            .resize(PADDING_BYTES_MIN + missing_bytes, 0);
        manifest.encode_to_vec()
    }

    /// Writes and syncs the segments, and then replaces the manifest. The call can be repeated after a failure, because
    /// it writes everything again that no sync has made durable.
    pub(super) fn write(&self) -> io::Result<()> {
        self.chunks
            .chunks(OPEN_FILES_MAX)
            .try_for_each(|chunks| self.write_chunks(chunks))?;
        let mut copy = self.encode_manifest();
        copy.extend(crc32c(&copy).to_be_bytes());
        let temporary = self.path.join(FILE).with_extension("new");
        fs::write(&temporary, copy.repeat(COPIES))?;
        sync_path(&temporary)?;
        sync_path(&self.path)?;
        fs::rename(temporary, self.path.join(FILE))?;
        sync_path(&self.path)?;
        self.chunks.iter().for_each(|chunk| chunk.set_durable());
        Ok(())
    }

    fn write_chunks(&self, chunks: &[Arc<Chunk>]) -> io::Result<()> {
        let files: Vec<_> = chunks
            .iter()
            .filter(|chunk| !chunk.is_durable())
            .map(|chunk| Ok((chunk.write(&self.path)?, chunk.path(&self.path))))
            .collect::<io::Result<_>>()?;
        let sync = |(file, path): &(fs::File, PathBuf)| {
            sync_data(file, path)?;
            *self.advanced_at.lock() = Instant::now();
            *self.progress.lock() += 1;
            self.advanced.notify_all();
            Ok(())
        };
        let mut rest = files.iter();
        while !self.is_late.load(Relaxed)
            && let Some(file) = rest.next()
        {
            sync(file)?;
        }
        std::thread::scope(|scope| {
            let threads = rest.map(|file| Builder::new().spawn_scoped(scope, || sync(file)));
            Vec::from_iter(threads)
                .into_iter()
                .try_for_each(|thread| thread?.join().unwrap_or_else(panicked))
        })
    }

    /// The progress at which the fraction `part` of the checkpoint is done. From this call on, the checkpoint hurries.
    fn demand(&self, part: f64) -> usize {
        self.is_late.store(true, Relaxed);
        ((self.chunks.len() + 1) as f64 * part) as usize
    }

    /// Whether the fraction `part` of the checkpoint is done, or the attempt has ended or stalled.
    pub(super) fn has_done_or_stalled(&self, part: f64) -> bool {
        *self.progress.lock() >= self.demand(part) || self.advanced_at.lock().elapsed() > STALL_TIME
    }

    /// Blocks until the fraction `part` of the checkpoint is done, or the attempt has ended.
    pub(super) fn wait_for(&self, part: f64) {
        let wanted = self.demand(part);
        self.advanced
            .wait_while(&mut self.progress.lock(), |done| *done < wanted);
    }
}

fn panicked<P>(_: P) -> io::Result<()> {
    Err(io::Error::other("the checkpoint has panicked"))
}

/// A guard that marks an attempt at a checkpoint as ended and wakes its waiters, even if the thread panics or cannot be
/// spawned.
struct Attempt(Arc<Checkpoint>);

impl Drop for Attempt {
    fn drop(&mut self) {
        *self.0.progress.lock() = usize::MAX;
        self.0.advanced.notify_all();
    }
}

/// An attempt at a checkpoint on a background thread.
pub(super) struct Running {
    pub(super) checkpoint: Arc<Checkpoint>,
    thread: io::Result<JoinHandle<io::Result<()>>>,
}

impl Running {
    pub(super) fn start(checkpoint: Arc<Checkpoint>) -> Running {
        Running::start_after(checkpoint, None)
    }

    /// Starts an attempt that first waits until the sender of `gate` is dropped.
    pub(super) fn start_after(checkpoint: Arc<Checkpoint>, gate: Option<Receiver<()>>) -> Running {
        *checkpoint.progress.lock() = 0;
        checkpoint.is_late.store(false, Relaxed);
        let attempt = Attempt(Arc::clone(&checkpoint));
        Running {
            checkpoint,
            thread: Builder::new().name("checkpoint".to_owned()).spawn(move || {
                gate.into_iter().flatten().for_each(drop);
                attempt.0.write()
            }),
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        *self.checkpoint.progress.lock() == usize::MAX
    }

    pub(super) fn join(self) -> (Arc<Checkpoint>, io::Result<()>) {
        let result = self
            .thread
            .and_then(|thread| thread.join().unwrap_or_else(panicked));
        (self.checkpoint, result)
    }
}
