//! The compactions that RocksDB does not start by itself.

use super::{EngineResult, RocksEngine};
use crate::Family;
use rocksdb::{BottommostLevelCompaction, CompactOptions, LiveFile};
use std::ops::Range;

/// This many adjacent table files below this size are merged.
pub(super) const SMALL_FILES_MAX: usize = 32;
pub(super) const SMALL_FILE_BYTES: usize = 1 << 20;
/// An idle database compacts a column family in which one of this many entries is a tombstone.
const ENTRIES_PER_TOMBSTONE: u64 = 4;
/// Sizes of such a family. A smaller one is not worth it, and a larger one would delay the next flush for too long.
const IDLE_COMPACTION_BYTES: Range<usize> = 4 << 20..1 << 30;

/// Disk space that an optional compaction leaves for the next flush, because a member stops when its disk is full.
const RESERVED_DISK_BYTES: u64 = 64 << 20;

impl RocksEngine {
    /// Compacts one table file's range at a time, so that each step is short and progress survives an interruption.
    pub(crate) fn reclaim(&self, keep_going: &dyn Fn() -> bool) -> EngineResult<()> {
        let mut options = CompactOptions::default();
        // Let automatic compactions continue, or writes could stall.
        options.set_exclusive_manual_compaction(false);
        let mut files = self.db.live_files()?;
        files.sort_by(|one, other| one.start_key.cmp(&other.start_key));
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
            self.db
                .compact_range_cf_opt(self.family(*family), from, to, &options);
        }
        self.reclaim_blobs(keep_going)
    }

    /// Merges one run of small files per column family. Where keys ascend, files do not overlap, so RocksDB would keep
    /// the file of every flush, and a file descriptor for it.
    pub(super) fn merge_small_files(&self) -> EngineResult<()> {
        for family in &self.families {
            let tables = self.tables(*family)?;
            let mut runs = tables.split(|file| file.size >= SMALL_FILE_BYTES);
            if let Some([first, .., last]) = runs.find_map(|run| run.get(..SMALL_FILES_MAX)) {
                self.rewrite(*family, first.start_key.as_ref(), last.start_key.as_ref());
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
                && bytes as u64 <= self.spare_disk_bytes()
                && tombstones * ENTRIES_PER_TOMBSTONE >= entries
            {
                self.rewrite(*family, None, None);
            }
        }
        Ok(())
    }

    /// What an optional compaction may write. A file system that does not report its size sets no limit.
    pub(super) fn spare_disk_bytes(&self) -> u64 {
        match rustix::fs::statvfs(&self.path) {
            Ok(disk) if disk.f_blocks > 0 => {
                let free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize);
                free_bytes.saturating_sub(RESERVED_DISK_BYTES)
            }
            _ => u64::MAX,
        }
    }

    /// The table files of a column family, by their first key.
    pub(super) fn tables(&self, family: Family) -> EngineResult<Vec<LiveFile>> {
        let mut files = self.db.live_files()?;
        files.retain(|file| file.column_family_name == family.0);
        files.sort_by(|one, other| one.start_key.cmp(&other.start_key));
        Ok(files)
    }

    /// Rewrites the table files that overlap `from..=to`, also on the last level.
    pub(super) fn rewrite(&self, family: Family, from: Option<&Vec<u8>>, to: Option<&Vec<u8>>) {
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.db
            .compact_range_cf_opt(self.family(family), from, to, &options);
    }
}
