//! A replica's log: its bounds, how much of it is synced and committed, and its faults.
//!
//! The fields are private, and every change goes through a method that keeps `start <= committed <= end`. A change that
//! decides the outcome of pending appends or voids a state machine takes those as arguments, so it cannot be made
//! without them.
//!
//! A failing call of the storage is only recorded here. The replica's role reacts to the failure afterwards.

mod ages;
mod compaction;
mod floor;
mod lost;
mod reads;
mod recent;
mod repair;
mod retention;
mod staging;

use std::io::{self, ErrorKind};
use std::sync::Arc;

use self::compaction::Compaction;
pub(crate) use self::compaction::{Goal, mix};
use self::floor::Floor;
pub(crate) use self::recent::Hold;
use self::recent::Recent;
use self::repair::Repair;
pub(crate) use self::repair::RepairStep;
use self::retention::Expiry;
use self::staging::Staged;
use super::Bounds;
use super::machine::MachineSlot;
use super::pending::PendingAppends;
use crate::cause::{Corruption, LogFault, MachineFault, Unavailable, Unknown};
use crate::core::assertions::CHECKS_OFFSETS;
use crate::core::context::Context;
use crate::core::event::Event;
use crate::core::key::key;
use crate::core::timing::RETRY_MS;
use crate::storage::{bytes_of, corrupt, end_of};
use crate::{Error, Log, ProducerTable, Record, ShardId};
use mutants::mutant;

/// A commit offset waits this long for a sync of later records, before it gets a sync of its own.
const COMMIT_SYNC_MS: u64 = 500;
/// The epoch of a last record that cannot be read. It is below every real epoch, so that such a log matches no other,
/// and wins no election.
pub(crate) const UNREADABLE_EPOCH: u64 = 1;

/// The core's view of one shard's records in the storage.
#[derive(Default)]
pub(crate) struct ReplicaLog {
    id: ShardId,
    start: u64,
    floor: Floor,
    committed: u64,
    tip: Tip,
    /// The durable end. It is `None` until the next sync after records were removed, and after a leader epoch has begun
    /// with unsynced records.
    synced: Option<Tip>,
    /// The end that the running sync makes durable, if it covers this log.
    syncing: Option<Tip>,
    /// When `committed` needs a sync, unless one begins sooner.
    commit_sync_ms: Option<u64>,
    failure: Option<Failure>,
    /// Set while some records cannot be read.
    repair: Option<Repair>,
    /// The table of producers was opened from the disk, and may lack records that the log has lost.
    has_unchecked_table: bool,
    /// Whether the shard has ever had a [version](ReplicaLog::version). It spares each status a lookup in the storage,
    /// which would be a fifth of the cost of an idle replica.
    has_had_version: bool,
    expiry: Expiry,
    recent: Recent,
    pub(crate) compaction: Compaction,
    /// The leader's records that will replace this log.
    staged: Option<Box<Staged>>,
}

/// The end of a log.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Tip {
    pub(crate) end: u64,
    /// The leader epoch of the last record: 0 if there is none, and [`UNREADABLE_EPOCH`] if it cannot be read.
    pub(crate) epoch: u64,
}

/// Why a log cannot be written, and when to try again.
struct Failure {
    cause: LogFault,
    retry_ms: u64,
}

/// The table of producers that the log `id` in the storage had at `offset`.
fn producers_at(id: ShardId, offset: u64, context: &Context) -> Option<ProducerTable> {
    let table = context.storage.producers(id).filter(|_| offset > 0)?;
    let mut table = Arc::unwrap_or_clone(table);
    table.truncate(offset);
    table.missing = 0;
    Some(table)
}

/// Empties the log `id` in the storage, so that it goes on at `start`.
fn reset(
    storage: &mut dyn Log,
    id: ShardId,
    start: u64,
    producers: Option<ProducerTable>,
) -> io::Result<()> {
    match producers {
        Some(producers) => storage.reset_with(id, start, producers),
        None => storage.reset(id, start),
    }
}

