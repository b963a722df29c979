//! Leader health check: detects a persistently slow disk or a lagging state machine. Reads no clock; the driver
//! supplies a sample about once a second.

use std::collections::VecDeque;
use std::fmt;

/// Samples in the sliding window. One slow sync or a brief compaction stall should not move leadership; ten seconds of
/// them should.
const WINDOW: usize = 10;
/// Bad samples in the window that trigger a transfer.
const BAD_SAMPLES: usize = 8;
/// The state machine counts as lagging if it has not applied what was committed this many samples ago.
const OVERDUE_SAMPLES: usize = 5;
/// Samples to wait after a decision, so that leadership does not keep moving when all disks are slow.
const COOLDOWN_SAMPLES: u32 = 60;

/// Counters at the time of one check.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct HealthSample {
    /// Total syncs since startup, and how many of them were slow.
    pub(super) syncs: u64,
    pub(super) slow_syncs: u64,
    /// The oldest write that is not durable yet.
    pub(super) oldest_write: Option<u64>,
    pub(super) committed_index: u64,
    pub(super) applied_index: u64,
}

/// Why leadership should move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    SlowDisk,
    SlowApply,
    /// Found by the core, without samples or a cooldown.
    HungDisk,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Reason::SlowDisk => "syncs of the log have been slow for a while",
            Reason::SlowApply => "the state machine is seconds behind the commit index",
            Reason::HungDisk => "a sync of the log hangs, while the other members have stored it",
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct LeaderHealth {
    last: HealthSample,
    /// `(slow disk, slow apply)` for each sample.
    samples: VecDeque<(bool, bool)>,
    /// Commit index at each sample.
    committed: VecDeque<u64>,
    cooldown: u32,
    is_stuck: bool,
}

impl LeaderHealth {
    /// Clears the window while this member is not the leader.
    pub(super) fn idle(&mut self) {
        self.samples.clear();
        self.committed.clear();
        self.cooldown = self.cooldown.saturating_sub(1);
    }

    /// Records a sample. Returns a reason if leadership should move, and then none during the cooldown.
    pub(super) fn check(&mut self, sample: HealthSample) -> Option<Reason> {
        let syncs = sample.syncs - self.last.syncs;
        let slow = sample.slow_syncs - self.last.slow_syncs;
        // No sync completed, and the same write was already pending at the previous sample.
        let is_stuck = syncs == 0
            && sample.oldest_write.is_some()
            && sample.oldest_write == self.last.oldest_write;
        // Slow if the 99th percentile since the previous sample is slow.
        let is_slow = is_stuck || slow * 100 > syncs;
        let overdue = self.committed.front().copied();
        let is_behind = self.committed.len() == OVERDUE_SAMPLES
            && overdue.is_some_and(|committed| sample.applied_index < committed);
        self.last = sample;
        self.is_stuck = is_stuck;
        push(&mut self.committed, sample.committed_index, OVERDUE_SAMPLES);
        push(&mut self.samples, (is_slow, is_behind), WINDOW);
        if self.cooldown > 0 {
            self.cooldown -= 1;
            return None;
        }
        let reason = self.reason()?;
        self.cooldown = COOLDOWN_SAMPLES;
        Some(reason)
    }

    /// Whether no sync has completed between the last two samples, although a write was waiting.
    pub(super) fn is_stuck(&self) -> bool {
        self.is_stuck
    }

    /// Cancels the cooldown, because no transfer has followed the last decision.
    pub(super) fn postpone(&mut self) {
        self.cooldown = 0;
    }

    fn reason(&self) -> Option<Reason> {
        let is_bad = |of: fn(&(bool, bool)) -> bool| {
            self.samples.iter().filter(|entry| of(entry)).count() >= BAD_SAMPLES
        };
        if is_bad(|(slow, _)| *slow) {
            Some(Reason::SlowDisk)
        } else if is_bad(|(_, behind)| *behind) {
            Some(Reason::SlowApply)
        } else {
            None
        }
    }
}

fn push<T>(queue: &mut VecDeque<T>, value: T, length: usize) {
    if queue.len() == length {
        queue.pop_front();
    }
    queue.push_back(value);
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    /// Feeds up to 100 samples and returns the first decision to move leadership.
    fn first_transfer(
        health: &mut LeaderHealth,
        at: impl Fn(u64) -> HealthSample,
    ) -> Option<(u64, Reason)> {
        (1..=100).find_map(|number| Some((number, health.check(at(number))?)))
    }

    fn healthy(number: u64) -> HealthSample {
        HealthSample {
            syncs: 1000 * number,
            slow_syncs: number,
            oldest_write: Some(number),
            committed_index: 1000 * number,
            applied_index: 1000 * number - 10,
        }
    }

    #[test]
    fn healthy_leader_keeps_leadership() {
        assert_eq!(first_transfer(&mut LeaderHealth::default(), healthy), None);
    }

    #[test]
    fn slow_disk_moves_leadership_with_cooldown() {
        let slow = |number| HealthSample {
            syncs: 10 * number,
            slow_syncs: 3 * number,
            ..healthy(number)
        };
        let mut health = LeaderHealth::default();
        let first = first_transfer(&mut health, slow);
        assert_eq!(first, Some((BAD_SAMPLES as u64, Reason::SlowDisk)));
        let again = (9..=200).filter(|number| health.check(slow(*number)).is_some());
        assert!(again.count() <= 3, "leadership wanders");
    }

    #[test]
    fn hung_disk_moves_leadership() {
        let hanging = |number: u64| HealthSample {
            syncs: 7,
            slow_syncs: 0,
            oldest_write: Some(8),
            committed_index: 9,
            applied_index: 9.min(number + 9),
        };
        let moved = first_transfer(&mut LeaderHealth::default(), hanging);
        assert_matches!(moved, Some((8..=10, Reason::SlowDisk)));
    }

    #[test]
    fn brief_slowdown_keeps_leadership() {
        let spell = |number: u64| HealthSample {
            syncs: 10 * number,
            slow_syncs: 10 * (number % 20).min(5) + 50 * (number / 20),
            ..healthy(number)
        };
        assert_eq!(first_transfer(&mut LeaderHealth::default(), spell), None);
    }

    #[test]
    fn lagging_state_machine_moves_leadership() {
        let behind = |number: u64| HealthSample {
            applied_index: (1000 * number).saturating_sub(7000),
            ..healthy(number)
        };
        let moved = first_transfer(&mut LeaderHealth::default(), behind);
        assert_matches!(moved, Some((13.., Reason::SlowApply)));
        let keeping_up = |number: u64| HealthSample {
            applied_index: (1000 * number).saturating_sub(3000),
            ..healthy(number)
        };
        assert_eq!(
            first_transfer(&mut LeaderHealth::default(), keeping_up),
            None
        );
    }

    #[test]
    fn losing_leadership_clears_samples() {
        let slow = |number| HealthSample {
            syncs: 10 * number,
            slow_syncs: 10 * number,
            ..healthy(number)
        };
        let mut health = LeaderHealth::default();
        for number in 1..50 {
            if number % 7 == 0 {
                health.idle();
            }
            assert_eq!(health.check(slow(number)), None);
        }
    }
}
