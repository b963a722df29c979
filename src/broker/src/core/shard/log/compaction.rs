//! A log's [marks of compaction](CompactionMarks), and the rule by which it may take another log's records.
//!
//! Each replica cleans its own log, so replicas differ in their bytes. Two of them can be *mixed*, by an append or a
//! patch, only if each is clean up to the other's horizon. Otherwise one could have a value whose tombstone the other
//! has dropped, and the deleted key would return.

use std::io;
use std::sync::Arc;

use super::ReplicaLog;
use crate::cause::CompactionFault;
use crate::core::context::Context;
use crate::{CompactionMarks, Error, ProducerTable, Record, ShardId, SyncJob};
use mutants::mutant;

/// Fewer uncleaned bytes than this begin no pass by their size.
const UNCLEANED_BYTES_MIN: u64 = if cfg!(test) { 1_000 } else { 1 << 20 };

/// A log's part in compaction.
#[derive(Default)]
pub(crate) struct Compaction {
    marks: CompactionMarks,
    /// The marks that the running sync makes durable.
    syncing: CompactionMarks,
    /// The marks that are durable together with the log's synced end.
    synced: CompactionMarks,
    /// Counts the changes that void a running pass or rewrite: truncations, resets and patches.
    generation: u64,
    /// The tombstones' lifetime, if the group's settings turn compaction on.
    pub(crate) lifetime_ms: Option<u64>,
    /// The lags, if the group's settings have them.
    pub(crate) least_lag_ms: Option<u64>,
    pub(crate) greatest_lag_ms: Option<u64>,
    /// The offset beyond which the leader allows no pass to go, if there is one.
    pub(crate) limit: Option<u64>,
    /// The offset up to which the leader has the replicas clean their logs; `None` while it allows no pass.
    pub(crate) target: Option<u64>,
    /// The goal of the last pass.
    pub(crate) done: Goal,
    /// Since when a pass is due.
    pub(crate) due_since_ms: Option<u64>,
    /// The size of the log at that time.
    pub(crate) bytes_when_due: u64,
    /// Whether the broker's logs grow faster than they are cleaned, and this one is to report that.
    pub(crate) is_outgrowing: bool,
    /// When the last pass ended, and how long it took.
    pub(crate) last_pass: Option<(u64, u64)>,
    /// Why the last pass has failed, and when to try again.
    pub(crate) failure: Option<(CompactionFault, u64)>,
    /// Why nothing is compacted, although the group's settings ask for it.
    pub(crate) obstacle: Option<CompactionFault>,
}

/// What a pass is to achieve.
#[derive(Clone, Copy, Default)]
pub(crate) struct Goal {
    /// The keys below this offset are mapped.
    pub(crate) target: u64,
    /// The tombstones below this offset are gone.
    pub(crate) expired: u64,
    /// The last batch below `target` has no value that a later one of that batch has replaced.
    pub(crate) covers_last_batch: bool,
}

impl Compaction {
    pub(super) fn open(id: ShardId, context: &Context) -> Compaction {
        Compaction {
            marks: context.storage.compaction(id).unwrap_or_default(),
            ..Compaction::default()
        }
    }

    pub(super) fn begin_sync(&mut self) {
        self.syncing = self.marks;
    }

    pub(super) fn finish_sync(&mut self) {
        self.synced = self.syncing;
    }

    /// Voids the running pass, and has the next one check the log again.
    pub(super) fn interrupt(&mut self) {
        self.generation += 1;
        self.done = Goal::default();
    }

    /// Takes a reset of the log.
    pub(super) fn reset(&mut self) {
        self.marks = CompactionMarks::default();
    }

    pub(super) fn assert_invariants(&self) {
        let marks = self.marks;
        assert!([marks.expired, marks.horizon, marks.clean, marks.basis].is_sorted());
    }
}

