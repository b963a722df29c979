//! The appends that are in the log and wait for their commit. Each gets exactly one event from here.
//!
//! They outlast a leadership: the successor usually commits them, and the deposed leader learns that as its follower.

use std::collections::VecDeque;
use std::ops::Range;

use super::Bounds;
use crate::Appended;
use crate::cause::Unknown;
use crate::core::context::Context;
use crate::core::event::Event;
use crate::core::node::admission::{Charge, Unstored};
use crate::core::payload::AppenderSlot;
use crate::core::timing::transfer_ms;
use mutants::mutant;

/// An append waits for its commit this much longer than it takes a lagging follower to leave the ISR.
const COMMIT_GRACE_MS: u64 = 5_000;

/// The uncommitted appends of one shard, and the room that they take in the brokers' windows.
#[derive(Default)]
pub(crate) struct PendingAppends {
    /// The appends in the order of their end offsets.
    appends: VecDeque<PendingAppend>,
    /// A charge for each broker that has yet to store some of the appends.
    charges: Vec<Charge>,
}

struct PendingAppend {
    ticket: u64,
    /// `None` for plain records.
    receipt: Option<Receipt>,
    offsets: Range<u64>,
    /// The append's place in a running count of the pending bytes, from which any suffix's size follows at once.
    bytes: Range<u64>,
    admitted_ms: u64,
    /// The longest time that the data in flight has explained while this append waited.
    grace_ms: u64,
}

/// What a batch returns once it is committed.
pub(crate) struct Receipt {
    pub(crate) appended: Appended,
    pub(crate) slot: Option<AppenderSlot>,
}

impl PendingAppend {
    fn acknowledge(self) -> Event {
        let Some(Receipt { appended, slot }) = self.receipt else {
            return Event::Appended(self.ticket, Ok(self.offsets.start));
        };
        if let Some(slot) = slot {
            slot.succeed();
        }
        Event::BatchAppended(self.ticket, appended)
    }

    fn abandon(self, cause: Unknown) -> Event {
        Event::Appended(self.ticket, Err(cause.error()))
    }
}

impl PendingAppends {
    pub(crate) fn is_empty(&self) -> bool {
        self.appends.is_empty()
    }

    /// Whether no append can time out, and no room has to be freed.
    pub(crate) fn is_settled(&self) -> bool {
        self.appends.is_empty() && self.charges.is_empty()
    }

    /// The size of all pending appends.
    pub(crate) fn bytes(&self) -> u64 {
        let first = self.appends.front();
        first.map_or(0, |first| self.end_position() - first.bytes.start)
    }

    /// The running count of bytes behind the last append.
    fn end_position(&self) -> u64 {
        self.appends.back().map_or(0, |last| last.bytes.end)
    }

    /// Whether there are appends, and the oldest has waited less than `limit_ms` beyond what its data explains.
    pub(crate) fn is_oldest_within(&self, limit_ms: u64, now_ms: u64) -> bool {
        let oldest = self.appends.front();
        oldest.is_some_and(|oldest| now_ms < oldest.admitted_ms + limit_ms + oldest.grace_ms)
    }

    /// Adds an append of `bytes` that was just written at the end of the log.
    pub(crate) fn push(
        &mut self,
        ticket: u64,
        receipt: Option<Receipt>,
        offsets: Range<u64>,
        bytes: u64,
        now_ms: u64,
    ) {
        let position = self.end_position();
        self.appends.push_back(PendingAppend {
            ticket,
            receipt,
            offsets,
            bytes: position..position + bytes,
            admitted_ms: now_ms,
            grace_ms: transfer_ms(bytes),
        });
    }

    /// Adds a retry of the batch of `span` records that `receipt` names. The retry is acknowledged when its first
    /// attempt is committed, which may have happened already.
    pub(crate) fn push_duplicate(
        &mut self,
        ticket: u64,
        receipt: Receipt,
        span: u32,
        committed: u64,
        context: &mut Context,
    ) {
        let offsets = receipt.appended.offset..receipt.appended.offset + u64::from(span);
        let is_committed = offsets.end <= committed || mutant!(AcknowledgesRepeatEarly);
        let index = self
            .appends
            .partition_point(|append| append.offsets.end <= offsets.end);
        let next = self.appends.get(index);
        let position = next.map_or(self.end_position(), |next| next.bytes.start);
        let duplicate = PendingAppend {
            ticket,
            receipt: Some(receipt),
            offsets,
            bytes: position..position,
            // Appends time out in their order, so this one must not be younger than those behind it.
            admitted_ms: next.map_or(context.now_ms, |next| next.admitted_ms),
            grace_ms: 0,
        };
        if is_committed {
            context.events.push(duplicate.acknowledge());
        } else {
            self.appends.insert(index, duplicate);
        }
    }

