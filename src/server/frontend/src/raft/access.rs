//! Authentication and authorization of requests. With authentication disabled, a request costs one relaxed load here.
//!
//! Access is checked in three places. Each RPC and route has a rule, which is checked when the headers arrive and
//! again when the message does, and against a cluster when its name is looked up. A read declares the permissions it
//! needs and is authorized when it takes its view of the store. A command carries its author and is authorized by every
//! member on apply; this module only attaches the author.

use super::Raft;
use state_machine::auth::Rule;

use super::caller::Caller;
use crate::error::ServiceError;
use bytes::Bytes;
use state_machine::auth::{AccessRequest, LeaseKeys, Need, Rejection, needs};
use state_machine::lease;
use state_machine::machine;
use std::sync::Arc;
use storage::View;

/// The permissions that a read needs, and its caller. Built before the read and checked against the read's view.
#[derive(Clone)]
pub struct Claim(Option<Arc<Claimed>>);

struct Claimed {
    caller: Option<Arc<Caller>>,
    needs: Vec<Need>,
}

impl Raft {
    /// Users and roles.
    pub fn auth(&self) -> &state_machine::auth::AuthReader {
        &self.published.auth
    }

    /// Whether authentication is enabled, as far as this member knows.
    pub fn needs_login(&self) -> bool {
        self.auth().state().is_none_or(|state| state.is_enabled())
    }

    /// Users and roles as this member knows them.
    ///
    /// # Errors
    /// [`Rejection::Loading`].
    pub fn users(&self) -> Result<Arc<state_machine::auth::State>, ServiceError> {
        Ok(self.auth().state().ok_or(Rejection::Loading)?)
    }

    /// Returns the permissions that the current caller needs for `operation`.
    pub fn claim(&self, operation: AccessRequest<'_>) -> Claim {
        if !self.auth().is_enforced() {
            return Claim(None);
        }
        let mut claimed = Claimed {
            caller: Caller::current(),
            needs: Vec::new(),
        };
        needs(operation, &mut claimed.needs);
        Claim(Some(Arc::new(claimed)))
    }

    /// Authorizes a read of `view`, against users and roles that are at least as new as the view.
    pub(crate) fn authorize_read(&self, claim: &Claim, view: &View) -> Result<(), ServiceError> {
        self.authorize_with(claim, &|id| lease::keys(view, id))
    }

    fn authorize_with(&self, claim: &Claim, keys_of: &LeaseKeys<'_>) -> Result<(), ServiceError> {
        if !self.auth().is_enforced() {
            return Ok(());
        }
        let state = self.auth().state().ok_or(Rejection::Loading)?;
        if !state.is_enabled() {
            return Ok(());
        }
        // The claim was built while authentication was disabled.
        let claimed = claim.0.as_ref().ok_or(Rejection::UserEmpty)?;
        let author = claimed
            .caller
            .as_ref()
            .and_then(|caller| caller.author.as_ref());
        let authorized = state.permit(author, &claimed.needs, keys_of);
        authorized.map_err(state_machine::kv::ReadFailure::from)??;
        Ok(())
    }

    /// Authorizes an operation that does not read from a view.
    pub fn authorize(&self, operation: AccessRequest<'_>) -> Result<(), ServiceError> {
        if !self.auth().is_enforced() {
            return Ok(());
        }
        let keys_of = |id| lease::keys(&self.state.view(), id);
        self.authorize_with(&self.claim(operation), &keys_of)
    }

    /// Checks the current caller's access rule again. The message may arrive long after the headers, and a stream may
    /// stay open for days.
    ///
    /// # Errors
    /// [`Rejection`].
    pub fn reauthorize(&self) -> Result<(), Rejection> {
        let is_allowed =
            !self.auth().is_enforced() || self.satisfies_rule(Caller::current().as_deref())?;
        is_allowed.then_some(()).ok_or(Rejection::PermissionDenied)
    }

    /// Whether the caller of an open stream would still be admitted.
    pub fn is_still_authorized(&self, caller: Option<&Caller>) -> bool {
        !self.auth().is_enforced() || self.satisfies_rule(caller) == Ok(true)
    }

    /// Whether the caller's user satisfies the RPC's access rule.
    pub(crate) fn satisfies_rule(&self, caller: Option<&Caller>) -> Result<bool, Rejection> {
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
        let cluster = caller.and_then(|caller| caller.cluster.lock().clone());
        Ok(match (rule.needed_by(user), cluster) {
            (Some(needed), Some(cluster)) => state.access(user, &cluster) >= needed,
            _ => rule.admits(user),
        })
    }

    /// Attaches the caller to a command as its author, if needed. Commands that are trusted when unsigned always get an
    /// author, even an anonymous one, because this member may not know yet that authentication is enabled.
    pub(super) fn signed(&self, command: Bytes) -> Bytes {
        if !self.auth().is_enforced() && !machine::is_trusted_unsigned(&command) {
            return command;
        }
        signed_by_caller(command)
    }

    /// The bytes that sign a placement command in the caller's name when they are appended to it.
    pub fn signature(&self) -> Vec<u8> {
        signed_by_caller(Bytes::new()).into()
    }
}

fn signed_by_caller(command: Bytes) -> Bytes {
    match Caller::current() {
        Some(caller) => machine::signed(&command, caller.author.clone().unwrap_or_default()),
        None => command,
    }
}
