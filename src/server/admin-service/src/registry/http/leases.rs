//! The route that lists what a lease owns in a cluster's registry.

use super::registry;
use crate::registry::service::filter::Kind;
use ::registry::entity::Key;
use axum::Json;
use axum::extract::State;
use frontend::lease::http::parsed;
use frontend::server::http::ApiError;
use frontend::server::http::reference::{Api, about};
use placement_service::http::names::{Named, in_cluster};
use placement_service::http::shared::Shared;
use serde::Serialize;
use utoipa::ToSchema;

/// Entries in one response.
const LISTED_MAX: usize = 1_000;

pub(super) fn routes() -> Api<Shared> {
    let text = "Lists the names, locks, elections and instances that a lease holds or waits for.";
    Api::section("coordination").get(
        "/v1/clusters/{cluster}/leases/{lease}",
        list,
        about("list_lease_entries", text).returns::<LeaseEntries>(200),
    )
}

#[derive(Serialize, ToSchema)]
struct LeaseEntries {
    /// The first 1,000. A lease that does not exist has none.
    entries: Vec<LeaseEntry>,
    /// The number of all entries.
    count: usize,
}

#[derive(Serialize, ToSchema)]
struct LeaseEntry {
    /// `name`, `lock`, `election` or `instance`.
    kind: String,
    /// For an instance, the name of its service.
    name: String,
    /// The id of an instance.
    instance: Option<String>,
}

fn entry(key: Key) -> Option<LeaseEntry> {
    let (kind, name, instance) = match key {
        Key::Claim(purpose, name) => (Kind::Claim(purpose).to_string(), name, None),
        Key::Instance(service, id) => ("instance".to_owned(), service, Some(id)),
        _ => return None,
    };
    Some(LeaseEntry {
        kind,
        name,
        instance,
    })
}

async fn list(
    State(shared): State<Shared>,
    names: Named<(String, String)>,
) -> Result<Json<LeaseEntries>, ApiError> {
    let (cluster, lease) = in_cluster(names)?;
    let lease = parsed(&lease)?;
    let owned = registry(&shared).owned_by_lease(&cluster, lease).await?;
    let count = owned.len();
    let entries = owned.into_iter().filter_map(|owned| entry(owned.key));
    let entries = entries.take(LISTED_MAX).collect();
    Ok(Json(LeaseEntries { entries, count }))
}
