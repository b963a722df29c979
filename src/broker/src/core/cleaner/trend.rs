//! Finds out whether the cleaner falls behind for good.
//!
//! The *backlog* is what all logs together have beyond the records that make their passes due. It rises and falls with
//! each pass, so only its lowest value in each window of time counts.

/// The length of a window.
const WINDOW_MS: u64 = 15_000;
/// The backlog grows only if it exceeds that of the earlier windows by this much.
const GROWTH_BYTES_MIN: u64 = if cfg!(test) { 1_000 } else { 1 << 20 };
/// A cleaner that ends every pass within this time of its becoming due keeps up, however large the passes are.
const WAIT_MS_MIN: u64 = 5_000;

#[derive(Default)]
pub(super) struct Trend {
    window: Option<Window>,
    /// The highest backlog of the earlier windows, and at most twice that of the last one.
    peak_bytes: Option<u64>,
    is_growing: bool,
}

struct Window {
    since_ms: u64,
    lowest_bytes: u64,
    longest_wait_ms: u64,
}

impl Trend {
    /// Takes the backlog, and the longest time for which a pass has been due. Returns whether the backlog grows.
    pub(super) fn record(&mut self, now_ms: u64, bytes: u64, wait_ms: u64) -> bool {
        if bytes == 0 {
            *self = Trend::default();
            return false;
        }
        let window = self.window.get_or_insert(Window {
            since_ms: now_ms,
            lowest_bytes: bytes,
            longest_wait_ms: 0,
        });
        window.lowest_bytes = window.lowest_bytes.min(bytes);
        window.longest_wait_ms = window.longest_wait_ms.max(wait_ms);
        let has_ended = |window: &mut Window| now_ms >= window.since_ms + WINDOW_MS;
        if let Some(ended) = self.window.take_if(has_ended) {
            let lowest_bytes = ended.lowest_bytes;
            let peak_bytes = self.peak_bytes.unwrap_or(lowest_bytes);
            self.is_growing = lowest_bytes > peak_bytes + GROWTH_BYTES_MIN
                && ended.longest_wait_ms >= WAIT_MS_MIN;
            self.peak_bytes = Some(peak_bytes.clamp(lowest_bytes, 2 * lowest_bytes));
        }
        self.is_growing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first and the last of 200 seconds in which a backlog counts as growing.
    fn growing_seconds(wait_ms: u64, bytes_at: fn(u64) -> u64) -> Option<(u64, u64)> {
        let mut trend = Trend::default();
        let is_growing = |second: &u64| trend.record(1_000 * second, bytes_at(*second), wait_ms);
        let seconds = Vec::from_iter((0..200).filter(is_growing));
        seconds.first().copied().zip(seconds.last().copied())
    }

    #[test]
    fn only_a_backlog_that_keeps_rising_counts_as_growing() {
        let rising = |second: u64| 1 + 100 * second;
        assert_eq!(growing_seconds(WAIT_MS_MIN, rising), Some((31, 199)));
        assert_eq!(growing_seconds(WAIT_MS_MIN - 1, rising), None);
        let leveled = |second: u64| 1 + 100 * second.min(64);
        assert_eq!(growing_seconds(WAIT_MS_MIN, leveled), Some((31, 94)));
        let falling = |second: u64| 50_000 - 200 * second;
        assert_eq!(growing_seconds(WAIT_MS_MIN, falling), None);
        let swinging = |second: u64| 10_000 + 5_000 * (second % 10);
        assert_eq!(growing_seconds(WAIT_MS_MIN, swinging), None);
    }
}
