//! Chooses the history to give up before the quota would refuse a write. No I/O and no clock.
//!
//! From [`FULL_PERCENT`] of the quota on, the store keeps about as many bytes of history as it has room left. Revisions
//! differ in size, and many may have been skipped, so their count says nothing.

use super::STEPS;
use std::collections::VecDeque;

/// Below the share at which the alerts and `doctor` warn.
const FULL_PERCENT: u64 = 70;

#[derive(Debug, Default)]
pub(super) struct Growth {
    /// The store's size at the last check.
    size: u64,
    /// The sum of all increases. A sweep hides some, which keeps more history until the room shrinks.
    written: u64,
    /// Revisions with the value of `written` at their time, oldest first.
    samples: VecDeque<(i64, u64)>,
}

impl Growth {
    /// Takes in the store's newest revision and size. Returns the revision that should be compacted by now, which is
    /// from an earlier check, so that a current watcher has passed it.
    pub(super) fn check(&mut self, newest: i64, size: u64, quota: u64) -> Option<i64> {
        self.written += size.saturating_sub(std::mem::replace(&mut self.size, size));
        let room = quota.saturating_sub(size);
        let is_dispensable = |(_, written): &&(i64, u64)| self.written - written >= room;
        let count = self.samples.iter().take_while(is_dispensable).count();
        self.samples.drain(..count.saturating_sub(1));
        let due = self
            .samples
            .front()
            .filter(is_dispensable)
            .map(|(revision, _)| *revision);
        let step = room / u64::from(STEPS);
        if self
            .samples
            .back()
            .is_none_or(|(revision, written)| *revision < newest && self.written - written >= step)
        {
            self.samples.push_back((newest, self.written));
        }
        due.filter(|_| size >= quota / 100 * FULL_PERCENT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUOTA: u64 = 10_000;
    /// As after a restore.
    const FIRST: i64 = 1_000_000_000;

    #[test]
    fn rewrites_never_fill_the_store_and_keep_history() {
        for live in [0, 5_000, 9_000] {
            let mut growth = Growth::default();
            let mut compacted = FIRST;
            // Each revision has one byte.
            for newest in (FIRST..).step_by(50).take(5_000) {
                let size = live + newest.abs_diff(compacted);
                assert!(size < QUOTA, "{live} live bytes");
                if let Some(revision) = growth.check(newest, size, QUOTA) {
                    assert!(size >= 7_000 && newest.abs_diff(revision) >= (QUOTA - live) / 4);
                    compacted = revision;
                }
            }
            assert!(growth.samples.len() < 100);
        }
    }

    #[test]
    fn full_store_gives_up_all_history_one_check_later() {
        let mut growth = Growth::default();
        let due = [7, 7, 8, 8].map(|newest| growth.check(newest, QUOTA + 1, QUOTA));
        assert_eq!(due, [None, Some(7), Some(7), Some(8)]);
    }
}
