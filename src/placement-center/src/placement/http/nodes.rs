//! Routes that show, change, cordon, drain and remove brokers. Brokers register themselves over gRPC.

mod view;

pub(super) use view::NodeStatus;

use super::Shared;
use super::audited;
use super::names::{Named, find_node, missing, named};
use super::revision;
use crate::audit::wording;
use crate::placement::service::admin::NodeChange;
use crate::server::http::ApiError;
use crate::server::http::decode::Query;
use crate::server::http::json_body;
use crate::server::http::reference::{Api, Parameter, Values, about};
use crate::server::http::shared::Changed;
use axum::Json;
use axum::extract::{Request, State};
use http::Uri;
use scheduler::entity::{Caps, Labels, NodeId, NodeKey};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use view::NodeView;

const HINT_CHANGE: &str = "send any of {\"weight\": 200, \"labels\": {\"rack\": \"a\"}, \"caps\": {\"replicas\": 5000}}; \
                           labels and caps are replaced as a whole";
const HINT_MAINTENANCE: &str = "send {\"minutes\": 30}";

/// Longest maintenance: a month.
const MINUTES_MAX: u64 = 31 * 24 * 60;

const FORCE: Parameter = Parameter::new(
    "force",
    Values::Flag,
    "Remove the broker even if it has replicas; they count as lost.",
);

pub(super) fn routes() -> Api<Shared> {
    let node = "/v1/clusters/{cluster}/nodes/{node}";
    let maintenance = "/v1/clusters/{cluster}/nodes/{node}/maintenance";
    Api::section("brokers")
        .get(
            "/v1/clusters/{cluster}/nodes",
            list,
            about(
                "list_nodes",
                "Lists the brokers of a cluster with their load.",
            )
            .returns::<Nodes>(200),
        )
        .get(
            node,
            one,
            about("get_node", "Shows a broker.").returns::<NodeView>(200),
        )
        .patch(
            node,
            describe,
            about(
                "change_node",
                "Changes the weight, the labels or the caps of a broker. Omitted fields are unchanged.",
            )
            .takes::<Change>(HINT_CHANGE)
            .returns::<Changed>(200),
        )
        .delete(
            node,
            remove,
            about("remove_node", "Removes a broker that has no replicas.")
                .query(&[FORCE])
                .returns::<Changed>(200),
        )
        .post(
            maintenance,
            maintain,
            about(
                "begin_maintenance",
                "Starts a maintenance window: the broker leads no shards, and its replicas are not replaced.",
            )
            .takes::<Maintenance>(HINT_MAINTENANCE)
            .returns::<Changed>(200),
        )
        .delete(
            maintenance,
            end_maintenance,
            about(
                "end_maintenance",
                "Ends a broker's maintenance window early.",
            )
            .returns::<Changed>(200),
        )
        .post(
            "/v1/clusters/{cluster}/nodes/{node}/{mark}",
            mark,
            about(
                "mark_node",
                "Cordons, uncordons, drains or undrains a broker.",
            )
            .returns::<Changed>(200),
        )
}

#[derive(Debug, Serialize, ToSchema)]
struct Nodes {
    nodes: Vec<NodeView>,
}

/// The broker `wanted`, or all brokers of the cluster.
async fn views(
    shared: &Shared,
    cluster: &str,
    wanted: Option<u32>,
) -> Result<Vec<NodeView>, ApiError> {
    let service = &shared.service;
    let (id, lapses) = shared.lapses(cluster).await?;
    let intents = shared.intents(id, &lapses);
    let contacts = service.contacts(id, shared.deadline()).await?;
    let read = |state: &scheduler::State| {
        if let Some(node) = wanted {
            find_node(state, cluster, node)?;
        }
        let nodes = state.nodes(id);
        let nodes = nodes.filter(|node| wanted.is_none_or(|wanted| node.id.0 == wanted));
        let views = nodes.map(|node| {
            let key = NodeKey {
                cluster: id,
                node: node.id,
            };
            let contact = contacts.get(&(key, node.epoch));
            NodeView::of(state, key, node, contact, &lapses, &intents)
        });
        Ok(views.collect())
    };
    shared.read_state(read).await
}

async fn list(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
) -> Result<Json<Nodes>, ApiError> {
    Query::parse(&uri, &[])?;
    let nodes = views(&shared, &named(name)?, None).await?;
    Ok(Json(Nodes { nodes }))
}

