//! The leader of an elastic shard: when it reports the shard's end, and when it asks for its deletion.

use super::leader::Leader;
use super::replica::Replica;
use super::report::Subject;
use super::{Context, mistake};

/// How often the center is asked to delete a shard. Only it knows the sizes of the descendants.
pub(super) const EXPIRY_INTERVAL_MS: u64 = 5_000;

impl Replica {
    pub(super) fn due_seal(&self, leader: &Leader, context: &Context) -> Option<Subject> {
        let lineage = self
            .assignment
            .lineage
            .as_ref()
            .filter(|_| !self.assignment.is_open())?;
        let end = self.log.end();
        if lineage.end.is_none_or(|known| known > end) {
            // That all records are committed is not enough: a follower may still have later ones of an earlier leader,
            // which it would commit as the successor.
            let is_settled = self.log.committed() == end
                && self.log.synced() == Some(self.log.tip())
                && self.assignment.shard.isr.len() >= self.assignment.min_isr
                && leader.followers.iter().all(|progress| {
                    progress.matched == Some(end) || !self.counts_on(progress.member.node)
                });
            return (is_settled || mistake!(SealsEarly))
                .then_some(Subject::Sealed(self.log.committed()));
        }
        let end = self
            .assignment
            .sealed_end()
            .filter(|_| context.now_ms >= leader.expiry_ms)?;
        let limit = self.log.retention()?;
        if self.log.start() >= end {
            return Some(Subject::Expired(0));
        }
        // An ancestor may stay for good, because it also has the keys of a quiet range.
        limit.bytes.map(Subject::Expired)
    }
}
