//! Searches a node's state by label, for clients, for caches and for the comparison of its indexes with the model.

use super::Running;
use crate::workload::Search;
use crate::world::Env;
use protocol::etcdserverpb::{RangeResponse, ResponseHeader};
use state_machine::kv::{PageRequest, ReadFailure};

const RULE: &str = "the keys and the index of their labels match the model";

impl Running {
    /// Reads the first page of a search and its count, in the form of a range's response.
    pub(crate) fn search(&self, search: &Search) -> Result<RangeResponse, ReadFailure> {
        let (kv, view, range) = (&self.published.kv, self.state.view(), &search.range);
        let limit = usize::try_from(range.limit).ok().filter(|limit| *limit > 0);
        let request = PageRequest {
            key: range.key.clone(),
            range_end: range.range_end.clone(),
            keys_max: limit.unwrap_or(usize::MAX),
            bytes_max: usize::MAX,
            with_attributes: true,
            label: search.label.clone(),
            ..PageRequest::default()
        };
        let page = kv.page(&view, &request)?;
        let (_, count) = kv.count(&view, &range.key, &range.range_end, search.label.as_ref())?;
        Ok(RangeResponse {
            header: Some(ResponseHeader {
                revision: page.read_at,
                ..ResponseHeader::default()
            }),
            kvs: page.kvs,
            more: page.more,
            count: count.cast_signed(),
        })
    }

    /// Compares the keys, the index of labels and the number of deadlines with the model.
    pub(crate) fn check_indexes(&self, env: &mut Env) {
        if !env.options.attributes {
            return;
        }
        let revision = self.revision();
        for search in Search::each() {
            match self.search(&search) {
                Ok(found) => env.check.listed(RULE, &search, revision, &found.kvs),
                Err(error) => env.check.fail(RULE, || format!("{search:?}: {error:?}")),
            }
        }
        let deadlines = self.published.kv.deadlines.count();
        env.check.counted_deadlines(revision, deadlines);
    }
}
