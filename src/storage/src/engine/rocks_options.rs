//! All RocksDB settings and their rationale. There are two profiles: the log (synced, short-lived records) and the
//! state (never synced, replayed from the log).

use super::Cache;
use super::LOG_FAMILY;
use crate::Family;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, DBCompressionType, DBRecoveryMode, LogLevel, Options,
};

/// What a database is for.
#[derive(Clone, Debug)]
pub(crate) enum Profile {
    /// Numbered records: every write goes to the write-ahead log and most are synced.
    Log,
    /// The state: no write-ahead log, durable only by flush.
    State {
        /// Memory that one column family may fill before all are flushed.
        write_buffer_bytes: usize,
    },
}

/// The size of the log's write buffer, and so of a WAL file. All WAL files are preallocated on open, which takes a
/// moment. Tests open a log a thousand times, and with smaller files also reach their reuse sooner.
pub(super) fn log_write_buffer_bytes() -> usize {
    if cfg!(debug_assertions) || std::env::var_os("PLACEMENT_TEST_SMALL_WAL").is_some() {
        2 << 20
    } else {
        16 << 20
    }
}

/// A write buffer grows by blocks of these sizes. The allocator is slower to reuse RocksDB's default blocks of 1 MiB,
/// which raised the peak memory of a bulk load by 30 MiB.
const LOG_ARENA_BLOCK_BYTES: usize = 256 << 10;
const STATE_ARENA_BLOCK_BYTES: usize = 64 << 10;
/// Two: one being written, one being flushed. More would only hide a disk that is too slow.
const WRITE_BUFFERS_MAX: i32 = 2;
/// Flush and compaction threads together; the target machine has two cores and serves meanwhile.
const BACKGROUND_JOBS: i32 = 2;
/// WAL files kept for recycling: the one in use and one spare.
pub(super) const RECYCLED_LOG_FILES: usize = 2;
/// Limits of RocksDB's info log: enough to cover the last start at negligible disk cost.
const INFO_LOG_BYTES: usize = 1 << 20;
const INFO_LOG_FILES: usize = 2;
/// Smooths write-back, so that a flush does not delay the next sync of the log.
const BYTES_PER_SYNC: u64 = 1 << 20;
/// A compromise between the index kept in memory and the bytes read for one key.
const BLOCK_BYTES: usize = 8 << 10;
/// Size of an index or filter partition.
const METADATA_BLOCK_BYTES: usize = 4 << 10;
/// About 1 % false positives, 1.25 bytes a key.
const BLOOM_BITS_PER_KEY: f64 = 10.0;
/// Fraction of a write buffer used for its bloom filter. Most keys that a command looks up are not in the buffer, and
/// the filter is cheaper than a search. It is resident even in an empty buffer; a full one of 128-byte entries gets ten
/// bits per key.
const BUFFER_BLOOM_RATIO: f64 = 0.01;

/// A scan that skips this many tombstones (one or two milliseconds of work) triggers a flush, which is needed to drop
/// them. Queues, locks and elections delete keys just before the ones they read.
const SCANNED_DELETES_MAX: usize = 10_000;
/// A table file is compacted early if half the entries in a window of this size are tombstones, which slow scans down.
const DELETES_WINDOW: usize = SCANNED_DELETES_MAX;
/// Size of the first level below 0, and of the files that a compaction writes, where keys are written in order.
const ASCENDING_LEVEL_BYTES: u64 = 8 << 20;
/// Smaller log records stay in table files, because reading a blob takes a system call.
const LOG_BLOB_BYTES_MIN: u64 = 4 << 10;
/// A blob file is deleted with its last value, so smaller files free their space sooner.
const BLOB_FILE_BYTES: u64 = 8 << 20;
/// Evicts all blocks of a deleted file from the cache, which would otherwise stay full even if the store is empty.
const UNCACHE_DELETED_FILES: &str = "uncache_aggressiveness=10000";
/// Each shard of the cache of open files rounds its share up, so RocksDB's 64 would exceed a small limit.
const OPEN_FILES_SHARD_BITS: i32 = 2;

