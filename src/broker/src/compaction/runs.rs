//! The runs of mapped records in which no key has its last record. A pass replaces those with gaps without reading them
//! again, which halves its work on a log that is far behind.

use std::collections::VecDeque;
use std::ops::Range;

use broker_log::compaction::GAP_OFFSETS_MAX;
use mutants::mutant;

use crate::Record;

/// A run ends at this size.
const RUN_BYTES: u64 = if cfg!(test) { 300 } else { 1 << 20 };
/// The most runs of one pass, which take 12 MiB. The later records are read again.
const RUNS_MAX: usize = 1 << 18;

/// Consecutive records of one leader epoch.
pub(super) struct Run {
    pub(super) offsets: Range<u64>,
    pub(super) epoch: u64,
    /// The latest time of the records.
    pub(super) time_ms: u64,
    pub(super) bytes: u64,
    is_needed: bool,
}

impl Run {
    /// The run of one record.
    pub(super) fn of(offsets: Range<u64>, record: &Record) -> Run {
        Run {
            offsets,
            epoch: record.epoch,
            time_ms: record.time_ms,
            bytes: record.bytes(),
            is_needed: false,
        }
    }

    /// Appends the run that directly follows, if one gap can take both. No gap crosses a leader epoch, by which
    /// replicas compare their logs.
    pub(super) fn merge(&mut self, next: &Run) -> bool {
        let fits = (self.epoch == next.epoch || mutant!(MergesEpochs))
            && self.offsets.end == next.offsets.start
            && next.offsets.end - self.offsets.start <= GAP_OFFSETS_MAX;
        if fits {
            self.offsets.end = next.offsets.end;
            self.time_ms = self.time_ms.max(next.time_ms);
            self.bytes += next.bytes;
        }
        fits
    }
}

#[derive(Default)]
pub(super) struct Runs(VecDeque<Run>);

impl Runs {
    /// Adds a mapped record, all of whose records have keys.
    pub(super) fn push(&mut self, run: Run) {
        let last = self.0.back_mut().filter(|last| last.bytes < RUN_BYTES);
        if !last.is_some_and(|last| last.merge(&run)) && self.0.len() < RUNS_MAX {
            self.0.push_back(run);
        }
    }

    /// Marks the run that has `offset` as needed, if there is one.
    pub(super) fn mark_needed(&mut self, offset: u64) {
        let index = self.0.partition_point(|run| run.offsets.end <= offset);
        if let Some(run) = self.0.get_mut(index) {
            run.is_needed |= run.offsets.contains(&offset);
        }
    }

    /// Drops the runs that are marked as needed.
    pub(super) fn drop_needed(&mut self) {
        self.0.retain(|run| !run.is_needed);
    }

    /// Takes the run with which the offsets `rest` begin, if there is one.
    pub(super) fn take(&mut self, rest: &Range<u64>) -> Option<Run> {
        while self
            .0
            .pop_front_if(|run| run.offsets.start < rest.start)
            .is_some()
        {}
        self.0
            .pop_front_if(|run| run.offsets.start == rest.start && run.offsets.end <= rest.end)
    }

    /// Where the first run after `offset` begins.
    pub(super) fn next_start(&self, offset: u64) -> u64 {
        let index = self.0.partition_point(|run| run.offsets.start <= offset);
        self.0.get(index).map_or(u64::MAX, |run| run.offsets.start)
    }
}
