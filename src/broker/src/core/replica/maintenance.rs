//! The work on a replica's log that every role needs: timeouts, syncs, failures, patches and retention.

use std::io;

use super::{Replica, Role};
use crate::cause::{LogFault, Unknown};
use crate::core::context::Context;
use crate::core::message::Patch;
use crate::core::node::outbox::{Link, PatchTask};
use crate::core::node::reads::Fetched;
use mutants::mutant;

/// How often a sealed replica is checked for timeouts.
const SEALED_SCAN_MS: u64 = 1_000;

impl Replica {
    /// Does the replica's periodic work. Whatever can make some due must also keep the replica [awake](super::set).
    pub(crate) fn tick(&mut self, context: &mut Context) {
        if context.now_ms < self.rests_until_ms {
            return;
        }
        if self.is_assigned() {
            self.log.check_damaged_ranges(context);
        }
        if self.may_rest() {
            self.rests_until_ms = context.now_ms + SEALED_SCAN_MS;
        }
        self.tick_appends(context);
        if self.log.try_recover(context)
            && let Some(mut following) = self.following(context)
        {
            following.begin_handshake();
        }
        self.log.sync_commit_if_due(context);
        self.install(None, context);
        self.tick_handover(context);
        if let Some(mut leading) = self.leading(context) {
            leading.tick();
        } else if let Some(mut following) = self.following(context) {
            following.tick();
        } else if self.log.is_repair_due(context.now_ms) {
            self.request_patches(context);
        }
    }

    /// Whether scans may pass over the replica. Sealed replicas can be most of a broker's, and seldom have work.
    fn may_rest(&self) -> bool {
        self.assignment.sealed_end().is_some()
            && self.assignment.handover.is_none()
            && !self.log.is_corrupt()
            && !self
                .leader()
                .is_some_and(|leader| leader.needs_surplus(&self.assignment, &self.log))
    }

    /// Gives up the pending appends whose outcome this replica will not learn in time.
    fn tick_appends(&mut self, context: &mut Context) {
        // A deposed leader learns the outcome only by storing the next leader's records.
        if self.leader().is_none() && self.log.is_failing() {
            self.pending.abandon(0, Unknown::DeposedAndFailing, context);
        }
        if !self.pending.is_empty() && self.is_cut_off_from_successor(context) {
            self.pending.abandon(0, Unknown::DeposedAndCutOff, context);
        }
        self.pending.time_out(context);
        match self.leading(context) {
            Some(mut leading) => leading.update_charges(),
            None => self.pending.release_charges(context),
        }
    }

    /// Acts on a successful sync that has covered this replica.
    pub(crate) fn finish_sync(&mut self, context: &mut Context) {
        self.log.finish_sync();
        self.install(None, context);
        if let Some(mut leading) = self.leading(context) {
            return leading.on_synced();
        }
        self.pending.release_charges(context);
        if let Some(mut following) = self.following(context) {
            following.send_position();
        }
    }

    /// Marks the log as failing.
    pub(crate) fn fail(&mut self, cause: LogFault, context: &mut Context) {
        self.log.fail(cause, context);
        self.report_failure(context);
    }

    /// Has a follower report a failure that its log has recorded. A leader's failure reaches the center with the next
    /// status.
    pub(crate) fn report_failure(&mut self, context: &mut Context) {
        if let Some(mut following) = self.following(context) {
            following.report_failure();
        }
    }

    /// Takes the error of the scrubber's read at `offset`, and returns where the scrubber can go on.
    pub(crate) fn locate_corruption(
        &mut self,
        offset: u64,
        error: &io::Error,
        context: &mut Context,
    ) -> Option<u64> {
        let end = self.log.locate_corruption(offset, error, context);
        self.report_failure(context);
        end
    }

    /// Builds the patches that were queued on a link.
    pub(crate) fn build_patches(
        &mut self,
        link: Link,
        task: PatchTask,
        context: &mut Context,
    ) -> Vec<Patch> {
        let patches = self.log.build_patches(link, task, context);
        self.report_failure(context);
        patches
    }

    /// Builds a requested patch from the result of its background read.
    pub(crate) fn supply(
        &mut self,
        fetched: Fetched,
        end: u64,
        context: &mut Context,
    ) -> Option<Patch> {
        let patch = self.log.supply(fetched.offset..end, Some(fetched), context);
        self.report_failure(context);
        patch
    }

    /// Takes the result of the job that has written a patch.
    pub(crate) fn finish_patch(&mut self, result: io::Result<()>, context: &mut Context) {
        if self.log.finish_patch(result, context) {
            self.request_patches(context);
        }
    }

    /// Goes on with the installation of a staged log, if there is one. `fetched` is the result of its last read.
    pub(crate) fn install(&mut self, fetched: Option<Fetched>, context: &mut Context) {
        if !self.log.is_installing() {
            return;
        }
        if self
            .log
            .install(fetched, &mut self.pending, &mut self.machine, context)
            && let Some(mut following) = self.following(context)
        {
            following.begin_handshake();
        }
        self.report_failure(context);
    }

    /// Handles a patch from broker `from`: its request for records, or its response with records.
    pub(crate) fn receive_patch(&mut self, from: u32, patch: Patch, context: &mut Context) {
        let Patch { begin, end, .. } = patch;
        if patch.records.is_empty() && patch.cleaned_records.is_empty() {
            if let Some(mut leading) = self.leading(context) {
                leading.note_patch_request(from, begin..end);
            }
            let (link, task) = (
                self.assignment.link_to(from),
                PatchTask::Supply { begin, end },
            );
            context.outboxes.queue_patch(link, self.log.id(), task);
        } else if self.log.apply_patch(patch, context) {
            self.request_patches(context);
        }
    }

    /// Requests the log's corrupt records from the role's peers, or ends the repair if none is left.
    fn request_patches(&mut self, context: &mut Context) {
        if let Some(mut leading) = self.leading(context) {
            leading.request_patches();
        } else if let Some(mut following) = self.following(context) {
            following.request_patches();
        } else {
            self.log.advance_repair(context);
        }
    }

    /// Deletes expired records. The leader decides where the log starts, and its followers take that over.
    /// `confirmed_ms` is as much of the Unix time `time_ms` as a follower's clock has reached too.
    pub(crate) fn expire(&mut self, time_ms: u64, confirmed_ms: u64, context: &mut Context) {
        if let Some(mut following) = self.following(context) {
            following.follow_start();
        }
        if self.is_assigned()
            && self.log.may_expire()
            && !self.machine.has_state(self.log.id(), context)
        {
            let decides = matches!(self.role, Role::Leader(_));
            // A replica that deletes nothing still passes the limit on, by which the storage may size its segments.
            let keep_from = if decides || mutant!(TrustsOwnClock) {
                self.log.committed()
            } else {
                self.log.start()
            };
            self.log.expire(keep_from, time_ms, confirmed_ms, context);
        }
        self.report_failure(context);
    }
}
