//! `/v1/clusters`: the REST API of placement, for operators and scripts; brokers use gRPC. This module defines routes,
//! naming and response types. `placement-model` defines the semantics.

mod bulk_recovery;
mod consumers;
mod explain;
mod groups;
mod health;
mod load;
mod lookup;
mod moves;
pub mod names;
mod nodes;
mod operators;
mod owners;
mod planning;
mod plans;
mod recovery;
mod settings;
mod shard_order;
mod shards;

use crate::Http;
use axum::Json;
use axum::extract::{Request, State};
use frontend::raft::Caller;
use frontend::server::http::decode::Query;
use frontend::server::http::error::ApiError;
use frontend::server::http::json_body;
use frontend::server::http::reference::{Api, Parameter, Values, about};
use frontend::server::http::shared::Changed;
use http::{StatusCode, Uri};
use names::{Named, cluster};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use placement_model::entity::{ClusterId, Limits};
use placement_model::unlogged::edit::LimitsChange;
use placement_service::service::names::full_name;
use placement_service::service::{Page, Placement, Services, clusters};
use rest_types::clusters::{Balancing, ClusterView, Clusters, CreatedCluster, NewCluster};
use serde::de::DeserializeOwned;

const HINT_CREATE: &str = "send {\"kind\": \"mqtt\", \"name\": \"main\"}";
const HINT_BALANCE: &str = "send {\"balance\": \"automatic\"} or {\"balance\": \"manual\"}";
const HINT_CHANGE_LIMITS: &str = "send the limits to change, such as {\"node_in\": 4}";
const HINT_LIMITS: &str = "send all limits, such as {\"node_in\": 4, \"node_out\": 8, \"rack_in\": 32, \"cluster\": 128, \
     \"replace_after_ms\": 600000, \"operator_timeout_ms\": 3600000}";

const FORCE: Parameter = Parameter::new(
    "force",
    Values::Flag,
    "Also delete its brokers, groups and registry entries.",
);

/// The state of the handlers.
pub type Shared = Http<Placement>;

/// The routes.
pub fn routes() -> Api<Shared> {
    Api::section("clusters")
        .get(
            "/v1/clusters",
            list,
            about("list_clusters", "Lists the clusters of brokers.").returns::<Clusters>(200),
        )
        .post(
            "/v1/clusters",
            create,
            about(
                "create_cluster",
                "Creates a cluster in which brokers can register.",
            )
            .takes::<NewCluster>(HINT_CREATE)
            .returns::<CreatedCluster>(201),
        )
        .get(
            "/v1/clusters/{cluster}",
            one,
            about(
                "get_cluster",
                "Shows a cluster with its broker, group and shard counts.",
            )
            .returns::<ClusterView>(200),
        )
        .delete(
            "/v1/clusters/{cluster}",
            delete,
            about("delete_cluster", "Deletes an empty cluster.")
                .query(&[FORCE])
                .returns::<Changed>(200),
        )
        .put(
            "/v1/clusters/{cluster}/limits",
            set_limits,
            about("set_limits", "Sets the limits on concurrent moves.")
                .takes::<Limits>(HINT_LIMITS)
                .returns::<Changed>(200),
        )
        .patch(
            "/v1/clusters/{cluster}/limits",
            change_limits,
            about(
                "change_limits",
                "Changes the limits on concurrent moves. Omitted limits are unchanged.",
            )
            .takes::<LimitsChange>(HINT_CHANGE_LIMITS)
            .returns::<Changed>(200),
        )
        .put(
            "/v1/clusters/{cluster}/balance",
            set_balance,
            about(
                "set_balance",
                "Sets whether rebalancing is automatic or manual.",
            )
            .takes::<Balancing>(HINT_BALANCE)
            .returns::<Changed>(200),
        )
        .merge(health::routes())
        .merge(load::routes())
        .merge(settings::routes())
        .merge(nodes::routes())
        .merge(owners::routes())
        .merge(groups::routes())
        .merge(shards::routes())
        .merge(lookup::routes())
        .merge(consumers::routes())
        .merge(recovery::routes())
        .merge(bulk_recovery::routes())
        .merge(moves::routes())
        .merge(operators::routes())
        .merge(plans::routes())
}

impl Shared {
    /// The services for a request that starts now.
    pub fn services(&self) -> Services<'_> {
        self.service.services(self.deadline())
    }

    /// The body of a request that takes no parameters; `hint` shows a valid one.
    pub async fn body<T: DeserializeOwned>(
        &self,
        request: Request,
        hint: &'static str,
    ) -> Result<T, ApiError> {
        Query::parse(request.uri(), &[])?;
        json_body::parse(&json_body::read(request, &self.limits).await?, hint)
    }

    /// Like [`Shared::body`], for a body that may be left out.
    pub(crate) async fn optional_body<T: DeserializeOwned + Default>(
        &self,
        request: Request,
        hint: &'static str,
    ) -> Result<T, ApiError> {
        Query::parse(request.uri(), &[])?;
        let body = json_body::read_optional(request, &self.limits).await?;
        body.map_or_else(|| Ok(T::default()), |body| json_body::parse(&body, hint))
    }
}

