//! The compactions that RocksDB does not start by itself.

use super::{EngineResult, RocksEngine};
use crate::Family;
use crate::error::EngineError;
use rocksdb::{BottommostLevelCompaction, CompactOptions, LiveFile};
use std::ops::Range;
use std::path::Path;

/// This many adjacent table files below this size are merged.
pub(super) const SMALL_FILES_MAX: usize = 32;
pub(super) const SMALL_FILE_BYTES: usize = 1 << 20;
/// An idle database compacts a column family in which one of this many entries is a tombstone.
const ENTRIES_PER_TOMBSTONE: u64 = 4;
/// Sizes of such a family. A smaller one is not worth it, and a larger one would delay the next flush for too long.
const IDLE_COMPACTION_BYTES: Range<usize> = 4 << 20..1 << 30;

/// Disk space that an optional compaction leaves for the next flush, because a member stops when its disk is full.
const RESERVED_DISK_BYTES: u64 = 64 << 20;
/// Within that reserve, a compaction may still write one byte for this many free ones.
const FREE_BYTES_PER_SPARE_BYTE: u64 = 8;

impl RocksEngine {
    /// Compacts one table file's range at a time, so that each step is short and progress survives an interruption.
    /// Ranges that do not fit on the disk are skipped, and reported after the others are done.
    pub(crate) fn reclaim(&self, keep_going: &dyn Fn() -> bool) -> EngineResult<()> {
        let mut options = CompactOptions::default();
        // Let automatic compactions continue, or writes could stall.
        options.set_exclusive_manual_compaction(false);
        let mut files = self.db.live_files()?;
        files.sort_by(|one, other| one.start_key.cmp(&other.start_key));
        let mut is_complete = true;
        for file in files {
            let family = self
                .families
                .iter()
                .find(|known| known.0 == file.column_family_name);
            let Some(family) = family else { continue };
            if !keep_going() {
                return Ok(());
            }
            let (from, to) = (file.start_key, file.end_key);
            if !self.has_room(*family, from.as_ref(), to.as_ref())? {
                is_complete = false;
                continue;
            }
            self.db
                .compact_range_cf_opt(self.family(*family), from, to, &options);
        }
        if self.reclaim_blobs(keep_going)? && is_complete {
            return Ok(());
        }
        Err(EngineError::NoSpace(
            "some files were not rewritten".to_owned(),
        ))
    }

    /// Merges one run of small files per column family. Where keys ascend, files do not overlap, so RocksDB would keep
    /// the file of every flush, and a file descriptor for it.
    pub(super) fn merge_small_files(&self) -> EngineResult<()> {
        for family in &self.families {
            let tables = self.tables(*family)?;
            let mut runs = tables.split(|file| file.size >= SMALL_FILE_BYTES);
            if let Some([first, .., last]) = runs.find_map(|run| run.get(..SMALL_FILES_MAX)) {
                self.rewrite(*family, first.start_key.as_ref(), last.start_key.as_ref())?;
            }
        }
        Ok(())
    }

    /// Compacts the column families in which much was deleted. RocksDB waits for more flushes, so without writes the
    /// deleted values would stay on disk and in the block cache.
    pub(super) fn compact_tombstones(&self) -> EngineResult<()> {
        for family in &self.families {
            let tables = self.tables(*family)?;
            let bytes: usize = tables.iter().map(|table| table.size).sum();
            let entries: u64 = tables.iter().map(|table| table.num_entries).sum();
            let tombstones: u64 = tables.iter().map(|table| table.num_deletions).sum();
            if IDLE_COMPACTION_BYTES.contains(&bytes)
                && tables.iter().all(is_counted)
                && tombstones * ENTRIES_PER_TOMBSTONE >= entries
            {
                self.rewrite(*family, None, None)?;
            }
        }
        Ok(())
    }

    /// The bytes that an optional compaction may write.
    pub(super) fn spare_disk_bytes(&self) -> u64 {
        let free_bytes = (self.free_disk_bytes)(&self.path);
        free_bytes
            .saturating_sub(RESERVED_DISK_BYTES)
            .max(free_bytes / FREE_BYTES_PER_SPARE_BYTE)
    }

    /// Whether a copy of the table files that overlap `from..=to` fits on the disk. A file is compacted whole, so it
    /// widens the range on the levels below it.
    fn has_room(
        &self,
        family: Family,
        from: Option<&Vec<u8>>,
        to: Option<&Vec<u8>>,
    ) -> EngineResult<bool> {
        let mut tables = self.tables(family)?;
        tables.sort_by_key(|table| table.level);
        let mut first = from;
        let mut last = to;
        let mut bytes = 0;
        for table in &tables {
            let starts_later = last.is_some() && table.start_key.as_ref() > last;
            if table.end_key.as_ref() >= first && !starts_later {
                bytes += table.size as u64;
                first = first.min(table.start_key.as_ref());
                last = last.and(last.max(table.end_key.as_ref()));
            }
        }
        Ok(bytes <= self.spare_disk_bytes())
    }

    /// The table files of a column family, by their first key.
    pub(super) fn tables(&self, family: Family) -> EngineResult<Vec<LiveFile>> {
        let mut files = self.db.live_files()?;
        files.retain(|file| file.column_family_name == family.0);
        files.sort_by(|one, other| one.start_key.cmp(&other.start_key));
        Ok(files)
    }

    /// Rewrites the table files that overlap `from..=to`, also on the last level. Returns false if there is no room.
    pub(super) fn rewrite(
        &self,
        family: Family,
        from: Option<&Vec<u8>>,
        to: Option<&Vec<u8>>,
    ) -> EngineResult<bool> {
        if !self.has_room(family, from, to)? {
            return Ok(false);
        }
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.db
            .compact_range_cf_opt(self.family(family), from, to, &options);
        Ok(true)
    }
}

/// Whether RocksDB has read a table file's counts. With a limit on open files, it reads those of only a few more files
/// after each flush or compaction.
pub(super) fn is_counted(table: &LiveFile) -> bool {
    table.num_entries > 0
}

/// A file system that does not report its size sets no limit.
pub(super) fn free_disk_bytes(path: &Path) -> u64 {
    match rustix::fs::statvfs(path) {
        Ok(disk) if disk.f_blocks > 0 => disk.f_bavail.saturating_mul(disk.f_frsize),
        _ => u64::MAX,
    }
}
