//! The whole way of an append, up to the leader's log:
//!
//! 1. [`Leading::append`] checks its size, and that all replicas can keep a batch.
//! 2. Without room in the windows of the ISR, it waits in its shard's queue for [`Leading::admit_next`].
//! 3. [`Leading::admit`] deduplicates a batch, and checks that the shard is writable now.
//! 4. [`Leading::write`] stamps the records, writes them, and wakes the followers.
//!
//! The append is then [pending](crate::core::shard::pending) until the commit offset passes it.

use super::Leading;
use crate::batch::{Content, Header, appended_at};
use crate::cause::{LacksBatches, Unavailable};
use crate::core::context::UnknownProducers;
use crate::core::event::Event;
use crate::core::key::key;
use crate::core::node::admission::Append;
use crate::core::node::clocks::Stamp;
use crate::core::node::settings::Settings;
use crate::core::payload::{AppenderSlot, Payload};
use crate::core::shard::pending::Receipt;
use crate::core::timing::RETRY_MS;
use crate::relay::is_relay_producer;
use crate::storage::{HEADER_BYTES, bytes_of};
use crate::{APPEND_BYTES_MAX, Appended, Error, Record};
use mutants::mutant;

/// A plain record whose time is this far ahead had a wrong clock, and does not raise the times of later records.
const FUTURE_MS: u64 = 3_600_000;

/// The times of a shard's last batch and last plain record, below which no new record's time falls.
#[derive(Clone, Copy)]
pub(super) struct LastTimes {
    batch_ms: u64,
    plain_ms: u64,
}

impl LastTimes {
    /// The earliest time from `time_ms` on that keeps the shard's times from decreasing.
    fn raise(self, time_ms: u64) -> u64 {
        let is_plausible = self.plain_ms.saturating_sub(time_ms) < FUTURE_MS;
        let plain_ms = if is_plausible { self.plain_ms } else { 0 };
        time_ms.max(self.batch_ms).max(plain_ms)
    }
}

