//! Routes for the health of a cluster and for its long-running work.

use crate::http::names::{Named, cluster};
use crate::http::shared::Shared;
use axum::Json;
use axum::extract::State;
use frontend::server::http::ApiError;
use frontend::server::http::reference::{Api, about};
use rest_types::health::Intents;
use rest_types::health::Report;

pub(crate) fn routes() -> Api<Shared> {
    let text = "Reports a cluster's problems and the worst-case effect of losing one more broker.";
    let of_health = about("get_cluster_health", text).returns::<Report>(200);
    let text = "Shows whether drains, repairs, replica counts, rebalancing, maintenance and rolling restarts are \
                progressing, done or blocked.";
    let of_intents = about("list_intents", text).returns::<Intents>(200);
    Api::section("clusters")
        .get("/v1/clusters/{cluster}/health", health, of_health)
        .get("/v1/clusters/{cluster}/intents", intents, of_intents)
}

async fn health(
    State(shared): State<Shared>,
    name: Named<String>,
) -> Result<Json<Report>, ApiError> {
    Ok(Json(
        shared.services().health().report(&cluster(name)?).await?,
    ))
}

async fn intents(
    State(shared): State<Shared>,
    name: Named<String>,
) -> Result<Json<Intents>, ApiError> {
    let intents = shared.services().health().intents(&cluster(name)?).await?;
    Ok(Json(Intents {
        intents: intents.into_iter().map(Into::into).collect(),
    }))
}
