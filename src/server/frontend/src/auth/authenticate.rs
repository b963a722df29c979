//! Authenticates requests and enforces each RPC's access rule.

use super::jwt::Jwt;
use super::password::Password;
use super::service::AuthService;
use crate::audit::{AUDIT_METADATA, audit_change, audit_denial, is_denial};
use crate::error::ServiceError;
use crate::raft::Deadline;
use crate::raft::fence;
use crate::raft::not_applied;
use crate::raft::{Caller, Client};
use crate::server::Authenticator;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue, header};
use protocol::placement::internal::v1::Login;
use protocol::placement::internal::v1::auth_change::Change;
use state_machine::auth::{Author, ClusterAccess, Rejection, Rule, SIGNED_OUT, Token};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The metadata key in which etcd clients send their token. HTTP clients use `Authorization`.
pub(crate) const TOKEN: &str = "token";

/// How long a request waits for this member to apply the latest changes of users, if it could be served without that.
const CATCH_UP_TIME: Duration = Duration::from_secs(1);

/// The credentials in a request's headers.
#[derive(Debug, PartialEq, Eq)]
enum Credentials {
    Token(String),
    Password(String, Password),
}

impl Authenticator for AuthService {
    fn authenticate<'a>(
        &'a self,
        rule: Rule,
        what: Option<&'a str>,
        headers: &'a HeaderMap,
        client: &'a Client,
    ) -> BoxFuture<'a, Result<Arc<Caller>, ServiceError>> {
        Box::pin(async move {
            let caller = self.admit(rule, what, headers, client).await?;
            // Not all of these requests are proposed by this member.
            let is_administration = matches!(
                rule,
                Rule::Root
                    | Rule::CreateGroup
                    | Rule::Cluster(ClusterAccess::Admin | ClusterAccess::Broker)
            );
            if is_administration && headers.contains_key(fence::SHARD_METADATA) {
                return Err(fence::NOT_FOR_ADMINISTRATION);
            }
            Ok(caller)
        })
    }
}

impl AuthService {
    async fn admit(
        &self,
        rule: Rule,
        what: Option<&str>,
        headers: &HeaderMap,
        client: &Client,
    ) -> Result<Arc<Caller>, ServiceError> {
        let deadline = || Deadline::of_headers(headers, self.raft.limits.request_timeout);
        if self.needs_current_users(rule, what.is_some())
            && self.raft.handle.status().leader.is_some()
        {
            // A member that cannot catch up must still serve its operator.
            let _ = self
                .raft
                .read_barrier(deadline().no_later_than(CATCH_UP_TIME))
                .await;
        }
        let known = self.raft.auth().state();
        let (mut caller, mut verdict) = self.judge(rule, headers, client, deadline).await;
        if matches!(verdict, Err(ServiceError::Auth(refusal)) if refusal != Rejection::Loading) {
            // Another member may have acknowledged a change or a login that this one has yet to apply.
            self.raft.read_barrier(deadline()).await?;
            let is_changed = known.is_none_or(|known| {
                self.raft
                    .users()
                    .is_ok_and(|now| !Arc::ptr_eq(&known, &now))
            });
            if is_changed || verdict == Err(Rejection::InvalidToken.into()) {
                (caller, verdict) = self.judge(rule, headers, client, deadline).await;
            }
        }
        let caller = Arc::new(caller);
        if let (Some(what), Err(failure)) = (what, &verdict)
            && is_denial(failure)
        {
            caller.serve_now(|| audit_denial(&what, failure));
        }
        verdict.map(|()| caller)
    }

    /// Whether a request may take effect without a read barrier or an authorization by the state machine. Brokers must
    /// not wait.
    fn needs_current_users(&self, rule: Rule, is_change: bool) -> bool {
        match rule {
            Rule::Root => is_change,
            Rule::Cluster(ClusterAccess::Consume | ClusterAccess::Registry) => {
                self.raft.auth().is_enforced()
            }
            _ => false,
        }
    }

    /// Identifies the caller, and checks the rule against this member's state.
    async fn judge(
        &self,
        rule: Rule,
        headers: &HeaderMap,
        client: &Client,
        deadline: impl Fn() -> Deadline,
    ) -> (Caller, Result<(), ServiceError>) {
        let mut caller =
            Caller::anonymous(Arc::clone(&self.raft.published.auth), rule, client.clone());
        if rule != Rule::Public {
            caller.fence = fence::fence(headers);
            caller.audits_keys = headers.contains_key(AUDIT_METADATA);
        }
        if rule == Rule::Public || !self.raft.auth().is_enforced() {
            return (caller, Ok(()));
        }
        let deadline = deadline();
        let judging = async {
            let known = deadline.within(&self.raft.abort, self.raft.auth().known());
            if !known.await.map_err(not_applied)?.is_enabled() {
                self.confirm_auth_disabled(rule, deadline).await?;
                if !self.raft.users()?.is_enabled() {
                    return Ok(());
                }
            }
            caller.author = self.identify(headers, client).await?;
            // Use the latest auth state: the user may be newer than the state read above.
            let is_admitted = self.raft.satisfies_rule(Some(&caller))?;
            is_admitted
                .then_some(())
                .ok_or(Rejection::PermissionDenied.into())
        };
        let verdict = judging.await;
        (caller, verdict)
    }

