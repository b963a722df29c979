//! Finds out who a request is from, and turns away whoever may not come in at all.

use super::super::execute::not_applied;
use super::super::{Context, Deadline, Failure};
use crate::admin::note;
use crate::auth::{Author, Caller, Client, Jwt, Password, Refusal, Rule};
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

/// Where clients of etcd put their token; HTTP has a header of its own for it.
pub(super) const TOKEN: &str = "token";

/// What a request says of its user.
#[derive(Debug, PartialEq, Eq)]
enum Credentials {
    Token(String),
    Password(String, Password),
}

impl Context {
    /// Lets a request in, or not. Takes as long as checking a password when the request has one. `what` it is stands
    /// in the audit log when a user asks for what only `root` may have; none for reads, or whoever looks in vain every
    /// second would fill the log.
    ///
    /// # Errors
    /// [`Failure::Auth`], and what checking a password may come to.
    pub(crate) async fn admit(
        &self,
        (rule, what): (Rule, Option<&str>),
        headers: &HeaderMap,
        client: &Client,
    ) -> Result<Arc<Caller>, Failure> {
        let mut caller = Caller {
            author: None,
            rule,
            client: client.clone(),
        };
        if rule == Rule::Anybody || !self.auth().is_restricted() {
            return Ok(Arc::new(caller));
        }
        let deadline = Deadline::of_headers(headers, self.limits.request_timeout);
        let known = deadline.within(&self.cut, self.auth().known());
        if !known.await.map_err(not_applied)?.is_enabled() {
            self.ask_whether_open(rule, deadline).await?;
            if !self.users()?.is_enabled() {
                return Ok(Arc::new(caller));
            }
        }
        caller.author = self.identify(headers, client, deadline).await?;
        // Looked at again: who the user is may be newer than the first look.
        let caller = Arc::new(caller);
        if self.is_for(Some(&caller))? {
            return Ok(caller);
        }
        let refusal = Refusal::PermissionDenied;
        if let Some(what) = what {
            caller.serve_now(|| note(&what, Err::<(), _>(refusal)));
        }
        Err(refusal.into())
    }

    /// Judges the caller of the running task once more: the message may come long after the head of its request, and
    /// a stream may be open for days.
    ///
    /// # Errors
    /// [`Refusal`].
    pub(crate) fn readmit(&self) -> Result<(), Refusal> {
        let is_welcome =
            !self.auth().is_restricted() || self.is_for(Caller::current().as_deref())?;
        is_welcome.then_some(()).ok_or(Refusal::PermissionDenied)
    }

    /// Whether whoever reads a stream that is still open could come in again.
    pub(crate) fn still_admits(&self, caller: Option<&Caller>) -> bool {
        !self.auth().is_restricted() || self.is_for(caller) == Ok(true)
    }

    /// Whether what the caller asks for is for the user that it is.
    fn is_for(&self, caller: Option<&Caller>) -> Result<bool, Refusal> {
        // Requests that pass the door without a word are for users, as long as it is open.
        let rule = caller.map_or(Rule::User, |caller| caller.rule);
        if rule == Rule::Anybody {
            return Ok(true);
        }
        let state = self.auth().state().ok_or(Refusal::Loading)?;
        if !state.is_enabled() {
            return Ok(true);
        }
        let user = state.identify(caller.and_then(|caller| caller.author.as_ref()))?;
        Ok(rule.admits(user))
    }

    /// Makes sure that access is as free as this member believes: it may have been away when that changed, or be new.
    /// Administration waits until it has caught up with the others since its start. While there is nobody to ask, it
    /// goes by what it has, if it is a member by that. So does everything else at once, for it is judged again by the
    /// state that it reads or changes, and a member that cannot catch up has to answer.
    ///
    /// # Errors
    /// As for [`Context::read_barrier`].
    async fn ask_whether_open(&self, rule: Rule, deadline: Deadline) -> Result<(), Failure> {
        let Some(since) = self.auth().doubted_since() else {
            return Ok(());
        };
        let knows_enough = || self.is_member() && (rule != Rule::Root || self.is_alone(since));
        if knows_enough() {
            return Ok(());
        }
        match self.read_barrier(deadline).await {
            Ok(()) => self.auth().trust(),
            Err(_) if knows_enough() => {}
            Err(failure) => return Err(failure),
        }
        Ok(())
    }

    /// Whether this member has no leader, and has had the time to hear of one since it started.
    fn is_alone(&self, started: Instant) -> bool {
        self.handle.status().leader.is_none() && started.elapsed() >= self.leader_wait
    }