/// The marks of a log that has `own`, and takes the records from `offset` on from a log that has `other`. `None` if the
/// two cannot be mixed.
pub(crate) fn mix(
    own: CompactionMarks,
    other: CompactionMarks,
    offset: u64,
) -> Option<CompactionMarks> {
    let mut mixed = own;
    mixed.clean = own.clean.min(other.clean.max(offset));
    mixed.purged = own.purged.min(other.purged.max(offset));
    if other.basis > own.basis.max(offset) {
        (mixed.basis, mixed.basis_epoch) = (other.basis, other.basis_epoch);
    }
    if other.horizon > own.horizon.max(offset) {
        (mixed.horizon, mixed.horizon_ms) = (other.horizon, other.horizon_ms);
    }
    if other.expired > offset {
        mixed.expired = own.expired.max(other.expired);
    }
    (mixed.clean >= mixed.horizon).then_some(mixed)
}

impl ReplicaLog {
    pub(crate) fn marks(&self) -> CompactionMarks {
        self.compaction.marks
    }

    pub(crate) fn synced_marks(&self) -> CompactionMarks {
        self.compaction.synced
    }

    /// A number that changes whenever a running pass or rewrite becomes void.
    pub(crate) fn generation(&self) -> u64 {
        self.compaction.generation
    }

    /// The marks `clean` and `purged`. The records of a read that began under other values may not be as clean as the
    /// marks now promise.
    pub(crate) fn cleanliness(&self) -> (u64, u64) {
        (self.marks().clean, self.marks().purged)
    }

    /// Whether the log has taken cleaned records, and still lacks what makes up for them.
    pub(crate) fn is_partly_copied(&self) -> bool {
        self.marks().lacks_producers || self.end() < self.marks().basis
    }

    /// Stores new marks, which become durable with the next sync.
    pub(crate) fn set_marks(
        &mut self,
        marks: CompactionMarks,
        context: &mut Context,
    ) -> Result<(), Error> {
        if marks == self.marks() {
            return Ok(());
        }
        self.store_marks(marks, None, context)
    }

    pub(super) fn store_marks(
        &mut self,
        marks: CompactionMarks,
        producers: Option<ProducerTable>,
        context: &mut Context,
    ) -> Result<(), Error> {
        self.call(context, |storage, id| {
            storage.set_compaction(id, marks, producers)
        })?;
        self.compaction.marks = marks;
        context.syncs.request(self.id);
        Ok(())
    }

    /// Stores the marks that the log needs before it appends records of a leader with `leaders`. Returns whether it may
    /// append them.
    pub(crate) fn prepare_append(
        &mut self,
        leaders: CompactionMarks,
        context: &mut Context,
    ) -> bool {
        let own = self.marks();
        let takes_cleaned = self.end() < leaders.basis;
        if own == leaders && !takes_cleaned || context.storage.compaction(self.id).is_none() {
            return !takes_cleaned || mutant!(SendsGapsToAnyLog);
        }
        let mixed = if self.start == self.end() {
            self.compaction.interrupt();
            Some(leaders)
        } else {
            mix(own, leaders, self.end()).or(mutant!(MixesAnyLogs).then_some(own))
        };
        mixed.is_some_and(|mut marks| {
            marks.lacks_producers =
                own.lacks_producers || takes_cleaned && !mutant!(ForgetsCleanedProducers);
            self.set_marks(marks, context).is_ok()
        })
    }

    /// Stores the marks that the log needs before it takes a patch at `offset` from a log with `suppliers`. Returns
    /// whether it may take that patch.
    pub(super) fn prepare_patch(
        &mut self,
        suppliers: CompactionMarks,
        offset: u64,
        context: &mut Context,
    ) -> bool {
        let fits =
            context.storage.compaction(self.id).is_some() && self.has_basis_of(suppliers, context);
        let mixed = if mutant!(TakesAnyPatch) {
            Some(self.marks())
        } else {
            mix(self.marks(), suppliers, offset).filter(|_| fits)
        };
        mixed.is_some_and(|marks| {
            self.compaction.interrupt();
            self.set_marks(marks, context).is_ok()
        })
    }

    /// Takes the horizon of the leader, and its verdict on the tombstones, as far as this log is clean.
    pub(crate) fn follow_horizon(&mut self, leaders: CompactionMarks, context: &mut Context) {
        let mut marks = self.marks();
        if (marks.horizon..=marks.clean).contains(&leaders.horizon) {
            (marks.horizon, marks.horizon_ms) = (leaders.horizon, leaders.horizon_ms);
        }
        marks.expired = marks.expired.max(leaders.expired.min(marks.horizon));
        // The log records a failure.
        let _ = self.set_marks(marks, context);
    }

