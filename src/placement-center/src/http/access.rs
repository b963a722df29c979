//! Whom each route is for. Who may not come in gets no further than here; what users may see and change of the keys
//! is judged where they are read and written, as for gRPC.

use super::error::ApiError;
use crate::auth::{Client, Refusal};
use crate::service::Rule::{self, Anybody, Root, User};
use crate::service::{Context, Failure};
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, Method, StatusCode, header};
use std::sync::Arc;

/// Routes, and whom reading them is for, then whom anything else. What has no row is for `root` alone.
const TABLE: &[(&str, Rule, Rule)] = &[
    ("/v1/kv/{*key}", User, User),
    ("/v1/kv", User, User),
    ("/v1/kv/", User, User),
    ("/v1/watch", User, Root),
    // Of probes and collectors of figures, which have no user.
    ("/health", Anybody, Root),
    ("/livez", Anybody, Root),
    ("/livez/{check}", Anybody, Root),
    ("/readyz", Anybody, Root),
    ("/readyz/{check}", Anybody, Root),
    ("/version", Anybody, Root),
    // What there is, not what is in it.
    ("/v1/openapi.json", Anybody, Root),
    // The console itself is no secret, and has to be there for somebody to sign in.
    ("/", Anybody, Root),
    ("/console/{*file}", Anybody, Root),
    ("/metrics", Anybody, Root),
    ("/v1/status", User, Root),
    ("/v1/events", User, Root),
    ("/v1/members", User, Root),
    ("/v1/members/{member}", User, Root),
    ("/v1/members/{member}/check", User, Root),
    ("/v1/leader", User, Root),
    // Ending a lease deletes its keys, which is judged with them.
    ("/v1/leases/{lease}", User, User),
    ("/v1/leases/{lease}/renew", Root, User),
    // Every user may grant a lease; the list would reveal those of others.
    ("/v1/leases", Root, User),
    // Who changes brokers and their shards is an administrator; those of their routes that only change have no row.
    ("/v1/clusters", User, Root),
    ("/v1/clusters/{cluster}", User, Root),
    ("/v1/clusters/{cluster}/health", User, Root),
    ("/v1/clusters/{cluster}/intents", User, Root),
    ("/v1/clusters/{cluster}/recovery", User, Root),
    ("/v1/clusters/{cluster}/nodes", User, Root),
    ("/v1/clusters/{cluster}/nodes/{node}", User, Root),
    ("/v1/clusters/{cluster}/groups", User, Root),
    ("/v1/clusters/{cluster}/groups/{group}", User, Root),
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
    ("/v1/login", Root, Anybody),
    ("/v1/access", Anybody, Root),
];

/// The routes that a corrupt member refuses begin with these.
const DATA_ROUTES: [&str; 4] = ["/v1/kv", "/v1/watch", "/v1/leases", "/v1/clusters"];

/// What scripts of pages send along by custom.
const SCRIPT: &str = "x-requested-with";

pub(super) fn rule(method: &Method, route: Option<&str>) -> Rule {
    let row = TABLE.iter().find(|(listed, ..)| Some(*listed) == route);
    row.map_or(Root, |(_, read, other)| match *method {
        Method::GET | Method::HEAD => *read,
        _ => *other,
    })
}

/// Judges the sender of a request once more when its body is there, which may be long after its head.
#[derive(Clone)]
pub(super) struct Door(Arc<Context>);

impl Door {
    pub(super) fn judge_again(&self) -> Result<(), ApiError> {
        Ok(self.0.readmit().map_err(Failure::from)?)
    }
}

/// The middleware: serves the request on behalf of its user, if it may come in.
pub async fn admit(
    State(context): State<Arc<Context>>,
    mut request: Request,
    next: Next,
) -> Response {
    let extensions = request.extensions();
    let route = extensions.get::<MatchedPath>().map(MatchedPath::as_str);
    let rule = rule(request.method(), route);
    if let Err(failure) = context.check_integrity()
        && route.is_some_and(|route| DATA_ROUTES.iter().any(|data| route.starts_with(data)))
    {
        return ApiError::from(failure).into_response();
    }
    let client = extensions.get::<Client>().cloned().unwrap_or_default();
    let reads = [Method::GET, Method::HEAD].contains(request.method());
    let what = (!reads).then(|| format!("{} {}", request.method(), request.uri().path()));
    let asks_itself = request.headers().contains_key(SCRIPT);
    let admitted = context.admit((rule, what.as_deref()), request.headers(), &client);
    match admitted.await {
        Ok(caller) => {
            request.extensions_mut().insert(Door(context));
            caller.serve(next.run(request)).await
        }
        Err(failure) => refused(failure, asks_itself),
    }
}

/// Tells clients of HTTP how they can say who they are. A page that asks for name and password itself must not be
/// told of the scheme for which browsers put up a window of their own.
fn refused(failure: Failure, asks_itself: bool) -> Response {
    let asks = !matches!(failure, Failure::Auth(Refusal::PermissionDenied));
    let mut response = ApiError::from(failure).into_response();
    if asks && response.status() == StatusCode::UNAUTHORIZED {
        let scheme = match asks_itself {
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
    fn what_is_not_listed_is_for_root_alone() {
        for route in [None, Some("/v1/config"), Some("/v1/users"), Some("/v1/kv2")] {
            assert_eq!(rule(&Method::GET, route), Root, "{route:?}");
        }
        assert_eq!(rule(&Method::GET, Some("/health")), Anybody);
        assert_eq!(rule(&Method::POST, Some("/health")), Root);
        assert_eq!(rule(&Method::DELETE, Some("/v1/members/{member}")), Root);
        assert_eq!(rule(&Method::PUT, Some("/v1/kv/{*key}")), User);
        let node = Some("/v1/clusters/{cluster}/nodes/{node}");
        assert_eq!(rule(&Method::GET, node), User);
        assert_eq!(rule(&Method::PATCH, node), Root);
    }
}
