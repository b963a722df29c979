//! A log that cannot read some of its records. It keeps the others, because they may be the last good copy.
//!
//! A follower requests a patch for the corrupt range from its leader, and a leader from all its followers. A leader
//! that cannot read a requested range either thereby finds its own corruption, so records reach any replica from any
//! other. A log that cannot be patched is copied anew, once its leader has verified its own.

use std::io::{self, ErrorKind};

use super::ReplicaLog;
use crate::Record;
use crate::cause::Corruption;
use crate::core::context::Context;
use crate::core::event::Event;
use crate::core::message::{Entry, PATCH_BYTES, Patch};
use crate::core::mistake::mistake;
use crate::core::node::outbox::PatchTask;
use crate::core::timing::RETRY_MS;
use crate::storage::{is_full, numbered};

/// Corruption that is patched within this time causes no failover.
const GRACE_MS: u64 = 1_000;
/// Records that no replica supplies within this time would be unreadable under any leader.
const LOST_MS: u64 = 10_000;
/// The number of corrupt ranges of one shard that are requested at a time.
const RANGES_MAX: usize = 64;

/// The state of a corrupt log's repair.
pub(super) struct Repair {
    cause: Corruption,
    method: Method,
    /// When the corruption was found.
    since_ms: u64,
    /// When a replica last supplied a patch, or else `since_ms`.
    supplied_ms: u64,
    /// When to request patches again.
    retry_ms: u64,
}

/// How a corrupt log gets its records back.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    /// Other replicas supply the corrupt ranges.
    Patch,
    /// Writing a patch has failed, so the log is copied anew, unless the corrupt records expire first.
    CopyUnlessExpired,
    /// The storage does not say which records are corrupt, so the log is copied anew.
    Copy,
}

/// What a replica's role has to do for the repair of its log.
pub(crate) enum RepairStep {
    /// Nothing: the log is intact, or waits to be copied anew.
    Wait,
    /// The last corrupt record has just been patched, or has expired.
    Finished,
    /// Request patches. The first corrupt record is at this offset.
    RequestFrom(u64),
}

impl ReplicaLog {
    pub(super) fn mark_corrupt(&mut self, cause: Corruption, context: &mut Context) {
        if self.repair.is_some() {
            return;
        }
        context.totals.corruptions += 1;
        let is_located = !context.storage.damaged_ranges(self.id).is_empty();
        context
            .events
            .push(Event::Warning(self.id, cause.to_string()));
        self.repair = Some(Repair {
            cause,
            method: if is_located && !mistake!(DiscardsDamagedLog) {
                Method::Patch
            } else {
                Method::Copy
            },
            since_ms: context.now_ms,
            supplied_ms: context.now_ms,
            retry_ms: 0,
        });
    }

    /// Takes the error of a background read at `offset`. If the record there is corrupt, this starts its repair, and
    /// returns the end of the corrupt range.
    pub(crate) fn locate_corruption(
        &mut self,
        offset: u64,
        error: &io::Error,
        context: &mut Context,
    ) -> Option<u64> {
        if error.kind() != ErrorKind::InvalidData || offset < self.start {
            return None;
        }
        // Only a read on this thread has the storage record the range.
        let _ = self.read(offset..self.end(), 1, context);
        let mut ranges = context.storage.damaged_ranges(self.id).into_iter();
        Some(ranges.find(|range| range.contains(&offset))?.end)
    }

    /// Marks the log as corrupt if records that it had lost have expired before a patch could add them to its table of
    /// producers. The check runs once after the log was opened.
    pub(crate) fn check_producer_table(&mut self, context: &mut Context) {
        if self.is_corrupt() || !std::mem::take(&mut self.has_unchecked_table) {
            return;
        }
        let table = context.storage.producers(self.id);
        if table.is_some_and(|table| table.missing > 0) {
            self.mark_corrupt(Corruption::IncompleteProducerTable, context);
        }
    }

    pub(crate) fn is_corrupt(&self) -> bool {
        self.repair.is_some()
    }

    /// Whether the log is corrupt, and patches cannot repair it.
    pub(crate) fn needs_copy(&self) -> bool {
        let repair = self.repair.as_ref();
        repair.is_some_and(|repair| repair.method != Method::Patch)
    }

