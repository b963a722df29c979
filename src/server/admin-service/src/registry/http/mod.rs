//! The REST form of `placement.v1.CoordinationService`: names, locks, elections, services, counters, broadcasts and
//! rolling restarts.

mod claims;
mod fleet;
mod leases;
mod services;
mod view;

use super::service::Registry;
use super::service::filter::{Filter, Kind, name_of};
use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use frontend::error::ServiceError;
use frontend::raft::last_known;
use frontend::server::http::ApiError;
use frontend::server::http::condition::etag;
use frontend::server::http::decode::{AFTER, LIMIT, Query};
use frontend::server::http::reference::{Api, Parameter, RouteDoc, Values, about};
use http::Uri;
use placement_model::unlogged::intents::{IntentKind, IntentState};
use placement_service::http::names::{Named, cluster, in_cluster};
use placement_service::http::pages::next_page;
use placement_service::http::shared::Shared;
use placement_service::names::ClusterName;
use registry::entity::{Entry, Purpose};
use serde::Serialize;
use std::collections::BTreeMap;
use view::EntryView;

/// The kinds that can be listed.
const LISTS: [Kind; 7] = [
    Kind::Claim(Purpose::Name),
    Kind::Claim(Purpose::Lock),
    Kind::Claim(Purpose::Election),
    Kind::Service,
    Kind::Counter,
    Kind::Broadcast,
    Kind::Restart,
];
/// Their path segments.
const PATHS: [&str; LISTS.len()] = [
    "names",
    "locks",
    "elections",
    "services",
    "counters",
    "broadcasts",
    "restarts",
];

const PREFIX: Parameter = Parameter::new("prefix", Values::Text, "Only names with this prefix.");

fn registry(shared: &Shared) -> Registry<'_> {
    Registry::for_operators(shared.services())
}

pub fn routes() -> Api<Shared> {
    let begin = Api::section("coordination");
    let lists = (LISTS.into_iter().zip(PATHS)).fold(begin, |api, (kind, path)| {
        let list = move |shared, name, uri, query| list(shared, name, uri, query, kind, path);
        let one = move |shared, name| one(shared, name, kind);
        let lists = about(
            format!("list_{path}"),
            format!("Lists the {path} of a cluster."),
        );
        let ones = about(format!("get_{kind}"), format!("Shows one {kind}."));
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
        .merge(leases::routes())
}

/// Documents the response schema of a kind: one entry, or a list in the field `list`.
fn with_schema(kind: Kind, about: RouteDoc, list: Option<&'static str>) -> RouteDoc {
    match kind {
        Kind::Service => about.returns_one_or_page::<rest_types::services::ServiceView>(list),
        Kind::Counter => about.returns_one_or_page::<view::CounterView>(list),
        Kind::Broadcast => about.returns_one_or_page::<rest_types::fleet::BroadcastView>(list),
        Kind::Restart => about.returns_one_or_page::<rest_types::fleet::RestartView>(list),
        _ => about.returns_one_or_page::<rest_types::claims::ClaimView>(list),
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
    query: Query,
    kind: Kind,
    path: &'static str,
) -> Result<Json<Page>, ApiError> {
    let filter = Filter {
        kinds: [kind].into(),
        name: query.text(PREFIX).unwrap_or_default(),
        is_prefix: true,
        broker: None,
    };
    let after = query
        .text(AFTER)
        .map(|name| kind.key(&name, ""))
        .transpose()?;
    let (cluster, limit) = (cluster(name)?, query.limit()?);
    let (page, revision) = registry(&shared)
        .list(&cluster, &filter, after, limit)
        .await?;
    let next = (page.last.filter(|_| page.more)).map(|last| next_page(&uri, &name_of(&last)));
    let entries =
        (page.entries.iter()).filter_map(|(place, entry)| EntryView::of(&place.key, entry));
    let mut entries = Vec::from_iter(entries);
    for view in &mut entries {
        add_blocker(&shared, &cluster, view).await?;
    }
    Ok(Json(Page {
        entries: BTreeMap::from([(path, entries)]),
        next,
        revision,
    }))
}

async fn one(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    kind: Kind,
) -> Result<impl IntoResponse, ApiError> {
    let (cluster, name): (_, String) = in_cluster(name)?;
    let (key, entry) = registry(&shared).get(&cluster, kind, &name).await?;
    // The token as ETag lets a client release the claim of this holder only.
    let tag = match &*entry {
        Entry::Claim(claim) => Some(etag(claim.token)),
        _ => None,
    };
    let mut view = EntryView::of(&key, &entry)
        .ok_or_else(|| ServiceError::internal("the registry entry has no JSON form"))?;
    add_blocker(&shared, &cluster, &mut view).await?;
    Ok((tag, Json(view)))
}

/// Gives a running restart the status of its intent, a stopped one its interrupted broker, and the newest one the
/// brokers that it leaves out.
async fn add_blocker(
    shared: &Shared,
    cluster: &ClusterName,
    view: &mut EntryView,
) -> Result<(), ApiError> {
    if let EntryView::Restart(restart) = view {
        let health = shared.services().health();
        let log = &shared.raft.published.registry.restarts;
        restart.interrupted = log.interrupted(restart.id).map(|broker| broker.0);
        restart.left_out = health.left_out_of(cluster, restart.id).await?;
    }
    if let EntryView::Restart(restart) = view
        && restart.state == "running"
        && !last_known::is_accepted()
    {
        let mut intents = shared
            .services()
            .health()
            .intents(cluster)
            .await?
            .into_iter();
        let wanted = (IntentKind::RollingRestart, restart.id, IntentState::Blocked);
        if let Some(intent) =
            intents.find(|intent| (intent.kind, intent.id, intent.state) == wanted)
        {
            restart.blocked_by = intent.reason;
            restart.remedy = intent.remedy;
        }
    }
    Ok(())
}
