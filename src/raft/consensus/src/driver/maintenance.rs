//! Schedules maintenance: flushing the state, saving the watermark and truncating the log. The maintenance thread
//! performs the first two, the log writer the third.

use crate::config::Config;
use crate::core::Core;
use crate::log::sizes::LogSizes;
use crate::maintenance::{Save, Task};
use crate::status::Counters;
use crate::writer::Job;
use crossbeam_channel::Sender;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::Record;

/// Applied payload bytes that trigger a state flush. Bounds the replay after a crash, together with whatever arrives
/// during one flush.
const UNFLUSHED_BYTES_MAX: u64 = 64 << 20;
/// Applied commands that trigger a state flush, for the same reason. It also bounds the memtables under small writes.
/// At 30,000, the extra compactions write half as much again.
const UNFLUSHED_COMMANDS_MAX: u64 = 50_000;
/// Maximum age of unflushed changes, so that the log of an idle member is truncated too.
const FLUSH_PERIOD: Duration = Duration::from_secs(60);
/// Interval between watermark saves.
const WATERMARK_PERIOD: Duration = Duration::from_secs(1);
/// Multiple of the retention limits that the log may grow to while a member receives a snapshot.
const HOLD_FACTOR: u64 = 8;

pub(super) struct Maintenance {
    tasks_tx: Sender<Task>,
    in_progress: bool,
    flush_period_ticks: u32,
    watermark_period_ticks: u32,
    ticks_since_flush: u32,
    ticks_since_watermark: u32,
    watermark: u64,
    /// Applied bytes and commands at the time of the last flush request.
    flushed_bytes: u64,
    flushed_commands: u64,
    flushed_index: u64,
    retention_entries: u64,
    retention_bytes: u64,
    sizes: LogSizes,
}

impl Maintenance {
    pub(super) fn new(config: &Config, tasks_tx: Sender<Task>, flushed_index: u64) -> Self {
        let ticks = |period: Duration| {
            u32::try_from(period.as_nanos().div_ceil(config.heartbeat.as_nanos()))
                .unwrap_or(u32::MAX)
        };
        Maintenance {
            tasks_tx,
            in_progress: false,
            flush_period_ticks: ticks(FLUSH_PERIOD),
            watermark_period_ticks: ticks(WATERMARK_PERIOD),
            ticks_since_flush: 0,
            ticks_since_watermark: 0,
            watermark: 0,
            flushed_bytes: 0,
            flushed_commands: 0,
            flushed_index,
            retention_entries: config.log_retention_entries,
            retention_bytes: config.log_retention_bytes,
            sizes: LogSizes::default(),
        }
    }

    pub(super) fn flushed_index(&self) -> u64 {
        self.flushed_index
    }

    /// Records appended entries.
    pub(super) fn appended(&mut self, records: &[Record]) {
        self.sizes.appended(records);
    }

    /// Advances one tick, and submits a task if one is due and none is in progress.
    pub(super) fn tick(&mut self, counters: &Counters, watermark: u64) {
        self.ticks_since_flush = self.ticks_since_flush.saturating_add(1);
        self.ticks_since_watermark = self.ticks_since_watermark.saturating_add(1);
        if self.in_progress {
            return;
        }
        let bytes = counters.applied_bytes.load(Ordering::Relaxed);
        let commands = counters.proposals_applied.load(Ordering::Relaxed);
        let (new_bytes, new_commands) =
            (bytes - self.flushed_bytes, commands - self.flushed_commands);
        let is_full = new_bytes >= UNFLUSHED_BYTES_MAX || new_commands >= UNFLUSHED_COMMANDS_MAX;
        // Also without new commands: housekeeping writes too, and a flush frees the space of what it deleted. With
        // nothing to do, a flush does not touch the disk.
        let flush = is_full || self.ticks_since_flush >= self.flush_period_ticks;
        let save =
            watermark > self.watermark && self.ticks_since_watermark >= self.watermark_period_ticks;
        if !flush && !save {
            return;
        }
        let save = Save { flush, watermark };
        if self.tasks_tx.try_send(Task::Save(save)).is_err() {
            // The thread is busy or has died. In the latter case, its error report stops the driver.
            return;
        }
        self.in_progress = true;
        (self.watermark, self.ticks_since_watermark) = (watermark, 0);
        if flush {
            (
                self.flushed_bytes,
                self.flushed_commands,
                self.ticks_since_flush,
            ) = (bytes, commands, 0);
        }
    }

    /// Tells the maintenance thread to record the loss of entries up to `index` and stop the group. Called on every
    /// tick until the group stops.
    pub(super) fn halt(&self, index: u64) {
        let _ = self.tasks_tx.try_send(Task::Halt { index });
    }

    /// Handles a completed task. Returns the log truncation that its flush allows, if any.
    pub(super) fn saved(&mut self, core: &mut Core, flushed_index: u64) -> Option<Job> {
        self.in_progress = false;
        if flushed_index <= self.flushed_index {
            return None;
        }
        // The maintenance thread may see an applied index before the driver does.
        self.flushed_index = flushed_index.min(core.applied_index());
        self.truncate(core)
    }

    /// Takes in the sizes of the entries from before the start. Returns the log truncation that is due, if any.
    pub(super) fn measured(&mut self, core: &mut Core, older: LogSizes) -> Option<Job> {
        self.sizes.prepend(older);
        self.truncate(core)
    }

    fn truncate(&mut self, core: &mut Core) -> Option<Job> {
        let first = self.truncation(core)?;
        match core.compact(first, self.flushed_index) {
            Ok(boundary) => {
                self.sizes.truncated(first);
                let stamp = core.stamp();
                Some(Job::Truncate {
                    first,
                    boundary,
                    stamp,
                })
            }
            Err(error) => {
                // The log is intact; the next flush retries.
                ::log::warn!(target: "raft", "failed to truncate the log at {first}: {error}");
                None
            }
        }
    }

    /// Handles a snapshot that has durably replaced the log and the state.
    pub(super) fn installed(&mut self, index: u64) {
        self.flushed_index = self.flushed_index.max(index);
        self.sizes = LogSizes::default();
    }

    /// First index to keep. Only entries beyond a retention limit and covered by the flushed state are dropped.
    fn truncation(&self, core: &Core) -> Option<u64> {
        // A snapshot's receiver needs the entries after it, or it would need another snapshot at once. Keep them, up to
        // `HOLD_FACTOR` times the retention.
        let mut retained = self.first_retained(core, 1);
        if let Some(shipped) = core.shipped_index() {
            retained = retained
                .min(shipped + 1)
                .max(self.first_retained(core, HOLD_FACTOR));
        }
        // Keep the newest durable entry: it carries the term and timestamp that the next leader needs.
        let newest = core.persisted_index().min(core.committed_index());
        let first = retained.min(self.flushed_index + 1).min(newest);
        (first > core.first_index()).then_some(first)
    }

    /// First index within `factor` times the retention limits.
    fn first_retained(&self, core: &Core, factor: u64) -> u64 {
        let entries = self.retention_entries.saturating_mul(factor);
        let by_entries = core.last_index().saturating_sub(entries) + 1;
        let bytes = self.retention_bytes.saturating_mul(factor);
        by_entries.max(self.sizes.first_within(bytes))
    }
}

#[cfg(test)]
mod tests;
