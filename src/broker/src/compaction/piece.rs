//! The result of a pass for some consecutive records, which one rewrite puts in their place.

use std::sync::Arc;

use broker_log::compaction::gap;
use bytes::Bytes;

use super::runs::Run;
use crate::Record;

/// A piece also counts one byte for this many that it replaces, so that space is freed while the pass runs.
const REPLACED_FACTOR: u64 = 16;
/// The memory that a record takes besides its bytes.
const RECORD_OVERHEAD_BYTES: u64 = 96;

/// The filtered records that no rewrite has taken yet.
#[derive(Default)]
pub(super) struct Piece {
    pub(super) offset: u64,
    pub(super) records: Vec<Record>,
    /// The records, once the piece is complete.
    pub(super) complete: Option<Arc<[Record]>>,
    /// The gap that follows `records`, and may still grow.
    open_gap: Option<Run>,
    pub(super) bytes: u64,
    pub(super) replaced_bytes: u64,
    pub(super) is_changed: bool,
}

impl Piece {
    /// An empty piece that begins at `offset`.
    pub(super) fn at(offset: u64) -> Piece {
        Piece {
            offset,
            ..Piece::default()
        }
    }

    pub(super) fn close_gap(&mut self) {
        if let Some(open) = self.open_gap.take() {
            let record = gap(open.offsets, open.epoch, open.time_ms);
            self.bytes += record.bytes();
            self.records.push(record);
        }
    }

    pub(super) fn keep(&mut self, mut record: Record) {
        self.close_gap();
        // The value would keep the whole buffer of its read in memory.
        record.value = Bytes::copy_from_slice(&record.value);
        self.bytes += record.bytes();
        self.records.push(record);
    }

    /// Puts a gap in place of a run.
    pub(super) fn remove(&mut self, run: Run) {
        if !self.open_gap.as_mut().is_some_and(|open| open.merge(&run)) {
            self.close_gap();
            self.open_gap = Some(run);
        }
    }

    pub(super) fn weight(&self) -> u64 {
        self.bytes
            + RECORD_OVERHEAD_BYTES * self.records.len() as u64
            + self.replaced_bytes / REPLACED_FACTOR
    }
}