    /// Acknowledges the appends that lie below a new commit offset.
    pub(crate) fn acknowledge(&mut self, committed: u64, context: &mut Context) {
        while let Some(append) = self
            .appends
            .pop_front_if(|append| append.offsets.end <= committed)
        {
            context.events.push(append.acknowledge());
        }
    }

    /// Gives up the appends that have a record at `from` or later, with an unknown outcome.
    pub(crate) fn abandon(&mut self, from: u64, cause: Unknown, context: &mut Context) {
        while let Some(append) = self.appends.pop_back_if(|append| append.offsets.end > from) {
            context.events.push(append.abandon(cause));
        }
    }

    /// Gives up the appends that have waited too long for their commit.
    pub(crate) fn time_out(&mut self, context: &mut Context) {
        let backlogs = self
            .charges
            .iter()
            .map(|charge| context.admission.backlog_bytes(charge.node()));
        let grace_ms = transfer_ms(backlogs.max().unwrap_or(0));
        for append in &mut self.appends {
            append.grace_ms = append.grace_ms.max(grace_ms);
        }
        while let Some(late) = self.appends.pop_front_if(|append| {
            let timeout_ms = context.timeout_ms(append.grace_ms) + COMMIT_GRACE_MS;
            context.now_ms >= append.admitted_ms + timeout_ms
        }) {
            context.events.push(late.abandon(Unknown::CommitTimedOut));
        }
    }

    /// The bytes of this shard that broker `node` has yet to store.
    pub(crate) fn charged_bytes(&self, node: u32) -> u64 {
        let charge = self.charges.iter().find(|charge| charge.node() == node);
        charge.map_or(0, Charge::bytes)
    }

    /// Charges the brokers of the ISR with the appends that they have yet to store. `stored_end` returns how far a
    /// broker has stored the log, or `None` if commits do not wait for that broker.
    pub(crate) fn update_charges(
        &mut self,
        isr: &[u32],
        stored_end: impl Fn(u32) -> Option<u64>,
        context: &mut Context,
    ) {
        if !self.appends.is_empty() {
            for &node in isr {
                if self.charges.iter().all(|charge| charge.node() != node) {
                    self.charges.push(Charge::new(node));
                }
            }
        }
        let end_position = self.end_position();
        let appends = &self.appends;
        self.charges.retain_mut(|charge| {
            let first_unstored = stored_end(charge.node()).and_then(|stored| {
                appends.get(appends.partition_point(|append| append.offsets.end <= stored))
            });
            let unstored = first_unstored.map_or_else(Unstored::default, |first| Unstored {
                bytes: end_position - first.bytes.start,
                since_ms: first.admitted_ms,
            });
            context.admission.recharge(charge, unstored, context.now_ms);
            unstored.bytes > 0
        });
    }

    /// Frees the room of all appends, because a replica that does not lead sends them nowhere.
    pub(crate) fn release_charges(&mut self, context: &mut Context) {
        self.update_charges(&[], |_| None, context);
    }

    /// Asserts that the running count of bytes has no gap, and that no broker is charged twice.
    pub(crate) fn assert_invariants(&self) {
        for (append, next) in self.appends.iter().zip(self.appends.iter().skip(1)) {
            assert_eq!(append.bytes.end, next.bytes.start);
        }
        for (index, charge) in self.charges.iter().enumerate() {
            assert!(
                self.charges[..index]
                    .iter()
                    .all(|earlier| earlier.node() != charge.node())
            );
        }
    }

    /// Asserts that the appends are in order, and lie in the uncommitted part of the log.
    pub(crate) fn assert_offsets(&self, log: Bounds) {
        let mut previous = log.committed + 1;
        for append in &self.appends {
            assert!(previous <= append.offsets.end && append.offsets.end <= log.end);
            previous = append.offsets.end;
        }
    }
}
