//! The follower of a shard, which may be a learner. [`Follower`] is its state, and [`Following`] joins that with the
//! parts of the replica that it works on.
//!
//! A follower sends its position after each sync. In a handshake, it repeats its position until the leader has found
//! that the logs match.

mod incoming_copy;
mod updates;

use placement_client::broker::CopyProgress;

use self::incoming_copy::IncomingCopy;
use super::context::Context;
use super::message::Position;
use super::node::outbox::{Link, PatchTask, Queue};
use super::shard::Traffic;
use super::shard::assignment::Assignment;
use super::shard::log::{RepairStep, ReplicaLog};
use super::shard::machine::MachineSlot;
use super::shard::pending::PendingAppends;
use super::timing::RETRY_MS;
use crate::cause::{LogFault, SyncFault};

/// A follower with uncommitted records asks for the commit offset after this time without an update. The leader sends
/// each commit offset once, and the last one may have been lost.
const COMMIT_WAIT_MS: u64 = 2_000;

/// The state of a replica that follows. It begins anew with each leader epoch.
#[derive(Default)]
pub(crate) struct Follower {
    /// When the replica began to follow; `None` once the leader has sent an update.
    unanswered_since_ms: Option<u64>,
    /// The leader has sent records or a probe since the last handshake began, so it has checked this log.
    is_matched: bool,
    /// When the last handshake began.
    handshake_ms: u64,
    /// The log was failing when the last handshake began.
    has_reported_failure: bool,
    /// The positions up to this sequence are about a log that has been cut since.
    outdated_sequence: u64,
    /// The first offset of the leader's log, once the leader has sent it.
    leader_start: Option<u64>,
    /// The highest end of its log that the leader has sent.
    leader_end: u64,
    /// The latest round that the leader has sent.
    round: u64,
    /// When the leader last sent an update, or was asked for its commit offset.
    updated_ms: u64,
    /// The next position asks for the commit offset.
    awaits_commit: bool,
    /// The disk has refused a staged log, so the replica's own log has to make room for the leader's.
    lacks_room: bool,
    copy: IncomingCopy,
}

/// A follower at work, for the length of one call of the core.
pub(crate) struct Following<'a> {
    pub(crate) follower: &'a mut Follower,
    pub(crate) assignment: &'a Assignment,
    pub(crate) log: &'a mut ReplicaLog,
    /// The appends from an earlier epoch, in which this replica led.
    pub(crate) pending: &'a mut PendingAppends,
    pub(crate) machine: &'a mut MachineSlot,
    pub(crate) traffic: &'a mut Traffic,
    pub(crate) context: &'a mut Context,
}

impl Follower {
    /// The follower of an epoch that it enters at `now_ms`.
    pub(crate) fn new(now_ms: u64) -> Follower {
        Follower {
            unanswered_since_ms: Some(now_ms),
            ..Follower::default()
        }
    }

    /// For how long the replica has waited for the leader's first update; 0 once it has that.
    pub(crate) fn unanswered_ms(&self, now_ms: u64) -> u64 {
        self.unanswered_since_ms
            .map_or(0, |since_ms| now_ms.saturating_sub(since_ms))
    }

    /// Whether the leader is known to have records that this log lacks.
    pub(crate) fn is_behind(&self, log: &ReplicaLog) -> bool {
        self.leader_end > log.end()
    }

    /// Whether [`Following::tick`] has nothing to do for a [settled](ReplicaLog::is_settled) log.
    pub(crate) fn is_settled(&self, log: &ReplicaLog) -> bool {
        self.is_matched && !log.has_unchecked_table()
    }

    /// The progress of the copy; `None` unless this is a learner whose leader sends updates.
    pub(crate) fn copy_progress(
        &self,
        assignment: &Assignment,
        log: &ReplicaLog,
        context: &Context,
    ) -> Option<CopyProgress> {
        let is_learner = assignment.is_learner(context.me.node);
        is_learner.then(|| self.copy.progress(log, context))?
    }

    /// The bytes by which this learner's log is smaller than its leader's.
    pub(crate) fn uncopied_bytes(&self, log: &ReplicaLog, context: &Context) -> u64 {
        self.copy.leader_bytes.saturating_sub(log.bytes(context))
    }

    /// Asserts that no failure of the log has gone by without [`Following::report_failure`].
    pub(crate) fn assert_invariants(&self, log: &ReplicaLog) {
        assert_eq!(self.has_reported_failure, log.is_failing());
    }
}

