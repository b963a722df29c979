//! Authentication and authorization per route. Permissions on keys are checked later, where the keys are read and
//! written, as for gRPC.

use super::error::ApiError;
use crate::error::ServiceError;
use crate::raft::{Client, Deadline, Raft};
use crate::server::Frontend;
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, Method, StatusCode, header};
use state::auth::Rejection;
use state::auth::Rule::{self, Public, Root, User};
use std::sync::Arc;

/// Each route with its rule for reads and its rule for other methods. Unlisted routes require `root`.
const TABLE: &[(&str, Rule, Rule)] = &[
    ("/v1/kv/{*key}", User, User),
    ("/v1/kv", User, User),
    ("/v1/kv/", User, User),
    ("/v1/watch", User, Root),
    // For probes and metrics collectors, which have no user.
    ("/health", Public, Root),
    ("/livez", Public, Root),
    ("/livez/{check}", Public, Root),
    ("/readyz", Public, Root),
    ("/readyz/{check}", Public, Root),
    ("/version", Public, Root),
    // Describes the API and contains no data.
    ("/v1/openapi.json", Public, Root),
    // The console's files are not secret, and are needed to sign in.
    ("/", Public, Root),
    ("/console/{*file}", Public, Root),
    ("/metrics", Public, Root),
    ("/v1/status", User, Root),
    ("/v1/status/history", User, Root),
    ("/v1/events", User, Root),
    ("/v1/members", User, Root),
    ("/v1/members/{member}", User, Root),
    ("/v1/members/{member}/check", User, Root),
    ("/v1/leader", User, Root),
    // Revoking a lease deletes its keys, so the permissions on those keys apply.
    ("/v1/leases/{lease}", User, User),
    ("/v1/leases/{lease}/renew", Root, User),
    // Every user may grant a lease; the list would reveal those of others.
    ("/v1/leases", Root, User),
    // Changing brokers and shards requires `root`, so routes that only write are not listed.
    ("/v1/clusters", User, Root),
    ("/v1/clusters/{cluster}", User, Root),
    ("/v1/clusters/{cluster}/health", User, Root),
    ("/v1/clusters/{cluster}/intents", User, Root),
    ("/v1/clusters/{cluster}/load", User, Root),
    ("/v1/clusters/{cluster}/recovery", User, Root),
    ("/v1/clusters/{cluster}/nodes", User, Root),
    ("/v1/clusters/{cluster}/nodes/{node}", User, Root),
    ("/v1/clusters/{cluster}/groups", User, Root),
    ("/v1/clusters/{cluster}/groups/{group}", User, Root),
    ("/v1/clusters/{cluster}/groups/{group}/locate", User, Root),
    ("/v1/clusters/{cluster}/groups/{group}/leaders", User, Root),
    (
        "/v1/clusters/{cluster}/groups/{group}/leaders/watch",
        User,
        Root,
    ),
    ("/v1/clusters/{cluster}/shards", User, Root),
    ("/v1/clusters/{cluster}/shards/{group}/{number}", User, Root),
    (
        "/v1/clusters/{cluster}/shards/{group}/{number}/explain",
        User,
        Root,
    ),
    ("/v1/clusters/{cluster}/owners", User, Root),
    ("/v1/clusters/{cluster}/operators", User, Root),
    ("/v1/clusters/{cluster}/operators/{operator}", User, Root),
    ("/v1/clusters/{cluster}/plans", User, Root),
    ("/v1/clusters/{cluster}/plans/{plan}", User, Root),
    ("/v1/clusters/{cluster}/config", User, Root),
    ("/v1/clusters/{cluster}/names", User, Root),
    ("/v1/clusters/{cluster}/names/{name}", User, Root),
    ("/v1/clusters/{cluster}/locks", User, Root),
    ("/v1/clusters/{cluster}/locks/{name}", User, Root),
    ("/v1/clusters/{cluster}/elections", User, Root),
    ("/v1/clusters/{cluster}/elections/{name}", User, Root),
    ("/v1/clusters/{cluster}/services", User, Root),
    ("/v1/clusters/{cluster}/services/{name}", User, Root),
    ("/v1/clusters/{cluster}/counters", User, Root),
    ("/v1/clusters/{cluster}/counters/{name}", User, Root),
    ("/v1/clusters/{cluster}/broadcasts", User, Root),
    ("/v1/clusters/{cluster}/broadcasts/{name}", User, Root),
    ("/v1/clusters/{cluster}/restarts", User, Root),
    ("/v1/clusters/{cluster}/restarts/{name}", User, Root),
    (
        "/v1/clusters/{cluster}/services/{name}/instances",
        User,
        Root,
    ),
    ("/v1/login", Root, Public),
    ("/v1/access", Public, Root),
];

