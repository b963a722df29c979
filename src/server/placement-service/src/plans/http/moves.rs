//! Manual replica moves. Like automatic moves, they run as operators.

use crate::http::names::{Named, shard};
use crate::http::shared::Shared;
use axum::Json;
use axum::extract::{Request, State};
use frontend::server::http::ApiError;
use frontend::server::http::condition::{IF_TAG, merge_versions, version_number};
use frontend::server::http::reference::{Api, about};
use rest_types::moves::{MoveRequest, StartedMove};

const HINT: &str = "send {\"from\": 1, \"to\": 4}, the ids of two brokers; \"expected_shard_epoch\" is an optional precondition";

pub(crate) fn routes() -> Api<Shared> {
    let text = "Starts moving a replica to another broker. The old replica is removed once the new one is in sync.";
    Api::section("moves").post(
        "/v1/clusters/{cluster}/shards/{group}/{number}/move",
        start_move,
        about("move_copy", text)
            .headers(&[IF_TAG])
            .takes::<MoveRequest>(HINT)
            .returns::<StartedMove>(200),
    )
}

async fn start_move(
    State(shared): State<Shared>,
    name: Named<(String, String, u32)>,
    request: Request,
) -> Result<Json<StartedMove>, ApiError> {
    let (shard, condition) = (shard(name)?, version_number(request.headers())?);
    let wanted: MoveRequest = shared.body(request, HINT).await?;
    let expected = merge_versions(condition, wanted.expected_shard_epoch)?;
    let starting = (shared.services().moves()).start(&shard, (wanted.from, wanted.to), expected);
    let (operator, revision) = starting.await.map_err(ApiError::conditional(condition))?;
    Ok(Json(StartedMove { operator, revision }))
}
