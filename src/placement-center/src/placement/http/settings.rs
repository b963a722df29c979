//! Broker settings, per cluster or per broker, and which brokers have applied them.

use super::Shared;
use super::audited;
use super::names::{Named, named};
use crate::audit::wording;
use crate::server::http::ApiError;
use crate::server::http::condition::{IF_TAG, etag, merge_versions, version_number};
use crate::server::http::decode::Query;
use crate::server::http::json_body;
use crate::server::http::reference::{Api, Parameter, Values, about};
use axum::Json;
use axum::extract::{Request, State};
use axum::response::IntoResponse;
use http::Uri;
use protocol::placement::v1::{ClusterName, GetConfigRequest, SetConfigRequest};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

const HINT_SET: &str = "send {\"values\": {\"retention\": \"7d\", \"old\": null}}: null removes a setting, \
                        omitted settings are unchanged; \"expected_version\" is an optional precondition";

const NODE: Parameter = Parameter::new(
    "node",
    Values::Number(0, u32::MAX as u64),
    "Selects one broker's settings, which override the cluster's. 0 selects the cluster's.",
);

pub(super) fn routes() -> Api<Shared> {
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
            .takes::<Change>(HINT_SET)
            .returns::<Set>(200),
        )
}

#[derive(Debug, Serialize, ToSchema)]
struct Settings {
    /// Revision of the last change; 0 if there was none.
    version: u64,
    values: BTreeMap<String, String>,
    /// Brokers that have applied this version.
    in_force: Vec<u32>,
    /// Brokers that have not applied it yet.
    pending: Vec<u32>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = ChangedSettings)]
struct Set {
    version: u64,
    revision: u64,
}

/// The cluster from the path and the broker from the query; 0 means all brokers.
async fn scope(
    shared: &Shared,
    name: Named<String>,
    uri: &Uri,
) -> Result<(ClusterName, u32), ApiError> {
    let node = Query::parse(uri, &[NODE])?.number(NODE)?;
    let node = node.and_then(|node| u32::try_from(node).ok());
    let cluster = shared.cluster_name(&named(name)?).await?;
    Ok((cluster, node.unwrap_or_default()))
}

async fn read(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
) -> Result<impl IntoResponse, ApiError> {
    let (cluster, node) = scope(&shared, name, &uri).await?;
    let request = GetConfigRequest {
        cluster: Some(cluster),
        node,
    };
    let service = &shared.service;
    let response = service.get_config(request, shared.deadline()).await?;
    let config = response.config.unwrap_or_default();
    let settings = Settings {
        version: config.version,
        values: config.values.into_iter().collect(),
        in_force: response.in_force,
        pending: response.pending,
    };
    Ok((etag(config.version), Json(settings)))
}

#[derive(Debug, Deserialize, ToSchema)]
#[schema(as = SettingsChange)]
#[serde(deny_unknown_fields)]
struct Change {
    /// New values by name; `null` removes a setting.
    values: BTreeMap<String, Option<String>>,
    /// Precondition: the current version.
    expected_version: Option<u64>,
}

async fn change(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<Json<Set>, ApiError> {
    let (cluster, node) = scope(&shared, name, request.uri()).await?;
    let condition = version_number(request.headers())?;
    let body = json_body::read(request, &shared.limits).await?;
    let Change {
        values,
        expected_version,
    } = json_body::parse(&body, HINT_SET)?;
    if values.is_empty() {
        return Err(ApiError::bad_request(
            "the request changes nothing",
            HINT_SET,
        ));
    }
    // Values may be secret, so only names are audited.
    let names: Vec<&str> = values.keys().map(String::as_str).collect();
    let target = if node == 0 {
        "all nodes".to_owned()
    } else {
        format!("node {node}")
    };
    let names = wording::value(&names);
    let what = format!(
        "change settings {names} for {target} of cluster {}:{}",
        cluster.kind, cluster.name
    );
    let removed = values.iter().filter(|(_, value)| value.is_none());
    let request = SetConfigRequest {
        cluster: Some(cluster),
        node,
        remove: removed.map(|(name, _)| name.clone()).collect(),
        set: values
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .collect(),
        expected_version: merge_versions(condition, expected_version)?,
    };
    let service = &shared.service;
    let set = audited(&what, service.set_config(request, shared.deadline())).await;
    let set = set.map_err(|error| match condition {
        Some(_) => error.of_conditional(),
        None => error,
    })?;
    Ok(Json(Set {
        version: set.version,
        revision: set.revision,
    }))
}
