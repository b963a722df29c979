//! The steps of the test for a log that [supports compaction](Log::compaction).

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use super::{Content, LARGE, Model, ensure};
use crate::compaction::gap;
use crate::storage::numbered;
use crate::{CompactionMarks, Log, ProducerTable, Record, SyncJob};

/// How often a log may put a rewrite off, and the pause after each time.
const ATTEMPTS_MAX: usize = 5_000;
const PAUSE: Duration = Duration::from_millis(2);

/// The `records` from `offset` on, with gaps in place of those whose bit is set in `mask`.
pub(crate) fn with_gaps(offset: u64, records: &[Record], mask: u64) -> Vec<Record> {
    let mut result: Vec<Record> = Vec::new();
    let mut gap_start = None;
    for (index, (offsets, record)) in (0..).zip(numbered(offset, records)) {
        if mask.rotate_right(index) & 1 == 0 {
            gap_start = None;
            result.push(record.clone());
            continue;
        }
        let merged = result.pop_if(|last| gap_start.is_some() && last.epoch == record.epoch);
        let start = merged.and(gap_start).unwrap_or(offsets.start);
        gap_start = Some(start);
        result.push(gap(start..offsets.end, record.epoch, record.time_ms));
    }
    result
}

impl Model {
    /// Stores marks that differ with each `step`, and sometimes a table of producers with them.
    pub(super) fn mark(&mut self, log: &mut impl Log, step: u64) -> io::Result<()> {
        let marks = CompactionMarks {
            basis: self.committed.max(self.content().marks.basis),
            horizon_ms: LARGE + step,
            ..CompactionMarks::default()
        };
        // The sequence numbers that a truncation undoes must be in the table.
        let clears_table = step.is_multiple_of(2) && self.committed == self.content().end();
        self.change(|content| {
            content.marks = marks;
            content.next_sequence *= u64::from(!clears_table);
        });
        log.set_compaction(self.id, marks, clears_table.then(ProducerTable::default))
    }

    /// Replaces some committed records from the one with `offset` on with gaps.
    pub(super) fn rewrite(&mut self, log: &mut impl Log, offset: u64, mask: u64) -> io::Result<()> {
        let content = self.content();
        let end = content.marks.basis.min(self.committed);
        let indexes = content.count_before(offset)..content.count_before(end);
        if indexes.is_empty() {
            return Ok(());
        }
        let offset = content.start_of(offset);
        let records = with_gaps(offset, &content.records[indexes.clone()], mask);
        self.start_rewrite(log, offset, &records[..].into())?()?;
        ensure(
            Content::read(log, self.id, crate::APPEND_BYTES_MAX)? == *self.content(),
            "a rewrite shows before `finish_rewrite`",
        )?;
        self.change(|content| drop(content.records.splice(indexes, records)));
        log.finish_rewrite(self.id)
    }

    fn start_rewrite(
        &self,
        log: &mut impl Log,
        offset: u64,
        records: &Arc<[Record]>,
    ) -> io::Result<SyncJob> {
        for _ in 0..ATTEMPTS_MAX {
            match log.start_rewrite(self.id, offset, Arc::clone(records)) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => log.sync()?,
                result => return result,
            }
            #[expect(
                clippy::disallowed_methods,
                reason = "a log does not say when it is ready"
            )]
            std::thread::sleep(PAUSE);
        }
        Err(io::Error::other("a rewrite is put off for ever"))
    }
}
