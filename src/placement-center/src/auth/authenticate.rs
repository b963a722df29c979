//! Authenticates requests and enforces each RPC's access rule.

use crate::kv::service::not_applied;
use crate::raft::Context;
use crate::raft::deadline::Deadline;
use crate::error::ServiceError;
use crate::audit::audit_result;
use state::auth::{Author, Rejection, Rule};
use crate::raft::caller::{Caller, Client};
use super::jwt::Jwt;
use super::password::Password;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, header};
use hyper::body::{Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

/// The metadata key in which etcd clients send their token. HTTP clients use `Authorization`.
pub(crate) const TOKEN: &str = "token";

/// The credentials in a request's headers.
#[derive(Debug, PartialEq, Eq)]
enum Credentials {
    Token(String),
    Password(String, Password),
}

impl Context {
    /// Authenticates a request and checks its access rule. With basic authentication this includes a password check. If
    /// the user is denied, `what` is written to the audit log. Pass `None` for reads, so that a polling client cannot
    /// fill the log.
    ///
    /// # Errors
    /// [`ServiceError::Auth`], or a failure of the password check.
    pub(crate) async fn authenticate(
        &self,
        (rule, what): (Rule, Option<&str>),
        headers: &HeaderMap,
        client: &Client,
    ) -> Result<Arc<Caller>, ServiceError> {
        let mut caller = Caller {
            author: None,
            rule,
            client: client.clone(),
        };
        if rule == Rule::Public || !self.auth().is_enforced() {
            return Ok(Arc::new(caller));
        }
        let deadline = Deadline::of_headers(headers, self.limits.request_timeout);
        let known = deadline.within(&self.abort, self.auth().known());
        if !known.await.map_err(not_applied)?.is_enabled() {
            self.confirm_auth_disabled(rule, deadline).await?;
            if !self.users()?.is_enabled() {
                return Ok(Arc::new(caller));
            }
        }
        caller.author = self.identify(headers, client, deadline).await?;
        // Use the latest auth state: the user may be newer than the state read above.
        let caller = Arc::new(caller);
        if self.satisfies_rule(Some(&caller))? {
            return Ok(caller);
        }
        let refusal = Rejection::PermissionDenied;
        if let Some(what) = what {
            caller.serve_now(|| audit_result(&what, Err::<(), _>(refusal)));
        }
        Err(refusal.into())
    }

    /// Checks the current caller's access rule again. The message may arrive long after the headers, and a stream may
    /// stay open for days.
    ///
    /// # Errors
    /// [`Rejection`].
    pub(crate) fn reauthorize(&self) -> Result<(), Rejection> {
        let is_allowed =
            !self.auth().is_enforced() || self.satisfies_rule(Caller::current().as_deref())?;
        is_allowed.then_some(()).ok_or(Rejection::PermissionDenied)
    }

    /// Whether the caller of an open stream would still be admitted.
    pub(crate) fn is_still_authorized(&self, caller: Option<&Caller>) -> bool {
        !self.auth().is_enforced() || self.satisfies_rule(caller) == Ok(true)
    }

    /// Whether the caller's user satisfies the RPC's access rule.
    fn satisfies_rule(&self, caller: Option<&Caller>) -> Result<bool, Rejection> {
        // Requests that skipped authentication while it was disabled have no caller, and count as `Rule::User`.
        let rule = caller.map_or(Rule::User, |caller| caller.rule);
        if rule == Rule::Public {
            return Ok(true);
        }
        let state = self.auth().state().ok_or(Rejection::Loading)?;
        if !state.is_enabled() {
            return Ok(true);
        }
        let user = state.identify(caller.and_then(|caller| caller.author.as_ref()))?;
        Ok(rule.admits(user))
    }

    /// Confirms that authentication is really disabled: this member may be new, or may have been down when it was
    /// enabled.
    ///
    /// Administrative RPCs wait until the member has caught up once since its start. Without a leader they use the
    /// local state, provided that it lists this member. Other RPCs use such a state at once: they are authorized again
    /// by the state that they read or change, and a member that cannot catch up must still respond.
    ///
    /// # Errors
    /// As for [`Context::read_barrier`].
    async fn confirm_auth_disabled(
        &self,
        rule: Rule,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        let Some(since) = self.auth().stale_since() else {
            return Ok(());
        };
        let can_use_local_state =
            || self.is_member() && (rule != Rule::Root || self.is_isolated(since));
        if can_use_local_state() {
            return Ok(());
        }
        match self.read_barrier(deadline).await {
            Ok(()) => self.auth().clear_stale(),
            Err(_) if can_use_local_state() => {}
            Err(failure) => return Err(failure),
        }
        Ok(())
    }

    /// Whether this member has no leader although it has been up long enough to discover one.
    fn is_isolated(&self, started: Instant) -> bool {
        self.handle.status().leader.is_none() && started.elapsed() >= self.leader_wait
    }

    /// Whether the local state lists this server as a member.
    fn is_member(&self) -> bool {
        let status = self.handle.status();
        let mut members = status.voters.iter().chain(&status.learners);
        members.any(|member| *member == self.identity.node_id)
    }

    /// Identifies the user by the request's credentials or, if there are none, by the client certificate.
    async fn identify(
        &self,
        headers: &HeaderMap,
        client: &Client,
        deadline: Deadline,
    ) -> Result<Option<Author>, ServiceError> {
        match credentials(headers)? {
            Some(Credentials::Token(token)) => {
                // Random tokens stay valid, so that signing keys can be introduced with a rolling restart.
                if let Some(jwt) = self.jwt.as_ref().filter(|_| Jwt::is_signed(&token)) {
                    return Ok(Some(jwt.author(&token).ok_or(Rejection::InvalidToken)?));
                }
                let tokens = self.auth().tokens();
                if let Some(author) = tokens.find(&token) {
                    return Ok(Some(author));
                }
                // Another member may have just issued the token. After a read barrier its log entry is applied here.
                self.read_barrier(deadline).await?;
                let author = tokens.find(&token);
                Ok(Some(author.ok_or(Rejection::InvalidToken)?))
            }
            Some(Credentials::Password(name, password)) => {
                Ok(Some(self.verify_password(name, password).await?))
            }
            None => {
                let state = self.auth().state().ok_or(Rejection::Loading)?;
                let name = client.certificate_name.as_ref();
                Ok(name.map(|name| Author {
                    user: name.as_str().to_owned(),
                    auth_revision: state.revision(),
                }))
            }
        }
    }
}

/// Parses the credentials in `headers`. `token` takes precedence, as in etcd.
fn credentials(headers: &HeaderMap) -> Result<Option<Credentials>, Rejection> {
    let value = headers
        .get(TOKEN)
        .or_else(|| headers.get(header::AUTHORIZATION));
    let Some(value) = value.map(HeaderValue::to_str) else {
        return Ok(None);
    };
    let text = value.map_err(|_| Rejection::InvalidToken)?;
    let (scheme, rest) = text.split_once(' ').unwrap_or(("", text));
    if scheme.eq_ignore_ascii_case("basic") {
        let decoded = STANDARD.decode(rest.trim()).ok();
        let pair = decoded.and_then(|pair| String::from_utf8(pair).ok());
        let pair = pair.ok_or(Rejection::AuthenticationFailed)?;
        let (name, password) = pair
            .split_once(':')
            .ok_or(Rejection::AuthenticationFailed)?;
        let password = Password::new(password.to_owned());
        return Ok(Some(Credentials::Password(name.to_owned(), password)));
    }
    let token = match scheme.eq_ignore_ascii_case("bearer") {
        true => rest,
        false => text,
    };
    Ok(Some(Credentials::Token(token.to_owned())))
}

/// Fuzzing entry point for credential parsing.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn fuzz_credentials(headers: &HeaderMap) {
    drop(credentials(headers));
}

