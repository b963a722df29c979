//! The leader's part in repairs. It requests patches for its own log from all followers, and it reads its whole log
//! before a corrupt or surplus replica is discarded, because that replica may have the last good copy of a record.

use std::ops::Range;

use super::{Leader, Leading};
use crate::core::context::Context;
use crate::core::message::MESSAGE_BYTES;
use crate::core::node::outbox::PatchTask;
use crate::core::node::reads::{Fetched, Reader};
use crate::core::shard::assignment::Assignment;
use crate::core::shard::log::{RepairStep, ReplicaLog};
use crate::storage::{bytes_of, end_of};
use mutants::mutant;

/// The bytes that all leaders of a broker together read in one scan to verify their logs.
pub(crate) const VERIFY_BYTES: u64 = 4 << 20;

/// How far a leader has read its log before another replica is discarded.
#[derive(Default)]
pub(super) enum Verification {
    /// No replica waits to be discarded, or a read has failed and the verification begins again.
    #[default]
    Unneeded,
    /// These offsets have yet to be read.
    Due(Range<u64>),
    /// These offsets have yet to be read, and a background read of the first ones is running.
    Reading(Range<u64>),
    Done,
}

impl Leader {
    /// Whether this leader has corrupt records that a failover would not bring back. It then goes on serving its other
    /// records, and takes writes.
    pub(crate) fn has_lost_records(
        &self,
        assignment: &Assignment,
        log: &ReplicaLog,
        context: &Context,
    ) -> bool {
        if !log.is_corrupt() || assignment.has_surplus() {
            return false;
        }
        let deadline_ms = log.patch_deadline_ms();
        let is_patch_overdue = deadline_ms.is_some_and(|deadline_ms| context.now_ms >= deadline_ms);
        assignment.shard.replicas.len() == 1 || is_patch_overdue
    }

    /// Whether this leader may yet need records from a replica that the center is about to remove.
    pub(crate) fn needs_surplus(&self, assignment: &Assignment, log: &ReplicaLog) -> bool {
        assignment.has_surplus() && (log.is_corrupt() || !self.is_verified())
    }

    fn is_verified(&self) -> bool {
        matches!(self.verification, Verification::Done) || mutant!(DiscardsDamagedLog)
    }
}

impl Leading<'_> {
    /// Requests the log's corrupt records from all followers, or ends the repair if none is left.
    pub(crate) fn request_patches(&mut self) {
        if let RepairStep::Request = self.log.advance_repair(self.context) {
            for progress in &self.leader.followers {
                let link = self.assignment.link_to(progress.node());
                let outboxes = &mut self.context.outboxes;
                outboxes.queue_patch(link, self.log.id(), PatchTask::Request);
            }
        }
    }

    /// Whether the log is corrupt, and a follower may still supply a patch.
    pub(super) fn awaits_patch(&self) -> bool {
        let deadline_ms = self.log.patch_deadline_ms();
        deadline_ms.is_some_and(|deadline_ms| self.context.now_ms < deadline_ms)
            && self.assignment.shard.replicas.len() > 1
    }

    /// Whether a corrupt follower may discard its log and copy the leader's.
    pub(super) fn may_discard_log(&self, follower: u32) -> bool {
        self.can_do_without(follower) && self.leader.is_verified()
    }

    /// Whether a follower that has to start over for compaction is of no use to the shard. It cannot catch up in any
    /// other way, so a shard below its min ISR would wait for it for ever.
    fn can_do_without_stale(&self, node: u32) -> bool {
        !self.leader.is_in_maximal_isr(node, self.assignment) && !self.log.is_corrupt()
    }

    /// Whether such a follower may discard its log and copy the leader's.
    pub(super) fn may_discard_stale_log(&self, follower: u32) -> bool {
        self.can_do_without_stale(follower) && self.leader.is_verified()
    }

    /// Whether the shard needs none of a follower's records. Below the min ISR, the center may also elect a replica
    /// outside the ISR.
    fn can_do_without(&self, node: u32) -> bool {
        !self.leader.is_in_maximal_isr(node, self.assignment)
            && !self.assignment.is_below_min_isr()
            && !self.log.is_corrupt()
    }

    /// Reads this scan's share of the log, while another replica waits to be discarded.
    pub(super) fn verify_log(&mut self) {
        let mut followers = self.leader.followers.iter();
        let is_awaited = followers.any(|progress| {
            progress.position.is_corrupt && self.can_do_without(progress.node())
                || progress.is_stale && self.can_do_without_stale(progress.node())
        });
        let is_needed =
            (is_awaited || self.assignment.has_surplus()) && !mutant!(DiscardsDamagedLog);
        match &mut self.leader.verification {
            state if !is_needed => *state = Verification::Unneeded,
            state @ Verification::Unneeded => *state = Verification::Due(0..self.log.end()),
            _ => {}
        }
        while self.context.verify_bytes > 0
            && let Verification::Due(rest) = &self.leader.verification
        {
            let rest = rest.start.max(self.log.start())..rest.end;
            if !self.verify_in_background(rest) {
                self.verify_next(None);
            }
        }
    }

    /// Starts a background read of the first offsets of `rest`, and returns whether the storage has offered one.
    fn verify_in_background(&mut self, rest: Range<u64>) -> bool {
        let (bytes, epoch) = (VERIFY_BYTES as usize, self.assignment.shard.leader_epoch);
        if !rest.is_empty()
            && let Some(read) =
                self.log
                    .start_read(Reader::Verifier, rest.start, bytes, epoch, self.context)
        {
            let log_bytes = self.log.bytes(self.context);
            self.context.verify_bytes = self.context.verify_bytes.saturating_sub(log_bytes);
            self.context.reads.queued.push(read);
            self.leader.verification = Verification::Reading(rest);
            return true;
        }
        false
    }

    /// Verifies the next records: those that were `fetched`, or else some that it reads on this thread.
    pub(crate) fn verify_next(&mut self, fetched: Option<Fetched>) {
        let state = std::mem::take(&mut self.leader.verification);
        let (Verification::Due(mut rest) | Verification::Reading(mut rest)) = state else {
            return;
        };
        rest.start = rest.start.max(self.log.start());
        let (bytes, epoch) = (MESSAGE_BYTES as usize, self.assignment.shard.leader_epoch);
        let Ok(records) = self
            .log
            .read_fetched(rest.clone(), bytes, fetched, epoch, self.context)
        else {
            return;
        };
        rest.start = end_of(rest.start, &records);
        self.context.verify_bytes = self.context.verify_bytes.saturating_sub(bytes_of(&records));
        self.leader.verification = if rest.is_empty() {
            Verification::Done
        } else {
            Verification::Due(rest)
        };
    }
}
