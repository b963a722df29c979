//! Whether a leader appends a batch: once, in order, and only if all replicas can keep it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::admission::Payload;
use super::progress::Progress;
use super::replica::{PendingAppend, Replica};
use super::{Event, Limits, Shared, mistake};
use crate::batch::{Content, Header};
use crate::{Appended, Error, ProducerTable, ShardId};

/// A batch's place among those of one appender. Dropping it before its commit refuses all later ones.
pub(crate) struct Turn {
    index: u64,
    first_failed: Arc<AtomicU64>,
}

impl Turn {
    pub(crate) fn first() -> Turn {
        Turn {
            index: 0,
            first_failed: Arc::new(u64::MAX.into()),
        }
    }

    /// Returns this turn, and becomes the next.
    pub(crate) fn take(&mut self) -> Turn {
        let next = Turn {
            index: self.index + 1,
            first_failed: Arc::clone(&self.first_failed),
        };
        std::mem::replace(self, next)
    }

    pub(crate) fn follows_failure(&self) -> bool {
        self.first_failed.load(Relaxed) < self.index
    }

    fn succeed(mut self) {
        self.index = u64::MAX;
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.first_failed.fetch_min(self.index, Relaxed);
    }
}

/// What a batch returns once it is committed.
pub(super) struct Receipt {
    pub(super) appended: Appended,
    pub(super) turn: Option<Turn>,
}

impl PendingAppend {
    pub(super) fn into_event(self) -> Event {
        let Some(Receipt { appended, turn }) = self.receipt else {
            return Event::Appended(self.ticket, Ok(self.offsets.start));
        };
        turn.into_iter().for_each(Turn::succeed);
        Event::BatchAppended(self.ticket, appended)
    }
}

impl Shared {
    /// The table for a log that starts over at `offset`.
    pub(super) fn producers_at(&self, id: ShardId, offset: u64) -> Option<ProducerTable> {
        let mut table = Arc::unwrap_or_clone(self.log.producers(id).filter(|_| offset > 0)?);
        table.truncate(offset);
        table.missing = 0;
        Some(table)
    }
}

impl Progress {
    /// Such a follower is sent nothing, so it neither ends a copy nor joins the ISR.
    pub(super) fn is_excluded(&self, id: ShardId, shared: &Shared) -> bool {
        self.lacks_batches && shared.log.producers(id).is_some() && !mistake!(SendsBatchesToAnyLog)
    }
}

fn lacks_batches(node: u32) -> String {
    format!(
        "broker {node} cannot keep batches; remedy: give it version 0.6.0, and a log with `keeps_batches`"
    )
}

impl Replica {
    pub(super) fn check_support(&self, limits: &Limits, shared: &Shared) -> Result<(), Error> {
        if !shared.log.keeps_batches() {
            return Err(Error::Invalid(lacks_batches(shared.me.node)));
        }
        let others = self.shard.replicas.iter().chain(&self.shard.learners);
        for node in others.filter(|node| **node != shared.me.node) {
            let reason = match limits.keeps_batches.get(node) {
                Some(true) => continue,
                _ if shared.log.producers(self.id).is_some() => break,
                Some(false) => lacks_batches(*node),
                None => format!("broker {node} has yet to say whether it can keep batches"),
            };
            return Err(Error::Unavailable(reason));
        }
        Ok(())
    }

    pub(super) fn excluded_follower(&self, shared: &Shared) -> Option<String> {
        let excluded = self
            .followers()
            .filter(|progress| progress.is_excluded(self.id, shared));
        let node = excluded
            .map(|progress| progress.member.node)
            .find(|node| self.has_replica_on(*node))?;
        Some(format!(
            "a follower gets no records, because {}",
            lacks_batches(node)
        ))
    }

