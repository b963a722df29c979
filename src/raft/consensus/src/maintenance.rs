//! The maintenance thread: slow tasks that must not block the driver or the apply thread. It flushes the state, saves
//! the watermark and takes snapshots, as scheduled by the driver.

use crate::driver::Report;
use crate::error::FatalError;
use crate::handle::Shared;
use crate::identity::IdentityStore;
use crate::log::codec;
use crate::log::sizes::LogSizes;
use crossbeam_channel::Receiver;
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::{LogStore, Snapshot, StateStore};
use tokio::sync::mpsc;

/// Capacity of the task queue: one save and a few snapshots. The driver retries tasks that do not fit.
pub(crate) const TASKS_MAX: usize = 4;
/// Entries scanned for the age of the log. Some have no timestamp, but never many in a row.
const STAMPLESS_MAX: u64 = 8;
/// Read limit for that scan: one entry of any size, or several small ones.
const OLDEST_BYTES: usize = 64 << 10;

/// A task for the maintenance thread.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Task {
    Save(Save),
    /// Takes a snapshot of the state for a member.
    Snapshot {
        to: u64,
    },
    /// The log lost acknowledged entries up to `index`. Raises the watermark to it, which prevents a restart, and stops
    /// the group.
    Halt {
        index: u64,
    },
}

/// Saves the watermark, optionally after flushing the state. The driver has at most one in flight.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Save {
    pub(crate) flush: bool,
    /// The log is durable and committed up to here.
    pub(crate) watermark: u64,
}

/// State of the maintenance thread.
pub(crate) struct MaintenanceThread {
    /// The entries that the log had at the start.
    pub(crate) inherited: Range<u64>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) state: StateStore,
    pub(crate) log: LogStore,
    pub(crate) identity: Arc<Mutex<IdentityStore>>,
    pub(crate) tasks_rx: Receiver<Task>,
    pub(crate) reports_tx: mpsc::Sender<Report>,
}

impl MaintenanceThread {
    /// Runs until the driver is gone.
    pub(crate) fn run(self) -> Result<(), FatalError> {
        let mut performed = Ok(());
        // No task waits for the whole log to be read.
        let sizes = LogSizes::measure(&self.log, self.inherited.clone(), || {
            performed = (self.tasks_rx.try_iter()).try_for_each(|task| self.serve(task));
            performed.is_ok() && !self.shared.stopping.load(Ordering::Acquire)
        });
        performed?;
        let _ = self.reports_tx.blocking_send(Report::Measured(sizes));
        self.tasks_rx.iter().try_for_each(|task| self.serve(task))
    }

    fn serve(&self, task: Task) -> Result<(), FatalError> {
        let report = match task {
            Task::Save(save) => Report::Saved {
                flushed_index: perform(save, &self.state, &self.identity)?,
                oldest_ms: self.oldest_ms(),
            },
            Task::Snapshot { to } => Report::Taken {
                to,
                snapshot: self.snapshot(to),
            },
            Task::Halt { index } => return self.halt(index),
        };
        // If the driver has stopped, the task queue closes too.
        let _ = self.reports_tx.blocking_send(report);
        Ok(())
    }

    fn halt(&self, index: u64) -> Result<(), FatalError> {
        let save = Save {
            flush: false,
            watermark: index,
        };
        perform(save, &self.state, &self.identity)?;
        Err(FatalError::WriteLog(storage::Error::Corrupt(format!(
            "the log ends at index {}, but this member acknowledged index {index} to the leader",
            self.log.last_index()
        ))))
    }

    fn snapshot(&self, to: u64) -> Option<Snapshot> {
        match self.state.snapshot() {
            Ok(snapshot) => Some(snapshot),
            Err(error) => {
                // The core requests it again. An unreadable state stops the member elsewhere.
                ::log::warn!(target: "raft", "failed to take a snapshot for node {to}: {error}");
                None
            }
        }
    }

    /// Timestamp of the oldest log entry that has one.
    fn oldest_ms(&self) -> Option<u64> {
        let first = self.log.first_index();
        let end = (first + STAMPLESS_MAX).min(self.log.last_index() + 1);
        // The log may be truncated or replaced concurrently; the next call catches up.
        let records = self.log.read(first..end, OLDEST_BYTES).ok()?;
        records.iter().find_map(|record| {
            let entry = codec::decode_entry(record).ok()?;
            crate::payload::time_ms(&entry.data)
        })
    }
}

/// Performs a save and returns the applied index that survives a crash.
pub(crate) fn perform(
    save: Save,
    state: &StateStore,
    identity: &Mutex<IdentityStore>,
) -> Result<u64, FatalError> {
    if save.flush {
        state.flush().map_err(FatalError::Flush)?;
    }
    let mut identity = identity.lock();
    identity
        .save_index(save.watermark)
        .map_err(FatalError::SaveWatermark)?;
    drop(identity);
    state.flushed_index().map_err(FatalError::Flush)
}
