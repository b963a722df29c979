//! `/v1/clusters`: the REST API of placement, for operators and scripts; brokers use gRPC.

pub mod names;
pub mod pages;
pub mod shared;

use crate::{brokers, clusters, consumers, health, load, lookup, plans, shards, topics};
use frontend::server::http::reference::Api;
use shared::Shared;

pub fn routes() -> Api<Shared> {
    clusters::http::routes()
        .merge(health::http::routes())
        .merge(load::http::routes())
        .merge(brokers::http::routes())
        .merge(topics::http::routes())
        .merge(shards::http::routes())
        .merge(lookup::http::routes())
        .merge(consumers::http::routes())
        .merge(plans::http::routes())
}