/// The cursor of a list that is sorted by descending id.
const AFTER: Parameter = Parameter::new(
    "after",
    Values::Number(0, u64::MAX),
    "Start after this entry. The `next` URL of a response sets it for the next page.",
);

/// The URL of the page after this one, whose last item has the cursor `after`.
fn next_of<T>(page: &Page<T>, uri: &Uri, after: impl FnOnce(&T) -> String) -> Option<String> {
    let last = page.items.last().filter(|_| page.more)?;
    Some(next_page(uri, &after(last)))
}

/// The request's URL with its `after` cursor replaced.
pub(crate) fn next_page(uri: &Uri, after: &str) -> String {
    let pairs = uri.query().unwrap_or_default().split('&');
    let kept = pairs.filter(|pair| !pair.is_empty() && !pair.starts_with("after="));
    let after = utf8_percent_encode(after, NON_ALPHANUMERIC);
    let mut query: Vec<String> = kept.map(str::to_owned).collect();
    query.push(format!("after={after}"));
    format!("{}?{}", uri.path(), query.join("&"))
}

fn cluster_view(users: &state_machine::auth::State, summary: clusters::Summary) -> ClusterView {
    let cluster = full_name(&summary.cluster);
    ClusterView {
        closed: users.is_closed(&cluster),
        needs_grant: users.needs_grant(&cluster),
        access: Caller::current_access(&cluster)
            .ok()
            .map(|access| state_machine::auth::access_name(access).to_owned()),
        cluster,
        id: summary.cluster.id,
        uuid: summary.uuid,
        nodes: summary.brokers,
        groups: summary.groups,
        shards: summary.shards,
        limits: summary.cluster.limits,
        balance: summary.balance.into(),
        moves_paused: Some(summary.are_moves_paused),
    }
}

async fn list(State(shared): State<Shared>, uri: Uri) -> Result<Json<Clusters>, ApiError> {
    Query::parse(&uri, &[])?;
    let (summaries, _) = shared.services().clusters().list().await?;
    let users = shared.raft.users()?;
    let clusters = summaries
        .into_iter()
        .map(|summary| cluster_view(&users, summary))
        .collect();
    Ok(Json(Clusters {
        clusters,
        incomplete: shared.services().clusters().hides_any(),
    }))
}

async fn one(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
) -> Result<Json<ClusterView>, ApiError> {
    Query::parse(&uri, &[])?;
    let summary = shared.services().clusters().get(&cluster(name)?).await?;
    Ok(Json(cluster_view(&*shared.raft.users()?, summary)))
}

async fn create(
    State(shared): State<Shared>,
    request: Request,
) -> Result<(StatusCode, Json<CreatedCluster>), ApiError> {
    let NewCluster { kind, name } = shared.body(request, HINT_CREATE).await?;
    let cluster = format!("{kind}:{name}");
    let (ClusterId(id), revision) = shared.services().clusters().create(kind, name).await?;
    Ok((
        StatusCode::CREATED,
        Json(CreatedCluster {
            cluster,
            id,
            revision,
        }),
    ))
}

async fn delete(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
) -> Result<Json<Changed>, ApiError> {
    let force = Query::parse(&uri, &[FORCE])?.flag(FORCE)?;
    let clusters = shared.services().clusters();
    Ok(Changed::at(clusters.delete(&cluster(name)?, force).await?))
}

async fn set_limits(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let (cluster, limits) = (cluster(name)?, shared.body(request, HINT_LIMITS).await?);
    let clusters = shared.services().clusters();
    Ok(Changed::at(clusters.set_limits(&cluster, limits).await?))
}

async fn change_limits(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let cluster = cluster(name)?;
    let change: LimitsChange = shared.body(request, HINT_CHANGE_LIMITS).await?;
    if change == LimitsChange::default() {
        return Err(ApiError::bad_request(
            "the request changes nothing",
            HINT_CHANGE_LIMITS,
        ));
    }
    let clusters = shared.services().clusters();
    Ok(Changed::at(clusters.change_limits(&cluster, change).await?))
}

async fn set_balance(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let cluster = cluster(name)?;
    let Balancing { balance } = shared.body(request, HINT_BALANCE).await?;
    let clusters = shared.services().clusters();
    Ok(Changed::at(clusters.set_balance(&cluster, balance).await?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_page_keeps_other_parameters() {
        let cases = [
            ("/x", "a/1", "/x?after=a%2F1"),
            (
                "/x?limit=5&after=a%2F1&only=crowded",
                "b c/2",
                "/x?limit=5&only=crowded&after=b%20c%2F2",
            ),
        ];
        for (uri, after, expected) in cases {
            assert_eq!(next_page(&uri.parse().expect("a URI"), after), expected);
        }
    }
}
