//! Opens the file log after any kind of stop, even on a disk that is full or has corrupt sectors.

use std::collections::HashSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::checkpoint::{Checkpoint, Running};
use super::deleter::{delete_now, delete_segment};
use super::disk::sync_path;
use super::index;
use super::manifest::{self, COMPACTED_FORMAT, Manifest, WHOLE_FORMAT};
use super::segment::{self, CORRUPT_EXTENSION, SegmentFile};
use super::shard::ShardLog;
use super::split::{SplitManifest, Splitter};
use super::wal::{self, Change, Garbage, Replay, Replayed, Wal};
use super::write_once::WriteOnce;
use super::{FileLog, SUBDIRECTORY, Shards, apply};
use crate::storage::is_full;
use crate::{Directory, ShardId};

/// Applications filter the lines by this target, which has the name of the crate that they depend on.
const LOG_TARGET: &str = "placement_broker::file_log::recovery";

/// With this many segments, a whole manifest adds a fifth to the bytes of a checkpoint, which is worth a warning.
const MANY_SEGMENTS: usize = 20_000;

pub(super) fn open(
    directory: &Directory,
    write_once: WriteOnce,
    split: SplitManifest,
) -> io::Result<FileLog> {
    let error = match Recovery::read(directory, write_once, split)?.checkpoint() {
        Err(error) if is_full(&error) => error,
        opened => return opened,
    };
    let recovery = Recovery::read(directory, write_once, split)?;
    if !recovery.replay.is_complete {
        return Err(error);
    }
    log::warn!(target: LOG_TARGET, "{}: the disk is full", recovery.path.display());
    recovery.resume()
}

/// The state of the last checkpoint, and the changes since.
struct Recovery {
    path: PathBuf,
    manifest: Manifest,
    shards: Shards,
    replay: Replay,
    splitter: Splitter,
    /// The highest segment number that had been assigned at the last checkpoint.
    checkpointed_segment: u64,
    /// The segments that the replayed changes have dropped.
    garbage: Garbage,
    /// Whether segments may have records that were only in the lost part of the write-ahead log.
    may_have_orphans: bool,
}

impl Recovery {
    fn read(
        directory: &Directory,
        write_once: WriteOnce,
        split: SplitManifest,
    ) -> io::Result<Recovery> {
        let path = directory.path().join(SUBDIRECTORY);
        let stored = Manifest::read(&path)?;
        let replay = match &stored {
            Some(manifest) => wal::replay(&path, manifest.salt, manifest.generation)?,
            None => Replay::default(),
        };
        if !replay.is_complete {
            if stored.is_some() {
                log::error!(
                    target: LOG_TARGET,
                    "{}: the write-ahead log is corrupt, so the replicas must catch up before \
                     they lead",
                    path.display()
                );
            }
            directory.report_loss()?;
        }
        crate::private::create_directory(&path)?;
        sync_path(directory.path())?;
        let is_new = stored.is_none();
        let mut manifest = stored.map_or_else(Manifest::create, Ok)?;
        if !replay.is_complete {
            let names = wal::FILES.into_iter().chain([manifest::FILE]);
            let base = manifest.base.map(|name| name.path(&path));
            keep_corrupt_files(names.map(|name| path.join(name)).chain(base), &manifest);
        }
        let checkpointed_segment = manifest.last_segment;
        let listed = replay.batches.iter().flat_map(Replayed::segments);
        let last_listed = listed.map(|(_, segment)| segment.number).max();
        manifest.last_segment = manifest.last_segment.max(last_listed.unwrap_or(0));
        let mut batches = replay.batches.iter();
        let has_pointers = batches.clone().any(|batch| batch.pointers().count() > 0);
        let is_compacted = manifest.format == COMPACTED_FORMAT
            || batches.any(|batch| batch.compacted().count() > 0);
        let may_have_orphans =
            !replay.is_complete && (manifest.writes_once || has_pointers || is_compacted);
        manifest.writes_once = match write_once {
            WriteOnce::Never => false,
            WriteOnce::IfNew => is_new || manifest.writes_once,
            WriteOnce::Always => true,
        };
        manifest.may_split = match split {
            SplitManifest::Never => false,
            SplitManifest::IfNew => is_new || manifest.may_split,
            SplitManifest::Always => true,
        };
        let splitter = Splitter::new(&manifest);
        manifest.format = WHOLE_FORMAT;
        let mut shards = Shards::new();
        for stored in manifest.shards.drain(..) {
            shards.insert(stored.id, ShardLog::load(stored)?);
        }
        Ok(Recovery {
            path,
            manifest,
            shards,
            replay,
            splitter,
            checkpointed_segment,
            garbage: Garbage::default(),
            may_have_orphans,
        })
    }