impl ReplicaLog {
    /// Reads the state of a shard's log from the storage. The log of a new shard is empty.
    pub(crate) fn open(id: ShardId, context: &mut Context) -> ReplicaLog {
        let mut log = ReplicaLog {
            id,
            floor: Floor::open(id, context),
            compaction: Compaction::open(id, context),
            has_unchecked_table: context.storage.producers(id).is_some(),
            ..ReplicaLog::default()
        };
        log.has_had_version = log.version(context) > 0;
        log.reload(context);
        if !mutant!(ForgetsCommit) {
            let committed = context.storage.stored_commit(id).min(log.end());
            log.commit(committed, &mut PendingAppends::default(), context);
        }
        if let Some(cause) = context.storage.extent(id).damage {
            log.record_error(&corrupt(cause), context);
        }
        log
    }

    pub(crate) fn id(&self) -> ShardId {
        self.id
    }

    /// The offset of the first record that has not expired.
    pub(crate) fn start(&self) -> u64 {
        self.start
    }

    /// The commit offset, as far as this replica knows it.
    pub(crate) fn committed(&self) -> u64 {
        self.committed
    }

    /// The offset of the next record.
    pub(crate) fn end(&self) -> u64 {
        self.tip.end
    }

    pub(crate) fn tip(&self) -> Tip {
        self.tip
    }

    pub(crate) fn bounds(&self) -> Bounds {
        Bounds {
            start: self.start,
            committed: self.committed,
            end: self.tip.end,
        }
    }

    /// The durable end, if it is known.
    pub(crate) fn synced(&self) -> Option<Tip> {
        self.synced
    }

    pub(crate) fn synced_end(&self) -> Option<u64> {
        self.synced.map(|tip| tip.end)
    }

    /// Whether the whole log is durable.
    pub(crate) fn is_synced(&self) -> bool {
        self.synced == Some(self.tip)
    }

    /// Why the log cannot be written, if that is so.
    pub(crate) fn failure(&self) -> Option<&LogFault> {
        self.failure.as_ref().map(|failure| &failure.cause)
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.failure.is_some()
    }

    /// Whether all records are committed, and no retry, repair, installation, pass or sync of the commit offset is to
    /// come.
    pub(crate) fn is_settled(&self) -> bool {
        self.committed == self.tip.end
            && self.commit_sync_ms.is_none()
            && self.failure.is_none()
            && self.repair.is_none()
            && self.staged.is_none()
            && self.compaction.due_since_ms.is_none()
            && self.due_goal().is_none()
    }

    /// Whether [`ReplicaLog::check_producer_table`] has yet to run.
    pub(crate) fn has_unchecked_table(&self) -> bool {
        self.has_unchecked_table
    }

    /// The size of the log in the storage, with the records that are staged to replace it.
    pub(crate) fn bytes(&self, context: &Context) -> u64 {
        context.storage.extent(self.id).bytes + self.staged_bytes(context)
    }

    /// Whether the shard has ever had a batch, and so has a table of producers.
    pub(crate) fn has_had_batches(&self, context: &Context) -> bool {
        context.storage.producers(self.id).is_some()
    }

    /// The highest version of the application that a command of the shard has needed.
    pub(crate) fn version(&self, context: &Context) -> u32 {
        let table = context.storage.producers(self.id);
        table.map_or(0, |table| table.program_version())
    }

    /// The fault of a replica whose program is too old for the commands in its log.
    pub(crate) fn version_fault(&self, context: &Context) -> Option<MachineFault> {
        let (needed, own) = (self.version(context), context.version);
        (needed > own && !mutant!(AppliesNewerCommands))
            .then_some(MachineFault::Outdated { needed, own })
    }

    /// Like [`ReplicaLog::version_fault`], for a caller that asks every replica periodically.
    pub(crate) fn noted_version_fault(&self, context: &Context) -> Option<MachineFault> {
        self.has_had_version.then(|| self.version_fault(context))?
    }

