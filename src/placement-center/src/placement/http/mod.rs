//! `/v1/clusters`: the REST API of placement, for operators and scripts; brokers use gRPC. This module defines routes,
//! naming and response types. The scheduler defines the semantics.

mod bulk_recovery;
mod explain;
mod groups;
mod health;
mod intents;
mod load;
mod moves;
pub(crate) mod names;
mod nodes;
mod operators;
mod owners;
mod planning;
mod plans;
mod recovery;
mod settings;
mod shard_problems;
mod shards;

use super::service::PlacementService;
use super::service::expired::ExpiredLeases;
use crate::audit::audit_change;
use crate::audit::wording;
use crate::error::ServiceError;
use crate::server::http::Http;
use crate::server::http::decode::Query;
use crate::server::http::error::ApiError;
use crate::server::http::json_body;
use crate::server::http::reference::{Api, Parameter, Values, about};
use crate::server::http::shared::Changed;
use axum::Json;
use axum::extract::{Request, State};
use http::{StatusCode, Uri};
use names::{Named, find_cluster, full_name, named};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::placement::v1::{ClusterName, CreateClusterRequest};
use scheduler::LogReport;
use scheduler::entity::{Balance, Cluster, ClusterId, Limits, ShardId};
use serde::{Deserialize, Serialize};
use state::placement::Placed;
use utoipa::ToSchema;

const HINT_CREATE: &str = "send {\"kind\": \"mqtt\", \"name\": \"main\"}";
const HINT_BALANCE: &str = "send {\"balance\": \"automatic\"} or {\"balance\": \"manual\"}";
const HINT_LIMITS: &str = "send all limits, such as {\"node_in\": 4, \"node_out\": 8, \"rack_in\": 32, \"cluster\": 128, \
     \"replace_after_ms\": 600000, \"operator_timeout_ms\": 3600000}";

const FORCE: Parameter = Parameter::new(
    "force",
    Values::Flag,
    "Also delete its brokers, groups and registry entries.",
);

/// The state of the handlers.
pub(crate) type Shared = Http<PlacementService>;

/// The routes.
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
            .returns::<Created>(201),
        )
        .get(
            "/v1/clusters/{cluster}",
            one,
            about(
                "get_cluster",
                "Shows a cluster with its broker, group and shard counts.",
            )
            .returns::<Summary>(200),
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
        .merge(intents::routes())
        .merge(load::routes())
        .merge(settings::routes())
        .merge(nodes::routes())
        .merge(owners::routes())
        .merge(groups::routes())
        .merge(shards::routes())
        .merge(recovery::routes())
        .merge(bulk_recovery::routes())
        .merge(moves::routes())
        .merge(operators::routes())
        .merge(plans::routes())
}

impl Shared {
    /// Resolves a name in a path to the cluster's kind and name.
    pub(crate) async fn cluster_name(&self, name: &str) -> Result<ClusterName, ApiError> {
        let read = |state: &scheduler::State| {
            let cluster = find_cluster(state, name)?;
            Ok(ClusterName {
                kind: cluster.kind.clone(),
                name: cluster.name.clone(),
            })
        };
        self.read_state(read).await
    }

    /// Reads the placement state linearizably.
    pub(crate) async fn read_state<T>(
        &self,
        read: impl FnOnce(&scheduler::State) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let service = &self.service;
        service.read_placement(self.deadline(), read).await?
    }

    /// Resolves a cluster name.
    async fn cluster(&self, name: &str) -> Result<ClusterId, ApiError> {
        self.read_state(|state| Ok(find_cluster(state, name)?.id))
            .await
    }

    /// Resolves a cluster name and fetches the cluster's expired broker leases.
    async fn lapses(&self, name: &str) -> Result<(ClusterId, ExpiredLeases), ApiError> {
        let cluster = self.cluster(name).await?;
        let lapses = self.service.lapses(cluster, self.deadline());
        Ok((cluster, lapses.await?))
    }

    /// The log ends that the replicas of a leaderless shard have reported.
    async fn log_ends(&self, shard: ShardId) -> Result<Vec<LogReport>, ApiError> {
        let service = &self.service;
        Ok(service.log_ends(shard, self.deadline()).await?)
    }

    /// Like `log_ends`, but fails until every live replica has reported.
    async fn all_log_ends(&self, shard: ShardId) -> Result<Vec<LogReport>, ApiError> {
        let service = &self.service;
        Ok(service.all_log_ends(shard, self.deadline()).await?)
    }
}

/// The cursor of a list that is sorted by descending id.
const AFTER: Parameter = Parameter::new(
    "after",
    Values::Number(0, u64::MAX),
    "Start after this entry. The `next` URL of a response sets it for the next page.",
);

/// Runs a change and audits its outcome as `what`.
pub(crate) async fn audited<T>(
    what: &str,
    change: impl Future<Output = Result<T, ServiceError>>,
) -> Result<T, ApiError> {
    Ok(audit_change(&what, change).await?)
}