    /// When to stop expecting a patch; `None` unless patches can repair the log.
    pub(crate) fn patch_deadline_ms(&self) -> Option<u64> {
        let repair = self.repair.as_ref()?;
        (repair.method == Method::Patch).then_some(repair.supplied_ms + LOST_MS)
    }

    /// The cause of the log's corruption, once the center should know of it.
    pub(crate) fn lasting_corruption(&self, now_ms: u64) -> Option<&Corruption> {
        let repair = self.repair.as_ref()?;
        (self.needs_copy() || now_ms >= repair.since_ms + GRACE_MS).then_some(&repair.cause)
    }

    /// Whether the log is corrupt, and [`ReplicaLog::advance_repair`] has not been called lately.
    pub(crate) fn is_repair_due(&self, now_ms: u64) -> bool {
        let repair = self.repair.as_ref();
        repair.is_some_and(|repair| repair.retry_ms <= now_ms)
    }

    /// Ends the repair if no corrupt record is left, and returns what to do next.
    pub(crate) fn advance_repair(&mut self, context: &mut Context) -> RepairStep {
        let repair = self.repair.as_mut();
        let Some(repair) = repair.filter(|repair| repair.method != Method::Copy) else {
            return RepairStep::Wait;
        };
        repair.retry_ms = context.now_ms + RETRY_MS;
        match context.storage.damaged_ranges(self.id).first() {
            Some(first) if repair.method == Method::Patch => RepairStep::RequestFrom(first.start),
            Some(_) => RepairStep::Wait,
            None => {
                self.repair = None;
                let text = "the corrupt records are repaired or have expired".to_owned();
                context.events.push(Event::Warning(self.id, text));
                RepairStep::Finished
            }
        }
    }

    /// The requests for this log's corrupt ranges, or the response to another replica's request.
    pub(crate) fn build_patches(&mut self, task: PatchTask, context: &mut Context) -> Vec<Patch> {
        let shard = self.id;
        let patch = |begin, end, records| Patch {
            shard,
            begin,
            end,
            records,
        };
        match task {
            PatchTask::Request => {
                let ranges = context.storage.damaged_ranges(shard).into_iter();
                ranges
                    .take(RANGES_MAX)
                    .map(|range| patch(range.start, range.end, Vec::new()))
                    .collect()
            }
            PatchTask::Supply { begin, .. } if begin < self.start => Vec::new(),
            PatchTask::Supply { begin, end } => {
                let records = self.read(begin..end.min(self.end()), PATCH_BYTES as usize, context);
                let entries = Vec::from_iter(records.into_iter().flatten().map(Entry::from));
                // A patch without records would be taken for a request.
                Vec::from_iter((!entries.is_empty()).then(|| patch(begin, end, entries)))
            }
        }
    }

    /// Replaces corrupt records from `begin` on, and returns whether it has replaced any. The entries may come from any
    /// replica: two records with the same offset and epoch are the same.
    pub(crate) fn apply_patch(
        &mut self,
        begin: u64,
        entries: &[Entry],
        context: &mut Context,
    ) -> bool {
        let repair = self.repair.as_mut();
        let Some(repair) = repair.filter(|repair| repair.method == Method::Patch) else {
            return false;
        };
        let mut ranges = context.storage.damaged_ranges(self.id).into_iter();
        let offsets = ranges
            .find(|range| range.start == begin)
            .unwrap_or_default();
        let mut records = Vec::from_iter(entries.iter().cloned().map(Record::from));
        let fitting = numbered(begin, &records).take_while(|(own, record)| {
            offsets.contains(&own.start)
                && context.storage.epoch_at(self.id, own.start).ok() == Some(record.epoch)
        });
        records.truncate(fitting.count());
        if records.is_empty() {
            return false;
        }
        repair.supplied_ms = context.now_ms;
        let result = context.storage.repair(self.id, begin, &records);
        match &result {
            // The table of producers may have changed.
            Ok(()) => context.syncs.request(self.id),
            // A full disk may take the same patch later, and a copy would need more room.
            Err(error) if is_full(error) => {}
            Err(error) => {
                repair.method = Method::CopyUnlessExpired;
                let text = format!(
                    "the replica must be copied anew, because its repair has failed: {error}"
                );
                context.events.push(Event::Warning(self.id, text));
            }
        }
        result.is_ok()
    }
}
