//! The intervals and speeds on which several parts of the core base their timeouts.

/// How often the replicas that are awake are checked for timeouts.
pub(crate) const SCAN_MS: u64 = 100;
/// How often a message without a response, a refused report or a failed write is repeated.
pub(crate) const RETRY_MS: u64 = 500;
/// The speed of a disk of 1 MiB/s that writes each record twice. A slower disk or link counts as faulty.
const SLOWEST_BYTES_PER_MS: u64 = 512;
/// A disk or link may count as slow if it is less than this many times as fast as [`SLOWEST_BYTES_PER_MS`].
pub(crate) const SLOW_FACTOR: u64 = 8;
/// No amount of data extends a timeout by more than this time.
const TRANSFER_MS_MAX: u64 = 32_000;

/// The time that a timeout allows for storing or sending `bytes`.
pub(crate) fn transfer_ms(bytes: u64) -> u64 {
    TRANSFER_MS_MAX.min(bytes / SLOWEST_BYTES_PER_MS)
}
