//! One replica in any role: its log, what is synced and committed of it, and its faults.

use std::io::{self, ErrorKind};

use input::retention::Limit;
use placement_client::cluster::Lineage;
use placement_client::cluster::{Policy, Shard};

use super::follower::Follower;
use super::leader::Leader;
use super::repair::Damage;
use super::retention::Sighting;
use super::shard::{
    Bounds, Traffic, assignment::Assignment, machine::MachineSlot, pending::PendingAppends,
};
use super::{Context, Event, RETRY_MS, Settings, key, mistake};
use crate::cause::{Corruption, LogFault, Unavailable, Unknown};
use crate::storage::{bytes_of, corrupt, end_of};
use crate::{Error, Log, ProducerTable, Record, ShardId};

/// A commit offset waits this long for a sync of later records, before it gets one of its own.
const COMMIT_SYNC_MS: u64 = 500;
/// How often a sealed replica is checked for timeouts.
const SEALED_SCAN_MS: u64 = 1_000;

#[derive(Default)]
pub(super) struct Replica {
    pub(super) id: ShardId,
    pub(super) assignment: Assignment,
    pub(super) is_assigned: bool,
    pub(super) leader: Option<Box<Leader>>,
    pub(super) follower: Option<Follower>,
    pub(super) start: u64,
    pub(super) tip: Tip,
    /// `None` until the next sync after records were removed, or the leader epoch has changed with some unsynced.
    pub(super) synced: Option<Tip>,
    syncing: Option<Tip>,
    pub(super) committed: u64,
    /// When `committed` needs a sync, unless one begins sooner.
    commit_sync_ms: Option<u64>,
    pub(super) pending: PendingAppends,
    pub(super) failure: Option<Failure>,
    pub(super) damage: Option<Damage>,
    pub(super) doubts_table: bool,
    pub(super) traffic: Traffic,
    settings_version: u64,
    /// Scans pass over it until then, unless its shard changes.
    rests_until_ms: u64,
    pub(super) limit: Option<Limit>,
    pub(super) sightings: Vec<Sighting>,
    pub(super) machine: MachineSlot,
}

/// Why a replica cannot write.
pub(super) struct Failure {
    pub(super) cause: LogFault,
    retry_ms: u64,
}

/// The end of a log.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Tip {
    pub(super) end: u64,
    /// Of the last record. 0 if there is none, and [`UNREADABLE`] if it cannot be read.
    pub(super) epoch: u64,
}

/// Below every real epoch, so that such a log matches no other, and wins no election.
pub(super) const UNREADABLE: u64 = 1;

fn has_same_peers(old: &Shard, new: &Shard) -> bool {
    (old.leader, old.leader_node_epoch) == (new.leader, new.leader_node_epoch)
        && (&old.replicas, &old.learners) == (&new.replicas, &new.learners)
}

impl Replica {
    pub(super) fn open(id: ShardId, context: &mut Context) -> Replica {
        let mut replica = Replica {
            id,
            doubts_table: context.storage.producers(id).is_some(),
            ..Replica::default()
        };
        replica.reload(context);
        if !mistake!(ForgetsCommit) {
            replica.commit(
                context.storage.stored_commit(id).min(replica.tip.end),
                context,
            );
        }
        if let Some(cause) = context.storage.extent(id).damage {
            replica.note_error(&corrupt(cause), context);
        }
        replica
    }

    /// Reads the bounds of a log that was opened or cut.
    fn reload(&mut self, context: &mut Context) {
        let offsets = context.storage.extent(self.id).offsets;
        let epoch = if offsets.is_empty() {
            0
        } else {
            self.epoch_at(offsets.end - 1, context)
                .unwrap_or(UNREADABLE)
        };
        self.start = offsets.start;
        self.tip = Tip {
            end: offsets.end,
            epoch,
        };
        self.committed = self.committed.clamp(offsets.start, offsets.end);
        self.sightings
            .retain(|sighting| sighting.end <= self.committed);
        self.await_sync(context);
    }

    fn await_sync(&mut self, context: &mut Context) {
        self.synced = None;
        self.syncing = None;
        context.syncs.request(self.id);
    }

