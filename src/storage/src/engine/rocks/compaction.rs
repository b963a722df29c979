//! The compactions that RocksDB does not start by itself.

use super::{EngineResult, RocksEngine};
use rocksdb::{BottommostLevelCompaction, CompactOptions};

/// This many adjacent table files below this size are merged.
const SMALL_FILES_MAX: usize = 32;
const SMALL_FILE_BYTES: usize = 1 << 20;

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
        Ok(())
    }

    /// Merges one run of small files per column family. Where keys ascend, files do not overlap, so RocksDB would keep
    /// the file of every flush, and a file descriptor for it.
    pub(super) fn merge_small_files(&self) -> EngineResult<()> {
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        let mut files = self.db.live_files()?;
        files.sort_by(|one, other| one.start_key.cmp(&other.start_key));
        for family in &self.families {
            let own = files.iter().filter(|it| it.column_family_name == family.0);
            let own: Vec<_> = own.collect();
            let mut runs = own.split(|file| file.size >= SMALL_FILE_BYTES);
            if let Some([first, .., last]) = runs.find_map(|run| run.get(..SMALL_FILES_MAX)) {
                let (from, to) = (first.start_key.as_ref(), last.start_key.as_ref());
                self.db
                    .compact_range_cf_opt(self.family(*family), from, to, &options);
            }
        }
        Ok(())
    }
}
