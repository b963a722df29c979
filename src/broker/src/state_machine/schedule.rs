//! Decides when a leader writes a snapshot, so that a log stays within five times the size of its state.
//!
//! A log has the last complete snapshot, commands of up to twice that size, and the next snapshot. That leaves room for
//! one more snapshot's worth of chunks whose leader has lost the lead. Chunks beyond that are *held*: they stay
//! uncommitted until their snapshot is complete, and so the next leader can remove them.

use super::Snapshot;
use mutants::mutant;

/// A snapshot is due after this many bytes of commands, and after this many times the size of the last one.
const SNAPSHOT_BYTES: u64 = if cfg!(test) { 2 << 10 } else { 1 << 20 };
const SNAPSHOT_FACTOR: u64 = 2;
/// Snapshots count as overdue once the commands since the last complete one take this many snapshot intervals.
const OVERDUE_FACTOR: u64 = 64;
/// A snapshot is also due if the log is this many times as large as the state, which must then have shrunk.
const SHRUNK_FACTOR: u64 = 5;
/// The state is measured only if its log has at least this size.
const MEASURED_BYTES_MIN: u64 = 4 * SNAPSHOT_BYTES;
/// The pause after a measurement is this time, plus this many times as long as the measurement took.
const MEASURE_PAUSE_MS: u64 = 10_000;
const MEASURE_PAUSE_FACTOR: u64 = 50;

/// The sizes of what an applier has passed in its log.
#[derive(Default)]
pub(crate) struct Schedule {
    /// The size of the last complete snapshot.
    snapshot_bytes: u64,
    /// The size of the chunks since that snapshot. Unless one is being written, they are abandoned.
    chunk_bytes: u64,
    /// The size of all commands.
    command_bytes: u64,
    /// The value of `command_bytes` when the last snapshot began.
    begun_bytes: u64,
    /// The value of `command_bytes` when the last complete snapshot began.
    covered_bytes: u64,
    /// The value of `command_bytes` when the state was last measured.
    measured_bytes: u64,
    /// The earliest time for the next measurement.
    next_measure_ms: u64,
}

/// What a leader that is not writing a snapshot should do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    Nothing,
    /// The state will have to be measured, even if no more commands come.
    Later,
    /// Write a snapshot unless the state [exceeds] this size.
    Measure {
        bytes: u64,
    },
    Snapshot,
}

/// Whether the `pieces` of a state have more than `bytes`. It takes no more pieces than that.
pub(crate) fn exceeds(mut pieces: Snapshot, bytes: u64) -> bool {
    let mut total = 0;
    pieces.any(|piece| {
        total += (size_of::<u64>() + piece.len()) as u64;
        total > bytes
    })
}

impl Schedule {
    pub(super) fn add_command(&mut self, bytes: u64) {
        self.command_bytes += bytes;
    }

    pub(super) fn add_chunk(&mut self, bytes: u64) {
        self.chunk_bytes += bytes;
    }

    /// Records that the applier has passed the first chunk of a snapshot.
    pub(super) fn begin(&mut self) {
        self.begun_bytes = self.command_bytes;
        if mutant!(CountsAbandonedSnapshots) {
            self.covered_bytes = self.command_bytes;
        }
    }

    /// Records that the applier has passed the last chunk of a snapshot of `bytes`.
    pub(super) fn complete(&mut self, bytes: u64) {
        self.snapshot_bytes = bytes;
        self.chunk_bytes = 0;
        self.covered_bytes = self.begun_bytes;
        self.measured_bytes = self.begun_bytes;
    }

    /// Records that a measurement begins.
    pub(crate) fn begin_measure(&mut self) {
        self.measured_bytes = self.command_bytes;
    }

    /// Records that a measurement has ended at `now_ms`, after `took_ms`.
    pub(crate) fn end_measure(&mut self, now_ms: u64, took_ms: u64) {
        self.next_measure_ms = now_ms + MEASURE_PAUSE_MS + MEASURE_PAUSE_FACTOR * took_ms;
    }

    /// Has the state measured again, because the snapshot that a measurement has called for may be missing.
    pub(crate) fn forget_measure(&mut self) {
        self.measured_bytes = self.covered_bytes;
    }

    fn interval(&self) -> u64 {
        SNAPSHOT_BYTES.max(SNAPSHOT_FACTOR * self.snapshot_bytes)
    }

    fn uncovered_bytes(&self) -> u64 {
        self.command_bytes - self.covered_bytes
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.uncovered_bytes() > OVERDUE_FACTOR * self.interval()
    }

    /// What is due at `now_ms`, once the applier has passed all chunks in the log.
    pub(crate) fn due(&self, now_ms: u64) -> Due {
        let log_bytes = self.snapshot_bytes + self.uncovered_bytes();
        let has_abandoned = self.chunk_bytes > 0 && !mutant!(CountsAbandonedSnapshots);
        if self.uncovered_bytes() >= self.interval() || has_abandoned {
            Due::Snapshot
        } else if log_bytes < MEASURED_BYTES_MIN
            || self.measured_bytes == self.command_bytes
            || mutant!(IgnoresShrinking)
        {
            Due::Nothing
        } else if now_ms < self.next_measure_ms {
            Due::Later
        } else {
            Due::Measure {
                bytes: log_bytes / SHRUNK_FACTOR,
            }
        }
    }

    /// How many bytes of a snapshot that begins now may be committed before it is complete.
    pub(super) fn unheld_bytes(&self) -> u64 {
        match self.chunk_bytes {
            0 => u64::MAX,
            _ if mutant!(HoldsNoChunks) => u64::MAX,
            _ if mutant!(CountsAbandonedSnapshots) => u64::MAX,
            abandoned => self.snapshot_bytes.saturating_sub(abandoned),
        }
    }
}
