//! A replica's side of admission.

use super::node::admission::Append;
use super::replica::Replica;
use super::shard::pending::Receipt;
use super::{Context, Core, Event, Payload, RETRY_MS, key, mistake};
use crate::cause::{Unavailable, Unknown};
use crate::storage::{HEADER_BYTES, bytes_of};
use crate::{APPEND_BYTES_MAX, Appended, Error, Record};

impl Replica {
    pub(super) fn append(
        &mut self,
        payload: Payload,
        time_ms: u64,
        context: &mut Context,
    ) -> Result<u64, Error> {
        let bytes = payload.bytes();
        if bytes == 0 || bytes > APPEND_BYTES_MAX as u64 {
            return Err(Error::Invalid(format!(
                "an append needs a record, and has at most {APPEND_BYTES_MAX} bytes, counting \
                 {HEADER_BYTES} more for each record"
            )));
        }
        let ticket = context.next_sequence();
        let append = Append {
            ticket,
            payload,
            bytes,
            time_ms,
            received_ms: context.now_ms,
        };
        let is_behind_others = context.admission.has_queue(key(self.id));
        if (is_behind_others || !self.has_room(&append, context))
            && self.check_writable().is_ok()
            && !self.is_repeat(&append.payload, context)
        {
            context
                .admission
                .enqueue(key(self.id), append)
                .map_err(Unavailable::error)?;
        } else {
            self.admit(append, context)?;
        }
        Ok(ticket)
    }

    fn check_writable(&self) -> Result<(), Error> {
        self.check_leads()?;
        if !self.assignment.is_open() && !mistake!(AppendsWhileSealing) {
            return Err(Error::Sealed);
        }
        if self.machine.lacks_snapshot(self.log.bounds()) {
            return self.check_machine();
        }
        if self.assignment.is_below_min_isr() {
            return Err(Unavailable::BelowMinIsr.error());
        }
        Ok(())
    }

    fn has_room(&self, append: &Append, context: &Context) -> bool {
        if matches!(append.payload, Payload::Batch(..)) && context.clocks.awaits_center() {
            return false;
        }
        // A follower that never learns of this epoch could not take its records in a handover.
        let awaits_follower = self.leader.as_ref().is_some_and(|leader| {
            context.now_ms < leader.since_ms + RETRY_MS
                && self
                    .in_sync_followers()
                    .any(|progress| progress.matched.is_none())
        });
        let fits = self.assignment.shard.isr.iter().all(|node| {
            let own = self.pending.charged_bytes(*node);
            context.admission.has_room(*node, own, append.bytes)
        });
        !awaits_follower && (fits || mistake!(AdmitsEverything))
    }

    fn admit(&mut self, append: Append, context: &mut Context) -> Result<(), Error> {
        self.check_leads()?;
        let mut payload = append.payload;
        if let Payload::Batch(batch, slot) = &mut payload
            && let Some(first) = self.check_batch(batch.header, slot.as_ref(), context)?
        {
            self.pending.push_duplicate(
                append.ticket,
                Receipt {
                    appended: first,
                    slot: slot.take(),
                },
                batch.header.span,
                self.log.committed(),
                context,
            );
            return Ok(());
        }
        self.check_writable()?;
        let epoch = self.assignment.shard.leader_epoch;
        let first = self.log.end();
        let stamp = self.stamp(append.time_ms, &payload, context);
        let (records, receipt) = match payload {
            Payload::Values(values) => {
                let record = |value| Record::new(epoch, stamp.retention_ms, value);
                (values.into_iter().map(record).collect(), None)
            }
            Payload::Batch(batch, slot) => {
                let appended = Appended {
                    offset: first,
                    time_ms: stamp.batch_ms,
                };
                (
                    vec![batch.into_record(epoch, stamp.retention_ms, appended)],
                    Some(Receipt { appended, slot }),
                )
            }
        };
        self.log.write(&records, context)?;
        self.traffic.requests += 1;
        self.traffic.bytes_in += bytes_of(&records);
        context.totals.appended.add(&records);
        if let Some(leader) = &mut self.leader {
            leader.appended_bytes += append.bytes;
        }
        self.pending.push(
            append.ticket,
            receipt,
            first..self.log.end(),
            append.bytes,
            context.now_ms,
        );
        self.update_charges(context);
        self.wake_followers(context);
        Ok(())
    }

    /// Gives up the appends that have waited too long for their commit.
    pub(super) fn tick_appends(&mut self, context: &mut Context) {
        // A deposed leader learns their outcome only by following the next one.
        if self.leader.is_none() && self.log.is_failing() {
            self.pending.abandon(0, Unknown::DeposedAndFailing, context);
        }
        self.pending.time_out(context);
        self.update_charges(context);
    }

    pub(super) fn update_charges(&mut self, context: &mut Context) {
        let Some(leader) = &self.leader else {
            return self.pending.release_charges(context);
        };
        let me = context.me.node;
        let stored_end = |node| {
            if node == me {
                return Some(self.log.synced().map_or(0, |tip| tip.end));
            }
            let progress = leader
                .followers
                .iter()
                .find(|progress| progress.member.node == node)?;
            self.assignment
                .is_in_isr(node)
                .then(|| progress.matched.unwrap_or(0))
        };
        self.pending
            .update_charges(&self.assignment.shard.isr, stored_end, context);
    }
}

impl Core {
    /// Admits the appends that fit now, and refuses those whose shard takes none. The shards take turns.
    pub(super) fn admit_waiting(&mut self) {
        let context = &mut self.context;
        let mut turns = context.admission.take_turns();
        while let Some(key) = turns.pop_front() {
            if let Some(replica) = self.replicas.get_mut(&key)
                && let Some(next) = context.admission.peek(key)
                && (replica.check_writable().is_err() || replica.has_room(next, context))
                && let Some(append) = context.admission.dequeue(key)
            {
                turns.push_back(key);
                let ticket = append.ticket;
                if let Err(error) = replica.admit(append, context) {
                    context.events.push(Event::Appended(ticket, Err(error)));
                }
            } else {
                context.admission.end_turn(key);
            }
        }
    }
}
