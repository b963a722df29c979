//! A replica's side of admission.

use super::batches::Receipt;
use super::node::admission::{Append, Charge, Unstored};
use super::replica::{PendingAppend, Replica};
use super::{Context, Core, Event, Payload, RETRY_MS, key, mistake, transfer_ms};
use crate::cause::{Unavailable, Unknown};
use crate::storage::HEADER_BYTES;
use crate::{APPEND_BYTES_MAX, Appended, Error, Record};

/// An append waits for its commit this much longer than it takes a lagging follower to leave the ISR.
const COMMIT_GRACE_MS: u64 = 5_000;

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
        if !self.is_open() && !mistake!(AppendsWhileSealing) {
            return Err(Error::Sealed);
        }
        if self.lacks_snapshot() {
            return self.check_machine();
        }
        if self.shard.isr.len() < self.min_isr {
            return Err(Unavailable::BelowMinIsr.error());
        }
        Ok(())
    }

    fn charge_of(&self, node: u32) -> Option<&Charge> {
        self.charges.iter().find(|charge| charge.node() == node)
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
        let fits = self.shard.isr.iter().all(|node| {
            let own = self.charge_of(*node).map_or(0, |charge| charge.bytes());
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
            self.await_repeat(
                append.ticket,
                Receipt {
                    appended: first,
                    slot: slot.take(),
                },
                batch.header.span,
                context,
            );
            return Ok(());
        }
        self.check_writable()?;
        let epoch = self.shard.leader_epoch;
        let first = self.tip.end;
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
        self.write(&records, context)?;
        self.traffic.requests += 1;
        context.totals.appended.add(&records);
        if let Some(leader) = &mut self.leader {
            leader.appended_bytes += append.bytes;
        }
        let position = self.appends.back().map_or(0, |last| last.bytes.end);
        self.appends.push_back(PendingAppend {
            ticket: append.ticket,
            receipt,
            offsets: first..self.tip.end,
            bytes: position..position + append.bytes,
            admitted_ms: context.now_ms,
            grace_ms: transfer_ms(append.bytes),
        });
        self.update_charges(context);
        self.wake_followers(context);
        Ok(())
    }

    /// Gives up the appends that have waited too long for their commit.
    pub(super) fn tick_appends(&mut self, context: &mut Context) {
        // A deposed leader learns their outcome only by following the next one.
        if self.leader.is_none() && self.failure.is_some() {
            self.abandon_appends(0, Unknown::DeposedAndFailing, context);
        }
        let backlogs = self
            .charges
            .iter()
            .map(|charge| context.admission.backlog_bytes(charge.node()));
        let grace_ms = transfer_ms(backlogs.max().unwrap_or(0));
        for append in &mut self.appends {
            append.grace_ms = append.grace_ms.max(grace_ms);
        }
        while let Some(late) = self.appends.pop_front_if(|append| {
            context.now_ms
                >= append.admitted_ms + context.timeout_ms(append.grace_ms) + COMMIT_GRACE_MS
        }) {
            let error = Unknown::CommitTimedOut.error();
            context
                .events
                .push(Event::Appended(late.ticket, Err(error)));
        }
        self.update_charges(context);
    }

    /// The first of the appends that wait for a broker.
    fn first_unstored(&self, node: u32, me: u32) -> Option<&PendingAppend> {
        let stored = if node == me {
            self.leader.as_ref()?;
            self.synced.map(|tip| tip.end)
        } else {
            self.in_sync_followers()
                .find(|progress| progress.member.node == node)?
                .matched
        };
        let count = self
            .appends
            .partition_point(|append| Some(append.offsets.end) <= stored);
        self.appends.get(count)
    }

    pub(super) fn update_charges(&mut self, context: &mut Context) {
        let end = self.appends.back().map_or(0, |last| last.bytes.end);
        for &node in self.shard.isr.iter().take_while(|_| end > 0) {
            if self.charge_of(node).is_none() {
                self.charges.push(Charge::new(node));
            }
        }
        let mut charges = std::mem::take(&mut self.charges);
        charges.retain_mut(|charge| {
            let first = self.first_unstored(charge.node(), context.me.node);
            let unstored = first.map_or(Unstored::default(), |append| Unstored {
                bytes: end - append.bytes.start,
                since_ms: append.admitted_ms,
            });
            context.admission.recharge(charge, unstored, context.now_ms);
            unstored.bytes > 0
        });
        self.charges = charges;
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