async fn one(
    State(shared): State<Shared>,
    name: Named<(String, u32)>,
    uri: Uri,
) -> Result<Json<NodeView>, ApiError> {
    Query::parse(&uri, &[])?;
    let (cluster, node) = named(name)?;
    let found = views(&shared, &cluster, Some(node)).await?.pop();
    found
        .map(Json)
        .ok_or_else(|| missing(format!("there is no node {node}")))
}

/// Omitted fields are unchanged.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(as = NodeChange)]
#[serde(deny_unknown_fields)]
struct Change {
    /// Relative share of the load; the default is 100.
    #[schema(minimum = 1)]
    weight: Option<u32>,
    #[serde(default, deserialize_with = "json_body::object")]
    labels: Option<Labels>,
    #[serde(default, deserialize_with = "json_body::object")]
    caps: Option<Caps>,
}

async fn describe(
    State(shared): State<Shared>,
    name: Named<(String, u32)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    Query::parse(request.uri(), &[])?;
    let name = named(name)?;
    let body = json_body::read(request, &shared.limits).await?;
    let Change {
        weight,
        labels,
        caps,
    } = json_body::parse(&body, HINT_CHANGE)?;
    if weight.is_none() && labels.is_none() && caps.is_none() {
        return Err(ApiError::bad_request(
            "the request changes nothing",
            HINT_CHANGE,
        ));
    }
    let fields = serde_json::json!({ "weight": weight, "labels": labels, "caps": caps });
    let what = format!("set {} for", wording::value(&fields));
    let change = NodeChange::Describe(weight, labels, caps);
    change_broker(&shared, name, &what, change).await
}

async fn mark(
    State(shared): State<Shared>,
    name: Named<(String, u32, String)>,
    uri: Uri,
) -> Result<Json<Changed>, ApiError> {
    Query::parse(&uri, &[])?;
    let (cluster, node, mark) = named(name)?;
    let change = match mark.as_str() {
        "cordon" => NodeChange::Cordon(true),
        "uncordon" => NodeChange::Cordon(false),
        "drain" => NodeChange::Drain(true),
        "undrain" => NodeChange::Drain(false),
        _ => {
            return Err(ApiError::new(
                http::StatusCode::NOT_FOUND,
                "route_not_found",
                format!("unknown broker action {mark:?}"),
                "the actions are cordon, uncordon, drain and undrain",
            ));
        }
    };
    change_broker(&shared, (cluster, node), &mark, change).await
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Maintenance {
    #[schema(minimum = 1, maximum = 44_640)]
    minutes: u64,
}

async fn maintain(
    State(shared): State<Shared>,
    name: Named<(String, u32)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    Query::parse(request.uri(), &[])?;
    let name = named(name)?;
    let body = json_body::read(request, &shared.limits).await?;
    let Maintenance { minutes } = json_body::parse(&body, HINT_MAINTENANCE)?;
    if !(1..=MINUTES_MAX).contains(&minutes) {
        return Err(ApiError::bad_request(
            format!("minutes is {minutes}"),
            format!("minutes is 1 to {MINUTES_MAX}; DELETE ends the maintenance"),
        ));
    }
    let what = format!("{minutes} minutes of maintenance for");
    let change = NodeChange::Maintenance(minutes * 60_000);
    change_broker(&shared, name, &what, change).await
}

async fn end_maintenance(
    State(shared): State<Shared>,
    name: Named<(String, u32)>,
    uri: Uri,
) -> Result<Json<Changed>, ApiError> {
    Query::parse(&uri, &[])?;
    let name = named(name)?;
    let change = NodeChange::Maintenance(0);
    change_broker(&shared, name, "end the maintenance of", change).await
}

async fn remove(
    State(shared): State<Shared>,
    name: Named<(String, u32)>,
    uri: Uri,
) -> Result<Json<Changed>, ApiError> {
    let force = Query::parse(&uri, &[FORCE])?.flag(FORCE)?;
    let name = named(name)?;
    let what = if force { "remove by force" } else { "remove" };
    change_broker(&shared, name, what, NodeChange::Remove { force }).await
}

/// Changes the broker with the given cluster name and id.
async fn change_broker(
    shared: &Shared,
    (cluster, number): (String, u32),
    what: &str,
    change: NodeChange,
) -> Result<Json<Changed>, ApiError> {
    let node = NodeKey {
        cluster: shared.cluster(&cluster).await?,
        node: NodeId(number),
    };
    let what = format!("{what} node {number} of cluster {cluster:?}");
    let changing = shared.service.change_node(node, change, shared.deadline());
    Ok(revision(&audited(&what, changing).await?))
}
