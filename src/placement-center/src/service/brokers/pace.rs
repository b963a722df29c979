//! The pace of very many elections. Shards without a leader want them soon, and whoever writes keys meanwhile wants not
//! to meet them. So they keep to a timetable, in few full entries with room for writes in between: with many small
//! ones, every write waited for one.

use scheduler::BATCH_MAX;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The time allowed for a batch of elections: a hundred thousand shards take 1.7 seconds.
const INTERVAL: Duration = Duration::from_micros(2_150);
/// Batches that go together: an entry changes at most a thousand shards.
const TOGETHER_MAX: usize = 1000 / BATCH_MAX;

/// The timetable of one run of elections.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// When the next entry is due. The first one is at once.
    next: Option<Instant>,
}

impl Pace {
    /// Waits until an entry is due, and returns how many of the `waiting` batches it takes. Cancel-safe.
    pub(super) async fn due(&mut self, waiting: usize) -> usize {
        if let Some(next) = self.next.filter(|next| *next > Instant::now()) {
            sleep_until(next).await;
        }
        self.take(Instant::now(), waiting)
    }

    fn take(&mut self, now: Instant, waiting: usize) -> usize {
        let count = waiting.min(TOGETHER_MAX);
        *self.next.get_or_insert(now) += INTERVAL * count as u32;
        count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How long a hundred thousand elections take where each entry takes so long, and the most shards of one entry.
    fn elect(entry_ms: u64) -> (Duration, usize) {
        let begun = Instant::now();
        let (mut pace, mut now) = (Pace::default(), begun);
        let (mut waiting, mut most) = (100_000_usize.div_ceil(BATCH_MAX), 0);
        while waiting > 0 {
            let count = pace.take(now, waiting);
            (waiting, most) = (waiting - count, most.max(count));
            now = (now + Duration::from_millis(entry_ms)).max(pace.next.expect("one was taken"));
        }
        (now - begun, most * BATCH_MAX)
    }

    #[test]
    fn fast_and_slow_machines_take_the_same_time() {
        for entry_ms in [1, 4, 12] {
            let (took, _) = elect(entry_ms);
            assert!((1650..1700).contains(&took.as_millis()), "{took:?}");
        }
    }

    #[test]
    fn no_entry_changes_more_than_a_thousand_shards_however_late() {
        assert!(elect(500).1 <= 1000);
    }
}