    pub(super) fn configure(&mut self, settings: &Settings, context: &mut Context) {
        let (text, version) = settings.retention(self.id.group);
        if std::mem::replace(&mut self.settings_version, version) == version {
            return;
        }
        self.limit = Limit::parse(text);
        if self.limit.is_none() && !text.is_empty() {
            let warning = format!(
                "all records are kept, because retention={text:?} is neither a time such as 7d nor a \
                 size such as 10GiB"
            );
            context.events.push(Event::Warning(self.id, warning));
        }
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
        if !self.is_synced() {
            self.await_sync(context);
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
            .filter(|end| leads && self.tip.end > *end)
        {
            let _ = self.truncate(end, context);
        }
        self.leader = leads.then(|| Box::new(Leader::new(self.tip.end, context.now_ms)));
        self.follower = (![0, context.me.node].contains(&leader)).then(Follower::default);
        let role = match self.follower {
            Some(_) => format!("follows broker {leader}"),
            None if leads => format!("leads from offset {}", self.tip.end),
            None => "waits for a leader".to_owned(),
        };
        let text = format!("{role}, in leader epoch {leader_epoch}");
        context.events.push(Event::Notice(self.id, text));
        self.ask_leader(context);
    }

    pub(super) fn followed(&self) -> Option<u32> {
        self.follower.as_ref().map(|_| self.assignment.shard.leader)
    }

    pub(super) fn bounds(&self) -> Bounds {
        Bounds {
            start: self.start,
            committed: self.committed,
            end: self.tip.end,
        }
    }

    pub(super) fn is_synced(&self) -> bool {
        self.synced == Some(self.tip)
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
            && self.damage.is_none()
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
        if self
            .failure
            .as_ref()
            .is_some_and(|failure| failure.retry_ms <= context.now_ms)
            && self.write(&[], context).is_ok()
        {
            self.failure = None;
            if self.tip.epoch == UNREADABLE {
                self.reload(context);
            }
            self.ask_leader(context);
        }
        let due = self
            .commit_sync_ms
            .take_if(|due_ms| *due_ms <= context.now_ms);
        if due.is_some() && context.storage.stored_commit(self.id) > 0 {
            context.syncs.request(self.id);
        }
        self.tick_handover(context);
        self.tick_repair(context);
        self.check_table(context);
        self.tick_follower(context);
        self.tick_leader(context);
    }

    /// Calls the log. An error fails only this replica.
    pub(super) fn access<T>(
        &mut self,
        context: &mut Context,
        call: impl FnOnce(&mut dyn Log, ShardId) -> io::Result<T>,
    ) -> Result<T, Error> {
        call(&mut *context.storage, self.id).map_err(|error| {
            self.note_error(&error, context);
            Unavailable::LogFailed(error.to_string()).error()
        })
    }

    fn note_error(&mut self, error: &io::Error, context: &mut Context) {
        if error.kind() != ErrorKind::InvalidData {
            return self.fail(LogFault::Call(error.to_string()), context);
        }
        self.note_damage(Corruption::Unreadable(error.to_string()), context);
    }

    pub(super) fn fail(&mut self, cause: LogFault, context: &mut Context) {
        if self
            .failure
            .replace(Failure {
                cause: cause.clone(),
                retry_ms: context.now_ms + RETRY_MS,
            })
            .is_none()
        {
            context
                .events
                .push(Event::Warning(self.id, cause.to_string()));
            self.ask_leader(context);
        }
    }

    pub(super) fn write(&mut self, records: &[Record], context: &mut Context) -> Result<(), Error> {
        let refusal = context.syncs.failure().cloned().map(io::Error::other);
        self.access(context, |log, id| {
            refusal.map_or_else(|| log.append(id, records), Err)
        })?;
        let Some(last) = records.last() else {
            return Ok(());
        };
        self.tip = Tip {
            end: end_of(self.tip.end, records),
            epoch: last.epoch,
        };
        self.traffic.bytes_in += bytes_of(records);
        context.syncs.add_write(self.id, bytes_of(records));
        Ok(())
    }

    pub(super) fn epoch_at(&mut self, offset: u64, context: &mut Context) -> Result<u64, Error> {
        self.access(context, |log, id| log.epoch_at(id, offset))
    }

    /// The offset of the first record with an epoch above `epoch`, or else the end.
    pub(super) fn end_of_epoch(&mut self, epoch: u64, context: &mut Context) -> Result<u64, Error> {
        let mut unknown = self.start..self.tip.end;
        while !unknown.is_empty() {
            let middle = unknown.start.midpoint(unknown.end);
            if self.epoch_at(middle, context)? <= epoch {
                unknown.start = middle + 1;
            } else {
                unknown.end = middle;
            }
        }
        Ok(unknown.start)
    }

    pub(super) fn truncate(&mut self, end: u64, context: &mut Context) -> Result<(), Error> {
        let end = self.batch_start(end, context);
        // After an unclean election, the rest may lack the snapshot that has replaced the first records.
        if end < self.committed && self.machine.has_state(self.id, context) {
            return self.restart(0, None, context);
        }
        if end <= self.start {
            return self.restart(end, context.producers_at(self.id, end), context);
        }
        self.access(context, |log, id| log.truncate(id, end))?;
        self.pending.abandon(end, Unknown::Truncated, context);
        self.reload(context);
        Ok(())
    }

    pub(super) fn restart(
        &mut self,
        start: u64,
        producers: Option<ProducerTable>,
        context: &mut Context,
    ) -> Result<(), Error> {
        self.access(context, |log, id| match producers {
            Some(producers) => log.reset_with(id, start, producers),
            None => log.reset(id, start),
        })?;
        self.machine.discard_state(self.id, context);
        self.damage = None;
        self.pending.abandon(0, Unknown::LogDiscarded, context);
        self.reload(context);
        Ok(())
    }

    pub(super) fn begin_sync(&mut self) {
        self.syncing = Some(self.tip);
        self.commit_sync_ms = None;
    }

    pub(super) fn finish_sync(&mut self, context: &mut Context) {
        self.synced = self.syncing.take().map(|tip| {
            if mistake!(AcknowledgesUnsynced) {
                self.tip
            } else {
                tip
            }
        });
        self.update_charges(context);
        self.tell_leader(context);
        self.advance_commit(context);
        if !self.assignment.is_open() {
            self.report(context);
        }
    }

    pub(super) fn commit(&mut self, end: u64, context: &mut Context) {
        if end <= self.committed {
            return;
        }
        self.committed = end;
        self.commit_sync_ms
            .get_or_insert(context.now_ms + COMMIT_SYNC_MS);
        context.storage.commit(self.id, end);
        self.pending.acknowledge(end, context);
        if self.pending.is_empty() {
            context.resigning.remove(&key(self.id));
        }
        context.events.push(Event::Advanced(self.id));
    }
}
