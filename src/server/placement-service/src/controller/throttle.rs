//! Throttles mass shard leader elections.
//!
//! Leaderless shards need their elections soon, but key-value writes should not queue behind them. Elections therefore
//! follow a fixed schedule of a few large log entries with gaps for writes. With many small entries, every write would
//! wait for one.

use placement_model::BATCH_MAX;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Time budget per election batch: 100,000 shards take 1.7 seconds.
const INTERVAL: Duration = Duration::from_micros(2_150);
/// Batches per log entry, so that an entry changes at most 1,000 shards.
const BATCHES_PER_ENTRY_MAX: usize = 1000 / BATCH_MAX;

/// The schedule of one run of elections.
#[derive(Debug, Default)]
pub(super) struct ElectionThrottle {
    /// When the next entry is due; `None` before the first, which is due immediately.
    next: Option<Instant>,
}

impl ElectionThrottle {
    /// Waits until the next entry is due and returns how many of the `waiting` batches go into it. Cancel-safe.
    pub(super) async fn due(&mut self, waiting: usize) -> usize {
        if let Some(next) = self.next.filter(|next| *next > Instant::now()) {
            sleep_until(next).await;
        }
        self.take(Instant::now(), waiting)
    }

    fn take(&mut self, now: Instant, waiting: usize) -> usize {
        let count = waiting.min(BATCHES_PER_ENTRY_MAX);
        *self.next.get_or_insert(now) += INTERVAL * count as u32;
        count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates 100,000 elections at `entry_ms` per entry. Returns the total time and the most shards in one entry.
    fn elect(entry_ms: u64) -> (Duration, usize) {
        let started = Instant::now();
        let (mut pace, mut now) = (ElectionThrottle::default(), started);
        let (mut waiting, mut most) = (100_000_usize.div_ceil(BATCH_MAX), 0);
        while waiting > 0 {
            let count = pace.take(now, waiting);
            (waiting, most) = (waiting - count, most.max(count));
            now = (now + Duration::from_millis(entry_ms)).max(pace.next.expect("one was taken"));
        }
        (now - started, most * BATCH_MAX)
    }

    #[test]
    fn total_time_is_independent_of_entry_latency() {
        for entry_ms in [1, 4, 12] {
            let (took, _) = elect(entry_ms);
            assert!((1650..1700).contains(&took.as_millis()), "{took:?}");
        }
    }

    #[test]
    fn entry_size_stays_bounded_when_behind_schedule() {
        assert!(elect(500).1 <= 1000);
    }
}
