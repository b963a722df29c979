//! Users, roles and what they may do, as replicated state; tokens and passwords beside it.
//!
//! While access is restricted, every command of the log carries its author and is judged when it is applied, so
//! that all members judge alike; reads are judged once their view of the store is taken. What a request needs is
//! found by one function, [`needs()`], whichever API it came by. While access is not restricted, all this costs is
//! the question whether it is: [`Published::is_restricted`].
//!
//! Two orders make that sound. A change of users and roles is published before the batch that holds it is
//! committed, so whoever sees a key written after the change is judged by the change too. And while a snapshot
//! takes the place of the state, nobody is let in.

mod caller;
mod jwt;
mod needs;
mod password;
mod ranges;
mod reader;
mod rejection;
mod rule;
mod state;
mod store;
mod tokens;

pub use caller::{Caller, Client};
pub use jwt::{Jwt, KeyError};
pub use needs::{Asked, Need, needs};
pub use password::{Password, Passwords, PasswordsError};
pub use ranges::{Ranges, Span};
pub use reader::Published;
pub use rejection::Refusal;
pub use rule::Rule;
pub use state::{LeaseKeys, State, User};
pub use store::Store;
pub use tokens::{Token, Tokens};

pub use protocol::authpb::Permission;
pub use protocol::placement::internal::v1::Author;

use storage::Family;

/// The settings, one row per user, one per role.
pub(crate) const AUTH: Family = Family("auth");

/// The families this sub state machine owns.
pub const FAMILIES: &[Family] = &[AUTH];

/// The user without whom access cannot be restricted, and the role that may do everything.
pub const ROOT: &str = "root";

/// Longest name of a user or a role, in bytes. Names travel with every command and stand in logs.
pub const NAME_BYTES_MAX: usize = 256;

#[cfg(test)]
mod tests;
