//! Serves a range request: normalizes its options, picks a read strategy and builds the response.

use super::error::ReadFailure;
use super::key::Span;
use super::past;
use super::plan::{Plan, Strategy};
use super::select::{self, Selection};
use super::snapshot::Snapshot;
use protocol::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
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
