//! The HTTP listener, its middleware, request syntax and error format, and the OpenAPI document. The
//! routes are in the features.

mod access;
pub mod condition;
pub mod decode;
pub mod error;
pub mod json_body;
pub mod layers;
mod listener;
mod origin;
pub mod path;
mod proxy;
pub mod reference;
pub mod shared;
pub mod sse;
pub mod timeout_extension;
mod write_deadline;

pub use error::ApiError;
pub use layers::{Limits, panic_text};
pub use listener::Bounds;
pub use listener::serve;
pub(crate) use write_deadline::WriteDeadline;

use super::Frontend;
use axum::Router;
use axum::middleware::from_fn_with_state;
use reference::Api;
use std::sync::Arc;

/// Serves the documented routes of `api` and the undocumented `pages`, behind the access checks.
pub fn router(frontend: &Arc<Frontend>, limits: Limits, api: Api, pages: Router) -> Router {
    let (routes, rules) = api.into_router();
    let routes = routes
        .merge(pages)
        .layer(from_fn_with_state(
            (Arc::clone(frontend), Arc::new(rules)),
            access::admit,
        ))
        // Must be inside the next layer, which handles CORS preflights: no route has an OPTIONS method.
        .method_not_allowed_fallback(layers::method_not_allowed)
        .layer(from_fn_with_state(
            Arc::clone(frontend),
            origin::check_origin,
        ));
    proxy::decoding_paths(guarded(routes, limits))
}

/// Adds the fallbacks and the middleware for every path.
pub fn guarded(routes: Router, limits: Limits) -> Router {
    routes
        .fallback(layers::not_found)
        .method_not_allowed_fallback(layers::method_not_allowed)
        .layer(from_fn_with_state(limits, layers::guard))
}
