//! A log that cannot read some of its records. It keeps the others, because they may be the last good copy.
//!
//! A follower requests a patch for the corrupt range from its leader, and a leader from all its followers. A leader
//! that cannot read a requested range either thereby finds its own corruption, so records reach any replica from any
//! other. A log that cannot be patched is copied anew, once its leader has verified its own.
//!
//! A patch overwrites the corrupt bytes, unless either log is compacted there. Its records then differ from the lost
//! ones, so it takes a rewrite.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Range;

use broker_log::compaction::clip_gaps;
use mutants::mutant;

use super::ReplicaLog;
use crate::cause::Corruption;
use crate::core::context::Context;
use crate::core::event::Event;
use crate::core::message::{Entry, PATCH_BYTES, Patch};
use crate::core::node::outbox::{Link, PatchTask};
use crate::core::node::reads::{Fetched, Read, Reader};
use crate::core::timing::RETRY_MS;
use crate::storage::{is_full, numbered};
use crate::{CompactionMarks, Record};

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
    /// The patches that wait to be written, by their first offset.
    received: BTreeMap<u64, (Vec<Record>, CompactionMarks)>,
    /// Set while a job is writing a patch.
    writing: Option<Writing>,
}

/// How a patch is written.
#[derive(Clone, Copy)]
enum Writing {
    InPlace,
    /// By a rewrite that began in this generation of the log.
    Rewrite(u64),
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
    /// Nothing: the log is intact, is writing a patch, or waits to be copied anew.
    Wait,
    /// The last corrupt record has just been patched, or has expired.
    Finished,
    /// Request patches.
    Request,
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
            method: if is_located && !mutant!(DiscardsDamagedLog) {
                Method::Patch
            } else {
                Method::Copy
            },
            since_ms: context.now_ms,
            supplied_ms: context.now_ms,
            retry_ms: 0,
            received: BTreeMap::new(),
            writing: None,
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
        // A storage may record the range only in a read on this thread.
        let _ = self.read(offset..self.end(), 1, context);
        let mut ranges = context.storage.damaged_ranges(self.id).into_iter();
        Some(ranges.find(|range| range.contains(&offset))?.end)
    }

    /// Starts the repair of ranges that the storage knows to be corrupt. The read that found them may never report to
    /// this log: its client has gone, its leader epoch has ended, or the broker has restarted since.
    pub(crate) fn check_damaged_ranges(&mut self, context: &mut Context) {
        if !self.is_corrupt()
            && let Some(offsets) = context.storage.damaged_ranges(self.id).first()
        {
            let cause = context.storage.extent(self.id).damage;
            let cause = cause.unwrap_or_else(|| format!("the records {offsets:?} are unreadable"));
            self.mark_corrupt(Corruption::Unreadable(cause), context);
        }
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
            Some(_) if repair.method == Method::Patch && repair.writing.is_none() => {
                RepairStep::Request
            }
            Some(_) => RepairStep::Wait,
            None => {
                self.repair = None;
                let text = "the corrupt records are repaired or have expired".to_owned();
                context.events.push(Event::Warning(self.id, text));
                RepairStep::Finished
            }
        }
    }

    /// The requests for this log's corrupt ranges, or the response to another replica's request on `link`. A response
    /// that needs the disk is read in the background, for [`ReplicaLog::supply`].
    pub(crate) fn build_patches(
        &mut self,
        link: Link,
        task: PatchTask,
        context: &mut Context,
    ) -> Vec<Patch> {
        let shard = self.id;
        let PatchTask::Supply { begin, end } = task else {
            let ranges = context
                .storage
                .damaged_ranges(shard)
                .into_iter()
                .take(RANGES_MAX);
            return ranges
                .map(|range| Patch {
                    shard,
                    begin: range.start,
                    end: range.end,
                    ..Patch::default()
                })
                .collect();
        };
        if (self.start..self.end()).contains(&begin)
            && let Some(read) = self.start_read(
                Reader::Supplier { link, end },
                begin,
                PATCH_BYTES as usize,
                0,
                context,
            )
        {
            if context.outboxes.begin_supply(link, shard, begin) {
                context.reads.queued.push(read);
            }
            return Vec::new();
        }
        Vec::from_iter(self.supply(begin..end, None, context))
    }

    /// The patch with the first of the requested `offsets`, if this log can read them. The receiver checks the epoch of
    /// each record, so `fetched` may be of any leader epoch.
    pub(crate) fn supply(
        &mut self,
        offsets: Range<u64>,
        fetched: Option<Fetched>,
        context: &mut Context,
    ) -> Option<Patch> {
        let Range { start: begin, end } = offsets;
        let is_outdated = |fetched: &Fetched| fetched.cleanliness != self.cleanliness();
        if begin < self.start || fetched.as_ref().is_some_and(is_outdated) {
            return None;
        }
        let records = self
            .read_fetched(
                begin..end.min(self.end()),
                PATCH_BYTES as usize,
                fetched,
                0,
                context,
            )
            .ok()?;
        let records = Vec::from_iter(records.into_iter().map(Entry::from));
        // A patch without records would be taken for a request.
        let records = Some(records).filter(|records| !records.is_empty())?;
        let mut patch = Patch {
            shard: self.id,
            begin,
            end,
            ..Patch::default()
        };
        if begin < self.marks().basis {
            (patch.cleaned_records, patch.marks) = (records, Some(self.marks().into()));
        } else {
            patch.records = records;
        }
        Some(patch)
    }

    /// Takes records to replace the corrupt ones, and returns whether any have been replaced already. The patch may
    /// come from any replica: two records with the same offset and epoch were the same when they were appended.
    pub(crate) fn apply_patch(&mut self, patch: Patch, context: &mut Context) -> bool {
        let repair = self.repair.as_mut();
        let Some(repair) = repair
            .filter(|repair| repair.method == Method::Patch && repair.received.len() < RANGES_MAX)
        else {
            return false;
        };
        let entries = patch.records.into_iter().chain(patch.cleaned_records);
        let marks = patch.marks.as_deref().copied().unwrap_or_default();
        let records = entries.map(Record::from).collect();
        repair.received.insert(patch.begin, (records, marks));
        self.write_patches(context)
    }

    /// Writes the received patches, until one needs a job. Returns whether it has replaced any records.
    fn write_patches(&mut self, context: &mut Context) -> bool {
        let mut has_repaired = false;
        while let Some(repair) = self
            .repair
            .as_mut()
            .filter(|repair| repair.method == Method::Patch && repair.writing.is_none())
            && let Some((begin, (mut records, suppliers))) = repair.received.pop_first()
        {
            let mut ranges = context.storage.damaged_ranges(self.id).into_iter();
            let offsets = ranges
                .find(|range| range.start == begin)
                .unwrap_or_default();
            clip_gaps(&mut records, begin..u64::MAX);
            let fitting = numbered(begin, &records).take_while(|(own, record)| {
                offsets.contains(&own.start)
                    && context.storage.epoch_at(self.id, own.start).ok() == Some(record.epoch)
            });
            records.truncate(fitting.count());
            if records.is_empty() {
                continue;
            }
            clip_gaps(&mut records, offsets);
            let is_cleaned = begin < suppliers.basis.max(self.marks().basis);
            if is_cleaned && !self.prepare_patch(suppliers, begin, context) {
                continue;
            }
            let (writing, job) = if is_cleaned {
                let job = self.start_rewrite(begin, records.into(), context);
                let job = job.unwrap_or_else(|error| Box::new(|| Err(error)));
                (Writing::Rewrite(self.generation()), job)
            } else if context.reads.is_enabled
                && let Some(job) = context.storage.start_repair(self.id, begin, &records)
            {
                (Writing::InPlace, job)
            } else {
                let result = context.storage.repair(self.id, begin, &records);
                self.note_supply(None, context);
                has_repaired |= self.record_repair(result, context);
                continue;
            };
            self.note_supply(Some(writing), context);
            if !context.reads.is_enabled {
                return self.finish_patch(job(), context) | has_repaired;
            }
            context.reads.queued.push(Read {
                reader: Reader::Repairer,
                shard: self.id,
                leader_epoch: 0,
                offset: begin,
                cleanliness: self.cleanliness(),
                content: Box::new(|| job().map(|()| Vec::new())),
            });
        }
        has_repaired
    }

    /// Records that a replica has supplied a patch, and how a job is writing that, if one is.
    fn note_supply(&mut self, writing: Option<Writing>, context: &Context) {
        if let Some(repair) = &mut self.repair {
            (repair.supplied_ms, repair.writing) = (context.now_ms, writing);
        }
    }

    /// Takes the result of the job that has written a patch, and goes on with the next. Returns whether that job or the
    /// next patch has replaced any records.
    pub(crate) fn finish_patch(&mut self, result: io::Result<()>, context: &mut Context) -> bool {
        let result = match self
            .repair
            .as_mut()
            .and_then(|repair| repair.writing.take())
        {
            None => return false,
            Some(Writing::InPlace) => result,
            Some(Writing::Rewrite(generation)) => {
                result.and_then(|()| self.finish_rewrite(generation, context))
            }
        };
        self.record_repair(result, context) | self.write_patches(context)
    }

    /// Takes the result of writing a patch, and returns whether that has succeeded.
    fn record_repair(&mut self, result: io::Result<()>, context: &mut Context) -> bool {
        match (&result, &mut self.repair) {
            // The table of producers may have changed.
            (Ok(()), _) => context.syncs.request(self.id),
            // A full or busy disk may take the same patch later, and a copy would need more of it.
            (Err(error), Some(repair))
                if !is_full(error) && error.kind() != ErrorKind::WouldBlock =>
            {
                repair.method = Method::CopyUnlessExpired;
                let text = format!(
                    "the replica must be copied anew, because its repair has failed: {error}"
                );
                context.events.push(Event::Warning(self.id, text));
            }
            (Err(_), _) => {}
        }
        result.is_ok()
    }
}
