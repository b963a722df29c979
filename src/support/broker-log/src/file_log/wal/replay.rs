//! Reads the write-ahead log after a stop, and tells a torn write from corruption.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::Path;

use bytes::{Buf, Bytes};

use super::format::{Change, Content, HEADER_BYTES, batch_at, decode};
use super::{SYNCED_FILE, path};
use crate::ShardId;
use crate::file_log::disk::{sync_path, warn_of_file};
use crate::file_log::sectors::salvage;
use crate::file_log::segment::Segment;
use crate::file_log::write_once::{Found, Pointer};
use crate::storage::{corrupt, is_full};

/// What a replay has found in the files of the write-ahead log.
#[derive(Default)]
pub(in crate::file_log) struct Replay {
    pub(in crate::file_log) batches: Vec<Replayed>,
    /// Whether no synced change is missing.
    pub(in crate::file_log) is_complete: bool,
    pub(in crate::file_log) has_bad_sectors: bool,
    /// Whether the last batch has lost the changes of a shard, because a segment lacks their records.
    pub(in crate::file_log) is_last_torn: bool,
}

/// An intact batch that a replay has read.
pub(in crate::file_log) struct Replayed {
    pub(super) generation: u64,
    pub(super) position: u64,
    /// The batch without its header.
    pub(super) encoded: Bytes,
    pub(in crate::file_log) content: Content,
    /// Whether batches directly before this one are lost.
    pub(in crate::file_log) follows_gap: bool,
}

impl Replayed {
    pub(super) fn end(&self) -> u64 {
        self.position + (HEADER_BYTES + self.encoded.len()) as u64
    }

    pub(in crate::file_log) fn pointers(&self) -> impl Iterator<Item = (ShardId, &Pointer)> {
        let changes = self.content.changes.iter();
        changes.filter_map(|(shard, change)| match change {
            Change::Pointer(pointer) => Some((*shard, &**pointer)),
            _ => None,
        })
    }

    /// The segments that the batch's pointers and rewrites list.
    pub(in crate::file_log) fn segments(&self) -> impl Iterator<Item = (ShardId, &Segment)> {
        self.content.changes.iter().flat_map(|(shard, change)| {
            let segments = match change {
                Change::Pointer(pointer) => std::slice::from_ref(&pointer.segment),
                Change::Replace(replacement) => &replacement.segments[..],
                _ => &[],
            };
            segments.iter().map(|segment| (*shard, segment))
        })
    }

    /// The shards that the batch marks as compacted, or rewrites.
    pub(in crate::file_log) fn compacted(&self) -> impl Iterator<Item = ShardId> {
        let changes = self.content.changes.iter();
        changes
            .filter(|(_, change)| matches!(change, Change::Marks(_) | Change::Replace(_)))
            .map(|(shard, _)| *shard)
    }

    /// The shards whose pointers do not lead to their records, each with the worst that is found.
    fn recover_pointers(&self, directory: &Path) -> io::Result<HashMap<ShardId, Found>> {
        let mut torn = HashMap::new();
        for (shard, pointer) in self.pointers() {
            let found = match pointer.recover(directory, shard) {
                Ok(Found::Records) => continue,
                Ok(found) => found,
                Err(error) if is_full(&error) => return Err(error),
                // Nothing shows that the write is torn, and it may be acknowledged. If the records are missing after
                // all, they are repaired like any others.
                Err(error) => {
                    warn_of_file(&pointer.segment.path(directory, shard), &error);
                    continue;
                }
            };
            let worst = torn.entry(shard).or_insert(found);
            *worst = found.max(*worst);
        }
        Ok(torn)
    }

    /// Removes the changes of the `torn` shards, from the first append of each on. The other shards keep theirs: the
    /// batch may have been acknowledged before that one file was lost.
    fn remove_torn(&mut self, torn: &HashMap<ShardId, Found>) {
        let mut cut = HashSet::new();
        self.content.changes.retain(|(shard, change)| {
            if torn.contains_key(shard) && matches!(change, Change::Append(_) | Change::Pointer(_))
            {
                cut.insert(*shard);
            }
            !cut.contains(shard)
        });
        let commits = &mut self.content.commits;
        commits.retain(|(shard, _)| !torn.contains_key(shard));
        self.encoded = self.content.encode();
    }
}

/// Reads the generation of the manifest, and the next one if a checkpoint was cut short.
pub(in crate::file_log) fn replay(directory: &Path, salt: u64, first: u64) -> io::Result<Replay> {
    let mut replay = Replay::default();
    let mut has_gap = false;
    let mut next = (first, 0);
    for generation in [first, first + 1] {
        // Sync first, because segments are deleted on the strength of what is read here. A file that cannot be synced
        // is read all the same.
        let _ = sync_path(&path(directory, generation));
        let file = salvage(&path(directory, generation), 0)?;
        replay.has_bad_sectors |= file.has_bad_sectors;
        let file = Bytes::from(file.bytes);
        has_gap |= file.is_empty();
        let mut position = 0;
        while let Some((start, encoded)) = next_batch(&file, position, salt ^ generation) {
            let content = decode(encoded.clone())
                .ok_or_else(|| corrupt("the write-ahead log has an unknown change"))?;
            let batch = Replayed {
                generation,
                position: start as u64,
                encoded,
                content,
                follows_gap: (generation, start as u64) != next,
            };
            position = batch.end() as usize;
            has_gap |= batch.follows_gap;
            next = if batch.content.ends_generation {
                (generation + 1, 0)
            } else {
                (generation, batch.end())
            };
            replay.batches.push(batch);
        }
    }
    let stamp = salvage(&directory.join(SYNCED_FILE), 0)?;
    let synced = synced_end(stamp.bytes.into(), salt);
    let end_of = |batch: &Replayed| (batch.generation, batch.end());
    let mut has_bad_sectors = replay.has_bad_sectors;
    if let Some(last) = replay.batches.last_mut()
        && Some(end_of(last)) > synced
    {
        let torn = last.recover_pointers(directory)?;
        has_bad_sectors |= torn.values().any(|found| *found == Found::BadSectors);
        if !torn.is_empty() {
            last.remove_torn(&torn);
            replay.is_last_torn = true;
        }
    }
    let end = replay.batches.last().map_or((first, 0), end_of);
    // Without the file `synced`, nothing shows whether a bad sector has held the last batches.
    replay.is_complete = !has_gap && synced.map_or(!has_bad_sectors, |synced| end >= synced);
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