/// The response to a change that has no other result.
fn revision(placed: &Placed) -> Json<Changed> {
    Changed::at(placed.revision)
}

/// Truncates the entries to one page, and returns the next page's URL if there were more.
fn page<T>(
    mut entries: Vec<T>,
    limit: usize,
    next: impl Fn(&T) -> String,
) -> (Vec<T>, Option<String>) {
    let has_more = entries.len() > limit;
    entries.truncate(limit);
    let next = entries.last().filter(|_| has_more).map(next);
    (entries, next)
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

/// A cluster with its broker, group and shard counts.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Cluster)]
struct Summary {
    /// Full name: `kind:name`.
    cluster: String,
    id: ClusterId,
    /// Random, and kept through backup and restore. Brokers store it with their data.
    uuid: Option<String>,
    nodes: usize,
    groups: usize,
    shards: usize,
    limits: Limits,
    balance: Balance,
}

impl Summary {
    fn of(state: &scheduler::State, cluster: &Cluster) -> Summary {
        let groups = || state.groups_by_name(cluster.id, "");
        Summary {
            cluster: full_name(cluster),
            id: cluster.id,
            uuid: state.cluster_identity(cluster.id).map(|it| it.uuid.clone()),
            nodes: state.nodes(cluster.id).count(),
            groups: groups().count(),
            shards: groups().map(|group| state.shards(group.id).len()).sum(),
            limits: cluster.limits.clone(),
            balance: state.balance(cluster.id),
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
struct Clusters {
    clusters: Vec<Summary>,
}

async fn list(State(shared): State<Shared>, uri: Uri) -> Result<Json<Clusters>, ApiError> {
    Query::parse(&uri, &[])?;
    let read = |state: &scheduler::State| {
        let clusters = state.clusters().map(|cluster| Summary::of(state, cluster));
        Ok(clusters.collect())
    };
    let clusters = shared.read_state(read).await?;
    Ok(Json(Clusters { clusters }))
}

async fn one(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
) -> Result<Json<Summary>, ApiError> {
    Query::parse(&uri, &[])?;
    let name = named(name)?;
    let read = |state: &scheduler::State| Ok(Summary::of(state, find_cluster(state, &name)?));
    Ok(Json(shared.read_state(read).await?))
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewCluster {
    /// The kind of broker, such as `mqtt`.
    kind: String,
    /// Unique among the clusters of its kind.
    name: String,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CreatedCluster)]
struct Created {
    /// Full name: `kind:name`.
    cluster: String,
    id: u32,
    revision: u64,
}

async fn create(
    State(shared): State<Shared>,
    request: Request,
) -> Result<(StatusCode, Json<Created>), ApiError> {
    Query::parse(request.uri(), &[])?;
    let body = json_body::read(request, &shared.limits).await?;
    let NewCluster { kind, name } = json_body::parse(&body, HINT_CREATE)?;
    let cluster = format!("{kind}:{name}");
    let request = CreateClusterRequest {
        cluster: Some(ClusterName { kind, name }),
    };
    let service = &shared.service;
    let creating = service.create_cluster(request, shared.deadline());
    let created = audited(&format!("create cluster {cluster:?}"), creating).await?;
    let response = Created {
        cluster,
        id: created.id,
        revision: created.revision,
    };
    Ok((StatusCode::CREATED, Json(response)))
}

async fn delete(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
) -> Result<Json<Changed>, ApiError> {
    let force = Query::parse(&uri, &[FORCE])?.flag(FORCE)?;
    let name = named(name)?;
    let cluster = shared.cluster(&name).await?;
    let what = format!(
        "delete cluster {name:?}{}",
        if force { " by force" } else { "" }
    );
    let deleting = shared
        .service
        .delete_cluster(cluster, force, shared.deadline());
    Ok(revision(&audited(&what, deleting).await?))
}

async fn set_limits(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    Query::parse(request.uri(), &[])?;
    let name = named(name)?;
    let body = json_body::read(request, &shared.limits).await?;
    let limits: Limits = json_body::parse(&body, HINT_LIMITS)?;
    let cluster = shared.cluster(&name).await?;
    let values = wording::value(&limits);
    let what = format!("set the limits of cluster {name:?} to {values}");
    let changing = shared
        .service
        .change_limits(cluster, limits, shared.deadline());
    Ok(revision(&audited(&what, changing).await?))
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Balancing {
    balance: Balance,
}

async fn set_balance(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    Query::parse(request.uri(), &[])?;
    let name = named(name)?;
    let body = json_body::read(request, &shared.limits).await?;
    let Balancing { balance } = json_body::parse(&body, HINT_BALANCE)?;
    let cluster = shared.cluster(&name).await?;
    let mode = wording::value(&balance);
    let what = format!("make the balance of cluster {name:?} {mode}");
    let changing = shared
        .service
        .change_balance(cluster, balance, shared.deadline());
    Ok(revision(&audited(&what, changing).await?))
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
