//! Middleware for every request: panic recovery, counters, the body limit, the timeout and cancellation at shutdown.
//! Also reads bodies within these limits.

use super::error::ApiError;
use super::timeout_extension::TimeoutExtension;
use crate::error::OUTCOME_METADATA;
use crate::error::Outcome;
use crate::memory::RequestBody;
use crate::raft::Raft;
use axum::body::Body;
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::FutureExt;
use http::{HeaderValue, Method, StatusCode, header};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Overall timeout as a multiple of `limits.request_timeout`: one for the body, one for the work, which the services
/// limit themselves, and one as a margin.
const WHOLE_REQUEST_FACTOR: u32 = 3;

/// The limits of every request.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Longest body.
    pub body_bytes_max: usize,
    /// Most elements of arrays and objects in a JSON body.
    pub elements_max: usize,
    /// How long a body may take to arrive.
    pub timeout: Duration,
    /// Cancelled when the shutdown grace period ends; requests still in flight then fail immediately.
    pub cut: CancellationToken,
    /// Counts of responses and panics.
    pub counters: Arc<Counters>,
}

impl Limits {
    pub fn of(raft: &Raft) -> Limits {
        Limits {
            body_bytes_max: raft.limits.request_bytes_max,
            elements_max: raft.limits.request_elements_max(),
            timeout: raft.limits.request_timeout,
            cut: raft.abort.clone(),
            counters: Arc::default(),
        }
    }
}

/// Counts of responses and panics.
#[derive(Debug, Default)]
pub struct Counters {
    /// By route pattern, which bounds the size, and status. Locked once per request for one increment.
    handled: Mutex<BTreeMap<(String, u16), u64>>,
    panics: AtomicU64,
}

impl Counters {
    fn count(&self, route: &str, status: StatusCode) {
        *self
            .handled
            .lock()
            .entry((route.to_owned(), status.as_u16()))
            .or_insert(0) += 1;
    }

    /// A copy of the response counts by route and status.
    pub fn handled(&self) -> BTreeMap<(String, u16), u64> {
        self.handled.lock().clone()
    }

    /// Handlers that panicked.
    pub fn panics(&self) -> u64 {
        self.panics.load(Ordering::Relaxed)
    }
}

/// The middleware around every route and fallback.
pub async fn guard(State(limits): State<Limits>, mut request: Request, next: Next) -> Response {
    let route = request
        .extensions()
        .get::<MatchedPath>()
        .map_or("none", MatchedPath::as_str)
        .to_owned();
    let writes = ![Method::GET, Method::HEAD].contains(request.method());
    let overtime = TimeoutExtension::default();
    request.extensions_mut().insert(overtime.clone());
    let timeout = overtime.over(limits.timeout * WHOLE_REQUEST_FACTOR);
    let mut response = if declared_too_large(&request, limits.body_bytes_max) {
        ApiError::body_too_large(limits.body_bytes_max).into_response()
    } else {
        bounded(&limits, writes, &route, next.run(request), timeout).await
    };
    if writes && response.status().is_client_error() {
        // A handler that started a write has already set the outcome.
        let outcome = HeaderValue::from_static(Outcome::NotApplied.as_str());
        let headers = response.headers_mut();
        headers.entry(OUTCOME_METADATA).or_insert(outcome);
    }
    limits.counters.count(&route, response.status());
    response
}

async fn bounded(
    limits: &Limits,
    writes: bool,
    route: &str,
    handler: impl Future<Output = Response>,
    timeout: impl Future<Output = ()>,
) -> Response {
    // A write that is abandoned here may already be in the log.
    let unknown = |error: ApiError| {
        if writes {
            error.with_outcome(Outcome::Unknown)
        } else {
            error
        }
    };
    let handler = AssertUnwindSafe(handler).catch_unwind();
    tokio::select! {
        biased;
        result = handler => result.unwrap_or_else(|panic| {
            limits.counters.panics.fetch_add(1, Ordering::Relaxed);
            log::error!("the handler of {route} panicked: {}", panic_text(panic.as_ref()));
            unknown(ApiError::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                "internal",
                "the server failed to handle this request",
                "this is a bug: see the server log, and report it",
            ))
            .into_response()
        }),
        () = limits.cut.cancelled() => unknown(ApiError::stopping()).into_response(),
        () = timeout => unknown(ApiError::new(
            StatusCode::GATEWAY_TIMEOUT,
            "timeout",
            "the request took too long",
            "retry; if it persists, check /readyz?verbose and the disk",
        ))
        .into_response(),
    }
}

/// The text of a panic, when it has one.
pub fn panic_text(panic: &(dyn std::any::Any + Send)) -> &str {
    panic
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("(no text)")
}

fn declared_too_large(request: &Request, bytes_max: usize) -> bool {
    let declared = request
        .headers()
        .get(header::CONTENT_LENGTH)
        .and_then(|value| value.to_str().ok());
    declared
        .and_then(|length| length.parse::<u64>().ok())
        .is_some_and(|length| length > bytes_max as u64)
}

/// Reads a whole body within the limits.
pub async fn read_body(body: Body, limits: &Limits) -> Result<Bytes, ApiError> {
    let reading = Limited::new(body, limits.body_bytes_max).collect();
    match tokio::time::timeout(limits.timeout, reading).await {
        Ok(Ok(read)) => Ok(read.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            Err(ApiError::body_too_large(limits.body_bytes_max))
        }
        Ok(Err(error)) => Err(match RequestBody::refusal(&*error) {
            Some(refusal) => refusal.into(),
            None => ApiError::bad_request(
                "the request body is incomplete",
                "send as many bytes as content-length says",
            ),
        }),
        Err(_) => Err(ApiError::new(
            StatusCode::REQUEST_TIMEOUT,
            "request_timeout",
            "the request body did not arrive in time",
            "send the body at once, or raise limits.request_timeout_ms",
        )),
    }
}

/// No route has this path.
pub async fn not_found(request: Request) -> ApiError {
    let path = request.uri().path();
    let hint = if path.starts_with("/v1/clusters/") {
        "routes below /v1/clusters/{cluster}: /nodes (brokers) /groups (topics) /shards (partitions) /consumers /health /plans; GET /v1/openapi.json lists all"
    } else {
        "routes: /health /livez /readyz /version /metrics /v1/status /v1/config /v1/log-level /v1/kv /v1/kv/{key} /v1/watch /v1/leases /v1/members /v1/users /v1/roles /v1/clusters"
    };
    ApiError::new(
        StatusCode::NOT_FOUND,
        "route_not_found",
        format!("no route {path}"),
        hint,
    )
}

/// The path exists, the method does not. The router adds the `Allow` header.
pub async fn method_not_allowed(request: Request) -> ApiError {
    ApiError::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "method_not_allowed",
        format!(
            "{} is not allowed on {}",
            request.method(),
            request.uri().path()
        ),
        "the Allow header lists the methods of this path",
    )
}

#[cfg(test)]
mod tests {
    use super::not_found;

    #[tokio::test]
    async fn unknown_route_of_a_cluster_names_the_routes_of_clusters() {
        for (path, is_of_cluster) in [("/v1/clusters/main/topics", true), ("/v1/topics", false)] {
            let request = http::Request::builder()
                .uri(path)
                .body(axum::body::Body::empty());
            let error = not_found(request.expect("a valid path")).await;
            assert_eq!(error.hint().contains("/groups (topics)"), is_of_cluster);
        }
    }
}
