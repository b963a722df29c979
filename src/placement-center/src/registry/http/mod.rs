//! The REST form of `placement.v1.CoordinationService`: names, locks, elections, services, counters, broadcasts and
//! rolling restarts.

mod claims;
mod fleet;
mod services;
mod view;

use super::service::RegistryService;
use crate::error::ServiceError;
use crate::placement::http::names::{Named, missing, named};
use crate::placement::http::next_page;
use crate::server::http::ApiError;
use crate::server::http::Http;
use crate::server::http::condition::etag;
use crate::server::http::decode::{AFTER, LIMIT, Query};
use crate::server::http::reference::{Api, Parameter, RouteDoc, Values, about};
use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use http::Uri;
use protocol::placement::v1::*;
use serde::Serialize;
use std::collections::BTreeMap;
use view::EntryView;

/// Each listable kind with its path segment and its singular name.
const LISTS: [(Kind, &str, &str); 7] = [
    (Kind::Name, "names", "name"),
    (Kind::Lock, "locks", "lock"),
    (Kind::Election, "elections", "election"),
    (Kind::Service, "services", "service"),
    (Kind::Counter, "counters", "counter"),
    (Kind::Broadcast, "broadcasts", "broadcast"),
    (Kind::Restart, "restarts", "restart"),
];

const PREFIX: Parameter = Parameter::new("prefix", Values::Text, "Only names with this prefix.");

/// The state of the handlers.
type Shared = Http<RegistryService>;

pub(crate) fn routes() -> Api<Shared> {
    let begin = Api::section("coordination");
    let lists = LISTS.into_iter().fold(begin, |api, (kind, path, word)| {
        let list = move |shared, name, uri| list(shared, name, uri, kind, path);
        let one = move |shared, name, uri| one(shared, name, uri, kind);
        let lists = about(
            format!("list_{path}"),
            format!("Lists the {path} of a cluster."),
        );
        let ones = about(format!("get_{word}"), format!("Shows one {word}."));
        api.get(
            &format!("/v1/clusters/{{cluster}}/{path}"),
            list,
            with_schema(kind, lists.query(&[PREFIX, LIMIT, AFTER]), Some(path)),
        )
        .get(
            &format!("/v1/clusters/{{cluster}}/{path}/{{name}}"),
            one,
            with_schema(kind, ones, None),
        )
    });
    lists
        .merge(claims::routes())
        .merge(services::routes())
        .merge(fleet::routes())
}

/// Documents the response schema of a kind: one entry, or a list in the field `list`.
fn with_schema(kind: Kind, about: RouteDoc, list: Option<&'static str>) -> RouteDoc {
    match kind {
        Kind::Service => about.returns_one_or_page::<view::ServiceView>(list),
        Kind::Counter => about.returns_one_or_page::<view::CounterView>(list),
        Kind::Broadcast => about.returns_one_or_page::<view::BroadcastView>(list),
        Kind::Restart => about.returns_one_or_page::<view::RestartView>(list),
        _ => about.returns_one_or_page::<view::ClaimView>(list),
    }
}

impl Shared {
    async fn cluster_name(&self, name: &str) -> Result<ClusterName, ApiError> {
        let placement = Http::new(&self.limits, &self.raft, &self.service.placement);
        placement.cluster_name(name).await
    }

    async fn registry(
        &self,
        cluster: ClusterName,
        filter: Filter,
        limit: usize,
        after: Option<EntryId>,
    ) -> Result<ListRegistryResponse, ApiError> {
        let request = ListRegistryRequest {
            cluster: Some(cluster),
            filter: Some(filter),
            limit: u32::try_from(limit).unwrap_or(u32::MAX),
            after,
        };
        let service = &self.service;
        Ok(service.list_registry(request, self.deadline()).await?)
    }

    /// The entry with the given kind and name.
    async fn entry(&self, cluster: ClusterName, kind: Kind, name: &str) -> Result<Entry, ApiError> {
        let filter = Filter {
            kinds: vec![kind.into()],
            name: name.to_owned(),
            ..Filter::default()
        };
        let found = self.registry(cluster, filter, 1, None).await?;
        let entry = found
            .entries
            .into_iter()
            .next()
            .filter(|_| !name.is_empty());
        let what = kind.as_str_name().to_lowercase();
        entry.ok_or_else(|| missing(format!("there is no {what} {name:?}")))
    }
}

/// A page of entries, in a field named after their kind.
#[derive(Debug, Serialize)]
struct Page {
    #[serde(flatten)]
    entries: BTreeMap<&'static str, Vec<EntryView>>,
    next: Option<String>,
    revision: u64,
}

async fn list(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
    kind: Kind,
    path: &'static str,
) -> Result<Json<Page>, ApiError> {
    let query = Query::parse(&uri, &[PREFIX, LIMIT, AFTER])?;
    let cluster = shared.cluster_name(&named(name)?).await?;
    let filter = Filter {
        kinds: vec![kind.into()],
        name: query.text(PREFIX).unwrap_or_default(),
        prefix: true,
        node: 0,
    };
    let after = query.text(AFTER).map(|name| EntryId {
        kind: kind.into(),
        name,
        instance: String::new(),
    });
    let page = shared
        .registry(cluster, filter, query.limit()?, after)
        .await?;
    let next = page
        .last
        .filter(|_| page.more)
        .map(|last| next_page(&uri, &last.name));
    let entries = page.entries.into_iter().filter_map(EntryView::of);
    Ok(Json(Page {
        entries: BTreeMap::from([(path, entries.collect())]),
        next,
        revision: page.revision,
    }))
}

async fn one(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    uri: Uri,
    kind: Kind,
) -> Result<impl IntoResponse, ApiError> {
    Query::parse(&uri, &[])?;
    let (cluster, name) = named(name)?;
    let cluster = shared.cluster_name(&cluster).await?;
    let found = shared.entry(cluster, kind, &name).await?;
    // The token as ETag lets a client release the claim of this holder only.
    let tag = match &found.entry {
        Some(entry::Entry::Claim(claim)) => Some(etag(claim.token)),
        _ => None,
    };
    let view = EntryView::of(found)
        .ok_or_else(|| ServiceError::internal("the registry entry has no JSON form"))?;
    Ok((tag, Json(view)))
}
