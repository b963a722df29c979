//! Routes that list, create and delete clusters, and set their limits on moves.

pub(crate) mod settings;

use axum::Json;
use axum::extract::{Request, State};
use frontend::raft::Caller;
use frontend::server::http::decode::Query;
use frontend::server::http::error::ApiError;
use frontend::server::http::reference::{Api, Parameter, Values, about};
use frontend::server::http::shared::Changed;
use http::StatusCode;
use placement_model::entity::{ClusterId, Limits};
use placement_model::unlogged::edit::LimitsChange;
use rest_types::clusters::{Balancing, ClusterView, Clusters, CreatedCluster, NewCluster};

use super::service::Summary;
use crate::http::names::{Named, cluster};
use crate::http::shared::Shared;
use crate::names::full_name;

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

pub(crate) fn routes() -> Api<Shared> {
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
        .merge(settings::routes())
}

fn cluster_view(users: &state_machine::auth::State, summary: Summary) -> ClusterView {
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

async fn list(State(shared): State<Shared>) -> Result<Json<Clusters>, ApiError> {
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
) -> Result<Json<ClusterView>, ApiError> {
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
    query: Query,
) -> Result<Json<Changed>, ApiError> {
    let force = query.flag(FORCE)?;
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
