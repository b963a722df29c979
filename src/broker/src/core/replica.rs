//! One replica in any role: its log, what is synced and committed of it, and its faults.

use placement_client::cluster::{Lineage, Policy, Shard};

use super::follower::Follower;
use super::leader::Leader;
use super::shard::log::ReplicaLog;
use super::shard::{
    Traffic, assignment::Assignment, machine::MachineSlot, pending::PendingAppends,
};
use super::{Context, Event, Settings};
use crate::ShardId;
use crate::cause::{LogFault, Unknown};

/// How often a sealed replica is checked for timeouts.
const SEALED_SCAN_MS: u64 = 1_000;

#[derive(Default)]
pub(super) struct Replica {
    pub(super) id: ShardId,
    pub(super) assignment: Assignment,
    pub(super) is_assigned: bool,
    pub(super) leader: Option<Box<Leader>>,
    pub(super) follower: Option<Follower>,
    pub(super) log: ReplicaLog,
    pub(super) pending: PendingAppends,
    pub(super) machine: MachineSlot,
    pub(super) traffic: Traffic,
    /// Scans pass over it until then, unless its shard changes.
    rests_until_ms: u64,
}

fn has_same_peers(old: &Shard, new: &Shard) -> bool {
    (old.leader, old.leader_node_epoch) == (new.leader, new.leader_node_epoch)
        && (&old.replicas, &old.learners) == (&new.replicas, &new.learners)
}

impl Replica {
    pub(super) fn open(id: ShardId, context: &mut Context) -> Replica {
        Replica {
            id,
            log: ReplicaLog::open(id, context),
            ..Replica::default()
        }
    }

    pub(super) fn configure(&mut self, settings: &Settings, context: &mut Context) {
        self.log.configure(settings, context);
    }

    pub(super) fn fail(&mut self, cause: LogFault, context: &mut Context) {
        self.log.fail(cause, context);
        self.report_failure(context);
    }

    pub(super) fn assign(
        &mut self,
        shard: &Shard,
        lineage: Option<&Lineage>,
        policy: Policy,
        context: &mut Context,
    ) {
        self.assignment.min_isr = policy.min_isr as usize;
        self.assignment.replicas_wanted = policy.replicas as usize;
        // The response to a proposal may arrive before the watch delivers the same change.
        if self.is_assigned && shard.shard_epoch <= self.assignment.shard.shard_epoch {
            if shard.shard_epoch == self.assignment.shard.shard_epoch {
                self.assignment.shard.elr.clone_from(&shard.elr);
            }
            return;
        }
        self.rests_until_ms = 0;
        if !self.defer(shard, lineage, context) {
            self.take_up(shard, lineage, context);
        }
    }

    pub(super) fn take_up(
        &mut self,
        shard: &Shard,
        lineage: Option<&Lineage>,
        context: &mut Context,
    ) {
        self.end_handover(context);
        let is_new_epoch =
            !self.is_assigned || shard.leader_epoch != self.assignment.shard.leader_epoch;
        context.has_lost_peers |=
            self.is_assigned && !has_same_peers(&self.assignment.shard, shard);
        self.is_assigned = true;
        self.assignment.shard = shard.clone();
        self.assignment.lineage = lineage.cloned().map(Box::new);
        if is_new_epoch {
            self.begin_epoch(context);
        }
        if is_new_epoch || !self.assignment.is_open() {
            context.events.push(Event::Advanced(self.id));
        }
        self.lead(context);
    }

    pub(super) fn begin_epoch(&mut self, context: &mut Context) {
        // The new leader must check the whole log, and not only its synced part.
        if !self.log.is_synced() {
            self.log.await_sync(context);
        }
        let Shard {
            leader,
            leader_epoch,
            ..
        } = self.assignment.shard;
        let leads = (leader, self.assignment.shard.leader_node_epoch)
            == (context.me.node, context.me.epoch);
        // After an unclean election, it may have records that were never committed.
        if let Some(end) = self
            .assignment
            .sealed_end()
            .filter(|end| leads && self.log.end() > *end)
        {
            let _ = self
                .log
                .truncate(end, &mut self.pending, &mut self.machine, context);
        }
        self.leader = leads.then(|| Box::new(Leader::new(self.log.end(), context.now_ms)));
        self.follower = (![0, context.me.node].contains(&leader)).then(Follower::default);
        let role = match self.follower {
            Some(_) => format!("follows broker {leader}"),
            None if leads => format!("leads from offset {}", self.log.end()),
            None => "waits for a leader".to_owned(),
        };
        let text = format!("{role}, in leader epoch {leader_epoch}");
        context.events.push(Event::Notice(self.id, text));
        self.ask_leader(context);
    }

    pub(super) fn followed(&self) -> Option<u32> {
        self.follower.as_ref().map(|_| self.assignment.shard.leader)
    }

    /// That the center does not list a replica is no reason to delete it.
    pub(super) fn set_aside(&mut self, context: &mut Context) {
        if !std::mem::take(&mut self.is_assigned) {
            return;
        }
        self.leader = None;
        self.follower = None;
        context.has_lost_peers = true;
        let reason = Unknown::Unassigned;
        self.pending.abandon(0, reason, context);
        self.end_handover(context);
        self.update_charges(context);
        context
            .events
            .push(Event::Notice(self.id, reason.to_string()));
        context.events.push(Event::Advanced(self.id));
    }

    /// Sealed replicas can be most of a broker's, and seldom have anything to do.
    fn may_rest(&self) -> bool {
        self.assignment.sealed_end().is_some()
            && self.assignment.handover.is_none()
            && !self.log.is_corrupt()
            && !self.needs_surplus()
    }

    pub(super) fn tick(&mut self, context: &mut Context) {
        if context.now_ms < self.rests_until_ms {
            return;
        }
        if self.may_rest() {
            self.rests_until_ms = context.now_ms + SEALED_SCAN_MS;
        }
        self.tick_appends(context);
        if self.log.try_recover(context) {
            self.ask_leader(context);
        }
        self.log.sync_commit_if_due(context);
        self.tick_handover(context);
        self.tick_repair(context);
        self.check_table(context);
        self.tick_follower(context);
        self.tick_leader(context);
    }

    pub(super) fn finish_sync(&mut self, context: &mut Context) {
        self.log.finish_sync();
        self.update_charges(context);
        self.tell_leader(context);
        self.advance_commit(context);
        if !self.assignment.is_open() {
            self.report(context);
        }
    }
}
