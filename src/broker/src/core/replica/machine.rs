//! Feeds a replica's committed records to its state machine, and deletes those that a snapshot has replaced.

use super::Replica;
use crate::Record;
use crate::cause::MachineFault;
use crate::core::context::Context;
use crate::core::event::Event;
use crate::core::node::reads::{Fetched, Read, Reader};
use crate::core::shard::machine::{IsrStatus, Machines};
use crate::state_machine::Cursor;
use mutants::mutant;

/// An applier gets about this many bytes of records at a time.
const FEED_BYTES: usize = 256 << 10;

/// What an applier does next.
pub(crate) enum Feed {
    /// Stop, because the replica has left this broker.
    End,
    /// Run this read, and call again with its result.
    Fetch(Read),
    /// Apply these records. There are none if the applier has all that are committed.
    Records(Vec<Record>),
    /// Call again after a pause, because the next records cannot be read, or may be too new for this program.
    Unreadable,
}

impl Replica {
    /// Gives the replica a state machine if it can have one and has none. Returns whether it did.
    pub(crate) fn attach_machine(&mut self) -> bool {
        let is_free =
            self.is_assigned() && self.assignment.lineage.is_none() && !self.machine.is_attached();
        if is_free {
            self.machine.attach();
        }
        is_free
    }

    pub(crate) fn has_machine(&self) -> bool {
        self.machine.is_attached()
    }

    /// Whether the replica's state machine cannot serve, or its program is too old for the shard.
    pub(crate) fn has_failing_machine(&self, context: &Context) -> bool {
        let failure = match self.leader() {
            Some(_) => self.machine.failure_as_leader(self.log.bounds()),
            None => self.machine.failure(),
        };
        failure
            .or_else(|| self.log.noted_version_fault(context))
            .is_some()
    }

    /// Adds the replica's state machine, if it has one, to the metrics.
    pub(crate) fn count_machine(&self, machines: &mut Machines, context: &Context) {
        let (machine, log) = (&self.machine, self.log.bounds());
        machines.backlog += machine.backlog(log);
        if self.has_failing_machine(context) {
            machines.failing += 1;
        } else if machine.is_rebuilding(log) {
            machines.rebuilding += 1;
        } else if machine.is_attached() {
            machines.running += 1;
        }
    }

    /// Compares the state machine with the records that have arrived outside the ISR, before the replica joins it. An
    /// applier that waits for a thread has not done so, and may have last seen a much shorter log.
    pub(super) fn track_machine_out_of_sync(&mut self, context: &Context) {
        if let Some(machine) = self.machine.get_mut()
            && !self.assignment.is_in_isr(context.me.node)
            && !mutant!(TrustsWaitingApplier)
        {
            machine.track(self.log.committed(), IsrStatus::OutOfSync, context.now_ms);
        }
    }

    /// Marks the state machine as failing. Only the first of a series of failures causes a warning.
    pub(crate) fn fail_machine(&mut self, cause: MachineFault, context: &mut Context) {
        if let Some(machine) = self.machine.get_mut()
            && machine.fail(cause.clone())
        {
            context
                .events
                .push(Event::Warning(self.log.id(), cause.to_string()));
        }
    }

    /// Takes an applier's cursor, and the result of its last [`Feed::Fetch`], if any. The cursor is moved back if the
    /// log no longer continues the applier's state.
    pub(crate) fn feed(
        &mut self,
        cursor: &mut Cursor,
        fetched: Option<Fetched>,
        context: &mut Context,
    ) -> Feed {
        if !self.is_assigned() {
            self.machine.detach();
        }
        let status = match self.leader() {
            Some(_) => IsrStatus::Leader,
            None if self.assignment.is_in_isr(context.me.node) => IsrStatus::InSync,
            None => IsrStatus::OutOfSync,
        };
        let Some(machine) = self.machine.get_mut() else {
            return Feed::End;
        };
        if self.log.version_fault(context).is_some() {
            return Feed::Unreadable;
        }
        let epoch = self.assignment.shard.leader_epoch;
        let continues = machine.resume(cursor, self.log.start());
        let fetched = fetched.filter(|fetched| continues && fetched.fits(cursor.next, epoch));
        machine.track(self.log.committed(), status, context.now_ms);
        if fetched.is_none() {
            machine.begin_read(self.log.committed());
        }
        let offsets = machine.advance(self.log.committed());

        let leader = self.leader();
        let needed = leader
            .and_then(|leader| leader.needed_by_followers(&self.assignment, &self.log, context));
        self.log
            .delete_before(cursor.snapshot.min(needed.unwrap_or(u64::MAX)), context);

        let feed = if fetched.is_none()
            && !offsets.is_empty()
            && let Some(read) =
                self.log
                    .start_read(Reader::Client, offsets.start, FEED_BYTES, epoch, context)
        {
            Feed::Fetch(read)
        } else {
            let records = self
                .log
                .read_fetched(offsets, FEED_BYTES, fetched, epoch, context);
            records.map_or(Feed::Unreadable, Feed::Records)
        };
        if matches!(feed, Feed::Unreadable)
            && self.has_lost_records(context)
            && let Some(machine) = self.machine.get_mut()
        {
            machine.fail(MachineFault::LostRecords);
        }
        self.report_failure(context);
        feed
    }
}
