//! Whether a leader appends a batch: once, in order, and only if all replicas can keep it.

use super::condition::Warning;
use super::progress::Progress;
use super::replica::Replica;
use super::{AppenderSlot, Payload};
use super::{Context, Settings, mistake};
use crate::batch::{Content, Header};
use crate::cause::{LacksBatches, Unavailable};
use crate::{Appended, Error, ShardId};

impl Progress {
    /// Such a follower is sent nothing, so it neither ends a copy nor joins the ISR.
    pub(super) fn is_excluded(&self, id: ShardId, context: &Context) -> bool {
        self.lacks_batches
            && context.storage.producers(id).is_some()
            && !mistake!(SendsBatchesToAnyLog)
    }
}

impl Replica {
    pub(super) fn check_support(
        &self,
        settings: &Settings,
        context: &Context,
    ) -> Result<(), Error> {
        if !context.storage.keeps_batches() {
            return Err(Error::Invalid(
                LacksBatches {
                    node: context.me.node,
                }
                .to_string(),
            ));
        }
        let others = self
            .assignment
            .shard
            .replicas
            .iter()
            .chain(&self.assignment.shard.learners);
        for node in others.filter(|node| **node != context.me.node) {
            let reason = match settings.keeps_batches.get(node) {
                Some(true) => continue,
                _ if context.storage.producers(self.id).is_some() => break,
                Some(false) => Unavailable::LacksBatches(LacksBatches { node: *node }),
                None => Unavailable::BatchSupportUnknown { node: *node },
            };
            return Err(reason.error());
        }
        Ok(())
    }

    pub(super) fn excluded_follower(&self, context: &Context) -> Option<Warning> {
        let excluded = self
            .followers()
            .filter(|progress| progress.is_excluded(self.id, context));
        let node = excluded
            .map(|progress| progress.member.node)
            .find(|node| self.assignment.has_replica_on(*node))?;
        Some(Warning::ExcludedFollower(LacksBatches { node }))
    }

    /// Has a follower copied anew if records that it had lost have expired before a repair could add them to its table.
    pub(super) fn check_table(&mut self, context: &mut Context) {
        let others = self
            .assignment
            .shard
            .isr
            .iter()
            .filter(|node| **node != context.me.node);
        if self.follower.is_some() && others.count() >= self.assignment.min_isr {
            self.log.check_producer_table(context);
        }
    }

    /// A repeat adds no load, so it need not wait for admission.
    pub(super) fn is_repeat(&self, payload: &Payload, context: &Context) -> bool {
        matches!(payload, Payload::Batch(batch, None) if matches!(self.check_batch(batch.header, None, context), Ok(Some(_))))
    }

    /// The first result if the batch is a repeat.
    pub(super) fn check_batch(
        &self,
        header: Header,
        slot: Option<&AppenderSlot>,
        context: &Context,
    ) -> Result<Option<Appended>, Error> {
        if slot.is_some_and(AppenderSlot::follows_failure) && !mistake!(GoesOnAfterFailure) {
            return Err(Unavailable::EarlierBatchFailed.error());
        }
        if header.content == Content::Command {
            self.check_machine()?;
        }
        let Some(sequence) = header.sequence else {
            return Ok(None);
        };
        if self.assignment.sealed_end().is_some() && mistake!(AnswersSealedFirst) {
            return Err(Error::Sealed);
        }
        let table = context.storage.producers(self.id).unwrap_or_default();
        match table.check(sequence, header.span.into()) {
            Ok(Some(first)) => Ok(Some(first)),
            // After a loss in its write-ahead log, the table lacks the damaged records too.
            _ if self.awaits_patch(context.now_ms) => Err(Unavailable::Repairing.error()),
            Ok(None) | Err(Error::OutOfSequence(_)) if self.assignment.sealed_end().is_some() => {
                Err(Error::Sealed)
            }
            // `Sealed` promises that no attempt is in the log, but the next leader could still commit one.
            Ok(None) if !self.assignment.is_open() => Err(Unavailable::Sealing.error()),
            verdict => verdict,
        }
    }
}
