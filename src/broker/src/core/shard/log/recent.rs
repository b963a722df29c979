//! The *recent* records of a compacted log, which the least lag keeps from the cleaner. They are neither removed, nor
//! do they replace earlier ones.
//!
//! As for a retention, a record is old enough by its own time, or because the replica has held it for so long. Every
//! replica measures its recent records, so that it can lead at once, but only the leader's result limits the passes.

use super::ReplicaLog;
use super::ages::Ages;
use crate::Extent;
use crate::core::context::Context;

/// Which records are kept from the cleaner. The default keeps none.
#[derive(Clone, Copy, Default)]
pub(crate) struct Hold {
    /// The greatest age of a kept record.
    pub(crate) lag_ms: u64,
    /// The most bytes that the kept records take together.
    pub(crate) bytes_max: u64,
}

#[derive(Default)]
pub(super) struct Recent {
    /// The lag of the last measurement.
    lag_ms: u64,
    /// The first recent offset. It does not fall when the storage later knows the times less exactly.
    start: u64,
    bytes: u64,
    ages: Ages,
}

impl Recent {
    /// Forgets what is known of the records from `end` on, which may be replaced by newer ones.
    pub(super) fn truncate(&mut self, end: u64) {
        self.start = self.start.min(end);
        self.ages.truncate(end);
    }
}

impl ReplicaLog {
    /// Finds the records that are recent at the Unix time `time_ms`. `confirmed_ms` is as much of that time as a
    /// follower's clock has reached too.
    pub(crate) fn measure_recent(
        &mut self,
        hold: Hold,
        time_ms: u64,
        confirmed_ms: u64,
        context: &mut Context,
    ) {
        let Hold { lag_ms, bytes_max } = hold;
        if lag_ms == 0 {
            self.recent = Recent::default();
            return;
        }
        let (end, oldest_ms) = (self.end(), confirmed_ms.saturating_sub(lag_ms));
        let found = context.storage.recent(self.id, oldest_ms, bytes_max);
        let found = found.unwrap_or_else(|| match self.uncleaned_bytes(context) {
            bytes if bytes > bytes_max => Extent::new(end..end, 0),
            bytes => Extent::new(self.marks().clean.clamp(self.start, end)..end, bytes),
        });
        let recent = &mut self.recent;
        if lag_ms > std::mem::replace(&mut recent.lag_ms, lag_ms) {
            recent.start = 0;
        }
        let held_end = (recent.ages).held_for(lag_ms, self.committed, context.now_ms, time_ms);
        let start = found.offsets.start.max(held_end.unwrap_or(0));
        recent.start = recent.start.max(start.min(self.committed));
        let found_count = end.saturating_sub(found.offsets.start).max(1);
        let share = found_count.min(end - recent.start) as f64 / found_count as f64;
        recent.bytes = (found.bytes as f64 * share) as u64;
    }

    /// The least lag in effect; 0 if there is none.
    pub(crate) fn recent_ms(&self) -> u64 {
        self.recent.lag_ms
    }

    /// The first recent offset, if the log has a least lag.
    pub(crate) fn recent_start(&self) -> Option<u64> {
        (self.recent.lag_ms > 0).then_some(self.recent.start)
    }

    /// The end of the records that a pass may take.
    pub(crate) fn cleanable_end(&self) -> u64 {
        self.committed
            .min(self.compaction.limit.unwrap_or(u64::MAX))
    }

    /// About how many bytes of the log are neither clean nor recent.
    pub(crate) fn cleanable_bytes(&self, context: &Context) -> u64 {
        self.uncleaned_bytes(context)
            .saturating_sub(self.recent.bytes)
    }
}
