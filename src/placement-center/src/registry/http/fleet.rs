//! Routes that concern all brokers of a cluster: broadcasts and rolling restarts.

use super::Shared;
use crate::audit::wording;
use crate::placement::http::audited;
use crate::placement::http::names::{Named, named};
use crate::server::http::ApiError;
use crate::server::http::decode::Query;
use crate::server::http::json_body;
use crate::server::http::reference::{Api, Parameter, Values, about};
use crate::server::http::shared::Changed;
use axum::Json;
use axum::extract::{Request, State};
use http::StatusCode;
use protocol::placement::v1::*;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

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

/// The broadcast or rolling restart that was started.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Begun)]
struct Started {
    id: u64,
    revision: u64,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Message {
    subject: String,
    #[serde(default)]
    payload: String,
    /// How long brokers may take to acknowledge; 0 uses the default.
    #[serde(default)]
    timeout_ms: u64,
}

async fn publish(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<(StatusCode, Json<Started>), ApiError> {
    Query::parse(request.uri(), &[])?;
    let cluster = named(name)?;
    let body = json_body::read(request, &shared.limits).await?;
    let message: Message = json_body::parse(&body, HINT_PUBLISH)?;
    // The payload may be secret, so it is not audited.
    let what = format!("publish {:?} to cluster {cluster:?}", message.subject);
    let request = PublishRequest {
        cluster: Some(shared.cluster_name(&cluster).await?),
        subject: message.subject,
        payload: message.payload,
        timeout_ms: message.timeout_ms,
    };
    let service = &shared.service;
    let started = audited(&what, service.publish(request, shared.deadline())).await?;
    let response = Started {
        id: started.id,
        revision: started.revision,
    };
    Ok((StatusCode::CREATED, Json(response)))
}

#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(as = NewRestart)]
#[serde(default, deny_unknown_fields)]
struct Start {
    /// Brokers to restart, in order; by default all serving brokers.
    nodes: Vec<u32>,
    /// Timeout per broker; 0 uses the default.
    node_timeout_ms: u64,
}

async fn start(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<(StatusCode, Json<Started>), ApiError> {
    Query::parse(request.uri(), &[])?;
    let cluster = named(name)?;
    let body = json_body::read_optional(request, &shared.limits).await?;
    let body = body.map(|body| json_body::parse::<Start>(&body, HINT_START));
    let Start {
        nodes,
        node_timeout_ms,
    } = body.transpose()?.unwrap_or_default();
    let which = wording::nodes(&nodes);
    let what = format!("restart {which} of cluster {cluster:?}, one after the other");
    let request = StartRestartRequest {
        cluster: Some(shared.cluster_name(&cluster).await?),
        nodes,
        node_timeout_ms,
    };
    let service = &shared.service;
    let starting = service.start_restart(request, shared.deadline());
    let started = audited(&what, starting).await?;
    let response = Started {
        id: started.id,
        revision: started.revision,
    };
    Ok((StatusCode::CREATED, Json(response)))
}

#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(as = RestartEnd)]
#[serde(default, deny_unknown_fields)]
struct Stop {
    reason: String,
}

async fn stop(
    State(shared): State<Shared>,
    name: Named<(String, u64)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    Query::parse(request.uri(), &[])?;
    let (cluster, id) = named(name)?;
    let body = json_body::read_optional(request, &shared.limits).await?;
    let body = body.map(|body| json_body::parse::<Stop>(&body, HINT_STOP));
    let Stop { reason } = body.transpose()?.unwrap_or_default();
    let what = format!("stop restart {id} of cluster {cluster:?}");
    let request = StopRestartRequest {
        cluster: Some(shared.cluster_name(&cluster).await?),
        id,
        reason,
    };
    let service = &shared.service;
    let stopping = service.stop_restart(request, shared.deadline());
    let stopped = audited(&what, stopping).await?;
    Ok(Changed::at(stopped.revision))
}
