//! Routes that acquire and force-release names, locks and elections, and add to counters.

use super::Shared;
use super::view::{ClaimView, OwnerView};
use crate::placement::http::audited;
use crate::placement::http::names::{Named, named};
use crate::raft::Deadline;
use crate::server::http::ApiError;
use crate::server::http::condition::{IF_TAG, changed, version_number};
use crate::server::http::decode::Query;
use crate::server::http::json_body;
use crate::server::http::reference::{Api, about};
use crate::server::http::timeout_extension::TimeoutExtension;
use axum::Json;
use axum::extract::{Request, State};
use protocol::placement::v1::*;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

const CLAIMS: [(Kind, &str, &str); 3] = [
    (Kind::Name, "names", "name"),
    (Kind::Lock, "locks", "lock"),
    (Kind::Election, "elections", "election"),
];

const HINT_ACQUIRE: &str = "send {\"owner\": {\"lease\": \"7587\"}, \"value\": \"10.0.0.1:80\", \"wait_ms\": 1000}; an \
                            owner can be {\"node\": 1, \"epoch\": 17}, too";
const HINT_ADD: &str = "send {\"add\": 1}; \"expected\" is an optional precondition";

pub(super) fn routes() -> Api<Shared> {
    let begin = Api::section("coordination");
    let claims = CLAIMS.into_iter().fold(begin, |api, (kind, path, kind_name)| {
        let take = move |shared, name, request| acquire(shared, name, request, kind);
        let take_away = move |shared, name, request| release(shared, name, request, kind);
        let taking = format!("Acquires the {kind_name} until its owner ends. If it is already held, the response names the holder.");
        let taking_away = format!(
            "Force-releases the {kind_name}. The next waiter acquires it, and loses it if the request is repeated without \
             `if-match`."
        );
        let path = format!("/v1/clusters/{{cluster}}/{path}/{{name}}");
        api.put(
            &path,
            take,
            about(format!("take_{kind_name}"), taking)
                .takes::<Acquisition>(HINT_ACQUIRE)
                .returns::<Acquired>(200),
        )
        .delete(
            &path,
            take_away,
            about(format!("free_{kind_name}"), taking_away)
                .headers(&[IF_TAG])
                .returns::<Released>(200),
        )
    });
    claims.post(
        "/v1/clusters/{cluster}/counters/{name}",
        add,
        about("add_to_counter", "Adds to a counter, which starts at 0.")
            .takes::<Addition>(HINT_ADD)
            .returns::<Added>(200),
    )
}

#[derive(Debug, Serialize, ToSchema)]
struct Acquired {
    /// Whether the owner now holds it.
    acquired: bool,
    /// The holder and the waiters.
    claim: Option<ClaimView>,
    revision: u64,
}

#[derive(Debug, Serialize, ToSchema)]
struct Released {
    /// False if the holder changed concurrently.
    released: bool,
    revision: u64,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Acquisition {
    owner: OwnerView,
    /// Distinguishes holders that share an owner.
    #[serde(default)]
    id: String,
    /// An arbitrary value that the holder publishes.
    #[serde(default)]
    value: String,
    /// How long to wait, at most one day; 0 does not wait.
    #[serde(default)]
    wait_ms: u64,
    /// Maximum time to hold it; 0 holds it until the owner ends.
    #[serde(default)]
    hold_ms: u64,
}

async fn acquire(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    request: Request,
    kind: Kind,
) -> Result<Json<Acquired>, ApiError> {
    Query::parse(request.uri(), &[])?;
    let (cluster, name) = named(name)?;
    let overtime = TimeoutExtension::of(&request);
    let body = json_body::read(request, &shared.limits).await?;
    let wanted: Acquisition = json_body::parse(&body, HINT_ACQUIRE)?;
    let wait = overtime.grant(Duration::from_millis(wanted.wait_ms));
    let what = format!("take {} {name:?} of cluster {cluster:?}", kind_name(kind));
    let request = AcquireRequest {
        cluster: Some(shared.cluster_name(&cluster).await?),
        kind: kind.into(),
        name,
        holder: Some(Holder {
            owner: Some(wanted.owner.into_owner()?),
            id: wanted.id,
            value: wanted.value,
            identity: None,
        }),
        wait_ms: wanted.wait_ms,
        hold_ms: wanted.hold_ms,
    };
    let service = &shared.service;
    let deadline = Deadline::after(shared.limits.timeout + wait);
    let taken = audited(&what, service.acquire(request, deadline)).await?;
    Ok(Json(Acquired {
        acquired: taken.acquired,
        claim: taken.claim.map(ClaimView::of),
        revision: taken.revision,
    }))
}

/// Releases the claim of the current holder, or only of the holder whose token is in `If-Match`. Does nothing if the
/// holder changes concurrently.
async fn release(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    request: Request,
    kind: Kind,
) -> Result<Json<Released>, ApiError> {
    Query::parse(request.uri(), &[])?;
    let seen = version_number(request.headers())?;
    let (cluster, name) = named(name)?;
    let what = format!(
        "take {} {name:?} of cluster {cluster:?} away",
        kind_name(kind)
    );
    let cluster = shared.cluster_name(&cluster).await?;
    let held = match shared.entry(cluster.clone(), kind, &name).await?.entry {
        Some(entry::Entry::Claim(held)) => held,
        _ => Claim::default(),
    };
    if seen.is_some_and(|token| token != held.token) {
        return Err(changed());
    }
    let request = ReleaseRequest {
        cluster: Some(cluster),
        kind: kind.into(),
        name,
        holder: held.holder,
        token: held.token,
    };
    let service = &shared.service;
    let released = audited(&what, service.release(request, shared.deadline())).await?;
    if seen.is_some() && !released.released {
        return Err(changed());
    }
    Ok(Json(Released {
        released: released.released,
        revision: released.revision,
    }))
}

fn kind_name(kind: Kind) -> String {
    kind.as_str_name().to_lowercase()
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Addition {
    add: i64,
    /// Precondition: the current value.
    expected: Option<i64>,
}

#[derive(Debug, Serialize, ToSchema)]
struct Added {
    /// The counter's new value.
    value: i64,
    revision: u64,
}

async fn add(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    request: Request,
) -> Result<Json<Added>, ApiError> {
    Query::parse(request.uri(), &[])?;
    let (cluster, name) = named(name)?;
    let body = json_body::read(request, &shared.limits).await?;
    let Addition { add, expected } = json_body::parse(&body, HINT_ADD)?;
    let what = format!("add {add} to counter {name:?} of cluster {cluster:?}");
    let request = AddCounterRequest {
        cluster: Some(shared.cluster_name(&cluster).await?),
        name,
        add,
        expected,
    };
    let service = &shared.service;
    let added = audited(&what, service.add_counter(request, shared.deadline())).await?;
    Ok(Json(Added {
        value: added.value,
        revision: added.revision,
    }))
}
