//! The routes that grant access to a cluster of brokers, and that close it.

use super::Shared;
use super::users::Named;
use axum::Json;
use axum::extract::{Request, State};
use frontend::server::http::decode::Query;
use frontend::server::http::error::ApiError;
use frontend::server::http::json_body;
use frontend::server::http::path::Names;
use frontend::server::http::reference::{Api, Parameter, Values, about};
use rest_types::auth::ClusterAccessChange;
use state_machine::auth::{ACCESS_NAMES, CONSUMER_SCOPE, ClusterAccess, access_name};
use std::collections::BTreeMap;

const HINT_CLOSE: &str = "send {\"closed\": true}";
const GRANTABLE: [ClusterAccess; 5] = [
    ClusterAccess::Read,
    ClusterAccess::Consume,
    ClusterAccess::Registry,
    ClusterAccess::Broker,
    ClusterAccess::Admin,
];
const ACCESS: Parameter = Parameter::new(
    "access",
    Values::Word(ACCESS_NAMES.split_at(1).1),
    "Each level includes those before it.",
);
const CLUSTER: Parameter = Parameter::new(
    "cluster",
    Values::Text,
    "The cluster as `kind:name`. It need not exist.",
);
const CONSUMER: Parameter = Parameter::new(
    "consumer",
    Values::Text,
    "Limits `consume` to this consumer group, or to a prefix that ends in `*`.",
);
const EXAMPLE: &str = "mqtt:main";

pub(super) fn routes() -> Api<Shared> {
    let path = "/v1/roles/{role}/clusters/{cluster}";
    let describe = |id, text| about(id, text).path(CLUSTER, EXAMPLE).returns::<Named>(200);
    let closing = "Closes a cluster to every user without a grant, or opens it.";
    Api::section("users")
        .put(
            path,
            grant,
            describe("grant_cluster", "Sets a role's access to a cluster.")
                .needs(&[ACCESS])
                .query(&[CONSUMER]),
        )
        .delete(
            path,
            revoke,
            describe("revoke_cluster", "Revokes a role's grant on a cluster.").query(&[CONSUMER]),
        )
        .put(
            "/v1/clusters/{cluster}/access",
            set_access,
            describe("set_cluster_access", closing).takes::<ClusterAccessChange>(HINT_CLOSE),
        )
}

/// Grants as the API shows them.
pub(super) fn grants_view<'a>(
    grants: impl Iterator<Item = (&'a str, ClusterAccess)>,
) -> BTreeMap<String, String> {
    grants
        .map(|(cluster, access)| {
            (
                cluster.replace(CONSUMER_SCOPE, "/consumers/"),
                access_name(access).to_owned(),
            )
        })
        .collect()
}

fn scope(cluster: String, consumer: Option<String>) -> String {
    consumer
        .map(|name| format!("{cluster}{CONSUMER_SCOPE}{name}"))
        .unwrap_or(cluster)
}

async fn grant(
    State(shared): State<Shared>,
    Names((role, cluster)): Names<(String, String)>,
    query: Query,
) -> Result<Json<Named>, ApiError> {
    let cluster = scope(cluster, query.text(CONSUMER));
    let given = query.text(ACCESS).unwrap_or_default();
    let access = GRANTABLE
        .into_iter()
        .find(|access| access_name(*access) == given);
    let access = access.ok_or_else(|| {
        ApiError::bad_request(
            format!("parameter access is {given:?}"),
            "access is read, consume, registry, broker or admin",
        )
    })?;
    shared
        .service
        .grant_cluster(role.clone(), cluster, access, shared.deadline())
        .await?;
    Ok(Json(Named { name: role }))
}

async fn revoke(
    State(shared): State<Shared>,
    Names((role, cluster)): Names<(String, String)>,
    query: Query,
) -> Result<Json<Named>, ApiError> {
    let cluster = scope(cluster, query.text(CONSUMER));
    shared
        .service
        .grant_cluster(
            role.clone(),
            cluster,
            ClusterAccess::None,
            shared.deadline(),
        )
        .await?;
    Ok(Json(Named { name: role }))
}

async fn set_access(
    State(shared): State<Shared>,
    Names(cluster): Names<String>,
    request: Request,
) -> Result<Json<Named>, ApiError> {
    let body = json_body::read(request, &shared.limits).await?;
    let ClusterAccessChange { closed, force } = json_body::parse(&body, HINT_CLOSE)?;
    shared
        .service
        .set_closed(cluster.clone(), closed, force, shared.deadline())
        .await?;
    Ok(Json(Named { name: cluster }))
}
