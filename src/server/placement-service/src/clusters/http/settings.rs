//! Broker settings, per cluster or per broker, and which brokers have applied them.

use crate::http::names::{Named, cluster};
use crate::http::shared::Shared;
use crate::names::any_broker;
use axum::Json;
use axum::extract::{Request, State};
use axum::response::IntoResponse;
use frontend::server::http::ApiError;
use frontend::server::http::condition::{IF_TAG, etag, merge_versions, version_number};
use frontend::server::http::decode::Query;
use frontend::server::http::json_body;
use frontend::server::http::reference::{Api, Parameter, Values, about};
use placement_model::entity::BrokerId;
use rest_types::clusters::{ChangedSettings, Settings, SettingsChange};

const HINT_SET: &str = "send {\"values\": {\"retention\": \"7d\", \"old\": null}}: null removes a setting, \
                        omitted settings are unchanged; \"expected_version\" is an optional precondition";

const NODE: Parameter = Parameter::new(
    "node",
    Values::Number(0, u32::MAX as u64),
    "Selects one broker's settings, which override the cluster's. 0 selects the cluster's.",
);

pub(crate) fn routes() -> Api<Shared> {
    let path = "/v1/clusters/{cluster}/config";
    Api::section("clusters")
        .get(
            path,
            read,
            about(
                "get_settings",
                "Shows the broker settings and which brokers have applied them.",
            )
            .query(&[NODE])
            .returns::<Settings>(200),
        )
        .patch(
            path,
            change,
            about(
                "change_settings",
                "Changes the broker settings. Omitted settings are unchanged.",
            )
            .query(&[NODE])
            .headers(&[IF_TAG])
            .takes::<SettingsChange>(HINT_SET)
            .returns::<ChangedSettings>(200),
        )
}

/// The broker that the query names; `None` means all.
fn broker(query: &Query) -> Result<Option<BrokerId>, ApiError> {
    let number = query.number(NODE)?;
    Ok(number.and_then(|number| any_broker(u32::try_from(number).ok()?)))
}

async fn read(
    State(shared): State<Shared>,
    name: Named<String>,
    query: Query,
) -> Result<impl IntoResponse, ApiError> {
    let (broker, cluster) = (broker(&query)?, cluster(name)?);
    let rollout = shared
        .services()
        .clusters()
        .config(&cluster, broker)
        .await?;
    let settings = Settings {
        version: rollout.config.version,
        values: rollout.config.values,
        in_force: rollout.in_force,
        pending: rollout.pending,
    };
    Ok((etag(settings.version), Json(settings)))
}

async fn change(
    State(shared): State<Shared>,
    name: Named<String>,
    query: Query,
    request: Request,
) -> Result<Json<ChangedSettings>, ApiError> {
    let (broker, cluster) = (broker(&query)?, cluster(name)?);
    let condition = version_number(request.headers())?;
    let body = json_body::read(request, &shared.limits).await?;
    let SettingsChange {
        values,
        expected_version,
    } = json_body::parse(&body, HINT_SET)?;
    if values.is_empty() {
        return Err(ApiError::bad_request(
            "the request changes nothing",
            HINT_SET,
        ));
    }
    let expected = merge_versions(condition, expected_version)?;
    let setting = (shared.services().clusters()).set_config(&cluster, broker, values, expected);
    Ok(Json(
        setting.await.map_err(ApiError::conditional(condition))?,
    ))
}
