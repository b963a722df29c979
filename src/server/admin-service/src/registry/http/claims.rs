//! Routes that acquire and force-release names, locks and elections, and add to counters.

use super::registry;
use super::view::{claim_view, into_owner};
use crate::registry::service::Registry;
use crate::registry::service::claims::Bid;
use crate::registry::service::filter::Kind;
use axum::Json;
use axum::extract::{Request, State};
use frontend::raft::Deadline;
use frontend::server::http::ApiError;
use frontend::server::http::condition::{IF_TAG, changed, version_number};
use frontend::server::http::reference::{Api, about};
use frontend::server::http::timeout_extension::TimeoutExtension;
use placement_service::http::names::{Named, in_cluster};
use placement_service::http::shared::Shared;
use registry::entity::{Holder, Identity, Purpose};
use rest_types::claims::{ClaimView, OwnerView, Released};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

const HINT_ACQUIRE: &str = "send {\"owner\": {\"lease\": \"7587\"}, \"value\": \"10.0.0.1:80\", \"wait_ms\": 1000}; an \
                            owner can be {\"node\": 1, \"epoch\": 17}, too";
const HINT_ADD: &str = "send {\"add\": 1}; \"expected\" is an optional precondition";

pub(super) fn routes() -> Api<Shared> {
    let begin = Api::section("coordination");
    let claims = [Purpose::Name, Purpose::Lock, Purpose::Election]
        .into_iter()
        .fold(begin, |api, purpose| {
            let kind = Kind::Claim(purpose);
            let take = move |shared, name, request| acquire(shared, name, request, purpose);
            let take_away = move |shared, name, request| release(shared, name, request, purpose);
            let taking = format!(
                "Acquires the {kind} until its owner ends. If it is already held, the response \
             names the holder."
            );
            let taking_away = format!(
                "Force-releases the {kind}. The next waiter acquires it, and loses it if the \
             request is repeated without `if-match`."
            );
            let path = format!("/v1/clusters/{{cluster}}/{kind}s/{{name}}");
            api.put(
                &path,
                take,
                about(format!("take_{kind}"), taking)
                    .takes::<Acquisition>(HINT_ACQUIRE)
                    .returns::<Acquired>(200),
            )
            .delete(
                &path,
                take_away,
                about(format!("free_{kind}"), taking_away)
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
    purpose: Purpose,
) -> Result<Json<Acquired>, ApiError> {
    let ((cluster, name), overtime) = (in_cluster(name)?, TimeoutExtension::of(&request));
    let wanted: Acquisition = shared.body(request, HINT_ACQUIRE).await?;
    let holder = Holder {
        owner: into_owner(wanted.owner)?,
        id: wanted.id,
        value: wanted.value,
        identity: Identity::default(),
    };
    let bid = Bid {
        purpose,
        name: name.clone(),
        holder,
        wait_ms: wanted.wait_ms,
        hold_ms: wanted.hold_ms,
    };
    let wait = overtime.grant(Duration::from_millis(wanted.wait_ms));
    let services = (shared.service).services(Deadline::after(shared.limits.timeout + wait));
    let claims = Registry::for_operators(services).claims();
    let ((acquired, claim), revision) = claims.acquire(&cluster, bid).await?;
    Ok(Json(Acquired {
        acquired,
        claim: claim.map(|claim| claim_view(name, &claim)),
        revision,
    }))
}

/// Releases the claim of the current holder, or only of the holder whose token is in `If-Match`. Does nothing if the
/// holder changes concurrently.
async fn release(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    request: Request,
    purpose: Purpose,
) -> Result<Json<Released>, ApiError> {
    let seen = version_number(request.headers())?;
    let ((cluster, name), claims) = (in_cluster(name)?, registry(&shared).claims());
    let (released, revision) = claims
        .force_release(&cluster, (purpose, name), seen)
        .await?;
    if seen.is_some() && !released {
        return Err(changed());
    }
    Ok(Json(Released { released, revision }))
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
    let (cluster, name) = in_cluster(name)?;
    let Addition { add, expected } = shared.body(request, HINT_ADD).await?;
    let (value, revision) = registry(&shared)
        .fleet()
        .add(&cluster, name, add, expected)
        .await?;
    Ok(Json(Added { value, revision }))
}
