//! The route for the size, the records and the traffic of a group.

use super::Shared;
use super::names::{Named, in_cluster};
use axum::Json;
use axum::extract::State;
use data_path::server::http::ApiError;
use data_path::server::http::decode::Query;
use data_path::server::http::reference::{Api, about};
use http::Uri;
use rest::groups::GroupData;

pub(super) fn routes() -> Api<Shared> {
    Api::section("shards").get(
        "/v1/clusters/{cluster}/groups/{group}/data",
        read,
        about(
            "get_group_data",
            "Sums up the records, the size and the traffic of a group's shards.",
        )
        .returns::<GroupData>(200),
    )
}

async fn read(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    uri: Uri,
) -> Result<Json<GroupData>, ApiError> {
    Query::parse(&uri, &[])?;
    let (cluster, group) = in_cluster(name)?;
    let reports = shared.services().group_data();
    Ok(Json(reports.get(&cluster, &group).await?))
}
