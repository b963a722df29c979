//! An orderly change of leader. The center shows the shard without a leader until the old one has stepped down.
//!
//! That one refuses new requests at once, but first commits the appends in flight, and its followers stay with it. This
//! is as safe as if the layout had reached them late.

use placement_client::cluster::{Lineage, Shard};

use super::replica::Replica;
use super::shard::assignment::Handover;
use super::{Context, Core, Event, key, mistake};

/// An older append is held up by a fault, which must not keep the shard from its next leader.
const HANDOVER_MS: u64 = 10_000;
/// So is one whose follower has been silent for this long.
const SILENCE_MS: u64 = 3_000;
/// Within this many epochs, no other broker can have led unless this one was fenced, and so has left the ISR.
const EPOCHS_MAX: u64 = 2;

impl Replica {
    /// Returns whether it has put a state aside for later.
    pub(super) fn defer(
        &mut self,
        next: &Shard,
        lineage: Option<&Lineage>,
        context: &mut Context,
    ) -> bool {
        let epochs = next
            .leader_epoch
            .saturating_sub(self.assignment.shard.leader_epoch);
        if next.leader != 0 || epochs == 0 || mistake!(StepsDownAtOnce) {
            return false;
        }
        let since_ms = self
            .assignment
            .handover
            .as_ref()
            .map_or(context.now_ms, |known| known.since_ms);
        self.assignment.handover = Some(Box::new(Handover {
            next: next.clone(),
            lineage: lineage.cloned(),
            since_ms,
        }));
        if self.leader.is_some() {
            // A replica that was removed or fenced meanwhile would never respond.
            if epochs <= EPOCHS_MAX && next.isr.contains(&context.me.node) {
                self.assignment.shard.isr.clone_from(&next.isr);
                self.assignment.shard.elr.clone_from(&next.elr);
            }
            context
                .resigning
                .entry(key(self.id))
                .or_insert(context.revision);
            context.events.push(Event::Advanced(self.id));
        }
        self.is_handing_over(context)
    }

    fn is_handing_over(&self, context: &Context) -> bool {
        let Some(handover) = &self.assignment.handover else {
            return false;
        };
        if self.leader.is_none() {
            let old = context.peer(self.assignment.shard.leader);
            // Without an ISR, the center needs the final end of this log.
            let may_wait = !handover.next.isr.is_empty()
                || old.is_stopping && context.now_ms < handover.since_ms + HANDOVER_MS;
            return self.follower.is_some()
                && old.is_live
                && old.epoch == self.assignment.shard.leader_node_epoch
                && may_wait;
        }
        let is_in_time = self.pending.is_oldest_within(HANDOVER_MS, context.now_ms);
        is_in_time
            && !self.log.is_failing()
            && context.peer(context.me.node).is_live
            && self.in_sync_followers().all(|progress| {
                let node = progress.member.node;
                !context.contacts.is_outdated(node)
                    && context.contacts.unresponsive_ms(node) < SILENCE_MS
                    && !progress.position.is_failing
            })
    }

    pub(super) fn tick_handover(&mut self, context: &mut Context) {
        if !self.is_handing_over(context)
            && let Some(handover) = self.assignment.handover.take()
        {
            self.take_up(&handover.next, handover.lineage.as_ref(), context);
        }
    }

    pub(super) fn end_handover(&mut self, context: &mut Context) {
        self.assignment.handover = None;
        context.resigning.remove(&key(self.id));
    }

    /// Enters the old leader's last epoch, if only the other end of a link has seen that layout.
    pub(super) fn learn_epoch(&mut self, epoch: u64, context: &mut Context) {
        if let Some(Handover { next, .. }) = self.assignment.handover.as_deref()
            && (self.assignment.shard.leader_epoch + 1..next.leader_epoch).contains(&epoch)
            && (self.leader.is_none() || epoch + 1 == next.leader_epoch)
        {
            self.assignment.shard.isr.clone_from(&next.isr);
            self.assignment.shard.elr.clone_from(&next.elr);
            self.assignment.shard.replicas.clone_from(&next.replicas);
            self.assignment.shard.leader_epoch = epoch;
            context.has_lost_peers = true;
            self.begin_epoch(context);
            self.lead(context);
        }
    }
}

impl Core {
    /// The revision to report as applied. It is behind the layout while a deposed leader commits its last appends.
    pub fn applied_revision(&self) -> u64 {
        let held = self.context.resigning.values().min();
        *held.unwrap_or(&self.context.revision)
    }

    /// The brokers that this one follows. In a handover, the layout no longer shows them as leaders.
    pub fn leaders(&self) -> std::collections::BTreeSet<u32> {
        self.replicas
            .values()
            .filter_map(Replica::followed)
            .collect()
    }

    /// Whether an append, here or on a leader, may still be waiting for this broker.
    pub(crate) fn is_awaited(&self) -> bool {
        self.context.admission.waiting_bytes() > 0
            || self.replicas.values().any(|replica| {
                let is_needed = replica.assignment.handover.is_some()
                    || replica.assignment.shard.isr.len() < replica.assignment.min_isr;
                let is_behind = !replica.log.is_synced()
                    || replica
                        .follower
                        .as_ref()
                        .is_some_and(|follower| follower.leader_end > replica.log.end());
                !replica.pending.is_empty() || is_needed && is_behind && !replica.log.is_failing()
            })
    }
}
