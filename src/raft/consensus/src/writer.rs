//! The log writer thread: combines all queued jobs into one write and at most one sync. It enforces the durability
//! order (data format, log, watermark, then the report) and knows nothing about Raft.

use crate::apply::{Install, Work};
use crate::clock::Stopwatch;
use crate::core::{Ballot, Persist};
use crate::driver::Report;
use crate::error::FatalError;
use crate::handle::Shared;
use crate::identity::IdentityStore;
use crate::idle;
use crate::log::codec;
use bytes::Bytes;
use crossbeam_channel::{Receiver, Sender};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::{LogStore, LogWrite, StagedSnapshot};
use tokio::sync::mpsc;

/// Capacity of the job queue. The driver stops proposing much earlier, so this is headroom for writes caused by peers
/// and ticks.
pub(crate) const JOBS_MAX: usize = 64;

/// A job for the log writer.
pub(crate) enum Job {
    Persist(Persist),
    /// Replace the log and state with a snapshot.
    Install {
        persist: Persist,
        staged: StagedSnapshot,
    },
    /// Delete the records below `first`.
    Truncate {
        first: u64,
        boundary: Bytes,
        /// Newest timestamp so far.
        stamp: Bytes,
    },
}

/// Deletes the records below `first` and saves the newest timestamp. The remaining entries may have none, and the next
/// leader would then stamp below what is applied.
fn truncate(log: &LogStore, first: u64, boundary: &[u8], stamp: Bytes) -> storage::Result<()> {
    let write = LogWrite {
        records: Vec::new(),
        values: vec![(codec::STAMP, stamp)],
    };
    // Made durable by the truncation's sync.
    log.write(&write, false)?;
    log.truncate_prefix(first, boundary)
}

/// State of the log writer thread.
pub(crate) struct Writer<R> {
    pub(crate) log: LogStore,
    /// [`StateMachine::data_format`](crate::StateMachine::data_format).
    pub(crate) data_format: fn(&[u8]) -> u8,
    pub(crate) identity: Arc<Mutex<IdentityStore>>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) jobs_rx: Receiver<Job>,
    /// To the apply thread, which owns the state.
    pub(crate) work_tx: Sender<Work<R>>,
    pub(crate) reports_tx: mpsc::Sender<Report>,
}

/// Several writes merged into one.
#[derive(Default)]
struct MergedWrite {
    write: LogWrite,
    number: Option<u64>,
    ballot: Option<Ballot>,
    must_sync: bool,
}

impl MergedWrite {
    fn add(&mut self, persist: Persist) {
        if let Some(first) = persist.records.first() {
            // A later write may replace a suffix of an earlier one.
            let keep = self
                .write
                .records
                .partition_point(|record| record.index < first.index);
            self.write.records.truncate(keep);
        }
        self.write.records.extend(persist.records);
        if let Some(state) = persist.hard_state {
            self.write.values = vec![(codec::HARD_STATE, state)];
        }
        self.number = persist.number.or(self.number);
        self.ballot = persist.ballot.or(self.ballot);
        self.must_sync |= persist.must_sync;
    }

    fn is_empty(&self) -> bool {
        self.write.records.is_empty() && self.write.values.is_empty()
    }
}

impl<R> Writer<R> {
    /// Runs until the driver is gone and the queue is empty.
    pub(crate) fn run(self) -> Result<(), FatalError> {
        while let Some(first) = idle::next(&self.jobs_rx) {
            let mut merged = MergedWrite::default();
            // Bounded by the queue size, so that a steady stream of jobs cannot postpone the write.
            for job in std::iter::once(first).chain(self.jobs_rx.try_iter().take(JOBS_MAX)) {
                match job {
                    Job::Persist(persist) => merged.add(persist),
                    Job::Install { persist, staged } => {
                        self.write(std::mem::take(&mut merged))?;
                        self.install(persist, staged)?;
                    }
                    Job::Truncate {
                        first,
                        boundary,
                        stamp,
                    } => {
                        truncate(&self.log, first, &boundary, stamp)
                            .map_err(FatalError::WriteLog)?;
                    }
                }
            }
            self.write(merged)?;
        }
        Ok(())
    }

    fn write(&self, merged: MergedWrite) -> Result<(), FatalError> {
        if merged.is_empty() {
            return Ok(());
        }
        // Here and not only on apply: a follower stores entries long before it learns that they are committed.
        let commands = merged.write.records.iter().flat_map(codec::commands);
        if let Some(format) = commands.map(|command| (self.data_format)(&command)).max() {
            self.log
                .raise_format(format)
                .map_err(FatalError::WriteLog)?;
        }
        let watch = Stopwatch::start();
        self.log
            .write(&merged.write, merged.must_sync)
            .map_err(FatalError::WriteLog)?;
        if merged.must_sync {
            let took = watch.elapsed();
            let counters = &self.shared.counters;
            counters.syncs.fetch_add(1, Ordering::Relaxed);
            counters.sync_micros_total.fetch_add(
                u64::try_from(took.as_micros()).unwrap_or(u64::MAX),
                Ordering::Relaxed,
            );
            counters.sync_duration.observe(took);
        }
        self.save_ballot(merged.ballot)?;
        if let Some(number) = merged.number {
            // If the driver has stopped, the job queue closes too.
            let _ = self.reports_tx.blocking_send(Report::Persisted { number });
        }
        Ok(())
    }

    /// Has the apply thread install a snapshot, which includes one log write. All earlier writes are done, and this
    /// thread waits until the installation finishes.
    fn install(&self, persist: Persist, staged: StagedSnapshot) -> Result<(), FatalError> {
        let (Some(mark), Some(number)) = (persist.snapshot, persist.number) else {
            unreachable!("an install job has a snapshot mark and a write number");
        };
        let mut values = vec![(codec::BOUNDARY, mark.boundary), (codec::STAMP, mark.stamp)];
        values.extend(persist.hard_state.map(|state| (codec::HARD_STATE, state)));
        let (done_tx, done_rx) = crossbeam_channel::bounded(1);
        let work = Work::Install(Install {
            staged,
            values,
            done_tx,
        });
        // If the apply thread dies, the channel closes and its own error stops the group.
        if self.work_tx.send(work).is_err() || done_rx.recv().is_err() {
            return Ok(());
        }
        self.save_ballot(persist.ballot)?;
        // If the driver has stopped, the job queue closes too.
        let _ = self.reports_tx.blocking_send(Report::Installed { number });
        Ok(())
    }

    fn save_ballot(&self, ballot: Option<Ballot>) -> Result<(), FatalError> {
        let Some(ballot) = ballot else {
            return Ok(());
        };
        let mut identity = self.identity.lock();
        identity
            .save_ballot(ballot)
            .map_err(FatalError::SaveWatermark)
    }
}

#[cfg(test)]
mod tests;
