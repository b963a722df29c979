//! Who may come in, and what they may see. While access is not restricted, a request pays one relaxed load here.
//!
//! Three places judge. At the door, [`table`] says for every RPC whether it takes a user at all, and does so again when
//! the message of the request is there. A read says what it claims to see and is judged when its view of the store is
//! taken. A command carries its author and is judged by all members when it is applied; here it is only signed.

mod door;
mod presented;
mod table;

pub(super) use door::OnBehalf;
#[cfg(any(test, feature = "fuzzing"))]
pub(super) use door::fuzz_credentials;
pub(super) use table::looks;

pub(crate) use crate::auth::Rule;

use super::{Context, Failure};
use crate::auth::{Asked, Caller, LeaseKeys, Need, Refusal, needs};
use crate::lease;
use crate::machine;
use bytes::Bytes;
use std::sync::Arc;
use storage::View;

/// What a read wants to see, and on whose behalf. Made before the read, judged with its view.
pub(super) struct Claim(Option<Box<Claimed>>);

struct Claimed {
    caller: Option<Arc<Caller>>,
    needs: Vec<Need>,
}

impl Context {
    /// Users and roles.
    pub(crate) fn auth(&self) -> &crate::auth::Published {
        &self.published.auth
    }

    /// Who may call the RPC at `path` on this node.
    pub(super) fn rule(&self, path: &str) -> Rule {
        if self.anonymous_status && path == table::STATUS {
            return Rule::Anybody;
        }
        table::rule(path)
    }

    /// What the running task claims by asking for that.
    pub(super) fn claim(&self, asked: Asked<'_>) -> Claim {
        if !self.auth().is_restricted() {
            return Claim(None);
        }
        let mut claimed = Claimed {
            caller: Caller::current(),
            needs: Vec::new(),
        };
        needs(asked, &mut claimed.needs);
        Claim(Some(Box::new(claimed)))
    }

    /// Judges a claim for what `view` shows: by users and roles that are at least as new as the view.
    pub(super) fn judge(&self, claim: &Claim, view: &View) -> Result<(), Failure> {
        self.judge_with(claim, &|id| lease::keys(view, id))
    }

    fn judge_with(&self, claim: &Claim, keys_of: &LeaseKeys<'_>) -> Result<(), Failure> {
        if !self.auth().is_restricted() {
            return Ok(());
        }
        let state = self.auth().state().ok_or(Refusal::Loading)?;
        if !state.is_enabled() {
            return Ok(());
        }
        // Made when anybody could have all.
        let claimed = claim.0.as_ref().ok_or(Refusal::UserEmpty)?;
        let author = claimed
            .caller
            .as_ref()
            .and_then(|caller| caller.author.as_ref());
        let judged = state.permit(author, &claimed.needs, keys_of);
        judged.map_err(crate::kv::ReadFailure::from)??;
        Ok(())
    }

    /// Judges what shows nothing of a view.
    pub(crate) fn allow(&self, asked: Asked<'_>) -> Result<(), Failure> {
        if !self.auth().is_restricted() {
            return Ok(());
        }
        let keys_of = |id| lease::keys(&self.state.view(), id);
        self.judge_with(&self.claim(asked), &keys_of)
    }

    /// The command with its author, if it needs one. Where no author means a member, somebody unknown is one too, even
    /// if access is not restricted as far as this member knows.
    pub(super) fn signed(&self, command: Bytes) -> Bytes {
        if !self.auth().is_restricted() && !machine::is_trusted_unsigned(&command) {
            return command;
        }
        match Caller::current() {
            Some(caller) => machine::signed(&command, caller.author.clone().unwrap_or_default()),
            None => command,
        }
    }
}
