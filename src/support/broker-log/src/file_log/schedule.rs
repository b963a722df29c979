//! When the file log begins a checkpoint, how it keeps appends from outrunning that, and what it does once the
//! checkpoint has ended.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::Instant;

use super::checkpoint::{Checkpoint, Running};
use super::disk::LOG_TARGET;
use super::manifest::{self, Manifest};
use super::shard::ShardLog;
use super::write_once::LargeBatches;
use super::{FileLog, has_compacted};

/// For every this many shards, the write-ahead log may grow by its initial limit again.
const CHECKPOINT_SHARDS: u64 = 1_000;
/// Records stay in memory for this long after their checkpoint, for the readers that are just behind.
const LINGER: Duration = Duration::from_millis(500);
/// A checkpoint that only rewrites need waits this long for each segment that the last one has synced. The rewrites of
/// many shards thus share a checkpoint, which leaves the disk to the commits.
const REST_PER_SEGMENT: Duration = Duration::from_millis(4);
const REST_MAX: Duration = Duration::from_secs(2);
/// While the write-ahead log grows through this range, counted in checkpoints, appends are admitted only as the running
/// checkpoint advances. That bounds the memory.
const ADMISSION_BRAKE: Range<f64> = 1.0..3.0;
/// While the write-ahead log grows through this range, counted in checkpoints, syncs proceed only as the running
/// checkpoint advances. The log gets this far only if its checkpoint has stalled, or its driver admits everything.
const SYNC_BRAKE: Range<f64> = 3.0..5.0;

impl FileLog {
    /// The running checkpoint with the part of it that a `brake` waits for, if the backlog has reached that brake.
    fn due_part(&self, brake: Range<f64>) -> Option<(&Arc<Checkpoint>, f64)> {
        let part = (self.backlog - brake.start) / (brake.end - brake.start);
        let running = self.checkpoint.as_ref().filter(|_| part > 0.0)?;
        Some((&running.checkpoint, part))
    }

    pub(super) fn is_checkpoint_on_time(&self) -> bool {
        self.due_part(ADMISSION_BRAKE)
            .is_none_or(|(checkpoint, part)| checkpoint.has_done_or_stalled(part))
    }

    pub(super) fn sync_brake(&self) -> Option<(Arc<Checkpoint>, f64)> {
        let (checkpoint, part) = self.due_part(SYNC_BRAKE)?;
        Some((Arc::clone(checkpoint), part))
    }

    /// Whether rewrites wait for a checkpoint, and the rest after the last one is over.
    pub(super) fn needs_checkpoint_for_rewrites(&self) -> bool {
        self.is_checkpoint_wanted && self.rest_end.is_none_or(|end| end <= Instant::now())
    }

    fn release_memory(&mut self) {
        if self.release.take().is_some() {
            let kept = self
                .large
                .as_ref()
                .map(LargeBatches::recent_starts)
                .unwrap_or_default();
            for (id, shard) in &mut self.shards {
                match kept.get(id) {
                    Some(start) => shard.release_before(*start),
                    None => shard.release_memory(),
                }
            }
        }
    }

    pub(super) fn plan_checkpoint(&mut self) -> Checkpoint {
        self.is_checkpoint_wanted = false;
        self.has_compacted = has_compacted(&self.shards);
        self.release_memory();
        let manifest = Manifest {
            format: manifest::WHOLE_FORMAT,
            salt: self.wal.salt,
            generation: self.wal.generation,
            last_segment: self.last_segment,
            writes_once: self.large.is_some(),
            ..Manifest::default()
        };
        let was_split = self.splitter.is_split();
        let checkpoint =
            Checkpoint::plan(&self.path, &mut self.shards, &mut self.splitter, manifest);
        if self.splitter.is_split() && !was_split {
            log::info!(target: LOG_TARGET, "{}: the manifest is split", self.path.display());
        }
        self.last_segment = checkpoint.manifest.last_segment;
        for chunk in checkpoint.chunks() {
            self.reader.remember_end(&chunk.segment);
        }
        if let Some(large) = &mut self.large {
            large.since_checkpoint = 0;
        }
        checkpoint
    }

    /// Takes the result of a checkpoint that has ended, and restarts the checkpoint if it has failed.
    pub(super) fn poll_checkpoint(&mut self) {
        if self.release.is_some_and(|due| due <= Instant::now()) {
            self.release_memory();
        }
        let Some(running) = self.checkpoint.take_if(|running| running.has_ended()) else {
            return;
        };
        let (checkpoint, result) = running.join();
        self.checkpoint_failure = result
            .err()
            .map(|error| format!("cannot write the segments: {error}"));
        if self.checkpoint_failure.is_some() {
            self.checkpoint = Some(Running::start(checkpoint));
            return;
        }
        self.release = Some(Instant::now() + LINGER);
        let segments = checkpoint.chunks().count() as u32;
        self.rest_end = Some(Instant::now() + REST_MAX.min(segments * REST_PER_SEGMENT));
        self.finish_checkpoint(&checkpoint);
    }

    /// Takes the result of a checkpoint that has succeeded.
    pub(super) fn finish_checkpoint(&mut self, checkpoint: &Checkpoint) {
        self.producers_bytes = manifest::COPIES as u64 * checkpoint.producers_bytes.load(Relaxed);
        let unlisted = std::mem::replace(&mut self.stand_ins, checkpoint.stand_ins());
        self.deleter.enqueue(unlisted);
        self.failed_shards
            .extend(self.stand_ins.iter().map(|file| file.shard));
        // The checkpoint may have recreated the file of a segment that was deleted meanwhile.
        for chunk in checkpoint.chunks() {
            let is_listed = |shard: &ShardLog| shard.segments.index_of(&chunk.segment).is_some();
            if !self.shards.get(&chunk.shard).is_some_and(is_listed) {
                let file = chunk.segment.file(chunk.shard);
                self.wal.garbage.truncated.push(file);
            }
        }
    }

    /// Ends the segments to which a write has failed, so that the records go to new files. That has to wait while a
    /// checkpoint or a sync may still write to them, or list them.
    pub(super) fn end_failed_segments(&mut self) {
        if self.checkpoint.is_some() || !self.wal.is_written() {
            return;
        }
        let mut failed = std::mem::take(&mut self.failed_shards);
        failed.extend(self.large.iter_mut().flat_map(LargeBatches::take_failed));
        for id in failed {
            let dropped = self.shards.get_mut(&id).map(ShardLog::withdraw_chunks);
            let files = dropped.iter().flatten().map(|segment| segment.file(id));
            self.wal.garbage.truncated.extend(files);
            self.check_last_segment(id);
        }
    }

    /// The size of the write-ahead log at which a checkpoint is due.
    pub(super) fn checkpoint_size(&self) -> u64 {
        self.checkpoint_bytes
            + self.checkpoint_bytes * self.shards.len() as u64 / CHECKPOINT_SHARDS
            + self.producers_bytes
    }
}
