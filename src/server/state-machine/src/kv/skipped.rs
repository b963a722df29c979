//! Revisions that the store jumped over after a restore, a forced recovery or an import. Clients may remember them from
//! a history that this store does not have, so a read or a watch at one of them is rejected as compacted.
//!
//! Applying a command never depends on these ranges. An older member that receives them in a snapshot ignores them and
//! still reaches the same state.

use super::error::{Corruption, ReadFailure};
use super::{META, Rejection};
use crate::versioned::{decode, encode};
use protocol::etcdserverpb::TxnRequest;
use protocol::etcdserverpb::request_op::Request;
use std::ops::Range;
use storage::{ApplyBatch, Read, Result};

const KEY: &[u8] = b"skipped";

/// The highest revision to which the store may jump. It leaves room for any number of writes.
pub const REVISION_MAX: i64 = 1 << 62;

/// A revision that every version of the store rejects as compacted inside a transaction.
const ALWAYS_COMPACTED: i64 = -2;

/// The skipped ranges in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Skipped(Vec<Range<i64>>);

impl Skipped {
    pub(super) fn load<R: Read>(reader: &R) -> Result<Skipped> {
        let Some(bytes) = reader.get(META, KEY)? else {
            return Ok(Skipped::default());
        };
        let is_valid = |ranges: &Vec<Range<i64>>| {
            let bounds = ranges.iter().flat_map(|range| [range.start, range.end]);
            [1].into_iter().chain(bounds).is_sorted()
        };
        let ranges = decode(&bytes).ok().filter(is_valid).ok_or(Corruption {
            family: META,
            reason: "the skipped revisions cannot be decoded",
        })?;
        Ok(Skipped(ranges))
    }

    /// Stores one more range, and drops those that a compaction has covered.
    pub(super) fn add(&mut self, range: Range<i64>, compacted: i64, batch: &mut ApplyBatch<'_>) {
        self.0.push(range);
        self.0
            .retain(|range| !range.is_empty() && range.end > compacted);
        batch.put(META, KEY, &encode(&self.0));
    }

    /// The first revision after the skipped range that contains `revision`; `None` if it was not skipped.
    pub fn next_after(&self, revision: i64) -> Option<i64> {
        let range = self.0.iter().find(|range| range.contains(&revision))?;
        Some(range.end)
    }

    /// How many revisions were skipped among the last `count` real revisions up to `newest`.
    pub fn among_newest(&self, newest: i64, count: i64) -> i64 {
        let mut skipped = 0;
        for range in self.0.iter().rev().filter(|range| range.end <= newest) {
            if newest - range.end - skipped >= count {
                break;
            }
            skipped += range.end - range.start;
        }
        skipped
    }

    /// Rewrites the reads of a transaction that name a skipped revision, so that it fails as compacted if one of them
    /// is in the branch taken. The nesting depth must have been checked.
    pub fn mark_reads(&self, txn: &mut TxnRequest) {
        for operation in txn.success.iter_mut().chain(&mut txn.failure) {
            match &mut operation.request {
                Some(Request::RequestRange(range)) if self.next_after(range.revision).is_some() => {
                    range.revision = ALWAYS_COMPACTED;
                }
                Some(Request::RequestTxn(nested)) => self.mark_reads(nested),
                _ => {}
            }
        }
    }
}

/// Rejects a read at a skipped revision. A read of the latest revision costs no lookup.
pub(super) fn check<R: Read>(reader: &R, revision: i64) -> std::result::Result<(), ReadFailure> {
    if revision > 0 && Skipped::load(reader)?.next_after(revision).is_some() {
        return Err(Rejection::Compacted.into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_revisions_do_not_count_as_history() {
        // The real revisions are 1 to 5, 100 to 102, 200 and 201.
        let skipped = Skipped(vec![6..100, 103..200]);
        let oldest_kept = |count| 201 - count - skipped.among_newest(201, count);
        let expected = [201, 200, 102, 101, 100, 5, 4];
        assert_eq!([0, 1, 2, 3, 4, 5, 6].map(oldest_kept), expected);
        let next = [5, 6, 99, 100, 199].map(|revision| skipped.next_after(revision));
        assert_eq!(next, [None, Some(100), Some(100), None, Some(200)]);
    }
}
