//! Authentication and authorization per route. Permissions on keys are checked later, where the keys are read and
//! written, as for gRPC.

use super::error::ApiError;
use crate::audit::AUDIT_METADATA;
use crate::error::ServiceError;
use crate::raft::{Client, Deadline, Raft, last_known};
use crate::server::Frontend;
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, Method, StatusCode, header};
use state_machine::auth::Rejection;
use state_machine::auth::Rule;
use std::collections::HashMap;
use std::sync::Arc;

/// The routes outside the API. The console's files are not secret, and are needed to sign in.
const PAGES: [(&str, Rule); 3] = [
    ("/", Rule::Public),
    ("/console/{*file}", Rule::Public),
    ("/v1/kv/", Rule::User),
];

/// Prefixes of the routes that a corrupt member rejects, and whose reads wait for memory.
const DATA_ROUTES: [&str; 4] = ["/v1/kv", "/v1/watch", "/v1/leases", "/v1/clusters"];

/// The header by which browser scripts conventionally identify their requests.
const SCRIPT_HEADER: &str = "x-requested-with";

/// With this header, a member without a leader answers a read from its own state.
const LAST_KNOWN_HEADER: &str = "placement-last-known";
/// Marks such a response: the time since the member had a leader, or `unknown` if it has had none since its start.
const AGE_HEADER: &str = "placement-state-age-ms";

/// The access rules of the API's routes, by method and path.
pub(super) type Rules = HashMap<Method, HashMap<String, Rule>>;

fn rule(rules: &Rules, method: &Method, route: &str) -> Rule {
    let method = if method == Method::HEAD {
        &Method::GET
    } else {
        method
    };
    let of_api = rules.get(method).and_then(|routes| routes.get(route));
    let of_page = || {
        PAGES
            .iter()
            .find(|(page, _)| *page == route)
            .map(|(_, rule)| rule)
    };
    *of_api.or_else(of_page).unwrap_or(&Rule::Root)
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
    State((frontend, rules)): State<(Arc<Frontend>, Arc<Rules>)>,
    mut request: Request,
    next: Next,
) -> Response {
    let extensions = request.extensions();
    let route = extensions.get::<MatchedPath>().map(MatchedPath::as_str);
    let rule = rule(&rules, request.method(), route.unwrap_or_default());
    let is_data = route.is_some_and(|route| DATA_ROUTES.iter().any(|data| route.starts_with(data)));
    let client = extensions.get::<Client>().cloned().unwrap_or_default();
    let reads = [Method::GET, Method::HEAD].contains(request.method());
    if is_data && let Err(failure) = admit_data(&frontend.raft, reads).await {
        return ApiError::from(failure).into_response();
    }
    let what = (!reads).then(|| format!("{} {}", request.method(), request.uri().path()));
    request
        .headers_mut()
        .insert(AUDIT_METADATA, HeaderValue::from_static("true"));
    let is_script = request.headers().contains_key(SCRIPT_HEADER);
    let admitted =
        frontend
            .authenticator
            .authenticate(rule, what.as_deref(), request.headers(), &client);
    match admitted.await {
        Ok(caller) => {
            let is_outdated = reads
                && request.uri().path().starts_with("/v1/")
                && request.headers().contains_key(LAST_KNOWN_HEADER)
                && frontend.raft.handle.status().leader.is_none();
            let age = is_outdated.then(|| state_age(&frontend));
            request.extensions_mut().insert(Reauthorizer(frontend));
            let serving = caller.serve(next.run(request));
            match age {
                Some(age) => {
                    ([(AGE_HEADER, age)], last_known::accept(serving).await).into_response()
                }
                None => serving.await,
            }
        }
        Err(failure) => rejection(failure, is_script),
    }
}

fn state_age(frontend: &Frontend) -> String {
    frontend.last_led.lock().map_or_else(
        || "unknown".to_owned(),
        |time| time.elapsed().as_millis().to_string(),
    )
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
        let scheme = if is_script {
            "Bearer realm=\"placement-center\""
        } else {
            "Basic realm=\"placement-center\""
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
        let rules = Rules::from([(Method::GET, [("/health".to_owned(), Rule::Public)].into())]);
        assert_eq!(rule(&rules, &Method::HEAD, "/health"), Rule::Public);
        assert_eq!(rule(&rules, &Method::POST, "/health"), Rule::Root);
        assert_eq!(rule(&rules, &Method::GET, "/v1/kv2"), Rule::Root);
    }
}
