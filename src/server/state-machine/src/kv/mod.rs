//! The MVCC key-value store with etcd's semantics, as a pure state machine: no clock, randomness, blocking channels or
//! dependence on hash map order. Writes go through their command's [`storage::ApplyBatch`]; reads work on any
//! [`storage::Read`].
//!
//! The latest version of each live key is one row in `CURRENT`, so a range is one sequential scan however many old
//! versions exist. A version moves to `HISTORY` when it is overwritten or deleted. `REVISION` lists all changes in
//! order, for compaction and watches. Large values are in `LARGE`, and never move. See
//! `docs/internals/decisions/0002-current-and-history.md`.

mod attributes;
mod cache;
mod check;
mod compare;
mod counting;
mod counts;
mod create_delete_log;
mod delete;
mod error;
mod event;
mod expire;
mod footprint;
mod gaps;
mod hash;
mod history;
mod index;
mod intervals;
mod key;
mod label;
mod large;
mod meta;
mod page;
mod past;
mod plan;
mod range;
mod reader;
mod record;
mod rejection;
mod replay;
mod replicated;
mod resident;
mod response_limit;
mod scanned;
mod schedule;
mod search;
mod select;
mod skipped;
mod snapshot;
mod store;
mod subtotals;
mod sweep;
mod txn;
mod write;

pub use attributes::{Action, Attributes, DURATION_MS_MAX, Deadline, FORMAT as ATTRIBUTES_FORMAT};
pub use check::{
    check_delete_range, check_put, check_range, check_txn, grows, has_extensions, is_read_only,
    is_serializable, put_grows,
};
pub use error::ReadFailure;
pub use event::{COPIES_MAX as EVENT_COPIES_MAX, Event, LabelChange, Revision};
pub use footprint::{Footprint, Touched, grows_lease, lease_end_bytes};
pub use hash::HistoryHash;
pub use index::IndexRows;
pub use label::{Label, encode_labels};
pub use large::{BYTES_MIN as LARGE_VALUE_BYTES_MIN, FORMAT as LARGE_VALUE_FORMAT};
pub use page::{Page, PageRequest};
pub use reader::KvReader;
pub use rejection::Rejection;
pub use replay::{Interest, ReplayRequest, Replayed, replay};
pub use replicated::ReplicatedRows;
pub use schedule::{OUTAGE_MS, Overdue, Schedule};
pub use skipped::{REVISION_MAX, Skipped};
pub use store::Store;

use bytes::Bytes;
use protocol::etcdserverpb::{RangeRequest, RangeResponse};
use resident::Resident;
use snapshot::Snapshot;
use storage::{Family, Read};

/// User key -> latest version. Live keys only.
const CURRENT: Family = Family("kv_current");
/// Escaped user key, inverted revision -> replaced version or tombstone.
const HISTORY: Family = Family("kv_history");
/// Main and sub-revision -> what changed, and what it replaced.
const REVISION: Family = Family("kv_revision");
/// Main and sub-revision -> the value of that change, if it is large.
const LARGE: Family = Family::LARGE_VALUES;
/// Start key of a page -> live-key counts of its buckets.
const COUNT: Family = Family("kv_count");
/// The counters of the store, and the rows of `index`.
pub(crate) const META: Family = Family("kv_meta");

/// The column families owned by this state machine.
pub const FAMILIES: &[Family] = &[CURRENT, HISTORY, REVISION, COUNT, META, LARGE];

/// Serves a range request. Only the revision is set in the header. [`KvReader::range`] gives the same response at a
/// lower cost.
///
/// # Errors
/// Includes [`ReadFailure::TooLong`] when the response would exceed `bytes_max` of memory.
pub fn range<R: Read>(
    reader: &R,
    request: &RangeRequest,
    bytes_max: usize,
) -> Result<RangeResponse, ReadFailure> {
    range_with(reader, None, request, bytes_max)
}

fn range_with<R: Read>(
    reader: &R,
    resident: Option<&Resident>,
    request: &RangeRequest,
    mut bytes_max: usize,
) -> Result<RangeResponse, ReadFailure> {
    skipped::check(reader, request.revision)?;
    range::range(
        &Snapshot::open_with(reader, resident)?,
        request,
        &mut bytes_max,
    )
}

/// Computes etcd's hash of the changes up to `revision` (0: latest). Returns `None` if `keep_going` returns false.
pub fn history_hash<R: Read>(
    reader: &R,
    revision: i64,
    keep_going: impl Fn() -> bool,
) -> Result<Option<HistoryHash>, ReadFailure> {
    skipped::check(reader, revision)?;
    hash::hash(&Snapshot::open(reader)?, revision, keep_going)
}

/// Marks one row as read or rebuilt, for the tests that bound the cost of an operation. Does nothing outside tests.
fn visited() {
    #[cfg(test)]
    tests::meter::add(1);
}

#[cfg(test)]
mod testing;
/// The exclusive end of the range of `prefix`; a single zero byte if it is unbounded.
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let Some(last) = prefix.iter().rposition(|byte| *byte != u8::MAX) else {
        return Bytes::from_static(b"\0");
    };
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Bytes::from(end)
}

#[cfg(test)]
mod tests;
