//! Routes that show, change, cordon, drain and remove brokers. Brokers register themselves over gRPC.

mod view;

use super::service::{BrokerChange, BrokerInfo};
use crate::http::names::{Named, cluster, in_cluster, named};
use crate::http::shared::Shared;
use crate::names::ClusterName;
use axum::Json;
use axum::extract::{Request, State};
use frontend::server::http::ApiError;
use frontend::server::http::decode::Query;
use frontend::server::http::reference::{Api, Parameter, Values, about};
use frontend::server::http::shared::Changed;
use placement_model::entity::BrokerId;
use placement_model::unlogged::edit::BrokerEdit;
use rest_types::brokers::BrokerView;
use rest_types::brokers::{BrokerPatch, Brokers, Maintenance};
use view::broker_view;

const HINT_CHANGE: &str = "send any of {\"weight\": 200, \"labels\": {\"rack\": \"a\"}, \"caps\": {\"replicas\": 5000}}; \
                           labels and caps are replaced as a whole, while set_labels, replica_cap and leader_cap \
                           change single ones";
const HINT_MAINTENANCE: &str = "send {\"minutes\": 30}";

/// Longest maintenance: a month.
const MINUTES_MAX: u64 = 31 * 24 * 60;

const FORCE: Parameter = Parameter::new(
    "force",
    Values::Flag,
    "Remove the broker even if it has replicas; they count as lost.",
);

pub(crate) fn routes() -> Api<Shared> {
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
            .returns::<Brokers>(200),
        )
        .get(
            node,
            one,
            about("get_node", "Shows a broker.").returns::<BrokerView>(200),
        )
        .patch(
            node,
            describe,
            about(
                "change_node",
                "Changes the weight, the labels or the caps of a broker. Omitted fields are \
                 unchanged.",
            )
            .takes::<BrokerPatch>(HINT_CHANGE)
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
                "Starts a maintenance window: the broker leads no shards, and its replicas are \
                 not replaced.",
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

/// The broker `wanted`, or all brokers of the cluster.
async fn views(
    shared: &Shared,
    cluster: &ClusterName,
    wanted: Option<BrokerId>,
) -> Result<Vec<BrokerView>, ApiError> {
    let services = shared.services();
    let intents = if frontend::raft::last_known::is_accepted() {
        Vec::new()
    } else {
        services.health().intents(cluster).await?
    };
    let view = |info: BrokerInfo<'_>| broker_view(info, &intents);
    Ok(services.brokers().list(cluster, wanted, view).await?.0)
}

async fn list(
    State(shared): State<Shared>,
    name: Named<String>,
) -> Result<Json<Brokers>, ApiError> {
    let nodes = views(&shared, &cluster(name)?, None).await?;
    Ok(Json(Brokers { nodes }))
}

async fn one(
    State(shared): State<Shared>,
    name: Named<(String, u32)>,
) -> Result<Json<BrokerView>, ApiError> {
    let (cluster, broker) = in_cluster(name)?;
    let mut found = views(&shared, &cluster, Some(BrokerId(broker))).await?;
    Ok(Json(found.remove(0)))
}

async fn describe(
    State(shared): State<Shared>,
    name: Named<(String, u32)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let name = in_cluster(name)?;
    let patch: BrokerPatch = shared.body(request, HINT_CHANGE).await?;
    let edit = BrokerEdit {
        weight: patch.weight,
        labels: patch.labels,
        caps: patch.caps,
        set_labels: patch.set_labels,
        replica_cap: patch.replica_cap,
        leader_cap: patch.leader_cap,
    };
    if edit == BrokerEdit::default() {
        return Err(ApiError::bad_request(
            "the request changes nothing",
            HINT_CHANGE,
        ));
    }
    change_broker(&shared, name, BrokerChange::Edit(edit)).await
}

async fn mark(
    State(shared): State<Shared>,
    name: Named<(String, u32, String)>,
) -> Result<Json<Changed>, ApiError> {
    let (cluster, node, mark) = named(name)?;
    let change = match mark.as_str() {
        "cordon" => BrokerChange::Cordon(true),
        "uncordon" => BrokerChange::Cordon(false),
        "drain" => BrokerChange::Drain(true),
        "undrain" => BrokerChange::Drain(false),
        _ => {
            return Err(ApiError::new(
                http::StatusCode::NOT_FOUND,
                "route_not_found",
                format!("unknown broker action {mark:?}"),
                "the actions are cordon, uncordon, drain and undrain",
            ));
        }
    };
    change_broker(&shared, (ClusterName::Text(cluster), node), change).await
}

async fn maintain(
    State(shared): State<Shared>,
    name: Named<(String, u32)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let name = in_cluster(name)?;
    let Maintenance { minutes } = shared.body(request, HINT_MAINTENANCE).await?;
    if !(1..=MINUTES_MAX).contains(&minutes) {
        return Err(ApiError::bad_request(
            format!("minutes is {minutes}"),
            format!("minutes is 1 to {MINUTES_MAX}; DELETE ends the maintenance"),
        ));
    }
    change_broker(&shared, name, BrokerChange::Maintenance(minutes * 60_000)).await
}

async fn end_maintenance(
    State(shared): State<Shared>,
    name: Named<(String, u32)>,
) -> Result<Json<Changed>, ApiError> {
    change_broker(&shared, in_cluster(name)?, BrokerChange::Maintenance(0)).await
}

async fn remove(
    State(shared): State<Shared>,
    name: Named<(String, u32)>,
    query: Query,
) -> Result<Json<Changed>, ApiError> {
    let force = query.flag(FORCE)?;
    change_broker(&shared, in_cluster(name)?, BrokerChange::Remove { force }).await
}

async fn change_broker(
    shared: &Shared,
    (cluster, broker): (ClusterName, u32),
    change: BrokerChange,
) -> Result<Json<Changed>, ApiError> {
    let changing = (shared.services().brokers()).change(&cluster, BrokerId(broker), [change]);
    Ok(Changed::at(changing.await?))
}