    /// Whether this node is a member by the state that it has.
    fn is_member(&self) -> bool {
        let status = self.handle.status();
        let mut members = status.voters.iter().chain(&status.learners);
        members.any(|member| *member == self.identity.node_id)
    }

    /// Who the user is: by what the request has with it, else by the certificate of its connection.
    async fn identify(
        &self,
        headers: &HeaderMap,
        client: &Client,
        deadline: Deadline,
    ) -> Result<Option<Author>, Failure> {
        match credentials(headers)? {
            Some(Credentials::Token(token)) => {
                // Random ones stay good, so that members can be restarted with keys one after the other.
                if let Some(jwt) = self.jwt.as_ref().filter(|_| Jwt::is_signed(&token)) {
                    return Ok(Some(jwt.author(&token).ok_or(Refusal::InvalidToken)?));
                }
                let tokens = self.auth().tokens();
                if let Some(author) = tokens.find(&token) {
                    return Ok(Some(author));
                }
                // Given out by another member a moment ago, perhaps: what it said of it is in the log by then.
                self.read_barrier(deadline).await?;
                let author = tokens.find(&token);
                Ok(Some(author.ok_or(Refusal::InvalidToken)?))
            }
            Some(Credentials::Password(name, password)) => {
                Ok(Some(self.authenticated(name, password).await?))
            }
            None => {
                let state = self.auth().state().ok_or(Refusal::Loading)?;
                let name = client.certificate_name.as_ref();
                Ok(name.map(|name| Author {
                    user: name.as_str().to_owned(),
                    auth_revision: state.revision(),
                }))
            }
        }
    }
}

/// What the headers say of the user. `token` goes first, as in etcd.
fn credentials(headers: &HeaderMap) -> Result<Option<Credentials>, Refusal> {
    let value = headers
        .get(TOKEN)
        .or_else(|| headers.get(header::AUTHORIZATION));
    let Some(value) = value.map(HeaderValue::to_str) else {
        return Ok(None);
    };
    let text = value.map_err(|_| Refusal::InvalidToken)?;
    let (scheme, rest) = text.split_once(' ').unwrap_or(("", text));
    if scheme.eq_ignore_ascii_case("basic") {
        let decoded = STANDARD.decode(rest.trim()).ok();
        let pair = decoded.and_then(|pair| String::from_utf8(pair).ok());
        let pair = pair.ok_or(Refusal::AuthenticationFailed)?;
        let (name, password) = pair.split_once(':').ok_or(Refusal::AuthenticationFailed)?;
        let password = Password::new(password.to_owned());
        return Ok(Some(Credentials::Password(name.to_owned(), password)));
    }
    let token = match scheme.eq_ignore_ascii_case("bearer") {
        true => rest,
        false => text,
    };
    Ok(Some(Credentials::Token(token.to_owned())))
}

/// Reads what a fuzzer says of itself.
#[cfg(any(test, feature = "fuzzing"))]
pub(in crate::service) fn fuzz_credentials(headers: &HeaderMap) {
    drop(credentials(headers));
}

/// The body of an answer, made on behalf of the caller to its end: a stream is served long after its call returned.
pub(in crate::service) struct OnBehalf {
    caller: Arc<Caller>,
    body: Body,
}

impl OnBehalf {
    /// Serves the rest of `response` on behalf of `caller`.
    pub(in crate::service) fn of(caller: Arc<Caller>, response: Response<Body>) -> Response<Body> {
        response.map(|body| Body::new(OnBehalf { caller, body }))
    }
}

impl hyper::body::Body for OnBehalf {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        task: &mut TaskContext<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let OnBehalf { caller, body } = self.get_mut();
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

    fn read(name: &'static str, value: &str) -> Result<Option<Credentials>, Refusal> {
        let value = HeaderValue::from_bytes(value.as_bytes()).expect("a header");
        credentials(&HeaderMap::from_iter([(
            http::HeaderName::from_static(name),
            value,
        )]))
    }

    #[test]
    fn tokens_and_passwords_are_found_where_clients_put_them() {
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
    fn what_makes_no_sense_is_nobody() {
        for wrong in ["Basic", "Basic %%%", "Basic YW5u", "Basic /w==", "Basic "] {
            let told = read("authorization", wrong);
            let is_refused = match &told {
                Err(Refusal::AuthenticationFailed) => true,
                // Without a blank behind it, it is no scheme.
                Ok(Some(Credentials::Token(token))) => token == "Basic",
                _ => false,
            };
            assert!(is_refused, "{wrong:?}: {told:?}");
        }
        assert_eq!(read("token", "\u{e9}"), Err(Refusal::InvalidToken));
        assert!(matches!(read("token", ""), Ok(Some(Credentials::Token(_)))));
    }
}
