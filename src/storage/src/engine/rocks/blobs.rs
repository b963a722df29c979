//! Garbage collection of the blob files that hold large values.
//!
//! RocksDB deletes a blob file with its last value. That is enough for the log, but in the state one long-lived value
//! keeps its whole file. RocksDB's own collection copies the oldest files in every compaction, whether or not they hold
//! garbage, so it is switched on only for single steps.

use super::compaction::{SMALL_FILE_BYTES, SMALL_FILES_MAX, is_counted};
use super::{EngineResult, RocksEngine};
use crate::Family;

const FAMILY: Family = Family::LARGE_VALUES;

/// Live bytes that a step copies, on average. A busy member writes half as much between two flushes.
const STEP_BYTES: u64 = 128 << 20;
/// Less garbage is not worth a compaction.
const GARBAGE_BYTES_MIN: u64 = 4 << 20;
/// A small store may hold this much garbage per live byte, because most of its files soon die without a copy.
const SMALL_STORE_GARBAGE_FACTOR: u64 = 4;
/// A large store may hold one byte of garbage for this many live bytes.
const LIVE_BYTES_PER_GARBAGE_BYTE: u64 = 4;
/// Table files whose values a step moves to blob files.
const STEP_TABLES: usize = 4;
/// A table file with larger entries than this, beyond its own metadata, holds values instead of references.
const INLINE_ENTRY_BYTES: usize = 128;
const TABLE_METADATA_BYTES: usize = 4 << 10;
/// A cache this many times larger than the files holds mostly deleted values, unless they compress very well.
const STALE_CACHE_FACTOR: u64 = 4;

/// Totals of the blob files.
#[derive(Clone, Copy, Debug)]
struct Blobs {
    files: u64,
    live_bytes: u64,
    garbage_bytes: u64,
}

impl Blobs {
    fn is_wasteful(self) -> bool {
        let of_small_store = self.live_bytes * SMALL_STORE_GARBAGE_FACTOR;
        let of_large_store = self.live_bytes / LIVE_BYTES_PER_GARBAGE_BYTE + STEP_BYTES;
        self.garbage_bytes > of_small_store.clamp(GARBAGE_BYTES_MIN, of_large_store)
    }

    /// Each flush adds a file, and each file takes a descriptor.
    fn is_fragmented(self) -> bool {
        let bytes = self.live_bytes + self.garbage_bytes;
        self.files > SMALL_FILES_MAX as u64 + bytes / SMALL_FILE_BYTES as u64
    }

    /// The bytes that a step writes if the oldest files hold no garbage.
    fn step_bytes_max(self) -> u64 {
        let bytes = self.live_bytes + self.garbage_bytes;
        self.live_bytes.min(bytes / self.steps())
    }

    /// The steps that it takes to copy all files.
    fn steps(self) -> u64 {
        self.live_bytes.div_ceil(STEP_BYTES).max(1)
    }
}

impl RocksEngine {
    /// Runs one step of the collection, if one is due.
    pub(super) fn maintain_blobs(&self) -> EngineResult<()> {
        if !self.families.contains(&FAMILY) || self.extract_inline_values()? {
            return Ok(());
        }
        let blobs = self.blobs()?;
        if blobs.is_wasteful() || blobs.is_fragmented() {
            self.copy_oldest_blobs(blobs)?;
        }
        Ok(())
    }

    /// Clears the block cache if the store has shrunk far below it. RocksDB evicts the blocks of a deleted table file,
    /// but not the values of a deleted blob file.
    pub(super) fn uncache_deleted_blobs(&self) -> EngineResult<()> {
        if !self.families.contains(&FAMILY) {
            return Ok(());
        }
        let table_bytes: usize = self.db.live_files()?.iter().map(|table| table.size).sum();
        let stored_bytes = table_bytes as u64 + self.blobs()?.live_bytes;
        if self.cache.blocks.get_usage() as u64 > stored_bytes * STALE_CACHE_FACTOR {
            self.cache.clear();
        }
        Ok(())
    }

    /// Collects all garbage, stopping early once `keep_going` returns false. Returns false if the disk has no room.
    pub(super) fn reclaim_blobs(&self, keep_going: &dyn Fn() -> bool) -> EngineResult<bool> {
        if !self.families.contains(&FAMILY) {
            return Ok(true);
        }
        while keep_going() && self.extract_inline_values()? {}
        // Bounded, because writes add garbage meanwhile. Steps shrink with the number of files, so one lap is too few.
        for _ in 0..2 * self.blobs()?.steps() {
            let blobs = self.blobs()?;
            if blobs.garbage_bytes == 0 || !keep_going() {
                break;
            }
            if !self.copy_oldest_blobs(blobs)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Moves some values that version 0.3.0 wrote into table files to blob files, and returns whether it did. They
    /// would never be freed: their deletes reach them only when a level overflows, and references do not fill one.
    fn extract_inline_values(&self) -> EngineResult<bool> {
        let inline_tables = || {
            let mut tables = self.tables(FAMILY)?;
            tables.retain(|table| {
                is_counted(table)
                    && table.size
                        > INLINE_ENTRY_BYTES * table.num_entries as usize + TABLE_METADATA_BYTES
            });
            EngineResult::Ok(tables)
        };
        let tables = inline_tables()?;
        for table in tables.iter().take(STEP_TABLES) {
            self.rewrite(FAMILY, table.start_key.as_ref(), table.start_key.as_ref())?;
        }
        Ok(!tables.is_empty() && inline_tables()?.len() < tables.len())
    }

    /// Returns false if the disk has no room for the copy.
    fn copy_oldest_blobs(&self, blobs: Blobs) -> EngineResult<bool> {
        if blobs.step_bytes_max() > self.spare_disk_bytes() {
            log::warn!(
                "the disk is too full to rewrite the blob files, which hold {} MiB of deleted values",
                blobs.garbage_bytes >> 20
            );
            return Ok(false);
        }
        let share = (1.0 / blobs.steps() as f64).to_string();
        let collect = |enabled| {
            let options = [
                ("enable_blob_garbage_collection", enabled),
                ("blob_garbage_collection_age_cutoff", share.as_str()),
            ];
            EngineResult::Ok(self.db.set_options_cf(self.family(FAMILY), &options)?)
        };
        // The table files hold only references, so rewriting all of them is quick.
        let copied = collect("true").and_then(|()| self.rewrite(FAMILY, None, None));
        // Also after an error, because RocksDB applies options before it fails to save them.
        collect("false").and(copied)
    }

    fn blobs(&self) -> EngineResult<Blobs> {
        let property = |name: &str| {
            let value = self.db.property_int_value_cf(self.family(FAMILY), name);
            value.map(|value| value.expect("the property exists in the RocksDB that is built in"))
        };
        let garbage_bytes = property("rocksdb.live-blob-file-garbage-size")?;
        Ok(Blobs {
            files: property("rocksdb.num-blob-files")?,
            live_bytes: property("rocksdb.live-blob-file-size")?.saturating_sub(garbage_bytes),
            garbage_bytes,
        })
    }
}

#[cfg(test)]
mod tests;
