//! Serves the web console from the embedded files of `console/`. The console only calls the HTTP API, as the signed-in
//! user.

use axum::Router;
use axum::extract::Path;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use frontend::server::http::error::ApiError;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use xxhash_rust::xxh3::xxh3_64;

/// Content security policy: the console may load only its own files and call only this server. Even with a bug in the
/// console, user data cannot become markup or code.
const POLICY: &str = "default-src 'none'; script-src 'self' 'sha256-MDI1FhfwcPyU5K4BUYjKyml/oGwfum+DkZArfwkuR34='; \
                      style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'; require-trusted-types-for 'script'";

const INDEX: &str = "index.html";

macro_rules! embed {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_bytes!(concat!("../console/", $name)))),*]
    };
}

/// Every file. A test compares this list with the directory.
const FILES: &[(&str, &[u8])] = embed![
    "index.html",
    "api.js",
    "base.css",
    "brokers.css",
    "bytes.js",
    "chart.css",
    "chart.js",
    "detail.js",
    "dialog.js",
    "diff.js",
    "dom.js",
    "form.css",
    "form.js",
    "frame.js",
    "history.js",
    "icon.svg",
    "lineage.css",
    "links.js",
    "listing.js",
    "load.css",
    "main.js",
    "map.css",
    "names.js",
    "pager.js",
    "pages/attention.js",
    "pages/attributes.js",
    "pages/audit.js",
    "pages/broadcasts.js",
    "pages/broker.js",
    "pages/brokers.js",
    "pages/cause.js",
    "pages/checks.js",
    "pages/claims.js",
    "pages/consumer.js",
    "pages/consumers.js",
    "pages/copies.js",
    "pages/counters.js",
    "pages/events.js",
    "pages/exposure.js",
    "pages/folders.js",
    "pages/forecast.js",
    "pages/groups.js",
    "pages/import.js",
    "pages/interventions.js",
    "pages/key.js",
    "pages/keys.js",
    "pages/leases.js",
    "pages/lineage.js",
    "pages/load.js",
    "pages/map.js",
    "pages/moves.js",
    "pages/offsets.js",
    "pages/operators.js",
    "pages/overview.js",
    "pages/own.js",
    "pages/plans.js",
    "pages/policy.js",
    "pages/preview.js",
    "pages/ranges.js",
    "pages/reshard.js",
    "pages/restarts.js",
    "pages/roles.js",
    "pages/routes.js",
    "pages/rules.js",
    "pages/safeguards.js",
    "pages/services.js",
    "pages/settings.js",
    "pages/shard.js",
    "pages/shards.js",
    "pages/subscription.js",
    "pages/tiles.js",
    "pages/topic.js",
    "pages/users.js",
    "pages/versions.js",
    "pages/warnings.js",
    "parts.css",
    "parts.js",
    "problems.js",
    "pulse.js",
    "stream.js",
    "sums.js",
    "table.css",
    "table.js",
    "terms.js",
    "times.js",
    "trends.js",
    "usage.js",
    "utilization.js",
    "visit.js",
    "who.js",
    "words.js",
];

pub(super) fn routes() -> Router {
    Router::new()
        .route("/", get(index))
        .route("/console/{*file}", get(file))
}

async fn index(headers: HeaderMap) -> Result<Response, ApiError> {
    serve_file(INDEX, &headers)
}

async fn file(Path(name): Path<String>, headers: HeaderMap) -> Result<Response, ApiError> {
    if name == INDEX {
        // Its relative URLs work only from the root.
        return Ok(Redirect::temporary("../").into_response());
    }
    serve_file(&name, &headers)
}

fn serve_file(name: &str, headers: &HeaderMap) -> Result<Response, ApiError> {
    let found = FILES.iter().find(|(known, _)| *known == name);
    let (_, content) = found.ok_or_else(|| {
        let hint = "the console is at /";
        let message = format!("the console has no file {name:?}");
        ApiError::new(StatusCode::NOT_FOUND, "route_not_found", message, hint)
    })?;
    let tag = format!("\"{:016x}\"", xxh3_64(content));
    let known = headers.get_all(header::IF_NONE_MATCH).iter();
    let mut known = known.filter_map(|value| value.to_str().ok());
    let is_known = known.any(|tags| tags.contains(&tag));
    let tag = HeaderValue::try_from(tag).expect("digits and quotes are a header value");
    let fixed = HeaderValue::from_static;
    let headers = [
        (header::ETAG, tag),
        // Revalidated on every load, so that a new server is never used with an old console.
        (header::CACHE_CONTROL, fixed("no-cache")),
        (header::CONTENT_SECURITY_POLICY, fixed(POLICY)),
        (header::X_CONTENT_TYPE_OPTIONS, fixed("nosniff")),
        (header::REFERRER_POLICY, fixed("no-referrer")),
    ];
    if is_known {
        return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
    }
    let kind = [(header::CONTENT_TYPE, fixed(media_type(name)))];
    Ok((headers, kind, *content).into_response())
}

fn media_type(name: &str) -> &'static str {
    match name.rsplit_once('.') {
        Some((_, "html")) => "text/html; charset=utf-8",
        Some((_, "js")) => "text/javascript; charset=utf-8",
        Some((_, "css")) => "text/css; charset=utf-8",
        Some((_, "svg")) => "image/svg+xml",
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::{Path, PathBuf};

    fn files(directory: &Path) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(directory).expect("a directory of this crate");
        let paths = entries.map(|entry| entry.expect("a directory of this crate").path());
        paths
            .flat_map(|path| {
                if path.is_dir() {
                    files(&path)
                } else {
                    vec![path]
                }
            })
            .collect()
    }

    #[test]
    fn every_file_of_the_console_is_served() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("console");
        let found = files(&root);
        for path in &found {
            let name = path.strip_prefix(&root).expect("found below it");
            let name = name.to_str().expect("names of this crate");
            let response = serve_file(name, &HeaderMap::new()).expect(name);
            let kind = &response.headers()[header::CONTENT_TYPE];
            assert_ne!(kind, "application/octet-stream", "{name}");
        }
        assert_eq!(found.len(), FILES.len());
    }

    #[test]
    fn the_policy_allows_the_inline_script() {
        use base64::prelude::{BASE64_STANDARD, Engine};
        use sha2::{Digest, Sha256};
        let page = include_str!("../console/index.html");
        let (_, script) = page.split_once("<script>").expect("an inline script");
        let (script, _) = script.split_once("</script>").expect("its end");
        let hash = BASE64_STANDARD.encode(Sha256::digest(script));
        assert!(POLICY.contains(&format!("'sha256-{hash}'")), "{hash}");
    }

    #[test]
    fn matching_etag_returns_not_modified() {
        let first = serve_file(INDEX, &HeaderMap::new()).expect("the page");
        let tag = first.headers()[header::ETAG].clone();
        let mut headers = HeaderMap::new();
        headers.insert(header::IF_NONE_MATCH, tag);
        let again = serve_file(INDEX, &headers).expect("the page");
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
        let other = serve_file("main.js", &headers).expect("another file");
        assert_eq!(other.status(), StatusCode::OK);
    }
}
