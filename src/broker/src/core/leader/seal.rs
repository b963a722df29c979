//! The leader of an elastic shard: when it reports the shard's end, and when it requests the shard's deletion.

use super::Leading;
use crate::core::report::Subject;
use mutants::mutant;

/// How often a leader requests the deletion of its sealed shard. Only the center knows the sizes of the descendants.
pub(super) const EXPIRY_INTERVAL_MS: u64 = 5_000;

impl Leading<'_> {
    /// The report that a sealing or sealed shard needs next, if any.
    pub(super) fn due_seal(&self) -> Option<Subject> {
        if self.assignment.is_open() {
            return None;
        }
        // After an unclean election, the log may end before the end that the center has.
        let known_end = self.assignment.lineage.as_ref()?.end;
        if known_end.is_none_or(|known| known > self.log.end()) {
            let may_seal = self.is_end_final() || mutant!(SealsEarly);
            return may_seal.then_some(Subject::Sealed(self.log.committed()));
        }
        self.due_expiry()
    }

    /// Whether every possible successor has exactly this log. That all records are committed is not enough: a follower
    /// may still have later records of an earlier leader, which it would commit as the successor.
    fn is_end_final(&self) -> bool {
        let end = self.log.end();
        self.log.committed() == end
            && self.log.is_synced()
            && !self.assignment.is_below_min_isr()
            && self.leader.followers.iter().all(|progress| {
                progress.matched == Some(end)
                    || !self
                        .leader
                        .is_in_maximal_isr(progress.node(), self.assignment)
            })
    }

    fn due_expiry(&self) -> Option<Subject> {
        let end = self.assignment.sealed_end()?;
        let limit = self.log.retention()?;
        if self.context.now_ms < self.leader.next_expiry_ms {
            return None;
        }
        if self.log.start() >= end {
            return Some(Subject::Expired(0));
        }
        // An ancestor may stay for good, because it also has the keys of a quiet range.
        limit.bytes.map(Subject::Expired)
    }
}
