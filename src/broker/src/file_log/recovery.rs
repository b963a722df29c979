//! Opens the file log after any kind of stop, even on a disk that is full or has corrupt sectors.

use std::collections::HashSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::checkpoint::{self, Checkpoint, Manifest, Running};
use super::sectors::is_corruption;
use super::segment;
use super::shard::ShardLog;
use super::wal::{self, Replay, Replayed, Wal};
use super::{FileLog, SUBDIRECTORY, Shards, apply};
use crate::storage::{is_full, sync_path};
use crate::{Directory, ShardId};

/// The extension of the corrupt files that are kept after a loss.
pub(super) const CORRUPT_EXTENSION: &str = "damaged";

pub(super) fn open(directory: &Directory) -> io::Result<FileLog> {
    let error = match Recovery::read(directory)?.checkpoint() {
        Err(error) => error,
        opened => return opened,
    };
    let mut recovery = Recovery::read(directory)?;
    if is_full(&error) && recovery.replay.is_complete {
        log::warn!("{}: the disk is full", recovery.path.display());
        recovery.resume()
    } else if is_corruption(&error) {
        // A segment may end in a bad sector, so write the replayed records to new segments.
        recovery
            .shards
            .values_mut()
            .for_each(ShardLog::close_segment);
        recovery.checkpoint()
    } else {
        Err(error)
    }
}

/// The state of the last checkpoint, and the changes since.
struct Recovery {
    path: PathBuf,
    manifest: Manifest,
    shards: Shards,
    replay: Replay,
}

impl Recovery {
    fn read(directory: &Directory) -> io::Result<Recovery> {
        let path = directory.path().join(SUBDIRECTORY);
        let stored = Manifest::read(&path)?;
        let replay = match &stored {
            Some(manifest) => wal::replay(&path, manifest.salt, manifest.generation)?,
            None => Replay::default(),
        };
        if !replay.is_complete {
            if stored.is_some() {
                log::error!(
                    "{}: the write-ahead log is corrupt, so the replicas must catch up before they lead",
                    path.display()
                );
            }
            directory.report_loss()?;
        }
        fs::create_dir_all(&path)?;
        sync_path(directory.path())?;
        let mut manifest = stored.map_or_else(Manifest::create, Ok)?;
        if !replay.is_complete {
            keep_corrupt_files(&path, manifest.salt ^ manifest.generation);
        }
        let mut shards = Shards::new();
        for stored in manifest.shards.drain(..) {
            shards.insert(stored.id, ShardLog::load(stored)?);
        }
        Ok(Recovery {
            path,
            manifest,
            shards,
            replay,
        })
    }

    /// Moves the replayed records to their segments, and begins an empty write-ahead log.
    fn checkpoint(mut self) -> io::Result<FileLog> {
        let mut bridged = None;
        for mut batch in std::mem::take(&mut self.replay.batches) {
            if batch.follows_gap {
                bridged = Some(HashSet::new());
            }
            if let Some(bridged) = &mut bridged {
                self.bridge(&mut batch, bridged)?;
            }
            self.apply(batch);
        }
        self.check_files()?;
        // Skip to a generation that neither file has seen, so that nothing after a corrupt batch can be replayed later.
        let generation = self.manifest.generation + 2;
        self.plan(generation).write()?;
        self.shards.values_mut().for_each(ShardLog::release_memory);
        if !self.replay.is_complete || self.replay.has_bad_sectors {
            wal::delete(wal::FILES.map(|name| self.path.join(name)));
        }
        let wal = Wal::open(&self.path, self.manifest.salt, generation)?;
        Ok(FileLog::new(
            self.path,
            self.shards,
            wal,
            self.manifest.last_segment,
        ))
    }

    /// Opens the log without a checkpoint and continues the last run's write-ahead log, which needs no free space.
    fn resume(mut self) -> io::Result<FileLog> {
        let mut wal = Wal::open(&self.path, self.manifest.salt, self.manifest.generation)?;
        if let Some(last) = self.replay.batches.last() {
            wal.resume_after(last);
        }
        self.check_files()?;
        let mut unfinished = None;
        for batch in std::mem::take(&mut self.replay.batches) {
            let ends_generation = batch.ends_generation;
            self.apply(batch);
            if ends_generation {
                unfinished = Some(self.plan(self.manifest.generation + 1));
            }
        }
        let mut log = FileLog::new(self.path, self.shards, wal, self.manifest.last_segment);
        log.checkpoint = unfinished.map(|checkpoint| Running::start(checkpoint.into()));
        Ok(log)
    }

    /// Prepares for a batch that follows a gap: extends each shard to its anchor, and removes the batch's changes of
    /// the shards that cannot be continued. `bridged` has the shards that were continued since the gap.
    fn bridge(&mut self, batch: &mut Replayed, bridged: &mut HashSet<ShardId>) -> io::Result<()> {
        for (id, anchor) in batch.anchors.drain(..) {
            let empty = ShardLog::empty(id, 0);
            if self.shards.get(&id).unwrap_or(&empty).leads_to(&anchor) && bridged.insert(id) {
                let shard = self.shards.entry(id).or_insert(empty);
                shard.bridge(anchor, &self.path, &mut self.manifest.last_segment)?;
            }
        }
        batch.changes.retain(|(id, _)| bridged.contains(id));
        batch.commits.retain(|(id, _)| bridged.contains(id));
        Ok(())
    }

    fn apply(&mut self, batch: Replayed) {
        for (id, change) in batch.changes {
            apply(&mut self.shards, id, change);
        }
        for (id, end) in batch.commits {
            self.shards.entry(id).and_modify(|shard| shard.commit(end));
        }
    }

    fn plan(&mut self, generation: u64) -> Checkpoint {
        let Manifest {
            last_segment, salt, ..
        } = &mut self.manifest;
        Checkpoint::plan(
            &self.path,
            &mut self.shards,
            last_segment,
            *salt,
            generation,
        )
    }

    /// Finds the segments that are missing, and deletes those that no shard lists.
    fn check_files(&mut self) -> io::Result<()> {
        let mut unlisted: HashSet<PathBuf> = segment::list(&self.path)?.into_iter().collect();
        for shard in self.shards.values_mut() {
            shard.check_segments(&self.path)?;
            for segment in &shard.segments {
                unlisted.remove(&segment.path(&self.path, shard.id));
            }
        }
        wal::delete(unlisted);
        Ok(())
    }
}

/// Keeps hard links to the manifest and the write-ahead log after a loss. What cannot be replayed may be the only copy
/// of its records.
fn keep_corrupt_files(directory: &Path, incident: u64) {
    let paths = wal::FILES
        .into_iter()
        .chain([checkpoint::FILE])
        .map(|name| directory.join(name));
    for path in paths.filter(|path| path.exists()) {
        let kept = path.with_extension(format!("{incident:x}.{CORRUPT_EXTENSION}"));
        if !kept.exists()
            && let Err(error) = fs::hard_link(&path, &kept)
        {
            log::warn!("cannot keep {}: {error}", kept.display());
        }
    }
}
