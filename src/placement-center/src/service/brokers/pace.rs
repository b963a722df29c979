//! The pace of very many elections. Shards without a leader want them soon, and whoever writes keys meanwhile wants few
//! in each entry. So they keep to a timetable, in entries as small as this machine can afford for that.

use scheduler::BATCH_MAX;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Between two batches of elections: a hundred thousand shards take 1.6 seconds.
const INTERVAL: Duration = Duration::from_millis(2);
/// Batches that go together to make up for lost time: an entry changes at most a thousand shards.
const TOGETHER_MAX: usize = 1000 / BATCH_MAX;

/// The timetable of one run of elections.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// When the next batch is due. The first one is at once.
    next: Option<Instant>,
}

impl Pace {
    /// Waits until a batch is due, and returns how many of those `waiting` are. Cancel-safe.
    pub(super) async fn due(&mut self, waiting: usize) -> usize {
        if let Some(next) = self.next.filter(|next| *next > Instant::now()) {
            sleep_until(next).await;
        }
        self.take(Instant::now(), waiting)
    }

    fn take(&mut self, now: Instant, waiting: usize) -> usize {
        let next = self.next.get_or_insert(now);
        let mut count = 0;
        while *next <= now && count < waiting.min(TOGETHER_MAX) {
            *next += INTERVAL;
            count += 1;
        }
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
            now += Duration::from_millis(entry_ms);
        }
        (now - begun, most * BATCH_MAX)
    }

    #[test]
    fn fast_and_slow_machines_take_the_same_time_with_entries_of_other_sizes() {
        for (entry_ms, shards) in [(1, 128), (4, 256), (12, 768)] {
            let (took, most) = elect(entry_ms);
            assert!((1500..1600).contains(&took.as_millis()), "{took:?}");
            assert_eq!(most, shards);
        }
    }

    #[test]
    fn no_entry_changes_more_than_a_thousand_shards_however_late() {
        assert!(elect(500).1 <= 1000);
    }
}