    /// Ends the token in these headers on all members. Returns `false` if there is none, or if it is signed: the
    /// members keep no record of such a token.
    ///
    /// # Errors
    /// As for [`Raft::write`](crate::raft::Raft::write).
    pub async fn log_out(
        &self,
        headers: &HeaderMap,
        deadline: Deadline,
    ) -> Result<bool, ServiceError> {
        let (Some(Credentials::Token(token)), Some(user)) = (credentials(headers)?, Caller::user())
        else {
            return Ok(false);
        };
        if Jwt::is_signed(&token) {
            return Ok(false);
        }
        let login = Login {
            author: Some(Author {
                user,
                auth_revision: SIGNED_OUT,
            }),
            token_hash: Token::from_text(token).hash().into(),
            time_ms: self.raft.handle.wall_ms(),
        };
        let command = state_machine::machine::encode_auth(Change::Login(login));
        audit_change(&"log out", self.propose_everywhere(command, deadline)).await?;
        Ok(true)
    }

    /// Confirms that authentication is really disabled: this member may be new, or may have been down when it was
    /// enabled.
    ///
    /// Administrative RPCs wait until the member has caught up once since its start. Without a leader they use the
    /// local state, provided that it lists this member. Other RPCs use such a state at once: they are authorized again
    /// by the state that they read or change, and a member that cannot catch up must still respond.
    ///
    /// # Errors
    /// As for [`Raft::read_barrier`](crate::raft::Raft::read_barrier).
    async fn confirm_auth_disabled(
        &self,
        rule: Rule,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        let Some(since) = self.raft.auth().stale_since() else {
            return Ok(());
        };
        let can_use_local_state = || {
            self.is_member()
                && (!matches!(
                    rule,
                    Rule::Root | Rule::CreateGroup | Rule::Cluster(ClusterAccess::Admin)
                ) || self.is_isolated(since))
        };
        if can_use_local_state() {
            return Ok(());
        }
        match self.raft.read_barrier(deadline).await {
            Ok(()) => self.raft.auth().clear_stale(),
            Err(_) if can_use_local_state() => {}
            Err(failure) => return Err(failure),
        }
        Ok(())
    }

    /// Whether this member has no leader although it has been up long enough to discover one.
    fn is_isolated(&self, started: Instant) -> bool {
        self.raft.handle.status().leader.is_none() && started.elapsed() >= self.raft.leader_wait
    }

    /// Whether the local state lists this server as a member.
    fn is_member(&self) -> bool {
        let status = self.raft.handle.status();
        let mut members = status.voters.iter().chain(&status.learners);
        members.any(|member| *member == self.raft.identity.node_id)
    }

    /// Identifies the user by the request's credentials or, if there are none, by the client certificate.
    async fn identify(
        &self,
        headers: &HeaderMap,
        client: &Client,
    ) -> Result<Option<Author>, ServiceError> {
        match credentials(headers)? {
            Some(Credentials::Token(token)) => {
                // Random tokens stay valid, so that signing keys can be introduced with a rolling restart.
                if let Some(jwt) = self.jwt.as_ref().filter(|_| Jwt::is_signed(&token)) {
                    return Ok(Some(jwt.author(&token).ok_or(Rejection::InvalidToken)?));
                }
                let author = self.raft.auth().tokens().find(&token);
                Ok(Some(author.ok_or(Rejection::InvalidToken)?))
            }
            Some(Credentials::Password(name, password)) => {
                Ok(Some(self.verify_password(name, password).await?))
            }
            None => {
                let state = self.raft.auth().state().ok_or(Rejection::Loading)?;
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
    let token = if scheme.eq_ignore_ascii_case("bearer") {
        rest
    } else {
        text
    };
    Ok(Some(Credentials::Token(token.to_owned())))
}

/// Fuzzing entry point for credential parsing.
pub fn fuzz_credentials(headers: &HeaderMap) {
    drop(credentials(headers));
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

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
        assert_matches!(read("token", ""), Ok(Some(Credentials::Token(_))));
    }
}