impl Following<'_> {
    fn link(&self) -> Link {
        Link::ToLeader(self.assignment.shard.leader)
    }

    /// Queues a position for the leader. It is built when the link can send.
    pub(crate) fn send_position(&mut self) {
        let link = self.link();
        self.context
            .outboxes
            .queue(link, self.log.id(), Queue::Main);
    }

    /// Has the leader go on from this replica's position, whatever it has sent before.
    pub(crate) fn begin_handshake(&mut self) {
        self.follower.is_matched = false;
        self.follower.handshake_ms = self.context.now_ms;
        self.follower.has_reported_failure = self.log.is_failing();
        self.send_position();
    }

    /// Begins a handshake for a log that has been cut or exchanged, so that responses to earlier positions are ignored.
    fn restart_handshake(&mut self) {
        self.follower.outdated_sequence = self.context.last_sequence();
        self.begin_handshake();
    }

    /// Whether the storage has refused a write or a sync, as a full disk does. One that is only slow has not.
    fn refuses_writes(&self) -> bool {
        self.log
            .failure()
            .is_some_and(|cause| !matches!(cause, LogFault::Sync(SyncFault::Overdue { .. })))
    }

    /// Lets the leader know of a new failure of the log. Call this after any call of the log that may fail.
    pub(crate) fn report_failure(&mut self) {
        if self.log.is_failing() && !self.follower.has_reported_failure {
            self.begin_handshake();
        }
    }

    /// The position to send to broker `leader`, if that is this shard's leader and the durable end is known.
    pub(crate) fn next_position(&mut self, leader: u32) -> Option<Position> {
        if leader != self.assignment.shard.leader {
            return None;
        }
        let tip = self.log.reported_tip()?;
        let is_replaced = self.log.is_staging() || self.log.is_installing();
        let is_throttled = self.context.copy_rate.is_limited();
        let confirms =
            self.assignment.handover.is_none() && self.context.leases.own.allows_confirmations();
        Some(Position {
            shard: self.log.id(),
            leader_epoch: self.assignment.shard.leader_epoch,
            sequence: self.context.next_sequence(),
            end: tip.end,
            last_epoch: tip.epoch,
            needs_response: !self.follower.is_matched,
            is_failing: self.log.is_failing() || self.log.is_installing(),
            is_corrupt: self.log.needs_copy() && !is_replaced,
            credit: is_throttled.then_some(self.follower.copy.credit),
            confirmed_round: confirms.then_some(self.follower.round),
            floor: Some(self.log.synced_floor()),
            marks: self.log.synced_marks().if_set().map(Box::new),
            awaits_commit: std::mem::take(&mut self.follower.awaits_commit),
        })
    }

    /// Does the follower's periodic work: its repair, and the requests for what the leader has not sent.
    pub(crate) fn tick(&mut self) {
        if self.log.is_repair_due(self.context.now_ms) {
            self.request_patches();
        }
        // The check may have this replica copied anew, so it waits until the ISR can do without the replica.
        let isr = self.assignment.shard.isr.iter();
        if isr.filter(|node| **node != self.context.me.node).count() >= self.assignment.min_isr {
            self.log.check_producer_table(self.context);
        }
        if self.log.is_staging() && self.refuses_writes() {
            self.log.cancel_staging(self.context);
            self.follower.lacks_room = true;
            self.restart_handshake();
        }
        let needs_response =
            !self.follower.is_matched || self.log.needs_copy() && !self.log.is_staging();
        if needs_response && self.context.now_ms >= self.follower.handshake_ms + RETRY_MS {
            self.begin_handshake();
        }
        if self.follower.is_matched
            && self.log.committed() < self.log.end()
            && self.context.now_ms >= self.follower.updated_ms + COMMIT_WAIT_MS
        {
            self.follower.updated_ms = self.context.now_ms;
            self.follower.awaits_commit = true;
            self.send_position();
        }
    }

    /// Requests the log's corrupt records from the leader, or ends the repair if none is left.
    pub(crate) fn request_patches(&mut self) {
        match self.log.advance_repair(self.context) {
            RepairStep::Wait => {}
            RepairStep::Finished => self.begin_handshake(),
            RepairStep::Request => {
                let link = self.link();
                self.context
                    .outboxes
                    .queue_patch(link, self.log.id(), PatchTask::Request);
            }
        }
    }

    /// Deletes what the leader has deleted, if this broker knows of a retention or of the deletion too. A corrupt log
    /// follows in any case, because no replica could patch the records that the leader lacks.
    pub(crate) fn follow_start(&mut self) {
        let Some(start) = self.follower.leader_start else {
            return;
        };
        if start > self.log.start()
            && (start <= self.log.floor()
                || self.log.retention().is_some()
                    && !self.machine.has_state(self.log.id(), self.context)
                || self.log.is_corrupt() && !self.log.is_staging())
        {
            self.log.delete_before(start, self.context);
        }
    }

    /// Gives the leader a credit for one batch at `rate`, if this learner has none and its broker's bucket allows that.
    pub(crate) fn give_credit(&mut self, rate: u64) {
        if self.follower.copy.credit == 0
            && self.assignment.is_learner(self.context.me.node)
            && let Some(credit) = self.context.copy_rate.incoming.reserve(rate)
        {
            self.follower.copy.credit = credit;
            self.send_position();
        }
    }

    /// Voids the credit of a copy rate that has changed. The next position shows whether there is a limit now.
    pub(crate) fn reset_credit(&mut self) {
        self.follower.copy.credit = 0;
        self.send_position();
    }
}
