//! The HTTP API (health, version, metrics, status, members, users, configuration, log level, keys and placement) and
//! the web console.
//!
//! This module defines routes, request syntax and response types. The semantics are in `service`, shared with gRPC, and
//! the shutdown order is in `node`.

mod access;
pub(crate) mod condition;
mod console;
pub(crate) mod decode;
pub(crate) mod error;
pub(crate) mod json_body;
pub(crate) mod layers;
mod origin;
pub(crate) mod path;
mod proxy;
pub(crate) mod reference;
pub(crate) mod shared;
pub(crate) mod timeout_extension;
mod write_deadline;
mod listener;

pub use error::ApiError;
pub use layers::{Counters, Limits, panic_text};
pub use listener::{Bounds, serve};
pub use shared::{Parts, Shared};
pub(crate) use write_deadline::WriteDeadline;

use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::routing::any;
use crate::members::http::Administration;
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
        .merge(crate::members::http::routes().with_state(administration))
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
    let routes = crate::monitoring::health::routes().merge(crate::monitoring::metrics::routes());
    guarded(routes.with_state(shared).into_bare_router(), limits)
}

/// The API without member administration.
fn api() -> Api<Shared> {
    crate::monitoring::health::routes()
        .merge(crate::monitoring::status::routes())
        .merge(crate::monitoring::configuration::routes())
        .merge(crate::monitoring::log_level::routes())
        .merge(crate::monitoring::metrics::routes())
        .merge(crate::kv::http::routes())
        .merge(crate::watch::http::routes())
        .merge(crate::lease::http::routes())
        .merge(crate::auth::http::users::routes())
        .merge(crate::auth::http::roles::routes())
        .merge(crate::monitoring::audit::routes())
        .merge(crate::monitoring::events::routes())
        .merge(crate::placement::http::routes())
}

/// Routes outside the OpenAPI document: the console, and the error for a missing key.
fn pages() -> Router<Shared> {
    console::routes().route("/v1/kv/", any(crate::kv::http::no_key))
}

/// Adds the fallbacks and the middleware for every path.
pub(crate) fn guarded(routes: Router, limits: Limits) -> Router {
    routes
        .fallback(layers::not_found)
        .method_not_allowed_fallback(layers::method_not_allowed)
        .layer(from_fn_with_state(limits, layers::guard))
}

