//! Rejects cross-origin browser requests to the HTTP API; see [`crate::server::origin`].

use super::error::ApiError;
use crate::error::Outcome;
use crate::server::Frontend;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use std::sync::Arc;

/// Middleware that checks the origin and answers CORS preflights.
pub(super) async fn check_origin(
    State(frontend): State<Arc<Frontend>>,
    request: Request,
    next: Next,
) -> Response {
    let (method, uri) = (request.method(), request.uri());
    let visit = match frontend.origins.check_request(
        method,
        uri,
        request.headers(),
        frontend.raft.needs_login(),
    ) {
        Ok(visit) => visit,
        Err(foreign) => {
            let (message, hint) = (foreign.to_string(), foreign.hint());
            let refused = ApiError::new(StatusCode::FORBIDDEN, "foreign_page", message, hint);
            return refused.with_outcome(Outcome::NotApplied).into_response();
        }
    };
    let mut response = if visit.is_preflight() {
        StatusCode::NO_CONTENT.into_response()
    } else {
        next.run(request).await
    };
    visit.add_cors_headers(&mut response);
    response
}
