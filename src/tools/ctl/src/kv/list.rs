//! `placement-ctl kv list`

use std::io::{self, Write};

use placement_model::counted;
use protocol::placement::v1::{
    Consistency, Item, ListPrefixRequest, ListPrefixResponse, SearchRequest,
};
use serde::Serialize;

use super::arguments::List;
use super::attributes::Columns;
use crate::Error;
use crate::flags::bytes;
use crate::output::{ItemView, Output, escaped, shortened, table};
use crate::session::{Effect, Session};

/// Page size with values: 100 of the largest values fit the maximum response.
const PAGE_KEYS_MAX: u32 = 100;

/// Page size with `--keys-only`.
const PAGE_BARE_KEYS_MAX: u32 = 1000;

#[derive(Serialize)]
struct Listed {
    revision: i64,
    more: bool,
    items: Vec<ItemView>,
}

/// Keys read so far, all of one revision.
struct Found {
    revision: i64,
    more: bool,
    items: Vec<Item>,
}

impl Found {
    fn add(&mut self, page: ListPrefixResponse) {
        if self.revision == 0 {
            self.revision = page.revision;
        }
        // Stop at an empty page even if `more` is set, or the same page would be requested forever.
        self.more = page.more && !page.items.is_empty();
        self.items.extend(page.items);
    }
}

/// Lists keys.
pub async fn run(session: Session, output: &Output, list: &List) -> Result<(), Error> {
    let found = read(&session, list, output.limit(list.limit)).await?;
    let listed = Listed {
        revision: found.revision,
        more: found.more,
        items: found
            .items
            .iter()
            .map(|item| ItemView::new(item, !list.keys_only))
            .collect(),
    };
    output.print(&listed, |_| {
        if list.keys_only {
            keys_table(&found.items)
        } else {
            items_table(&found.items)
        }
    })?;
    if found.more {
        // Only a hint, so a write error is ignored.
        let _ = writeln!(
            io::stderr(),
            "only the first {}; --limit 0 lists all",
            counted(found.items.len(), "key")
        );
    }
    Ok(())
}

/// Reads all pages: at the revision of the first, for a consistent listing, unless they are found by a label.
async fn read(session: &Session, list: &List, limit: usize) -> Result<Found, Error> {
    let mut found = Found {
        revision: list.revision,
        more: true,
        items: Vec::new(),
    };
    let page_max = if list.keys_only {
        PAGE_BARE_KEYS_MAX
    } else {
        PAGE_KEYS_MAX
    };
    while found.more && (limit == 0 || found.items.len() < limit) {
        let wanted = match limit {
            0 => page_max,
            limit => {
                u32::try_from(limit - found.items.len()).map_or(page_max, |rest| rest.min(page_max))
            }
        };
        let request = ListPrefixRequest {
            prefix: bytes(&list.prefix),
            limit: wanted,
            after_key: found
                .items
                .last()
                .map(|item| item.key.clone())
                .unwrap_or_default(),
            consistency: Consistency::Linearizable.into(),
            revision: found.revision,
            keys_only: list.keys_only,
        };
        let send = async || {
            let request = request.clone();
            if list.label.is_none() {
                return session.kv().list_prefix(session.request(request)).await;
            }
            let search = SearchRequest {
                label: list.label.clone(),
                prefix: request.prefix,
                limit: request.limit,
                after_key: request.after_key,
                consistency: request.consistency,
                keys_only: request.keys_only,
            };
            session.kv().search(session.request(search)).await
        };
        let page = session.call(Effect::Read, send).await?;
        found.add(page);
    }
    Ok(found)
}

fn keys_table(items: &[Item]) -> String {
    table(&["KEY"], items.iter().map(|item| vec![escaped(&item.key)]))
}

fn items_table(items: &[Item]) -> String {
    let columns = Columns::of(items);
    let row = |item: &Item| {
        let first = vec![
            escaped(&item.key),
            shortened(&item.value),
            item.version.to_string(),
            item.mod_revision.to_string(),
        ];
        columns.row(first, item)
    };
    table(
        &columns.header(&["KEY", "VALUE", "VERSION", "MODIFIED"]),
        items.iter().map(row),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_page_sets_revision_and_empty_page_ends_list() {
        let page = |revision, keys: &[&'static str], more| ListPrefixResponse {
            revision,
            items: keys
                .iter()
                .map(|key| Item {
                    key: (*key).into(),
                    ..Item::default()
                })
                .collect(),
            more,
        };
        let mut found = Found {
            revision: 0,
            more: true,
            items: Vec::new(),
        };
        found.add(page(7, &["a"], true));
        assert!(found.more);
        found.add(page(9, &["b"], true));
        assert_eq!((found.revision, found.items.len()), (7, 2));
        found.add(page(9, &[], true));
        assert!(!found.more, "nothing would ever come");
    }
}
