//! Protects the console's request paths from reverse proxies.
//!
//! A proxy that strips a path prefix usually normalizes the rest too: nginx turns `/v1/kv/%2Fa%2F%2Fb` into
//! `/v1/kv/a/b`, which is another key. It leaves `%25` alone, so the console encodes such paths twice and says so.

use axum::Router;
use axum::extract::Request;
use http::Uri;
use tower::ServiceExt;

const ENCODING: &str = "placement-path-encoding";

/// Removes the second encoding before `routes` sees the path.
pub(super) fn decoding_paths(routes: Router) -> Router {
    Router::new().fallback_service(routes.map_request(decode))
}

fn decode(mut request: Request) -> Request {
    let encoding = request.headers().get(ENCODING);
    if encoding.is_some_and(|encoding| encoding == "double")
        && let Some(uri) = decoded(request.uri())
    {
        *request.uri_mut() = uri;
    }
    request
}

fn decoded(uri: &Uri) -> Option<Uri> {
    let mut target = uri.path().replace("%25", "%");
    if let Some(query) = uri.query() {
        target = format!("{target}?{query}");
    }
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(target.parse().ok()?);
    Uri::from_parts(parts).ok()
}
