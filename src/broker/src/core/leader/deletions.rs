//! An application's deletion of the records before an offset. It raises the log's floor, which every update carries.
//!
//! The deletion is complete once every replica that the center may elect has synced that floor. A follower joins the
//! ISR only with the leader's floor, so no failover brings a deleted record back.

use super::Leading;
use super::progress::Progress;
use crate::Error;
use crate::cause::Unavailable;
use mutants::mutant;

/// A request to delete the committed records before `offset`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deletion {
    pub(crate) offset: u64,
    /// The start of the batch that has `offset`, before which the storage can free the records.
    pub(crate) batch_start: u64,
    /// The leader epoch in which `batch_start` was read.
    pub(crate) leader_epoch: u64,
}

impl Progress {
    /// Whether the follower has yet to sync `floor`.
    pub(super) fn lacks_floor(&self, floor: u64) -> bool {
        self.position.floor.is_some_and(|synced| synced < floor)
    }
}

impl Leading<'_> {
    /// Begins a deletion, or goes on with it. Returns whether it is complete. After an error, this call has changed
    /// nothing.
    pub(crate) fn delete(&mut self, deletion: Deletion) -> Result<bool, Error> {
        self.check_deletable()?;
        let offset = deletion.offset.min(self.committed_offsets()?.end);
        if offset > self.log.floor() {
            self.log.raise_floor(offset, self.context)?;
            self.probe_followers();
        }
        if deletion.leader_epoch == self.assignment.shard.leader_epoch {
            let start = deletion.batch_start.min(offset);
            self.log.delete_before(start, self.context);
        }
        let has_floor = |progress: &Progress| {
            progress.matched.is_some() && progress.position.floor >= Some(offset)
        };
        let shard = &self.assignment.shard;
        Ok(self.log.synced_floor() >= offset
            && shard.isr.len() + shard.elr.len() >= self.assignment.min_isr
            && (self.electable_followers().all(has_floor) || mutant!(DeletesAlone)))
    }

    fn check_deletable(&self) -> Result<(), Error> {
        if self.machine.has_state(self.log.id(), self.context) {
            return Err(Error::Invalid(
                "only snapshots delete the records of a state machine".to_owned(),
            ));
        }
        // A shard whose disks are full is below its min ISR, and a deletion is what makes room.
        let mut electable = self.electable_followers();
        if self.assignment.is_below_min_isr()
            && electable.any(|progress| !progress.is_live(self.context))
        {
            return Err(Unavailable::BelowMinIsr.error());
        }
        Ok(())
    }

    fn electable_followers(&self) -> impl Iterator<Item = &Progress> {
        self.leader.followers.iter().filter(|progress| {
            let node = progress.node();
            self.leader.is_in_maximal_isr(node, self.assignment)
                || self.assignment.is_eligible(node)
        })
    }

    /// Whether a deletion waits for an in-sync follower.
    pub(super) fn awaits_floor(&self) -> bool {
        let mut in_sync = self.leader.in_sync_followers(self.assignment);
        in_sync.any(|progress| progress.lacks_floor(self.log.floor()))
    }
}