    /// The table of producers for a log that starts over at `offset`.
    pub(crate) fn producers_at(&self, offset: u64, context: &Context) -> Option<ProducerTable> {
        producers_at(self.id, offset, context)
    }

    /// If the records before `end` are held chunks of a snapshot, and none is committed, the offset of the first.
    pub(crate) fn held_from(&self, end: u64, context: &Context) -> Option<u64> {
        let first = context.storage.producers(self.id)?.held_from(end)?;
        (first >= self.committed).then_some(first)
    }

    /// Appends records. They become durable with the next sync.
    pub(crate) fn write(&mut self, records: &[Record], context: &mut Context) -> Result<(), Error> {
        let refusal = context.syncs.failure().cloned().map(io::Error::other);
        self.call(context, |storage, id| {
            refusal.map_or_else(|| storage.append(id, records), Err)
        })?;
        if let Some(last) = records.last() {
            self.tip = Tip {
                end: end_of(self.tip.end, records),
                epoch: last.epoch,
            };
            context.syncs.add_write(self.id, bytes_of(records));
        }
        Ok(())
    }

    /// Raises the commit offset to `end`, and acknowledges the appends below it.
    pub(crate) fn commit(&mut self, end: u64, pending: &mut PendingAppends, context: &mut Context) {
        if end <= self.committed {
            return;
        }
        self.committed = end;
        self.assert_offsets();
        self.commit_sync_ms
            .get_or_insert(context.now_ms + COMMIT_SYNC_MS);
        context.storage.commit(self.id, end);
        pending.acknowledge(end, context);
        if pending.is_empty() {
            context.resigning.remove(&key(self.id));
        }
        context.events.push(Event::Advanced(self.id));
    }

    /// Removes the records from `end` on, which is not within a batch, and gives up their appends.
    pub(crate) fn truncate(
        &mut self,
        end: u64,
        pending: &mut PendingAppends,
        machine: &mut MachineSlot,
        context: &mut Context,
    ) -> Result<(), Error> {
        // After an unclean election, the rest may lack the snapshot that has replaced the first records, or the
        // values for which compaction has removed earlier ones.
        if end < self.committed && machine.has_state(self.id, context)
            || end < self.marks().basis && !mutant!(IgnoresBasis)
        {
            return self.restart(0, None, pending, machine, context);
        }
        if end <= self.start {
            let producers = self.producers_at(end, context);
            return self.restart(end, producers, pending, machine, context);
        }
        self.call(context, |storage, id| storage.truncate(id, end))?;
        pending.abandon(end, Unknown::Truncated, context);
        self.reload(context);
        Ok(())
    }

    /// Discards all records, with their appends and the state that was built from them. The log goes on at `start`.
    pub(crate) fn restart(
        &mut self,
        start: u64,
        producers: Option<ProducerTable>,
        pending: &mut PendingAppends,
        machine: &mut MachineSlot,
        context: &mut Context,
    ) -> Result<(), Error> {
        self.call(context, |storage, id| reset(storage, id, start, producers))?;
        machine.discard_state(self.id, context);
        self.repair = None;
        self.compaction.reset();
        pending.abandon(0, Unknown::LogDiscarded, context);
        self.reload(context);
        Ok(())
    }

    /// Reads the bounds of a log that was opened or cut.
    fn reload(&mut self, context: &mut Context) {
        let offsets = context.storage.extent(self.id).offsets;
        let epoch = if offsets.is_empty() {
            0
        } else {
            self.epoch_at(offsets.end - 1, context)
                .unwrap_or(UNREADABLE_EPOCH)
        };
        self.start = offsets.start;
        self.tip = Tip {
            end: offsets.end,
            epoch,
        };
        self.committed = self.committed.clamp(offsets.start, offsets.end);
        self.expiry.ages.truncate(self.committed);
        self.recent.truncate(self.committed);
        self.compaction.interrupt();
        self.clamp_floor(context);
        self.await_sync(context);
    }

