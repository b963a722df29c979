//! Writes records to their segments, and then replaces the manifest, which frees a generation of the write-ahead log.

use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::Receiver;
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::time::Instant;

use super::Shards;
use super::chunk::Chunk;
use super::disk::{sync_path, warn_of_file};
use super::index;
use super::manifest::{self, COMPACTED_FORMAT, Manifest};
use super::segment::SegmentFile;
use super::shard::ShardLog;
use super::split::Splitter;
use super::stand_ins::{self, Planned};
use crate::storage::is_full;
use crate::{ProducerTable, ShardId};

/// This many segments are written before the first is synced, so that they share a commit of the file system's journal.
const OPEN_FILES_MAX: usize = 32;
/// A checkpoint that has not advanced for this long no longer holds appends back at admission. Its disk is sick, which
/// has to show in the syncs.
pub(super) const STALL_TIME: Duration = Duration::from_secs(1);

/// The planned writes of one checkpoint, and the progress of the thread that performs them.
pub(super) struct Checkpoint {
    pub(super) path: PathBuf,
    /// The chunks, with those of each shard together and in order.
    chunks: Vec<Planned>,
    pub(super) manifest: Manifest,
    /// The content of the manifest's base, if that is new.
    new_base: Option<Manifest>,
    /// The shards that get [stand-ins](stand_ins), because an attempt has failed to write one of their segments.
    failed_shards: Mutex<HashSet<ShardId>>,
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
    pub(super) fn plan(
        path: &Path,
        shards: &mut Shards,
        splitter: &mut Splitter,
        mut manifest: Manifest,
    ) -> Checkpoint {
        let mut chunks = Vec::new();
        for shard in shards.values_mut() {
            shard.plan(&mut manifest.last_segment);
            chunks.extend(shard.unwritten().map(|(chunk, _)| Arc::clone(chunk)));
        }
        let reserve = |chunk| {
            manifest.last_segment += 1;
            Planned {
                chunk,
                stand_in: manifest.last_segment,
            }
        };
        let chunks = chunks.into_iter().map(reserve).collect();
        let new_base = splitter.plan(shards, &mut manifest);
        manifest.shards = shards.values().map(ShardLog::stored).collect();
        Checkpoint {
            path: path.to_owned(),
            chunks,
            manifest,
            new_base,
            failed_shards: Mutex::default(),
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

    pub(super) fn chunks(&self) -> impl Iterator<Item = &Arc<Chunk>> {
        self.chunks.iter().map(|planned| &planned.chunk)
    }

    /// The files of the stand-ins that the manifest may list. Their shards still have chunks that are not durable.
    pub(super) fn stand_ins(&self) -> Vec<SegmentFile> {
        let failed = self.failed_shards.lock();
        let files = self.chunks.iter().map(Planned::stand_in_file);
        files.filter(|file| failed.contains(&file.shard)).collect()
    }

    fn manifest_with_producers(&self) -> Manifest {
        let mut manifest = self.manifest.clone();
        for (shard, producers) in manifest.shards.iter_mut().zip(&self.producers) {
            shard.producers = producers.as_deref().map(ProducerTable::encode);
        }
        let tables = manifest.shards.iter().flat_map(|shard| &shard.producers);
        let bytes = tables.map(|table| table.len() as u64).sum();
        self.producers_bytes.store(bytes, Relaxed);
        if manifest.shards.iter().any(|shard| shard.marks.is_some()) {
            manifest.format = COMPACTED_FORMAT;
        }
        manifest
    }

    /// Writes and syncs the segments, and then replaces the manifest. The call can be repeated after a failure, because
    /// it writes everything again that no sync has made durable.
    pub(super) fn write(&self) -> io::Result<()> {
        let mut failed = self.failed_shards.lock().clone();
        let chunks = self.chunks().filter(|chunk| !failed.contains(&chunk.shard));
        self.write_chunks(&Vec::from_iter(chunks.cloned()), |chunk, error| {
            if is_full(&error) {
                return Err(error);
            }
            // A missing file has expired meanwhile, or is reported as damage.
            if error.kind() != io::ErrorKind::NotFound {
                warn_of_file(&chunk.path(&self.path), &error);
            }
            failed.insert(chunk.shard);
            Ok(())
        })?;
        self.failed_shards.lock().clone_from(&failed);

        let mut manifest = self.manifest_with_producers();
        let mut stand_ins = Vec::new();
        let by_shard = self
            .chunks
            .chunk_by(|one, next| one.chunk.shard == next.chunk.shard);
        // The chunks are in the order of the manifest's shards.
        let mut shards = manifest.shards.iter_mut();
        for own in by_shard.filter(|own| failed.contains(&own[0].chunk.shard)) {
            let shard = shards.find(|shard| shard.id == own[0].chunk.shard);
            stand_ins
                .extend(shard.map_or_else(Vec::new, |shard| stand_ins::substitute(shard, own)));
        }
        self.write_chunks(&stand_ins, |_, error| Err(error))?;

        manifest.split(&self.path, self.new_base.as_ref())?;
        manifest.replace(&self.path, manifest::FILE)?;
        sync_path(&self.path)?;
        self.manifest.delete_other_bases(&self.path);
        for chunk in self.chunks() {
            if !failed.contains(&chunk.shard) && !chunk.is_durable() {
                index::extend(&self.path, chunk);
                chunk.set_durable();
            }
        }
        Ok(())
    }

    /// Writes and syncs the `chunks` that are not durable. `on_error` decides whether a chunk that fails ends the call.
    fn write_chunks(
        &self,
        chunks: &[Arc<Chunk>],
        mut on_error: impl FnMut(&Chunk, io::Error) -> io::Result<()>,
    ) -> io::Result<()> {
        for chunks in chunks.chunks(OPEN_FILES_MAX) {
            let mut files = Vec::new();
            for chunk in chunks.iter().filter(|chunk| !chunk.is_durable()) {
                match chunk.append(&self.path) {
                    Ok(file) => files.push((&**chunk, file)),
                    Err(error) => on_error(chunk, error)?,
                }
            }
            for ((chunk, _), result) in files.iter().zip(self.sync_chunks(&files)?) {
                result.or_else(|error| on_error(chunk, error))?;
            }
        }
        Ok(())
    }

    /// The result of each file's sync.
    fn sync_chunks(&self, files: &[(&Chunk, File)]) -> io::Result<Vec<io::Result<()>>> {
        let sync = |(chunk, file): &(&Chunk, File)| {
            chunk.sync(file, &self.path)?;
            *self.advanced_at.lock() = Instant::now();
            *self.progress.lock() += 1;
            self.advanced.notify_all();
            Ok(())
        };
        let mut rest = files.iter();
        let mut results = Vec::new();
        while !self.is_late.load(Relaxed)
            && let Some(file) = rest.next()
        {
            results.push(sync(file));
        }
        std::thread::scope(|scope| {
            let threads = rest.map(|file| Builder::new().spawn_scoped(scope, || sync(file)));
            for thread in Vec::from_iter(threads) {
                results.push(thread?.join().unwrap_or_else(panicked));
            }
            Ok(results)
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