    /// Moves the replayed records to their segments, and begins an empty write-ahead log.
    fn checkpoint(mut self) -> io::Result<FileLog> {
        self.close_segments();
        let mut bridged = None;
        for mut batch in std::mem::take(&mut self.replay.batches) {
            if batch.follows_gap {
                bridged = Some(HashSet::new());
            }
            if let Some(bridged) = &mut bridged {
                self.bridge(&mut batch, bridged)?;
            }
            self.apply(&mut batch);
        }
        self.close_segments();
        let leftovers = self.check_files()?;
        // Skip to a generation that neither file has seen, so that nothing after a corrupt batch can be replayed later.
        let generation = self.manifest.generation + 2;
        let checkpoint = self.plan(generation);
        checkpoint.write()?;
        self.shards.values_mut().for_each(ShardLog::release_memory);
        if !self.replay.is_complete || self.replay.has_bad_sectors {
            delete_now(wal::FILES.map(|name| self.path.join(name)));
        }
        let wal = Wal::open(&self.path, self.manifest.salt, generation)?;
        self.log_layout();
        let mut log = FileLog::new(self.path, self.shards, wal, self.splitter, &self.manifest);
        log.finish_checkpoint(&checkpoint);
        log.deleter.enqueue(leftovers);
        Ok(log)
    }

    /// Says how the log is written from now on.
    fn log_layout(&self) {
        let path = self.path.display();
        if self.manifest.writes_once {
            log::info!(target: LOG_TARGET, "{path}: large batches are written once");
        }
        if self.manifest.base.is_some() {
            log::info!(target: LOG_TARGET, "{path}: the manifest is split");
        } else if self.splitter.segments() >= MANY_SEGMENTS && !self.manifest.may_split {
            log::warn!(
                target: LOG_TARGET,
                "{path}: every checkpoint rewrites the list of all {} segments; open the log with \
                 SplitManifest::Always to avoid that",
                self.splitter.segments()
            );
        }
    }

    /// After a loss, a segment's file may have later records than the log lists, which nothing must overwrite.
    fn close_segments(&mut self) {
        if self.may_have_orphans {
            self.shards.values_mut().for_each(ShardLog::close_segment);
        }
    }

    /// Opens the log without a checkpoint and continues the last run's write-ahead log, which needs no free space.
    fn resume(mut self) -> io::Result<FileLog> {
        let mut wal = Wal::open(&self.path, self.manifest.salt, self.manifest.generation)?;
        let leftovers = self.check_files()?;
        let mut unfinished = None;
        let mut batches = std::mem::take(&mut self.replay.batches);
        for batch in &mut batches {
            self.apply(batch);
            if batch.content.ends_generation {
                unfinished = Some(self.plan(self.manifest.generation + 1));
            }
        }
        // A pointer drops the earlier state of its own segment, and may list a dropped segment again.
        let listed = self.shards.values().flat_map(|shard| shard.segments.iter());
        let listed: HashSet<u64> = listed.map(|segment| segment.number).collect();
        for files in [&mut self.garbage.truncated, &mut self.garbage.obsolete] {
            files.retain(|file| !listed.contains(&file.number));
        }
        if let Some(last) = batches.last() {
            wal.resume_after(last, self.garbage);
        }
        // The torn changes would return if a checkpoint wrote their records to the same place again.
        if self.replay.is_last_torn {
            wal.seal_batch(false)()?;
        }
        let mut log = FileLog::new(self.path, self.shards, wal, self.splitter, &self.manifest);
        log.checkpoint = unfinished.map(|checkpoint| Running::start(checkpoint.into()));
        log.deleter.enqueue(leftovers);
        Ok(log)
    }