    /// Takes the leader's table of producers as of the end of this log, if the log lacks one.
    pub(crate) fn complete_producers(&mut self, encoded: &[u8], context: &mut Context) {
        let mut marks = self.marks();
        if std::mem::take(&mut marks.lacks_producers)
            && let Ok(table) = self.call(context, |_, _| ProducerTable::decode(encoded))
        {
            let _ = self.store_marks(marks, Some(table), context);
        }
    }

    /// Takes the log for whole, because an unclean election has made it the leader's.
    pub(crate) fn accept_partial_copy(&mut self, context: &mut Context) {
        let (mut marks, tip) = (self.marks(), self.tip);
        if marks.basis > tip.end {
            (marks.basis, marks.basis_epoch) = (tip.end, tip.epoch);
        }
        let CompactionMarks {
            clean,
            horizon,
            expired,
            purged,
            ..
        } = &mut marks;
        for offset in [clean, horizon, expired, purged] {
            *offset = tip.end.min(*offset);
        }
        marks.lacks_producers = false;
        let _ = self.set_marks(marks, context);
    }

    /// Whether the records that have replaced others in a log with these `marks` are records of this log's history.
    pub(crate) fn has_basis_of(&mut self, marks: CompactionMarks, context: &mut Context) -> bool {
        marks.basis <= self.start
            || marks.basis <= self.end()
                && self.epoch_at(marks.basis - 1, context).ok() == Some(marks.basis_epoch)
    }

    /// Prepares to replace the records from `offset` on. Run the job, and then call [`ReplicaLog::finish_rewrite`].
    pub(crate) fn start_rewrite(
        &mut self,
        offset: u64,
        records: Arc<[Record]>,
        context: &mut Context,
    ) -> io::Result<SyncJob> {
        let job = context.storage.start_rewrite(self.id, offset, records);
        if job.is_err() {
            context.syncs.request(self.id);
        }
        job
    }

    /// Puts the records of a rewrite in place, unless the log has left the `generation` in which that began.
    pub(crate) fn finish_rewrite(
        &mut self,
        generation: u64,
        context: &mut Context,
    ) -> io::Result<()> {
        if generation != self.generation() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        context.syncs.request(self.id);
        context.storage.finish_rewrite(self.id)
    }

    /// What the next pass has to achieve, if one is due.
    pub(crate) fn due_goal(&self) -> Option<Goal> {
        let Compaction { marks, done, .. } = self.compaction;
        // A log on a full disk reaches no later target until a pass has made room. That includes its basis: the first
        // records of a copy already replace the values that the log had before.
        let limit = if self.is_failing() {
            self.cleanable_end()
        } else {
            self.compaction.limit.unwrap_or(u64::MAX)
        };
        let goal = Goal {
            target: self.compaction.target?.max(marks.basis).min(limit),
            expired: marks.expired,
            covers_last_batch: self.compaction.greatest_lag_ms.is_some(),
        };
        let has_expired_tombstones = goal.expired > marks.purged.max(done.expired).max(self.start);
        let has_new_lag = goal.covers_last_batch && !done.covers_last_batch;
        (goal.target > done.target || has_expired_tombstones || has_new_lag).then_some(goal)
    }

    /// About how many bytes of the log no pass has cleaned.
    pub(crate) fn uncleaned_bytes(&self, context: &Context) -> u64 {
        self.bytes(context).saturating_sub(self.clean_bytes())
    }

    /// How many uncleaned bytes make a pass due.
    pub(crate) fn due_bytes(&self) -> u64 {
        self.clean_bytes().max(UNCLEANED_BYTES_MIN)
    }

    /// Takes the deletion of `bytes` at the start of the log, which is where its clean records are.
    pub(super) fn forget_clean_bytes(&mut self, bytes: u64, context: &mut Context) {
        let mut marks = self.marks();
        marks.clean_bytes = marks.clean_bytes.saturating_sub(bytes);
        // The log records a failure.
        let _ = self.set_marks(marks, context);
    }

    /// About how many bytes of the log are clean.
    pub(crate) fn clean_bytes(&self) -> u64 {
        let marks = self.marks();
        marks.clean_bytes * u64::from(marks.clean > self.start)
    }
}
