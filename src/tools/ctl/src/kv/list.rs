//! `placement-ctl kv list`

use std::io::{self, Write};

use bytes::Bytes;
use conventions::refusal::Refusal;
use placement_model::counted;
use protocol::placement::v1::{
    Consistency, Item, ListPrefixRequest, ListPrefixResponse, SearchRequest,
};
use serde::Serialize;

use super::arguments::List;
use super::attributes::Columns;
use crate::Error;
use crate::flags::{Format, bytes};
use crate::output::listing::{Element, Elements, Rows};
use crate::output::{ItemView, Output, escaped, shortened};
use crate::session::{Effect, Session};

/// The center's largest page. It also ends a page of large values early.
const PAGE_KEYS_MAX: u32 = 10_000;

/// The JSON result, without its items.
#[derive(Serialize)]
struct Listed {
    revision: i64,
    more: bool,
    items: [(); 0],
}

/// How far a list has been read.
struct Found {
    revision: i64,
    more: bool,
    count: usize,
    last_key: Bytes,
}

impl Found {
    fn new(revision: i64) -> Found {
        Found {
            revision,
            more: true,
            count: 0,
            last_key: Bytes::new(),
        }
    }

    fn add(&mut self, page: &ListPrefixResponse) {
        if self.revision == 0 {
            self.revision = page.revision;
        }
        // Stop at an empty page even if `more` is set, or the same page would be requested forever.
        self.more = page.more && !page.items.is_empty();
        self.count += page.items.len();
        if let Some(last) = page.items.last() {
            self.last_key = last.key.clone();
        }
    }
}

/// Lists keys.
pub async fn run(session: Session, output: &Output, list: &List) -> Result<(), Error> {
    let limit = output.limit(list.limit);
    let found = if output.format() == Some(Format::Json) {
        let mut elements = Elements::default();
        let mut add = |items: &[Item]| -> io::Result<()> {
            for item in items {
                elements.push(&Element::new(&ItemView::new(item, !list.keys_only))?);
            }
            Ok(())
        };
        let found = read(&session, list, limit, &mut add).await?;
        let listed = Listed {
            revision: found.revision,
            more: found.more,
            items: [],
        };
        elements.print(&listed, "items")?;
        found
    } else {
        let mut rows = if list.keys_only {
            Rows::new(&["KEY"], &[])
        } else {
            let titles = ["KEY", "VALUE", "VERSION", "MODIFIED"];
            Rows::new(&titles, &Columns::ALL.header(&[]))
        };
        let mut add = |items: &[Item]| -> io::Result<()> {
            for item in items {
                rows.push(row(item, list.keys_only));
            }
            Ok(())
        };
        let found = read(&session, list, limit, &mut add).await?;
        rows.print(output, None)?;
        found
    };
    if found.more {
        // Only a hint, so a write error is ignored.
        let _ = writeln!(
            io::stderr(),
            "only the first {}; --limit 0 lists all",
            counted(found.count, "key")
        );
    }
    Ok(())
}

/// Passes all pages to `add`: at the revision of the first, for a consistent listing, unless they are found by a label.
async fn read(
    session: &Session,
    list: &List,
    limit: usize,
    add: &mut (dyn FnMut(&[Item]) -> io::Result<()> + Send),
) -> Result<Found, Error> {
    let mut found = Found::new(list.revision);
    while found.more && (limit == 0 || found.count < limit) {
        let wanted = match limit {
            0 => PAGE_KEYS_MAX,
            limit => u32::try_from(limit - found.count)
                .map_or(PAGE_KEYS_MAX, |rest| rest.min(PAGE_KEYS_MAX)),
        };
        let request = ListPrefixRequest {
            prefix: bytes(&list.prefix),
            limit: wanted,
            after_key: found.last_key.clone(),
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
        let page = match session.call(Effect::Read, send).await {
            Err(error) if list.revision == 0 && error.refusal() == Some(Refusal::Compacted) => {
                return Err(Error::ListCompacted);
            }
            page => page?,
        };
        found.add(&page);
        add(&page.items)?;
    }
    Ok(found)
}

fn row(item: &Item, keys_only: bool) -> Vec<String> {
    if keys_only {
        return vec![escaped(&item.key)];
    }
    let first = vec![
        escaped(&item.key),
        shortened(&item.value),
        item.version.to_string(),
        item.mod_revision.to_string(),
    ];
    Columns::ALL.row(first, item)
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
        let mut found = Found::new(0);
        found.add(&page(7, &["a"], true));
        assert!(found.more);
        found.add(&page(9, &["b"], true));
        assert_eq!((found.revision, found.count), (7, 2));
        assert_eq!(found.last_key, "b");
        found.add(&page(9, &[], true));
        assert!(!found.more, "nothing would ever come");
    }
}