pub(crate) fn database_options(profile: &Profile, cache: &Cache) -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_paranoid_checks(true);
    // Flush all column families together, so that the applied position is never durable without its change and a rarely
    // written column family cannot pin a WAL file.
    options.set_atomic_flush(true);
    // Files are deleted by background threads, not by the reader that held them last.
    options.set_avoid_unnecessary_blocking_io(true);
    options.set_max_background_jobs(BACKGROUND_JOBS);
    options.set_max_subcompactions(1);
    options.set_bytes_per_sync(BYTES_PER_SYNC);
    // Each database has one writer thread, so spinning is pointless.
    options.set_enable_write_thread_adaptive_yield(false);
    options.set_allow_concurrent_memtable_write(false);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.set_log_level(LogLevel::Warn);
    options.set_max_log_file_size(INFO_LOG_BYTES);
    options.set_keep_log_file_num(INFO_LOG_FILES);
    options.set_max_manifest_file_size(4 << 20);
    if let Some(open_files_max) = cache.open_files_max {
        options.set_max_open_files(open_files_max);
        options.set_table_cache_num_shard_bits(OPEN_FILES_SHARD_BITS);
    }
    if let Profile::Log = profile {
        // Overwriting a recycled file keeps its size, so a sync writes no metadata.
        options.set_recycle_log_file_num(RECYCLED_LOG_FILES);
        // A power failure leaves a torn tail. `log_store::stamp` checks before opening that recovery drops no synced
        // write.
        options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    }
    options
}

pub(crate) fn family_options(profile: &Profile, family: Family, cache: &Cache) -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&cache.blocks);
    table.set_block_size(BLOCK_BYTES);
    // Index and filter live in the cache too, so that its size bounds all table memory.
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table.set_format_version(6);
    // With unpartitioned index and filter blocks, a random read of a state larger than the cache reloads hundreds of
    // kilobytes. With 1 M keys, a read took 239 us; partitioned, it takes 9 us.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_metadata_block_size(METADATA_BLOCK_BYTES);
    table.set_pin_top_level_index_and_filter(true);

    let mut options = match profile {
        Profile::Log if family == LOG_FAMILY => ascending_options(cache),
        Profile::Log => Options::default(),
        Profile::State { .. } if family == Family::LARGE_VALUES => ascending_options(cache),
        Profile::State { .. } => state_options(),
    };
    options.set_max_write_buffer_number(WRITE_BUFFERS_MAX);
    options.set_level_compaction_dynamic_level_bytes(true);
    match profile {
        Profile::Log => {
            // Short-lived and already compact: compression would cost CPU on every flush.
            options.set_compression_type(DBCompressionType::None);
            options.set_write_buffer_size(log_write_buffer_bytes());
            options.set_arena_block_size(LOG_ARENA_BLOCK_BYTES);
            options.set_min_blob_size(LOG_BLOB_BYTES_MIN);
        }
        Profile::State { write_buffer_bytes } => {
            table.set_bloom_filter(BLOOM_BITS_PER_KEY, false);
            table.set_whole_key_filtering(true);
            options.set_compression_type(DBCompressionType::Lz4);
            options.set_blob_compression_type(DBCompressionType::Lz4);
            options.set_write_buffer_size(*write_buffer_bytes);
            options.set_arena_block_size(STATE_ARENA_BLOCK_BYTES);
        }
    }
    options.set_block_based_table_factory(&table);
    log::debug!("column family {} opened as {profile:?}", family.0);
    options
}

/// Options that keep scans fast despite many tombstones, and that start each memtable insert from the last key with the
/// same first byte. Batches are sorted, and the shards of a failover have adjacent keys.
fn state_options() -> Options {
    let named = format!(
        "memtable_op_scan_flush_trigger={SCANNED_DELETES_MAX};\
         memtable_insert_with_hint_prefix_extractor=capped:1"
    );
    let mut options = named_options(&named);
    options.set_memtable_whole_key_filtering(true);
    options.set_memtable_prefix_bloom_ratio(BUFFER_BLOOM_RATIO);
    // The share of deletes in the whole file does not matter.
    options.add_compact_on_deletion_collector_factory(DELETES_WINDOW, DELETES_WINDOW / 2, 0.0);
    options
}

/// Options for keys that are written in order and deleted much later. RocksDB moves their files between levels without
/// rewriting them, until a flush holds both old deletes and new keys: its compaction rewrites everything in between on
/// the next level. So that level is small, and no files wait above it. Further down, the two have separate files.
///
/// Large values go to blob files, which compactions do not rewrite: see `rocks::blobs`.
fn ascending_options(cache: &Cache) -> Options {
    // RocksDB rewrites each file that was moved to the last level, to clear its sequence numbers. Most are deleted
    // within an hour.
    let mut options = named_options("bottommost_file_compaction_delay=3600");
    options.set_level_zero_file_num_compaction_trigger(1);
    options.set_max_bytes_for_level_base(ASCENDING_LEVEL_BYTES);
    options.set_target_file_size_base(ASCENDING_LEVEL_BYTES);
    options.set_enable_blob_files(true);
    options.set_blob_file_size(BLOB_FILE_BYTES);
    options.set_blob_cache(&cache.blocks);
    options
}

/// The defaults, with options that have no setter.
fn named_options(named: &str) -> Options {
    let named = format!("{UNCACHE_DELETED_FILES};{named}");
    let options = Options::default().get_options_from_string(named);
    options.expect("the options exist in the RocksDB that is built in")
}
