//! Keeps the last administrator from locking everyone out. Pure.
//!
//! The state machine protects only the user `root`, as etcd does, but that user may have no way to log in. This check
//! precedes the proposal, so that every version applies the same log alike.

use protocol::placement::internal::v1::auth_change::Change;
use state_machine::auth::{ROOT, State};

pub(super) const REFUSAL: &str = "invalid auth management: no other administrator could log in; \
    first grant the role root to another user, or give the user root a password";

/// Whether a change ends the administration by its own author. After any other change, that author remains.
pub(super) fn is_resignation(change: &Change, author: &str, has_certificate: bool) -> bool {
    match change {
        // The state machine refuses these two for `root`, with etcd's message.
        Change::DeleteUser(name) => name == author && author != ROOT,
        Change::RevokeRole(pair) => pair.role == ROOT && pair.user == author && author != ROOT,
        Change::SetPassword(user) => {
            user.name == author && user.password_hash.is_empty() && !has_certificate
        }
        _ => false,
    }
}

/// Whether another administrator can log in. `root` must exist, so its existence does not suggest a certificate.
pub(super) fn has_successor(state: &State, author: &str, accepts_certificates: bool) -> bool {
    state.users().filter(|name| *name != author).any(|name| {
        state.user(name).is_some_and(|user| {
            user.is_root()
                && (user.password_hash().is_some() || accepts_certificates && name != ROOT)
        })
    })
}
