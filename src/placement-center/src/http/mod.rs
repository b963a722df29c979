//! The HTTP API (health, version, metrics, status, members, users, configuration, log level, keys and placement) and
//! the web console.
//!
//! This module defines routes, request syntax and response types. The semantics are in `service`, shared with gRPC, and
//! the shutdown order is in `node`.

mod access;
mod audit;
mod clusters;
mod condition;
mod configuration;
mod console;
mod decode;
mod error;
mod events;
#[cfg(any(test, feature = "fuzzing"))]
mod fuzzing;
mod health;
mod json_body;
mod kv;
mod kv_json;
mod layers;
mod leader;
mod leases;
mod log_level;
mod members;
mod metrics;
mod origin;
mod path;
mod proxy;
mod reference;
mod roles;
mod server;
mod shared;
mod status;
mod timeout_extension;
mod users;
mod watch;
mod write_deadline;

pub use error::ApiError;
pub(crate) use events::record_leader_changes;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use fuzzing::fuzz_request;
pub use layers::{Counters, Limits, panic_text};
pub use log_level::{FacadeLevel, LogLevel};
pub use server::{Bounds, serve};
pub use shared::{Parts, Shared};
pub use status::VERSION;
pub(crate) use write_deadline::WriteDeadline;

use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::routing::any;
use members::Administration;
use reference::Api;
use std::sync::Arc;

/// All routes.
pub fn router(shared: Shared) -> Router {
    let limits = shared.limits.clone();
    let context = Arc::clone(&shared.parts.context);
    let administration = Administration {
        admin: Arc::clone(&shared.parts.admin),
        limits: limits.clone(),
    };
    let routes = api()
        .with_state(shared.clone())
        .merge(members::routes().with_state(administration))
        .into_router()
        .merge(pages().with_state(shared))
        .layer(from_fn_with_state(Arc::clone(&context), access::admit))
        // Must be inside the next layer, which handles CORS preflights: no route has an OPTIONS method.
        .method_not_allowed_fallback(layers::method_not_allowed)
        .layer(from_fn_with_state(context, origin::check_origin));
    proxy::decoding_paths(guarded(routes, limits))
}

/// Health and metrics, which need no user, and nothing else.
pub(crate) fn probe_router(shared: Shared) -> Router {
    let limits = shared.limits.clone();
    let routes = health::routes().merge(metrics::routes());
    guarded(routes.with_state(shared).into_bare_router(), limits)
}

/// The API without member administration.
fn api() -> Api<Shared> {
    health::routes()
        .merge(status::routes())
        .merge(configuration::routes())
        .merge(log_level::routes())
        .merge(metrics::routes())
        .merge(kv::routes())
        .merge(watch::routes())
        .merge(leases::routes())
        .merge(users::routes())
        .merge(roles::routes())
        .merge(audit::routes())
        .merge(events::routes())
        .merge(clusters::routes())
}

/// Routes outside the OpenAPI document: the console, and the error for a missing key.
fn pages() -> Router<Shared> {
    console::routes().route("/v1/kv/", any(kv::no_key))
}

/// Adds the fallbacks and the middleware for every path.
fn guarded(routes: Router, limits: Limits) -> Router {
    routes
        .fallback(layers::not_found)
        .method_not_allowed_fallback(layers::method_not_allowed)
        .layer(from_fn_with_state(limits, layers::guard))
}

#[cfg(test)]
pub(crate) mod tests;
