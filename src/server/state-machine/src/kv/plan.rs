//! The normalized options of a range request, and the strategy that serves them.

use protocol::etcdserverpb::RangeRequest;
use protocol::etcdserverpb::range_request::{SortOrder, SortTarget};
use protocol::mvccpb::KeyValue;

use super::record::Record;

/// The read strategy for a range.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Strategy {
    /// Unfiltered, in key order.
    Ascending,
    /// Unfiltered, in reverse key order.
    Descending,
    /// Filtered, or sorted by something other than the key.
    Selected,
}

/// The normalized options of a request.
pub(super) struct Plan {
    pub(super) strategy: Strategy,
    pub(super) limit: usize,
    pub(super) keys_only: bool,
    pub(super) with_attributes: bool,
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
            with_attributes: request.with_attributes,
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
