//! `/v1/clusters`: cluster control for people and scripts. Owns the routes, how things are named in them, and the shape
//! of answers; what a request means is decided by the model. Brokers have gRPC.

mod ailments;
mod bulk_recovery;
mod explain;
mod groups;
mod health;
mod intents;
mod moving;
mod names;
mod nodes;
mod operators;
mod owners;
mod planning;
mod plans;
mod recovery;
mod registry;
mod settings;
mod shards;

use super::Shared;
use super::decode::Query;
use super::error::ApiError;
use super::json_body;
use super::reference::{Api, Parameter, Values, about};
use super::shared::Changed;
use crate::admin::noted;
use crate::placement::Placed;
use crate::service::{Failure, Lapses};
use axum::Json;
use axum::extract::{Request, State};
use http::{StatusCode, Uri};
use names::{Named, find_cluster, full_name, named};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::placement::v1::{ClusterName, CreateClusterRequest};
use scheduler::entity::{Balance, Cluster, ClusterId, Limits, ShardId};
use scheduler::{Command, LogReport};
use serde::{Deserialize, Serialize};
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

/// The routes.
pub(super) fn routes() -> Api<Shared> {
    Api::section("clusters")
        .get(
            "/v1/clusters",
            list,
            about("list_clusters", "Lists the clusters of brokers.").answers::<Clusters>(200),
        )
        .post(
            "/v1/clusters",
            create,
            about(
                "create_cluster",
                "Makes a cluster, for brokers to register in.",
            )
            .takes::<NewCluster>(HINT_CREATE)
            .answers::<Created>(201),
        )
        .get(
            "/v1/clusters/{cluster}",
            one,
            about(
                "get_cluster",
                "Shows a cluster and how much there is of it.",
            )
            .answers::<Summary>(200),
        )
        .delete(
            "/v1/clusters/{cluster}",
            delete,
            about("delete_cluster", "Deletes an empty cluster.")
                .query(&[FORCE])
                .answers::<Changed>(200),
        )
        .put(
            "/v1/clusters/{cluster}/limits",
            set_limits,
            about("set_limits", "Sets how much may be moved at once.")
                .takes::<Limits>(HINT_LIMITS)
                .answers::<Changed>(200),
        )
        .put(
            "/v1/clusters/{cluster}/balance",
            set_balance,
            about(
                "set_balance",
                "Says who evens out the load: the center, or administrators.",
            )
            .takes::<Balancing>(HINT_BALANCE)
            .answers::<Changed>(200),
        )
        .merge(health::routes())
        .merge(intents::routes())
        .merge(settings::routes())
        .merge(nodes::routes())
        .merge(owners::routes())
        .merge(groups::routes())
        .merge(shards::routes())
        .merge(recovery::routes())
        .merge(bulk_recovery::routes())
        .merge(moving::routes())
        .merge(operators::routes())
        .merge(plans::routes())
        .merge(registry::routes())
}

impl Shared {
    /// Looks at a model that holds everything acknowledged before the request.
    async fn model<T>(
        &self,
        look: impl FnOnce(&scheduler::State) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let context = &self.parts.context;
        context.consult(self.deadline(), look).await?
    }

    /// The cluster that a path names.
    async fn cluster(&self, name: &str) -> Result<ClusterId, ApiError> {
        self.model(|state| Ok(find_cluster(state, name)?.id)).await
    }

    /// The cluster that a path names, and its expired leases.
    async fn lapses(&self, name: &str) -> Result<(ClusterId, Lapses), ApiError> {
        let cluster = self.cluster(name).await?;
        let lapses = self.parts.context.lapses(cluster, self.deadline());
        Ok((cluster, lapses.await?))
    }

    /// How far the copies of a shard without leader go, by their own account.
    async fn log_ends(&self, shard: ShardId) -> Result<Vec<LogReport>, ApiError> {
        let context = &self.parts.context;
        Ok(context.log_ends(shard, self.deadline()).await?)
    }

    /// The same, to choose among them: an error as long as a live copy has not answered.
    async fn all_log_ends(&self, shard: ShardId) -> Result<Vec<LogReport>, ApiError> {
        let context = &self.parts.context;
        Ok(context.all_log_ends(shard, self.deadline()).await?)
    }

    /// Has the model changed, for somebody who is named in the audit log with `what` they did.
    async fn change(&self, what: &str, command: Command) -> Result<Placed, ApiError> {
        let placing = self.parts.context.place(&command, self.deadline());
        audited(what, placing).await
    }
}

/// Where a page of a list of numbers begins, the greatest of which stands first.
const AFTER: Parameter = Parameter::new(
    "after",
    Values::Number(0, u64::MAX),
    "The page begins behind this entry. `next` of an answer has it for the next page.",
);

/// Has something changed, and logs what became of `what`.
async fn audited<T>(
    what: &str,
    change: impl Future<Output = Result<T, Failure>>,
) -> Result<T, ApiError> {
    Ok(noted(&what, change).await?)
}

/// What a change without any other result is answered with.
fn revision(placed: &Placed) -> Json<Changed> {
    Changed::at(placed.revision)
}

/// As many entries as a page may have, and where the next one is. There is one if there were more.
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

/// The same question about what comes behind an entry.
fn next_page(uri: &Uri, after: &str) -> String {
    let pairs = uri.query().unwrap_or_default().split('&');
    let kept = pairs.filter(|pair| !pair.is_empty() && !pair.starts_with("after="));
    let after = utf8_percent_encode(after, NON_ALPHANUMERIC);
    let mut query: Vec<String> = kept.map(str::to_owned).collect();
    query.push(format!("after={after}"));
    format!("{}?{}", uri.path(), query.join("&"))
}

/// A cluster and how much there is of it.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Cluster)]
struct Summary {
    /// Kind and name.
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
    let look = |state: &scheduler::State| {
        let clusters = state.clusters().map(|cluster| Summary::of(state, cluster));
        Ok(clusters.collect())
    };
    let clusters = shared.model(look).await?;
    Ok(Json(Clusters { clusters }))
}

async fn one(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
) -> Result<Json<Summary>, ApiError> {
    Query::parse(&uri, &[])?;
    let name = named(name)?;
    let look = |state: &scheduler::State| Ok(Summary::of(state, find_cluster(state, &name)?));
    Ok(Json(shared.model(look).await?))
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewCluster {
    /// What the brokers are.
    kind: String,
    /// Unique among the clusters of its kind.
    name: String,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CreatedCluster)]
struct Created {
    /// Kind and name.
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
    let context = &shared.parts.context;
    let creating = context.create_cluster(request, shared.deadline());
    let created = audited(&format!("create cluster {cluster:?}"), creating).await?;
    let told = Created {
        cluster,
        id: created.id,
        revision: created.revision,
    };
    Ok((StatusCode::CREATED, Json(told)))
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
        .parts
        .context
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
    let values = crate::admin::wording::value(&limits);
    let what = format!("set the limits of cluster {name:?} to {values}");
    let command = Command::SetLimits { cluster, limits };
    Ok(revision(&shared.change(&what, command).await?))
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
    let mode = crate::admin::wording::value(&balance);
    let what = format!("make the balance of cluster {name:?} {mode}");
    let command = Command::SetBalance { cluster, balance };
    Ok(revision(&shared.change(&what, command).await?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_page_is_asked_for_as_the_last_was() {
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
