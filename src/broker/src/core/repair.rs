//! A replica that cannot read some of its records. It keeps the others, because they may be the last good copy.
//!
//! A follower asks its leader for the damaged range, and a leader asks all its followers. A leader that is asked for a
//! range which it cannot read either thereby finds its own damage, so records reach any replica from any other.
//!
//! A log that cannot be patched, or a surplus replica, is discarded only after the leader has read all of its own.

use std::ops::Range;

use super::follower::LeaderStart;
use super::message::{Entry, Patch};
use super::node::outbox::PatchTask;
use super::node::reads::{Fetched, Reader};
use super::replica::Replica;
use super::shard::log::RepairStep;
use super::{Context, MESSAGE_BYTES, mistake};
use crate::storage::{bytes_of, end_of};

/// What all leaders together read in one scan to verify their logs.
pub(super) const VERIFY_BYTES: u64 = 4 << 20;

/// What a leader has yet to read before another replica may be discarded.
#[derive(Default)]
pub(super) enum Verification {
    #[default]
    Unneeded,
    Due(Range<u64>),
    Reading(Range<u64>),
    Done,
}

impl Replica {
    /// Whether this leader has damage that a failover would not cure. It serves its other records, and takes writes.
    pub(super) fn has_lost_records(&self, context: &Context) -> bool {
        let would_supply = |node| !context.contacts.is_outdated(node);
        self.leader.is_some()
            && !self.assignment.has_surplus()
            && self.log.is_corrupt()
            && (self.assignment.shard.replicas.len() == 1
                || self
                    .log
                    .patch_deadline_ms()
                    .is_some_and(|deadline_ms| context.now_ms >= deadline_ms)
                    && self
                        .followers()
                        .all(|progress| would_supply(progress.member.node)))
    }

    pub(super) fn awaits_patch(&self, now_ms: u64) -> bool {
        self.log
            .patch_deadline_ms()
            .is_some_and(|deadline_ms| now_ms < deadline_ms)
            && self.assignment.shard.replicas.len() > 1
    }

    pub(super) fn build_patches(&mut self, task: PatchTask, context: &mut Context) -> Vec<Patch> {
        let patches = self.log.build_patches(task, context);
        self.report_failure(context);
        patches
    }

    pub(super) fn apply_patch(&mut self, begin: u64, entries: &[Entry], context: &mut Context) {
        if self.log.apply_patch(begin, entries, context) {
            self.request_patches(context);
        }
    }

    fn request_patches(&mut self, context: &mut Context) {
        let first = match self.log.advance_repair(context) {
            RepairStep::Wait => return,
            RepairStep::Finished => return self.ask_leader(context),
            RepairStep::RequestFrom(first) => first,
        };
        if let Some(follower) = &mut self.follower {
            if follower.leader_start == LeaderStart::NotSent {
                follower.refetch_from = Some(first);
                return self.tell_leader(context);
            }
            self.queue_patch(self.assignment.shard.leader, PatchTask::Request, context);
        }
        for progress in self.followers() {
            self.queue_patch(progress.member.node, PatchTask::Request, context);
        }
    }

    pub(super) fn tick_repair(&mut self, context: &mut Context) {
        if self.log.is_repair_due(context.now_ms) {
            self.request_patches(context);
        }
        self.verify_log(context);
    }

    fn queue_patch(&self, node: u32, task: PatchTask, context: &mut Context) {
        let link = self.assignment.link_to(node);
        context.outboxes.queue_patch(link, self.id, task);
    }

    pub(super) fn receive_patch(&mut self, from: u32, patch: Patch, context: &mut Context) {
        let Patch { begin, end, .. } = patch;
        if patch.records.is_empty() {
            self.queue_patch(from, PatchTask::Supply { begin, end }, context);
        } else {
            self.apply_patch(begin, &patch.records, context);
        }
    }

    /// Reads a part of the leader's log, while another replica waits to be discarded.
    fn verify_log(&mut self, context: &mut Context) -> Option<()> {
        let is_awaited = self.leader.as_ref()?.followers.iter().any(|progress| {
            progress.position.is_corrupt && self.can_do_without(progress.member.node)
        });
        let is_needed =
            (is_awaited || self.assignment.has_surplus()) && !mistake!(DiscardsDamagedLog);
        match &mut self.leader.as_mut()?.verification {
            state if !is_needed => *state = Verification::Unneeded,
            state @ Verification::Unneeded => *state = Verification::Due(0..self.log.end()),
            _ => {}
        }
        while context.verify_bytes > 0
            && let Verification::Due(rest) = &self.leader.as_ref()?.verification
        {
            let rest = rest.start.max(self.log.start())..rest.end;
            if !rest.is_empty()
                && let Some(read) = self.log.start_read(
                    Reader::Verifier,
                    rest.start,
                    VERIFY_BYTES as usize,
                    self.assignment.shard.leader_epoch,
                    context,
                )
            {
                context.verify_bytes = context
                    .verify_bytes
                    .saturating_sub(context.storage.extent(self.id).bytes);
                context.reads.queued.push(read);
                self.leader.as_mut()?.verification = Verification::Reading(rest);
            } else {
                self.verify_next(None, context)?;
            }
        }
        Some(())
    }

    /// After an error, the verification begins again.
    pub(super) fn verify_next(
        &mut self,
        fetched: Option<Fetched>,
        context: &mut Context,
    ) -> Option<()> {
        let state = std::mem::take(&mut self.leader.as_mut()?.verification);
        let (Verification::Due(mut rest) | Verification::Reading(mut rest)) = state else {
            return None;
        };
        rest.start = rest.start.max(self.log.start());
        let records = self
            .log
            .read_fetched(
                rest.clone(),
                MESSAGE_BYTES as usize,
                fetched,
                self.assignment.shard.leader_epoch,
                context,
            )
            .ok()?;
        rest.start = end_of(rest.start, &records);
        context.verify_bytes = context.verify_bytes.saturating_sub(bytes_of(&records));
        self.leader.as_mut()?.verification = if rest.is_empty() {
            Verification::Done
        } else {
            Verification::Due(rest)
        };
        Some(())
    }

    fn is_verified(&self) -> bool {
        let state = self.leader.as_ref().map(|leader| &leader.verification);
        matches!(state, Some(Verification::Done)) || mistake!(DiscardsDamagedLog)
    }

    /// Whether this leader may yet need records from a replica that the center is about to remove.
    pub(super) fn needs_surplus(&self) -> bool {
        self.leader.is_some()
            && self.assignment.has_surplus()
            && (self.log.is_corrupt() || !self.is_verified())
    }

    pub(super) fn may_discard_log(&self, follower: u32) -> bool {
        self.can_do_without(follower) && self.is_verified()
    }

    /// Below `min_isr`, the center also counts on replicas outside the ISR.
    fn can_do_without(&self, node: u32) -> bool {
        !self.counts_on(node)
            && self.assignment.shard.isr.len() >= self.assignment.min_isr
            && !self.log.is_corrupt()
    }
}