    /// Prepares for a batch that follows a gap: extends each shard to its anchor, and removes the batch's changes of
    /// the shards that cannot be continued. `bridged` has the shards that were continued since the gap.
    fn bridge(&mut self, batch: &mut Replayed, bridged: &mut HashSet<ShardId>) -> io::Result<()> {
        for (id, anchor) in batch.content.anchors.drain(..) {
            let empty = ShardLog::empty(id, 0);
            if self.shards.get(&id).unwrap_or(&empty).leads_to(&anchor) && bridged.insert(id) {
                let shard = self.shards.entry(id).or_insert(empty);
                shard.bridge(anchor, &self.path, &mut self.manifest.last_segment)?;
            }
        }
        // A rewrite assumes the segments that the lost batches have listed.
        for id in batch.compacted() {
            bridged.remove(&id);
        }
        batch.content.changes.retain(|(id, _)| bridged.contains(id));
        batch.content.commits.retain(|(id, _)| bridged.contains(id));
        Ok(())
    }

    fn apply(&mut self, batch: &mut Replayed) {
        for (id, change) in batch.content.changes.drain(..) {
            if let (Change::Pointer(pointer), Some(shard)) = (&change, self.shards.get_mut(&id)) {
                for gap in shard.gaps_within(&pointer.segment) {
                    shard.fill_gap(gap, &pointer.segment, &self.path);
                }
            }
            apply(&mut self.shards, id, change, &mut self.garbage);
        }
        for (id, end) in batch.content.commits.drain(..) {
            self.shards.entry(id).and_modify(|shard| shard.commit(end));
        }
    }

    fn plan(&mut self, generation: u64) -> Checkpoint {
        let manifest = Manifest {
            generation,
            ..self.manifest.clone()
        };
        let checkpoint =
            Checkpoint::plan(&self.path, &mut self.shards, &mut self.splitter, manifest);
        self.manifest.base = checkpoint.manifest.base;
        self.manifest.last_segment = checkpoint.manifest.last_segment;
        checkpoint
    }

    /// Whether an unlisted segment precedes both the last checkpoint and the records that its shard still has. No lost
    /// batch of the write-ahead log can have named it.
    fn awaited_deletion(&self, path: &Path) -> bool {
        SegmentFile::at(path).is_some_and(|file| {
            let shard = self.shards.get(&file.shard);
            let first = shard.and_then(|shard| shard.segments.front());
            file.number <= self.checkpointed_segment
                && first.is_none_or(|first| file.number < first.number)
        })
    }

    /// Finds the segments that are missing, and the files that no shard lists and no change has yet to. Returns those
    /// that can be deleted in the background, and deletes the others.
    fn check_files(&mut self) -> io::Result<Vec<SegmentFile>> {
        let mut unlisted: HashSet<PathBuf> = segment::list(&self.path)?.into_iter().collect();
        delete_now(index::orphans(&self.path, &unlisted)?);
        for shard in self.shards.values_mut() {
            shard.check_segments(&self.path);
            for segment in shard.segments.iter() {
                unlisted.remove(&segment.path(&self.path, shard.id));
            }
        }
        for (id, segment) in self.replay.batches.iter().flat_map(Replayed::segments) {
            unlisted.remove(&segment.path(&self.path, id));
        }
        if self.may_have_orphans {
            let orphans = unlisted.iter().filter(|path| !self.awaited_deletion(path));
            keep_corrupt_files(orphans.cloned(), &self.manifest);
        }
        let mut leftovers = Vec::new();
        for path in unlisted {
            // A higher number is about to be assigned again, and after a loss the start itself may need the room.
            match SegmentFile::at(&path).filter(|file| file.number <= self.manifest.last_segment) {
                Some(file) if self.replay.is_complete => leftovers.push(file),
                _ => drop(delete_segment(&path)),
            }
        }
        Ok(leftovers)
    }
}

/// Keeps hard links to files after a loss. What cannot be replayed may be the only copy of its records.
fn keep_corrupt_files(paths: impl Iterator<Item = PathBuf>, manifest: &Manifest) {
    let incident = manifest.salt ^ manifest.generation;
    for path in paths.filter(|path| path.exists()) {
        let kept = path.with_extension(format!("{incident:x}.{CORRUPT_EXTENSION}"));
        if !kept.exists()
            && let Err(error) = fs::hard_link(&path, &kept)
        {
            log::warn!(target: LOG_TARGET, "cannot keep {}: {error}", kept.display());
        }
    }
}
