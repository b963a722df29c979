//! Carries out a leader's update: appends its records, or cuts the log until that is a prefix of the leader's.

use broker_log::compaction::clip_gaps;
use mutants::mutant;

use super::Following;
use crate::cause::LogFault;
use crate::core::event::Event;
use crate::core::message::{Kind, Update};
use crate::storage::{bytes_of, end_of, numbered};
use crate::{Error, ProducerTable, Record};

impl Following<'_> {
    /// Handles an update from the shard's leader. An update of another leader epoch is ignored.
    pub(crate) fn receive_update(&mut self, update: Update) {
        if update.leader_epoch != self.assignment.shard.leader_epoch {
            return;
        }
        self.follower.updated_ms = self.context.now_ms;
        self.follower.unanswered_since_ms = None;
        if update.round > self.follower.round {
            self.follower.round = update.round;
            self.send_position();
        }
        if self.log.is_installing() {
            // The repeated handshake tells the leader that this broker is alive.
            self.follower.is_matched = false;
            return;
        }
        let follower = &mut *self.follower;
        follower.leader_end = follower.leader_end.max(update.end);
        let has_start_moved = update.start > follower.leader_start;
        follower.leader_start = follower.leader_start.max(update.start);
        // A correction holds only for the log that its position has described.
        let fits_log = update.responds_to > follower.outdated_sequence
            && update.begin == self.log.received_end();
        match Kind::try_from(update.kind) {
            Ok(Kind::Records | Kind::Probe) => self.receive_records(update),
            Ok(Kind::Truncate | Kind::Restart) if fits_log => self.correct_log(&update),
            Ok(Kind::RequestPosition) => self.begin_handshake(),
            Ok(Kind::Truncate | Kind::Restart) | Err(_) => {}
        }
        if has_start_moved {
            self.follow_start();
        }
        self.report_failure();
    }

    fn receive_records(&mut self, update: Update) {
        self.follower.is_matched = true;
        if self.assignment.is_learner(self.context.me.node) {
            self.follower.copy.record(&update, self.context);
        }
        if update.kind() == Kind::Probe {
            self.send_position();
        }
        self.extend_log(update);
    }

    /// Appends the update's records that the log lacks, and takes over the commit offset.
    fn extend_log(&mut self, update: Update) {
        let end = self.log.received_end();
        if update.begin > end {
            // An earlier update was lost.
            return self.begin_handshake();
        }
        let mut records = Vec::from_iter(update.records.into_iter().map(Record::from));
        let sent_end = end_of(update.begin, &records);
        let known = numbered(update.begin, &records)
            .take_while(|(offsets, _)| offsets.end <= end)
            .count();
        records.drain(..known);
        if !mutant!(SendsWholeGaps) {
            clip_gaps(&mut records, end..u64::MAX);
        }
        // After an unclean election, an empty log can end within a batch. And a leader whose log is not compacted
        // cannot complete a copy of one that is.
        let first_batch = records.first().and_then(Record::header);
        if first_batch.is_some_and(|first| first.offset < end)
            || update.compaction.is_none() && self.log.is_partly_copied()
        {
            // The log records a failure, and the handshake reports it.
            let _ = self.start_over(0, None, update.committed);
            return self.restart_handshake();
        }
        if self.log.is_staging() {
            self.traffic.bytes_in += bytes_of(&records);
            self.context.totals.replicated.add(&records);
            if !records.is_empty() && self.log.stage(&records, self.context).is_err() {
                self.follower.lacks_room = true;
                // The replica's own log may diverge, and must be gone before the next update for the staged one.
                let _ = self.start_over(0, None, update.committed);
                self.restart_handshake();
            }
            return;
        }
        let order = update.compaction.as_deref().copied().unwrap_or_default();
        if !records.is_empty() && !self.log.prepare_append(order.marks, self.context) {
            // The leader sees in the next position that this log has to start over.
            return self.begin_handshake();
        }
        self.log.follow_horizon(order.marks, self.context);
        self.log.compaction.target = order.target;
        self.log.compaction.limit = order.limit;
        let mut committed = update.committed;
        if records.is_empty() || self.log.write(&records, self.context).is_ok() {
            self.traffic.bytes_in += bytes_of(&records);
            self.context.totals.replicated.add(&records);
        } else {
            // A log that refuses records still takes a deletion, which can make room.
            committed = committed.min(update.floor);
        }
        if let Some(table) = update.producers.filter(|_| sent_end == self.log.end()) {
            self.log.complete_producers(&table, self.context);
        }
        let committed = committed.min(self.log.end());
        self.log.commit(committed, self.pending, self.context);
        // The log itself records a failure of the storage. The handshake reports either.
        let floor = update.floor.min(committed);
        if let Err(Error::Invalid(cause)) = self.log.raise_floor(floor, self.context) {
            self.log.fail(LogFault::Call(cause), self.context);
        }
    }

    /// Truncates or discards the log, and has the leader check the result.
    fn correct_log(&mut self, update: &Update) {
        self.follower.outdated_sequence = self.context.last_sequence();
        let end = self.log.end();
        let result = match update.kind() {
            Kind::Truncate => self.truncate(update),
            _ => self.restart(update),
        };
        if result.is_err() {
            return;
        }
        if self.log.end() < end {
            let text = format!(
                "removed the offsets {}..{end} to match broker {}",
                self.log.end(),
                self.assignment.shard.leader
            );
            self.context
                .events
                .push(Event::Warning(self.log.id(), text));
        }
        self.begin_handshake();
    }

    /// Removes what the leader lacks. The logs may diverge even earlier, which the next position shows.
    fn truncate(&mut self, update: &Update) -> Result<(), Error> {
        if self.log.is_staging() {
            return self.start_over(0, None, update.committed);
        }
        let mut end = self.log.end_of_epoch(update.epoch, self.context)?;
        // Only where both logs have the same epoch is the leader's offset known to lie between two batches.
        if update.offset < end
            && (update.offset <= self.log.start()
                || self.log.epoch_at(update.offset - 1, self.context)? == update.epoch)
        {
            end = update.offset;
        }
        if end < self.log.committed() && self.machine.has_state(self.log.id(), self.context) {
            return self.start_over(0, None, update.committed);
        }
        self.log
            .truncate(end, self.pending, self.machine, self.context)
    }

    /// Goes on at the leader's start, with the leader's table of producers.
    fn restart(&mut self, update: &Update) -> Result<(), Error> {
        let decoded = update.producers.as_deref().map(ProducerTable::decode);
        // A table that cannot be decoded counts as a fault of this log.
        let producers = self.log.call(self.context, |_, _| decoded.transpose())?;
        self.start_over(update.offset, producers, update.committed)
    }

    /// Replaces the log with the leader's from `start` on. A log with a state stays until the new one has a state too,
    /// unless the storage cannot hold both. `committed` is the leader's commit offset.
    fn start_over(
        &mut self,
        start: u64,
        producers: Option<ProducerTable>,
        committed: u64,
    ) -> Result<(), Error> {
        let log = self.log.bounds();
        let has_state = self.machine.has_state(self.log.id(), self.context)
            && log.committed > log.start
            && !self.machine.lacks_snapshot(log);
        let has_room = !self.follower.lacks_room && !self.refuses_writes();
        if has_state
            && has_room
            && committed > start
            && self.log.can_stage(self.context)
            && !mutant!(DiscardsStateFirst)
        {
            return self
                .log
                .begin_staging(start, producers, committed, self.context);
        }
        self.log.drop_staged(self.context);
        self.log
            .restart(start, producers, self.pending, self.machine, self.context)
    }
}
