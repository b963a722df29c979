//! Manual replica moves. Like automatic moves, they run as operators.

use super::Shared;
use super::audited;
use super::names::{Named, find_shard, named};
use crate::server::http::ApiError;
use crate::server::http::condition::{IF_TAG, merge_versions, version_number};
use crate::server::http::decode::Query;
use crate::server::http::json_body;
use crate::server::http::reference::{Api, about};
use axum::Json;
use axum::extract::{Request, State};
use scheduler::entity::{NodeId, OperatorId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

const HINT: &str = "send {\"from\": 1, \"to\": 4}, the ids of two brokers; \"expected_shard_epoch\" is an optional precondition";

pub(super) fn routes() -> Api<Shared> {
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

#[derive(Debug, Deserialize, ToSchema)]
#[schema(as = CopyMove)]
#[serde(deny_unknown_fields)]
struct MoveRequest {
    /// Source broker.
    from: NodeId,
    /// Target broker.
    to: NodeId,
    /// Precondition: the current shard epoch.
    expected_shard_epoch: Option<u64>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = BegunMove)]
struct StartedMove {
    /// The operator that performs the move and reports its progress.
    operator: OperatorId,
    revision: u64,
}

async fn start_move(
    State(shared): State<Shared>,
    name: Named<(String, String, u32)>,
    request: Request,
) -> Result<Json<StartedMove>, ApiError> {
    Query::parse(request.uri(), &[])?;
    let (cluster, group, number) = named(name)?;
    let condition = version_number(request.headers())?;
    let body = json_body::read(request, &shared.limits).await?;
    let wanted: MoveRequest = json_body::parse(&body, HINT)?;
    let expected = merge_versions(condition, wanted.expected_shard_epoch)?;
    let read = |state: &scheduler::State| Ok(find_shard(state, &cluster, &group, number)?.0);
    let shard = shared.read_state(read).await?;
    let MoveRequest { from, to, .. } = wanted;
    let service = &shared.service;
    let started = service.start_replica_move(shard, from, to, expected, shared.deadline());
    let what =
        format!("move shard {group}/{number} of cluster {cluster:?} from node {from} to node {to}");
    let started = audited(&what, started).await;
    let (operator, revision) = started.map_err(|error| match condition {
        Some(_) => error.of_conditional(),
        None => error,
    })?;
    Ok(Json(StartedMove { operator, revision }))
}
