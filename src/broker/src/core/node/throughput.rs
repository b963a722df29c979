//! Estimates how much a disk or a follower stores in a short time, which is how much may be in flight to it.

/// A window has the bytes that were stored in about this time.
const WINDOW_MS: u64 = 750;
/// The window of an idle or unknown broker.
pub(super) const WINDOW_BYTES_MIN: u64 = 2 << 20;
const WINDOW_BYTES_MAX: u64 = 32 << 20;

/// The bytes that were stored lately, with exponential decay.
#[derive(Clone, Copy, Default)]
pub(super) struct Throughput(u64);

impl Throughput {
    /// Counts stored bytes. If they took longer than a window's time, only that share of them counts.
    pub(super) fn add(&mut self, bytes: u64, took_ms: u64) {
        self.0 += bytes * WINDOW_MS / took_ms.max(WINDOW_MS);
    }

    pub(super) fn decay(&mut self, elapsed_ms: u64) {
        self.0 = self.0 * WINDOW_MS / (WINDOW_MS + elapsed_ms);
    }

    /// The bytes that may be in flight.
    pub(super) fn window(self) -> u64 {
        self.0.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX)
    }
}
