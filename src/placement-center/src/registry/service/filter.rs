//! Registry filters and filtered pagination.

use super::translate;
use crate::error::ServiceError;
use crate::placement::service::names::any_node;
use protocol::placement::v1::{self as wire, Kind};
use registry::entity::{ClusterId, Entry, EntryKey, Key, NodeId};
use registry::{Event, State};
use state::registry::RegistryFilter;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

/// Maximum entries scanned for one page: about a millisecond of work.
const SCANNED_MAX: usize = 20_000;
/// Size limit of a page's entries, so that it fits into one message.
const PAGE_BYTES: usize = 512 * 1024;

/// Selects registry entries by kind, name and broker.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    /// Empty means all kinds.
    kinds: BTreeSet<Kind>,
    name: String,
    is_prefix: bool,
    node: Option<NodeId>,
}

/// One page of matching entries.
#[derive(Debug, Default)]
pub(super) struct Page {
    pub(super) entries: Vec<(EntryKey, Arc<Entry>)>,
    /// Whether more entries may follow `last`.
    pub(super) more: bool,
    /// The last key scanned, matching or not.
    pub(super) last: Option<Key>,
}

impl RegistryFilter for Filter {
    fn matches_entry(&self, key: &Key, entry: &Entry) -> bool {
        let concerns = |node| *key == Key::Node(node) || entry.concerns(node);
        self.matches_key(key) && self.node.is_none_or(concerns)
    }

    fn matches_event(&self, event: &Event) -> bool {
        self.matches_key(&event.entry_key.key) && self.node.is_none_or(|node| event.concerns(node))
    }
}

impl Filter {
    /// Validates the filter of a request.
    pub(crate) fn new(filter: Option<wire::Filter>) -> Result<Filter, ServiceError> {
        let filter = filter.unwrap_or_default();
        let kinds = filter.kinds.iter().map(|kind| match Kind::try_from(*kind) {
            Ok(Kind::Unspecified) | Err(_) => Err(ServiceError::Invalid("unknown entry kind")),
            Ok(kind) => Ok(kind),
        });
        Ok(Filter {
            kinds: kinds.collect::<Result<_, _>>()?,
            name: filter.name,
            is_prefix: filter.prefix,
            node: any_node(filter.node),
        })
    }

    fn matches_key(&self, key: &Key) -> bool {
        if !self.kinds.is_empty() && !self.kinds.contains(&translate::kind(key)) {
            return false;
        }
        let name = translate::name(key);
        match self.is_prefix {
            true => name.starts_with(&self.name),
            false => self.name.is_empty() || name == self.name,
        }
    }

    /// Returns up to `limit` matching entries after the key `after`.
    pub(super) fn page(
        &self,
        state: &State,
        cluster: ClusterId,
        after: Option<Key>,
        limit: usize,
    ) -> Page {
        let mut page = Page::default();
        let (mut scanned, mut bytes) = (0, 0);
        for (mut start, end) in self.ranges() {
            if let Some(after) = &after {
                if end.as_ref().is_some_and(|end| after >= end) {
                    continue;
                }
                if !matches!(&start, Bound::Included(start) if after < start) {
                    start = Bound::Excluded(after.clone());
                }
            }
            for (place, entry) in state.entries_from(cluster, start) {
                if end.as_ref().is_some_and(|end| place.key >= *end) {
                    break;
                }
                if page.entries.len() == limit || scanned == SCANNED_MAX || bytes >= PAGE_BYTES {
                    page.more = true;
                    return page;
                }
                let is_ordered = !self.kinds.is_empty() && translate::is_sorted(&place.key);
                if is_ordered && !self.matches_key(&place.key) {
                    break;
                }
                scanned += 1;
                if self.matches_entry(&place.key, entry) {
                    bytes += place.size() + entry.size();
                    page.entries.push((place.clone(), Arc::clone(entry)));
                }
                page.last = Some(place.key.clone());
            }
        }
        page
    }

    /// The half-open key ranges to scan, in order: one per kind, starting at the filter's name.
    fn ranges(&self) -> Vec<(Bound<Key>, Option<Key>)> {
        if self.kinds.is_empty() {
            return vec![(Bound::Unbounded, None)];
        }
        let ranges = self.kinds.iter().map(|kind| {
            let start = translate::first_key(*kind, &self.name);
            let next = Kind::try_from(i32::from(*kind) + 1).ok();
            let end = next.map(|next| translate::first_key(next, ""));
            (Bound::Included(start), end)
        });
        ranges.collect()
    }
}