/// Prefixes of the routes that a corrupt member rejects, and whose reads wait for memory.
const DATA_ROUTES: [&str; 4] = ["/v1/kv", "/v1/watch", "/v1/leases", "/v1/clusters"];

/// The header by which browser scripts conventionally identify their requests.
const SCRIPT_HEADER: &str = "x-requested-with";

pub(super) fn rule(method: &Method, route: Option<&str>) -> Rule {
    let row = TABLE.iter().find(|(listed, ..)| Some(*listed) == route);
    row.map_or(Root, |(_, read, other)| match *method {
        Method::GET | Method::HEAD => *read,
        _ => *other,
    })
}

/// Authorizes a request again once its body has arrived, which may be long after its headers.
#[derive(Clone)]
pub(super) struct Reauthorizer(Arc<Frontend>);

impl Reauthorizer {
    pub(super) fn reauthorize(&self) -> Result<(), ApiError> {
        Ok(self.0.raft.reauthorize().map_err(ServiceError::from)?)
    }
}

/// Middleware that authorizes the request and serves it as its user.
pub(super) async fn admit(
    State(frontend): State<Arc<Frontend>>,
    mut request: Request,
    next: Next,
) -> Response {
    let extensions = request.extensions();
    let route = extensions.get::<MatchedPath>().map(MatchedPath::as_str);
    let rule = rule(request.method(), route);
    let is_data = route.is_some_and(|route| DATA_ROUTES.iter().any(|data| route.starts_with(data)));
    let client = extensions.get::<Client>().cloned().unwrap_or_default();
    let reads = [Method::GET, Method::HEAD].contains(request.method());
    if is_data && let Err(failure) = admit_data(&frontend.raft, reads).await {
        return ApiError::from(failure).into_response();
    }
    let what = (!reads).then(|| format!("{} {}", request.method(), request.uri().path()));
    let is_script = request.headers().contains_key(SCRIPT_HEADER);
    let admitted =
        frontend
            .authenticator
            .authenticate(rule, what.as_deref(), request.headers(), &client);
    match admitted.await {
        Ok(caller) => {
            request.extensions_mut().insert(Reauthorizer(frontend));
            caller.serve(next.run(request)).await
        }
        Err(failure) => rejection(failure, is_script),
    }
}

async fn admit_data(raft: &Raft, reads: bool) -> Result<(), ServiceError> {
    raft.check_integrity()?;
    if reads {
        let deadline = Deadline::after(raft.limits.request_timeout);
        raft.wait_for_memory(deadline).await?;
    }
    Ok(())
}

/// Builds the rejection, with a `WWW-Authenticate` challenge. A script with its own login form gets `Bearer`, because
/// `Basic` makes browsers show their login dialog.
fn rejection(failure: ServiceError, is_script: bool) -> Response {
    let needs_challenge = !matches!(failure, ServiceError::Auth(Rejection::PermissionDenied));
    let mut response = ApiError::from(failure).into_response();
    if needs_challenge && response.status() == StatusCode::UNAUTHORIZED {
        let scheme = match is_script {
            true => "Bearer realm=\"placement-center\"",
            false => "Basic realm=\"placement-center\"",
        };
        let scheme = HeaderValue::from_static(scheme);
        response
            .headers_mut()
            .insert(header::WWW_AUTHENTICATE, scheme);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unlisted_routes_require_root() {
        for route in [
            None,
            Some("/v1/config"),
            Some("/v1/backup"),
            Some("/v1/users"),
            Some("/v1/kv2"),
        ] {
            assert_eq!(rule(&Method::GET, route), Root, "{route:?}");
        }
        assert_eq!(rule(&Method::GET, Some("/health")), Public);
        assert_eq!(rule(&Method::POST, Some("/health")), Root);
        assert_eq!(rule(&Method::DELETE, Some("/v1/members/{member}")), Root);
        assert_eq!(rule(&Method::PUT, Some("/v1/kv/{*key}")), User);
        let node = Some("/v1/clusters/{cluster}/nodes/{node}");
        assert_eq!(rule(&Method::GET, node), User);
        assert_eq!(rule(&Method::PATCH, node), Root);
    }
}
