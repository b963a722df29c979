//! Routes that concern all brokers of a cluster: broadcasts and rolling restarts.

use super::registry;
use ::registry::entity::RestartMode;
use axum::Json;
use axum::extract::{Request, State};
use frontend::server::http::ApiError;
use frontend::server::http::reference::{Api, Parameter, Values, about};
use frontend::server::http::shared::Changed;
use http::StatusCode;
use placement_service::http::names::{Named, cluster, in_cluster};
use placement_service::http::shared::Shared;
use rest_types::fleet::{Message, Start, Started, Stop};

const HINT_PUBLISH: &str =
    "send {\"subject\": \"reload\", \"payload\": \"certificates\", \"timeout_ms\": 30000}";
const HINT_START: &str =
    "send {\"nodes\": [1, 2], \"node_timeout_ms\": 600000}, or no body for all serving brokers";
const HINT_STOP: &str = "send {\"reason\": \"later\"}, or no body";

const ID: Parameter = Parameter::new(
    "name",
    Values::Number(0, u64::MAX),
    "The id of a rolling restart.",
);

pub(super) fn routes() -> Api<Shared> {
    Api::section("coordination")
        .post(
            "/v1/clusters/{cluster}/broadcasts",
            publish,
            about(
                "publish",
                "Broadcasts a message to all brokers and collects their acknowledgements.",
            )
            .takes::<Message>(HINT_PUBLISH)
            .returns::<Started>(201),
        )
        .post(
            "/v1/clusters/{cluster}/restarts",
            start,
            about(
                "start_restart",
                "Starts a rolling restart of brokers, without downtime.",
            )
            .may_take::<Start>(HINT_START)
            .returns::<Started>(201),
        )
        .post(
            "/v1/clusters/{cluster}/restarts/{name}/stop",
            stop,
            about(
                "stop_restart",
                "Stops a rolling restart before the next broker.",
            )
            .path(ID, "1")
            .may_take::<Stop>(HINT_STOP)
            .returns::<Changed>(200),
        )
}

async fn publish(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<(StatusCode, Json<Started>), ApiError> {
    let cluster = cluster(name)?;
    let body: Message = shared.body(request, HINT_PUBLISH).await?;
    let publishing = (registry(&shared).fleet()).publish(
        &cluster,
        (body.subject, body.payload),
        body.timeout_ms,
    );
    let (id, revision) = publishing.await?;
    Ok((StatusCode::CREATED, Json(Started { id, revision })))
}

async fn start(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<(StatusCode, Json<Started>), ApiError> {
    let cluster = cluster(name)?;
    let body: Start = shared.optional_body(request, HINT_START).await?;
    let mode = match (body.force, body.soak_ms) {
        (false, None) => RestartMode::Watched,
        (true, None) => RestartMode::Forced,
        (false, Some(soak)) => RestartMode::Soak(soak),
        (true, Some(_)) => {
            let message = "a forced restart watches no broker";
            return Err(ApiError::bad_request(
                message,
                "send either force or soak_ms",
            ));
        }
    };
    let starting = (registry(&shared).fleet()).start_restart(
        &cluster,
        &body.nodes,
        body.node_timeout_ms,
        mode,
    );
    let (id, revision) = starting.await?;
    Ok((StatusCode::CREATED, Json(Started { id, revision })))
}

async fn stop(
    State(shared): State<Shared>,
    name: Named<(String, u64)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let (cluster, id) = in_cluster(name)?;
    let Stop { reason } = shared.optional_body(request, HINT_STOP).await?;
    let fleet = registry(&shared).fleet();
    Ok(Changed::at(fleet.stop_restart(&cluster, id, reason).await?))
}
