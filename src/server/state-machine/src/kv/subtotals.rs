//! Lets the pages of a long range share one count. Every page reports how many keys follow it, and summing their
//! buckets would make a page dearer the longer the range is.
//!
//! A long count leaves subtotals behind: for every few thousand keys, how many precede that key. A later count with the
//! same end sums buckets only up to the next subtotal, and [`CreateDeleteLog`] corrects the rest to its own revision.

use super::create_delete_log::CreateDeleteLog;
use super::key::Span;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

// Tiny in tests, so that a few keys cover every case.

/// Buckets between two subtotals.
const INTERVAL_BUCKETS: usize = if cfg!(test) { 2 } else { 128 };
/// A count with fewer subtotals is cheaper to repeat than to correct.
const SUBTOTALS_MIN: usize = if cfg!(test) { 1 } else { 8 };
/// Memory limit of one count: about 13 million keys of 40 bytes. Keys beyond it get no subtotals.
const COUNT_BYTES_MAX: usize = if cfg!(test) { 8 << 10 } else { 256 << 10 };
/// Counts that are kept.
const COUNTS_MAX: usize = if cfg!(test) { 2 } else { 16 };

/// Recent long counts, at most one per end key, oldest first. They affect only cost, never results.
#[derive(Debug, Default)]
pub(super) struct Subtotals(Mutex<VecDeque<Arc<Counted>>>);

/// A finished count of `start..end`.
#[derive(Debug)]
struct Counted {
    start: Vec<u8>,
    end: Option<Vec<u8>>,
    revision: i64,
    total: u64,
    /// In key order.
    subtotals: Vec<Subtotal>,
}

#[derive(Debug)]
struct Subtotal {
    key: Vec<u8>,
    /// Live keys of the range that are below `key`.
    before: u64,
}

/// The last part of a range, whose count is known.
#[derive(Debug)]
pub(super) struct Suffix {
    pub(super) start: Vec<u8>,
    pub(super) keys: u64,
}

/// Collects the subtotals of a count in progress.
#[derive(Debug, Default)]
pub(super) struct Recorder {
    subtotals: Vec<Subtotal>,
    buckets: usize,
    bytes: usize,
}

impl Recorder {
    /// Notes that `before` keys of the range precede the bucket that starts at `key`.
    pub(super) fn bucket(&mut self, key: &[u8], before: u64) {
        self.buckets += 1;
        if !self.buckets.is_multiple_of(INTERVAL_BUCKETS) {
            return;
        }
        self.bytes += size_of::<Subtotal>() + key.len();
        if self.bytes <= COUNT_BYTES_MAX {
            let key = key.to_vec();
            self.subtotals.push(Subtotal { key, before });
        }
    }
}

impl Subtotals {
    /// A suffix of `start..end` that begins soon after `start`, and its count at `revision`.
    pub(super) fn suffix(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        revision: i64,
        create_delete_log: &CreateDeleteLog,
    ) -> Option<Suffix> {
        let covers = |counted: &&Arc<Counted>| {
            counted.end.as_deref() == end && counted.start.as_slice() <= start
        };
        let counted = self.0.lock().iter().find(covers).cloned()?;
        let subtotals = &counted.subtotals;
        let next = subtotals.get(subtotals.partition_point(|at| at.key.as_slice() <= start))?;
        let span = Span::Range {
            start: &next.key,
            end,
        };
        let growth = if counted.revision <= revision {
            create_delete_log
                .between(span, counted.revision, revision)?
                .growth
        } else {
            -create_delete_log
                .between(span, revision, counted.revision)?
                .growth
        };
        Some(Suffix {
            start: next.key.clone(),
            keys: (counted.total - next.before).checked_add_signed(growth)?,
        })
    }

    /// Keeps the subtotals of `start..end`, which held `total` keys at `revision`, if the range is long.
    pub(super) fn keep(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        revision: i64,
        total: u64,
        recorder: Recorder,
    ) {
        let bounds_bytes = start.len() + end.map_or(0, <[u8]>::len);
        if recorder.subtotals.len() < SUBTOTALS_MIN || bounds_bytes > COUNT_BYTES_MAX {
            return;
        }
        let counted = Arc::new(Counted {
            start: start.to_vec(),
            end: end.map(<[u8]>::to_vec),
            revision,
            total,
            subtotals: recorder.subtotals,
        });
        let mut kept = self.0.lock();
        kept.retain(|other| other.end != counted.end);
        if kept.len() == COUNTS_MAX {
            kept.pop_front();
        }
        kept.push_back(counted);
    }
}
