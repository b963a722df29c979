//! An orderly change of leader. The center shows the shard without a leader until the old leader has stepped down.
//!
//! The old leader refuses new requests at once, but first commits the appends in flight, and its followers stay with
//! it. This is as safe as if the layout had reached them all late.

use mutants::mutant;
use placement_client::cluster::{Lineage, Shard};

use super::{Replica, Role};
use crate::Error;
use crate::cause::Unknown;
use crate::core::context::Context;
use crate::core::event::Event;
use crate::core::key::key;
use crate::core::node::lease::Lease;
use crate::core::node::silences::Presence;
use crate::core::shard::assignment::Handover;

/// A handover ends when an append has waited this long. A fault holds that append up, and must not keep the shard from
/// its next leader.
const HANDOVER_MS: u64 = 10_000;
/// A handover also ends when an in-sync follower has sent nothing for this long. A deposed leader waits as long for
/// its successor's first update.
const UNRESPONSIVE_MS: u64 = 3_000;
/// Within this many leader epochs, no other broker can have led unless this one was fenced, and so has left the ISR.
const EPOCHS_MAX: u64 = 2;

impl Replica {
    /// Begins or continues a handover if the state `next` deposes the leader. Returns whether the replica keeps its
    /// role for now.
    pub(super) fn defer(
        &mut self,
        next: &Shard,
        lineage: Option<&Lineage>,
        context: &mut Context,
    ) -> bool {
        let assignment = &mut self.assignment;
        let epochs = next
            .leader_epoch
            .saturating_sub(assignment.shard.leader_epoch);
        if next.leader != 0 || epochs == 0 || mutant!(StepsDownAtOnce) {
            return false;
        }
        let running = assignment.handover.as_ref();
        assignment.handover = Some(Box::new(Handover {
            next: next.clone(),
            lineage: lineage.cloned(),
            since_ms: running.map_or(context.now_ms, |running| running.since_ms),
        }));
        if let Role::Leader(leader) = &mut self.role {
            leader.abandon_rounds(&Error::NotLeader(None), context);
            // The last commits use the new ISR, because a replica that was removed or fenced would never respond.
            if epochs <= EPOCHS_MAX && next.isr.contains(&context.me.node) {
                assignment.shard.isr.clone_from(&next.isr);
                assignment.shard.elr.clone_from(&next.elr);
            }
            let id = self.log.id();
            if let Some(first) = self.log.held_from(self.log.end(), context) {
                self.pending.abandon(first, Unknown::Truncated, context);
            }
            context.resigning.entry(key(id)).or_insert(context.revision);
            context.events.push(Event::Advanced(id));
        }
        self.is_handing_over(context)
    }

    /// Whether there is a handover, and the deposed leader may still commit appends in it.
    fn is_handing_over(&self, context: &Context) -> bool {
        let Some(handover) = &self.assignment.handover else {
            return false;
        };
        match &self.role {
            Role::Leader(leader) => {
                self.pending.is_oldest_within(HANDOVER_MS, context.now_ms)
                    && !self.log.is_failing()
                    && context.peer(context.me.node).is_live
                    && leader.in_sync_followers(&self.assignment).all(|progress| {
                        context.contacts.unresponsive_ms(progress.node()) < UNRESPONSIVE_MS
                            && !progress.is_failing()
                            && !progress.has_departed
                    })
            }
            Role::Follower(_) => {
                let shard = &self.assignment.shard;
                let deposed = context.peer(shard.leader);
                // Without an ISR, the center needs the final end of this log to elect a leader.
                let may_wait = !handover.next.isr.is_empty()
                    || deposed.is_stopping && context.now_ms < handover.since_ms + HANDOVER_MS;
                // The center may start a successor on the word that this broker has left a crashed or silent leader.
                deposed.is_live
                    && deposed.epoch == shard.leader_node_epoch
                    && may_wait
                    && !context.crashes.has_crashed(shard.leader)
                    && !context.silences.presence(shard.leader).is_lost()
            }
            Role::Unassigned | Role::Idle => false,
        }
    }

    /// Whether this replica knows that it does not lead, and cannot learn from the next leader what has become of its
    /// last appends.
    pub(super) fn is_cut_off_from_successor(&self, context: &Context) -> bool {
        let (shard, me) = (&self.assignment.shard, context.me.node);
        // A broker that hears no neighbor takes none for more than overdue.
        let is_unheard = |node: u32| context.presence(node) != Presence::Heard;
        match &self.role {
            Role::Follower(follower) => {
                is_unheard(shard.leader)
                    || follower.unanswered_ms(context.now_ms) >= UNRESPONSIVE_MS
            }
            Role::Idle => {
                let mut others = shard.replicas.iter().copied().filter(|node| *node != me);
                shard.replicas.len() > 1 && others.all(is_unheard)
            }
            // Only a peer has said so, and without the center no layout makes this replica a follower.
            Role::Leader(leader) => {
                !matches!(context.leases.own, Lease::Held | Lease::Unreported)
                    && leader.successor().is_some_and(|node| node != me)
            }
            Role::Unassigned => false,
        }
    }

    /// Takes up the deferred state once the handover is over.
    pub(crate) fn tick_handover(&mut self, context: &mut Context) {
        if !self.is_handing_over(context)
            && let Some(handover) = self.assignment.handover.take()
        {
            self.take_up(&handover.next, handover.lineage.as_ref(), context);
        }
    }

    pub(super) fn end_handover(&mut self, context: &mut Context) {
        self.assignment.handover = None;
        context.resigning.remove(&key(self.log.id()));
    }

    /// Enters the deposed leader's last epoch, if only the other end of a link has seen the layout with that `epoch`.
    pub(super) fn learn_epoch(&mut self, epoch: u64, context: &mut Context) {
        let Some(Handover { next, .. }) = self.assignment.handover.as_deref() else {
            return;
        };
        let shard = &mut self.assignment.shard;
        let is_skipped = (shard.leader_epoch + 1..next.leader_epoch).contains(&epoch);
        let is_leader = matches!(self.role, Role::Leader(_));
        if !is_skipped || is_leader && epoch + 1 != next.leader_epoch {
            return;
        }
        shard.isr.clone_from(&next.isr);
        shard.elr.clone_from(&next.elr);
        shard.replicas.clone_from(&next.replicas);
        shard.leader_epoch = epoch;
        context.has_lost_peers = true;
        self.begin_leader_epoch(context);
        if let Some(mut leading) = self.leading(context) {
            leading.begin_shard_epoch();
        }
    }
}