/// A response body that is polled with its caller in scope, because a stream outlives its handler.
pub(crate) struct CallerBody {
    caller: Arc<Caller>,
    body: Body,
}

impl CallerBody {
    /// Wraps the body of `response` so that it runs as `caller`.
    pub(crate) fn wrap(
        caller: Arc<Caller>,
        response: Response<Body>,
    ) -> Response<Body> {
        response.map(|body| Body::new(CallerBody { caller, body }))
    }
}

impl hyper::body::Body for CallerBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        task: &mut TaskContext<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let CallerBody { caller, body } = self.get_mut();
        caller.serve_now(|| Pin::new(body).poll_frame(task))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &'static str, value: &str) -> Result<Option<Credentials>, Rejection> {
        let value = HeaderValue::from_bytes(value.as_bytes()).expect("a header");
        credentials(&HeaderMap::from_iter([(
            http::HeaderName::from_static(name),
            value,
        )]))
    }

    #[test]
    fn parses_tokens_and_basic_credentials() {
        let token = Ok(Some(Credentials::Token("abc.1".to_owned())));
        for (name, value) in [
            ("token", "abc.1"),
            ("token", "Bearer abc.1"),
            ("authorization", "abc.1"),
            ("authorization", "bearer abc.1"),
        ] {
            assert_eq!(read(name, value), token, "{name}: {value}");
        }
        let pair = |password: &str| {
            let password = Password::new(password.to_owned());
            Ok(Some(Credentials::Password("ann".to_owned(), password)))
        };
        assert_eq!(read("authorization", "Basic YW5uOnA6cQ=="), pair("p:q"));
        assert_eq!(read("authorization", "basic YW5uOg=="), pair(""));
        assert_eq!(credentials(&HeaderMap::new()), Ok(None));
    }

    #[test]
    fn rejects_malformed_credentials() {
        for wrong in ["Basic", "Basic %%%", "Basic YW5u", "Basic /w==", "Basic "] {
            let received = read("authorization", wrong);
            let is_refused = match &received {
                Err(Rejection::AuthenticationFailed) => true,
                // Without a following space, "Basic" is a token and not a scheme.
                Ok(Some(Credentials::Token(token))) => token == "Basic",
                _ => false,
            };
            assert!(is_refused, "{wrong:?}: {received:?}");
        }
        assert_eq!(read("token", "\u{e9}"), Err(Rejection::InvalidToken));
        assert!(matches!(read("token", ""), Ok(Some(Credentials::Token(_)))));
    }
}