impl Leading<'_> {
    /// Takes an append with the Unix time `time_ms`, and returns its ticket. After an error, nothing was appended.
    pub(crate) fn append(
        &mut self,
        payload: Payload,
        time_ms: u64,
        settings: &Settings,
    ) -> Result<u64, Error> {
        if let Payload::Batch(..) = payload {
            self.check_replicas_keep_batches(settings)?;
        }
        let bytes = payload.bytes();
        if bytes == 0 || bytes > APPEND_BYTES_MAX as u64 {
            return Err(Error::Invalid(format!(
                "an append needs a record, and has at most {APPEND_BYTES_MAX} bytes, counting \
                 {HEADER_BYTES} more for each record"
            )));
        }
        let ticket = self.context.next_sequence();
        let append = Append {
            ticket,
            payload,
            bytes,
            time_ms,
            received_ms: self.context.now_ms,
        };
        if self.must_wait(&append) {
            let queued = self.context.admission.enqueue(key(self.log.id()), append);
            queued.map_err(Unavailable::error)?;
        } else {
            self.admit(append)?;
        }
        Ok(ticket)
    }

    /// Admits the shard's oldest waiting append if that fits now, or refuses it if the shard is no longer writable.
    /// Returns whether it did either.
    pub(crate) fn admit_next(&mut self) -> bool {
        let key = key(self.log.id());
        let next = self.context.admission.peek(key);
        if next.is_some_and(|next| self.check_writable().is_ok() && !self.has_room(next)) {
            return false;
        }
        let Some(append) = self.context.admission.dequeue(key) else {
            return false;
        };
        let ticket = append.ticket;
        if let Err(error) = self.admit(append) {
            self.context
                .events
                .push(Event::Appended(ticket, Err(error)));
        }
        true
    }

    /// Checks that every replica can keep batches, before the shard's first batch. From then on, a replica that cannot
    /// is excluded, so that it does not stop the shard.
    pub(super) fn check_replicas_keep_batches(&self, settings: &Settings) -> Result<(), Error> {
        let me = self.context.me.node;
        if !self.context.storage.keeps_batches() {
            return Err(Error::Invalid(LacksBatches { node: me }.to_string()));
        }
        let shard = &self.assignment.shard;
        let replicas = shard.replicas.iter().chain(&shard.learners);
        for &node in replicas.filter(|node| **node != me) {
            let cause = match settings.keeps_batches.get(&node) {
                Some(true) => continue,
                _ if self.log.has_had_batches(self.context) => break,
                Some(false) => Unavailable::LacksBatches(LacksBatches { node }),
                None => Unavailable::BatchSupportUnknown { node },
            };
            return Err(cause.error());
        }
        Ok(())
    }

    /// Whether a new append has to wait for admission. One that will be refused does not, and neither does a duplicate,
    /// which adds no load.
    fn must_wait(&self, append: &Append) -> bool {
        let is_behind_others = self.context.admission.has_queue(key(self.log.id()));
        (is_behind_others || !self.has_room(append))
            && self.check_writable().is_ok()
            && !self.is_duplicate(&append.payload)
    }

    /// Whether a payload repeats a batch in the log. An appender's batch never counts, because it must keep its place.
    fn is_duplicate(&self, payload: &Payload) -> bool {
        let Payload::Batch(batch, None) = payload else {
            return false;
        };
        matches!(self.deduplicate(&mut { batch.header }, None), Ok(Some(_)))
    }

    /// Whether an append may be written now: the leader is ready, holds no chunks, and has room in the windows.
    fn has_room(&self, append: &Append) -> bool {
        if matches!(append.payload, Payload::Batch(..)) && self.context.clocks.awaits_center() {
            return false;
        }
        !self.leader.snapshot.is_holding(self.context.now_ms) && self.has_window(append.bytes)
    }

    /// Whether every broker of the ISR can take `bytes` more of this shard.
    pub(super) fn has_window(&self, bytes: u64) -> bool {
        // A follower that never learns of this epoch could not take its records in a handover.
        let mut in_sync = self.leader.in_sync_followers(self.assignment);
        let awaits_follower = self.context.now_ms < self.leader.since_ms + RETRY_MS
            && in_sync.any(|progress| {
                progress.matched.is_none() && !self.context.presence(progress.node()).is_lost()
            });
        let fits = self.assignment.shard.isr.iter().all(|&node| {
            let in_flight = self.pending.charged_bytes(node);
            self.context.admission.has_room(node, in_flight, bytes)
        });
        !awaits_follower && self.context.storage.has_room() && (fits || mutant!(AdmitsEverything))
    }

    /// Writes an append, unless it repeats a batch. The checks run here, because the shard may have changed while the
    /// append was waiting.
    fn admit(&mut self, mut append: Append) -> Result<(), Error> {
        self.check_leads()?;
        let checked = match &mut append.payload {
            Payload::Batch(batch, slot) => self.deduplicate(&mut batch.header, slot.as_ref()),
            Payload::Values(_) => Ok(None),
        };
        let first = match checked {
            // A successor may have the batches that this leader misses.
            Err(refusal @ (Error::OutOfSequence(_) | Error::Forgotten))
                if self.context.authority().needs_rounds() && !mutant!(RefusesWithoutRound) =>
            {
                return self.hold_answer(append.ticket, Some(refusal));
            }
            checked => checked?,
        };
        // A duplicate gets its first result even if the shard takes no new records.
        if let (Some(first), Payload::Batch(batch, slot)) = (first, &mut append.payload) {
            let receipt = Receipt {
                appended: first,
                slot: slot.take(),
            };
            let (span, committed) = (batch.header.span, self.log.committed());
            self.pending
                .push_duplicate(append.ticket, receipt, span, committed, self.context);
            return Ok(());
        }
        self.check_writable()?;
        let bytes = append.bytes;
        self.write(append)?;
        self.leader.snapshot.add_command(bytes);
        Ok(())
    }

    /// Checks a batch against its appender's and its producer's order. Returns the result of the first attempt if the
    /// batch is a duplicate, and `None` if it is new. A sequence number that has wrapped is replaced in the `header`.
    fn deduplicate(
        &self,
        header: &mut Header,
        slot: Option<&AppenderSlot>,
    ) -> Result<Option<Appended>, Error> {
        if slot.is_some_and(AppenderSlot::follows_failure) && !mutant!(GoesOnAfterFailure) {
            return Err(Unavailable::EarlierBatchFailed.error());
        }
        if header.content == Content::Command {
            self.check_version(header.version)?;
            self.check_machine()?;
        }
        let Some(sequence) = header.sequence else {
            return Ok(None);
        };
        let is_sealed = self.assignment.sealed_end().is_some();
        if is_sealed && mutant!(AnswersSealedFirst) {
            return Err(Error::Sealed);
        }
        let table = self
            .context
            .storage
            .producers(self.log.id())
            .unwrap_or_default();
        table.check_epoch(sequence).map_err(Error::of_sequence)?;
        let sequence = *header.sequence.insert(table.unwrapped(sequence));
        // The repeat of a relayed write is never appended again.
        let is_accepted = self.context.unknown_producers == UnknownProducers::Accept
            && !is_relay_producer(sequence.producer)
            && !table.knows(sequence.producer);
        let checked = if is_accepted {
            Ok(None)
        } else {
            table
                .check(sequence, header.span.into())
                .map_err(Error::of_sequence)
        };
        match checked {
            Ok(Some(first)) => Ok(Some(first)),
            // After a loss in the write-ahead log, the table of producers lacks the corrupt records too.
            _ if self.awaits_patch() => Err(Unavailable::Repairing.error()),
            Ok(None) | Err(Error::OutOfSequence(_)) if is_sealed => Err(Error::Sealed),
            // `Sealed` promises that no attempt is in the log, but the next leader could still commit one.
            Ok(None) if !self.assignment.is_open() => Err(Unavailable::Sealing.error()),
            result => result,
        }
    }

    /// Checks that the shard takes new records.
    pub(super) fn check_writable(&self) -> Result<(), Error> {
        self.check_leads()?;
        if !self.assignment.is_open() && !mutant!(AppendsWhileSealing) {
            return Err(Error::Sealed);
        }
        if self.machine.lacks_snapshot(self.log.bounds()) {
            return self.check_machine();
        }
        if self.assignment.is_below_min_isr() && !self.counts_all_replicas() {
            return Err(Unavailable::BelowMinIsr.error());
        }
        if self.context.authority().needs_all_replicas() {
            return self.check_candidates_keep_up();
        }
        Ok(())
    }

    /// Turns an append into records at the end of the log, and has them sent to the followers.
    pub(super) fn write(&mut self, append: Append) -> Result<(), Error> {
        let epoch = self.assignment.shard.leader_epoch;
        let offset = self.log.end();
        let (stamp, mut last) = self.stamp(append.time_ms);
        match append.payload {
            Payload::Values(_) => last.plain_ms = stamp.retention_ms,
            Payload::Batch(..) => last.batch_ms = stamp.batch_ms,
        }
        self.leader.last_times = Some(last);
        let (records, receipt) = match append.payload {
            Payload::Values(values) => {
                let record = |value| Record::new(epoch, stamp.retention_ms, value);
                (values.into_iter().map(record).collect(), None)
            }
            Payload::Batch(batch, slot) => {
                let appended = appended_at(offset, stamp.batch_ms);
                let record = batch.into_record(epoch, stamp.retention_ms, appended);
                (vec![record], Some(Receipt { appended, slot }))
            }
        };
        self.log.write(&records, self.context)?;
        self.extend_leased_end();

        self.traffic.requests += 1;
        self.traffic.bytes_in += bytes_of(&records);
        self.context.totals.appended.add(&records);
        self.leader.appended_bytes += append.bytes;

        let (offsets, now_ms) = (offset..self.log.end(), self.context.now_ms);
        self.pending
            .push(append.ticket, receipt, offsets, append.bytes, now_ms);
        self.update_charges();
        self.wake_followers();
        self.report_if_blocked();
        Ok(())
    }

    /// The log's clock: the time that a command would get if it came at the Unix time `time_ms`.
    pub(crate) fn log_time_ms(&mut self, time_ms: u64) -> u64 {
        let (stamp, last) = self.stamp(time_ms);
        self.leader.last_times = Some(last);
        stamp.batch_ms
    }

    /// The times for an append: those of the [clocks](crate::core::node::clocks), but none below the shard's last,
    /// which are returned too.
    fn stamp(&mut self, time_ms: u64) -> (Stamp, LastTimes) {
        let last = match self.leader.last_times {
            Some(last) => last,
            None => self.stored_times(),
        };
        let context = &self.context;
        let last_ms = last.batch_ms.max(last.plain_ms);
        let mut stamp = context.clocks.stamp(time_ms, last_ms, &context.contacts);
        if !mutant!(LetsTimesDecrease) {
            stamp.batch_ms = last.raise(stamp.batch_ms);
            stamp.retention_ms = last.raise(stamp.retention_ms);
        }
        (stamp, last)
    }

    /// The last times in the log, which an earlier leader may have given.
    fn stored_times(&mut self) -> LastTimes {
        let storage = &mut self.context.storage;
        let table = storage.producers(self.log.id()).unwrap_or_default();
        let ends_plain = self.log.end() > table.end.max(self.log.start());
        let plain_ms = ends_plain.then(|| storage.last_time_ms(self.log.id()).ok());
        LastTimes {
            batch_ms: table.time_ms,
            plain_ms: plain_ms.flatten().unwrap_or(0),
        }
    }

    /// Charges each broker of the ISR with the pending appends that it has yet to store, which takes up its window.
    pub(crate) fn update_charges(&mut self) {
        let me = self.context.me.node;
        let stored_end = |node| {
            if node == me {
                return Some(self.log.synced_end().unwrap_or(0));
            }
            let progress = self.leader.follower(node)?;
            let is_in_isr = self.assignment.is_in_isr(node);
            is_in_isr.then_some(progress.matched.unwrap_or(0))
        };
        self.pending
            .update_charges(&self.assignment.shard.isr, stored_end, self.context);
    }
}
