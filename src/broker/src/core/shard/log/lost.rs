//! Puts gaps in place of corrupt records that no replica can supply. The leader decides which records those are.

use std::ops::Range;
use std::sync::Arc;

use broker_log::compaction::{GAP_OFFSETS_MAX, gap};

use super::ReplicaLog;
use crate::Error;
use crate::core::context::Context;
use crate::core::message::{Entry, Patch};

impl ReplicaLog {
    /// Begins to write the gaps for `offsets`, with which a corrupt range begins. They are a patch like any other, so a
    /// busy or full disk may drop them. The other replicas get them as the patch that they have been requesting.
    pub(crate) fn give_up(
        &mut self,
        offsets: Range<u64>,
        context: &mut Context,
    ) -> Result<(), Error> {
        // The true time is lost, and an earlier one could have other records expire too soon.
        let time_ms = context.clocks.wall_ms.unwrap_or(0);
        let (mut gaps, mut marks) = (Vec::new(), self.marks());
        let mut begin = offsets.start;
        while begin < offsets.end {
            let epoch = self.epoch_at(begin, context)?;
            let epoch_end = self.end_of_epoch(epoch, context)?;
            let end = offsets.end.min(epoch_end).min(begin + GAP_OFFSETS_MAX);
            gaps.push(Entry::from(gap(begin..end, epoch, time_ms)));
            // Only records below the basis may differ from those that were appended.
            if end > marks.basis {
                (marks.basis, marks.basis_epoch) = (end, epoch);
            }
            begin = end;
        }
        let patch = Patch {
            shard: self.id,
            begin: offsets.start,
            end: offsets.end,
            records: Vec::new(),
            cleaned_records: gaps,
            marks: Some(marks.into()),
        };
        self.apply_patch(patch, context);
        Ok(())
    }

    /// Takes the table of producers for complete, because the batches that it has never seen are given up. Otherwise
    /// the log would [count as corrupt](ReplicaLog::check_producer_table) again once the gaps are written.
    pub(crate) fn give_up_missing_batches(&mut self, context: &mut Context) -> Result<(), Error> {
        let table = context.storage.producers(self.id);
        let Some(table) = table.filter(|table| table.missing > 0) else {
            return Ok(());
        };
        let mut table = Arc::unwrap_or_clone(table);
        table.missing = 0;
        let marks = self.marks();
        self.store_marks(marks, Some(table), context)
    }
}
