//! Looks up the owners of an unsharded key, for scripts and debugging. Brokers use the `LocateOwner` RPC.

use crate::http::names::{Named, cluster};
use crate::http::shared::Shared;
use crate::lookup::service::OwnerQuery;
use axum::Json;
use axum::extract::State;
use bytes::Bytes;
use frontend::server::http::ApiError;
use frontend::server::http::decode::Query;
use frontend::server::http::reference::{Api, Parameter, Values, about};
use planner::{OWNERS_MAX, PARTS_MAX};
use rest_types::lookup::{KeyOwner, KeyOwners};

const KEY: Parameter = Parameter::new(
    "key",
    Values::Text,
    "The key to look up: at most 4096 arbitrary bytes, percent-encoded.",
);
const COUNT: Parameter = Parameter::new(
    "count",
    Values::Number(1, OWNERS_MAX as u64),
    "Number of owners, in different racks where possible. Default: 1.",
);
const PARTITIONS: Parameter = Parameter::new(
    "partitions",
    Values::Number(1, PARTS_MAX as u64),
    "Hash keys into this many partitions with one owner each, which bounds each broker's share.",
);

pub(crate) fn routes() -> Api<Shared> {
    let text = "Finds the brokers that own an unsharded key. The result is a lookup, not a lease.";
    Api::section("clusters").get(
        "/v1/clusters/{cluster}/owners",
        find,
        about("find_owners", text)
            .needs(&[KEY])
            .query(&[COUNT, PARTITIONS])
            .returns::<KeyOwners>(200),
    )
}

async fn find(
    State(shared): State<Shared>,
    name: Named<String>,
    query: Query,
) -> Result<Json<KeyOwners>, ApiError> {
    let key = query.bytes(KEY).ok_or_else(|| {
        ApiError::bad_request("parameter key is missing", "send ?key=, percent-encoded")
    })?;
    let number = |parameter| -> Result<u32, ApiError> {
        let given = query.number(parameter)?.unwrap_or_default();
        Ok(u32::try_from(given).unwrap_or(u32::MAX))
    };
    let request = OwnerQuery {
        keys: vec![Bytes::copy_from_slice(key)],
        owners: number(COUNT)?,
        partitions: number(PARTITIONS)?,
    };
    let lookup = shared.services().lookup();
    let ((mut keys, mut brokers), revision) = lookup.owners(&cluster(name)?, &request).await?;
    let key = keys.remove(0);
    let owners = key.brokers.iter().filter_map(|id| brokers.remove(id));
    let owners = owners.map(|broker| KeyOwner {
        node: broker.id,
        alias: broker.alias,
        addresses: broker.addresses,
        listeners: broker.listeners,
    });
    Ok(Json(KeyOwners {
        owners: owners.collect(),
        partition: (request.partitions > 0).then_some(key.partition),
        revision,
    }))
}