    /// Forgets the durable end until a sync that begins after this call has finished.
    pub(crate) fn await_sync(&mut self, context: &mut Context) {
        self.synced = None;
        self.syncing = None;
        context.syncs.request(self.id);
    }

    /// Records that a sync begins, which covers the log as it is now.
    pub(crate) fn begin_sync(&mut self) {
        self.syncing = Some(self.tip);
        self.floor.begin_sync();
        self.compaction.begin_sync();
        if let Some(staged) = &mut self.staged {
            staged.begin_sync();
        }
        self.commit_sync_ms = None;
    }

    /// Records that the sync has succeeded.
    pub(crate) fn finish_sync(&mut self) {
        let covered = self.syncing.take();
        self.floor.finish_sync();
        self.compaction.finish_sync();
        if let Some(staged) = &mut self.staged {
            staged.finish_sync();
        }
        self.synced = covered.map(|tip| {
            if mutant!(AcknowledgesUnsynced) {
                self.tip
            } else {
                tip
            }
        });
        self.assert_offsets();
    }

    /// Requests a sync for a commit offset that no sync of later records has covered, if the storage keeps that offset.
    pub(crate) fn sync_commit_if_due(&mut self, context: &mut Context) {
        let due = self
            .commit_sync_ms
            .take_if(|due_ms| *due_ms <= context.now_ms);
        if due.is_some() && context.storage.stored_commit(self.id) > 0 {
            context.syncs.request(self.id);
        }
    }

    /// Calls the storage. An error fails only this log, or marks it as corrupt.
    pub(crate) fn call<T>(
        &mut self,
        context: &mut Context,
        call: impl FnOnce(&mut dyn Log, ShardId) -> io::Result<T>,
    ) -> Result<T, Error> {
        let result = call(&mut *context.storage, self.id);
        self.has_had_version = self.has_had_version || self.version(context) > 0;
        result.map_err(|error| {
            self.record_error(&error, context);
            Unavailable::LogFailed(error.to_string()).error()
        })
    }

    fn record_error(&mut self, error: &io::Error, context: &mut Context) {
        if error.kind() == ErrorKind::InvalidData {
            self.mark_corrupt(Corruption::Unreadable(error.to_string()), context);
        } else {
            self.fail(LogFault::Call(error.to_string()), context);
        }
    }

    /// Records that the log cannot be written. Only the first of a series of failures causes a warning.
    pub(crate) fn fail(&mut self, cause: LogFault, context: &mut Context) {
        if self.failure.is_none() {
            context
                .events
                .push(Event::Warning(self.id, cause.to_string()));
        }
        self.failure = Some(Failure {
            cause,
            retry_ms: context.now_ms + RETRY_MS,
        });
    }

    /// Tests a failing log with an empty write, if that is due. Returns whether the write has succeeded.
    pub(crate) fn try_recover(&mut self, context: &mut Context) -> bool {
        let failure = self.failure.as_ref();
        let is_due = failure.is_some_and(|failure| failure.retry_ms <= context.now_ms);
        if !is_due || self.write(&[], context).is_err() {
            return false;
        }
        self.failure = None;
        if self.tip.epoch == UNREADABLE_EPOCH {
            self.reload(context);
        }
        true
    }

    /// Asserts that no more of the floor counts as durable than a sync has covered, and the order of the marks.
    pub(crate) fn assert_invariants(&self) {
        self.floor.assert_invariants();
        self.compaction.assert_invariants();
    }

    /// Asserts the order of the offsets of the log and of its staged log, if the build [checks them](CHECKS_OFFSETS).
    pub(crate) fn assert_offsets(&self) {
        if CHECKS_OFFSETS {
            assert!([self.start, self.committed, self.tip.end].is_sorted());
            assert!(self.synced_end() <= Some(self.tip.end));
            if let Some(staged) = &self.staged {
                staged.assert_offsets();
            }
        }
    }
}
