//! Serves a range request: normalizes its options, picks a read strategy and builds the response.

use super::error::ReadFailure;
use super::key::Span;
use super::past;
use super::record::Record;
use super::select::{self, Selection};
use super::snapshot::Snapshot;
use protocol::etcdserverpb::range_request::{SortOrder, SortTarget};
use protocol::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use protocol::mvccpb::KeyValue;
use storage::{Read, Result};

/// Serves `request` from `snapshot` and subtracts the response size from `bytes_left`, failing if it does not fit. Only
/// the revision is set in the header.
pub(super) fn range<R: Read>(
    snapshot: &Snapshot<'_, R>,
    request: &RangeRequest,
    bytes_left: &mut usize,
) -> std::result::Result<RangeResponse, ReadFailure> {
    let at = snapshot.resolve(request.revision)?;
    let span = Span::new(&request.key, &request.range_end);
    let plan = Plan::new(request, *bytes_left);
    let selection = find(snapshot, request, span, at, &plan)?;
    let bytes = selection.bytes;
    *bytes_left = bytes_left.checked_sub(bytes).ok_or(ReadFailure::TooLong)?;
    Ok(RangeResponse {
        header: Some(ResponseHeader {
            revision: snapshot.revision,
            ..ResponseHeader::default()
        }),
        kvs: selection.kvs,
        more: selection.more,
        count: i64::try_from(selection.count).unwrap_or(i64::MAX),
    })
}

fn find<R: Read>(
    snapshot: &Snapshot<'_, R>,
    request: &RangeRequest,
    span: Span<'_>,
    at: i64,
    plan: &Plan,
) -> Result<Selection> {
    let is_newest = at >= snapshot.revision;
    match (span, plan.strategy) {
        _ if request.count_only => Ok(Selection {
            count: past::count(snapshot, span, at)?,
            ..Selection::default()
        }),
        (Span::Key(_), _) => select::single(snapshot, request, plan, at),
        (Span::Range { start, end }, Strategy::Ascending) if is_newest && request.limit > 0 => {
            select::ascending(snapshot, start, end, plan)
        }
        (Span::Range { end, .. }, Strategy::Ascending) => {
            select::ascending_at(snapshot, span, end, at, plan)
        }
        (Span::Range { start, end }, Strategy::Descending) if is_newest => {
            select::descending(snapshot, start, end, plan)
        }
        _ => select::selected(snapshot, span, at, plan),
    }
}

/// Whether the result is a prefix or suffix of the range, independent of the stored values and revisions.
pub(super) fn is_by_key(request: &RangeRequest) -> bool {
    Plan::new(request, 0).strategy != Strategy::Selected
}

/// The read strategy for a range.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Strategy {
    /// Unfiltered, in key order.
    Ascending,
    /// Unfiltered, in reverse key order.
    Descending,
    /// Filtered, or sorted by something other than the key.
    Selected,
}

/// The normalized options of a request.
pub(super) struct Plan {
    strategy: Strategy,
    pub(super) limit: usize,
    pub(super) keys_only: bool,
    /// Memory limit for the response.
    pub(super) bytes_max: usize,
    pub(super) target: SortTarget,
    descends: bool,
    mod_revisions: (i64, i64),
    create_revisions: (i64, i64),
}

impl Plan {
    pub(super) fn new(request: &RangeRequest, bytes_max: usize) -> Self {
        // Validation rejects unknown orders and targets; here they fall back to the default.
        let target = SortTarget::try_from(request.sort_target).unwrap_or(SortTarget::Key);
        let descends = SortOrder::try_from(request.sort_order) == Ok(SortOrder::Descend);
        let bound = |max: i64| if max == 0 { i64::MAX } else { max };
        let mod_revisions = (request.min_mod_revision, bound(request.max_mod_revision));
        let create_revisions = (
            request.min_create_revision,
            bound(request.max_create_revision),
        );
        let everything = |(min, max): (i64, i64)| min <= 0 && max == i64::MAX;
        let strategy = match (target, descends) {
            _ if !everything(mod_revisions) || !everything(create_revisions) => Strategy::Selected,
            (SortTarget::Key, false) => Strategy::Ascending,
            (SortTarget::Key, true) => Strategy::Descending,
            _ => Strategy::Selected,
        };
        let limit = usize::try_from(request.limit)
            .ok()
            .filter(|limit| *limit > 0)
            .unwrap_or(usize::MAX);
        Plan {
            strategy,
            limit,
            keys_only: request.keys_only,
            bytes_max,
            target,
            descends,
            mod_revisions,
            create_revisions,
        }
    }

    pub(super) fn matches_filters(&self, record: &Record<'_>) -> bool {
        let within = |(min, max): (i64, i64), revision: i64| min <= revision && revision <= max;
        within(self.mod_revisions, record.mod_revision)
            && within(self.create_revisions, record.create_revision)
    }

    pub(super) fn is_sorted_by_walk(&self) -> bool {
        self.target == SortTarget::Key && !self.descends
    }

    /// Sorts entries that were collected in key order. Stable, so ties keep key order.
    pub(super) fn sort(&self, kvs: &mut [KeyValue]) {
        let number: fn(&KeyValue) -> i64 = match self.target {
            SortTarget::Version => |kv| kv.version,
            SortTarget::Create => |kv| kv.create_revision,
            SortTarget::Mod => |kv| kv.mod_revision,
            SortTarget::Key => {
                return kvs.sort_by(|a, b| directed(self.descends, a.key.cmp(&b.key)));
            }
            SortTarget::Value => {
                return kvs.sort_by(|a, b| directed(self.descends, a.value.cmp(&b.value)));
            }
        };
        kvs.sort_by(|a, b| directed(self.descends, number(a).cmp(&number(b))));
    }
}

fn directed(descends: bool, ordering: std::cmp::Ordering) -> std::cmp::Ordering {
    if descends {
        ordering.reverse()
    } else {
        ordering
    }
}