    /// Has a follower copied anew if records that it had lost have expired before a repair could add them to its table.
    pub(super) fn check_table(&mut self, shared: &mut Shared) {
        let others = self
            .shard
            .isr
            .iter()
            .filter(|node| **node != shared.me.node);
        if self.doubts_table
            && self.follower.is_some()
            && self.damage.is_none()
            && others.count() >= self.min_isr
        {
            self.doubts_table = false;
            if shared
                .log
                .producers(self.id)
                .is_some_and(|table| table.missing > 0)
            {
                self.note_damage(
                    "its table of producers lacks lost records".to_owned(),
                    shared,
                );
            }
        }
    }

    /// A repeat adds no load, so it need not wait for admission.
    pub(super) fn is_repeat(&self, payload: &Payload, shared: &Shared) -> bool {
        matches!(payload, Payload::Batch(batch, None) if matches!(self.check_batch(batch.header, None, shared), Ok(Some(_))))
    }

    /// The first result if the batch is a repeat.
    pub(super) fn check_batch(
        &self,
        header: Header,
        turn: Option<&Turn>,
        shared: &Shared,
    ) -> Result<Option<Appended>, Error> {
        if turn.is_some_and(Turn::follows_failure) && !mistake!(GoesOnAfterFailure) {
            return Err(Error::unavailable(
                "an earlier batch of this appender has failed",
            ));
        }
        if header.content == Content::Command {
            self.check_machine()?;
        }
        let Some(sequence) = header.sequence else {
            return Ok(None);
        };
        if self.sealed_end().is_some() && mistake!(AnswersSealedFirst) {
            return Err(Error::Sealed);
        }
        let table = shared.log.producers(self.id).unwrap_or_default();
        match table.check(sequence, header.span.into()) {
            Ok(Some(first)) => Ok(Some(first)),
            // After a loss in its write-ahead log, the table lacks the damaged records too.
            _ if self.awaits_patch(shared.now_ms) => {
                Err(Error::unavailable("the replica is being repaired"))
            }
            Ok(None) | Err(Error::OutOfSequence(_)) if self.sealed_end().is_some() => {
                Err(Error::Sealed)
            }
            // `Sealed` promises that no attempt is in the log, but the next leader could still commit one.
            Ok(None) if !self.is_open() => Err(Error::unavailable("the shard is sealing")),
            verdict => verdict,
        }
    }

    /// Answers a repeat once the first attempt is committed.
    pub(super) fn await_repeat(
        &mut self,
        ticket: u64,
        receipt: Receipt,
        span: u32,
        shared: &mut Shared,
    ) {
        let offsets = receipt.appended.offset..receipt.appended.offset + u64::from(span);
        let is_committed = offsets.end <= self.committed || mistake!(AcknowledgesRepeatEarly);
        let index = self
            .appends
            .partition_point(|append| append.offsets.end <= offsets.end);
        let next = self.appends.get(index);
        let last_position = self.appends.back().map_or(0, |last| last.bytes.end);
        let position = next.map_or(last_position, |next| next.bytes.start);
        let repeat = PendingAppend {
            ticket,
            receipt: Some(receipt),
            offsets,
            bytes: position..position,
            // Appends time out in their order.
            admitted_ms: next.map_or(shared.now_ms, |next| next.admitted_ms),
            grace_ms: 0,
        };
        if is_committed {
            shared.events.push(repeat.into_event());
        } else {
            self.appends.insert(index, repeat);
        }
    }

    /// Where the batch with this offset begins. Only a batch that diverges from the leader's log is ever cut, so the
    /// rest of an unreadable one goes with the next truncation.
    pub(super) fn batch_start(&self, offset: u64, shared: &mut Shared) -> u64 {
        let may_be_batch =
            (self.start..self.tip.end).contains(&offset) && shared.log.producers(self.id).is_some();
        let header =
            may_be_batch.then(|| shared.log.read(self.id, offset, 1).ok()?.first()?.header());
        header.flatten().map_or(offset, |header| header.offset)
    }
}
