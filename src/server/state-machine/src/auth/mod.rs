//! Users, roles and permissions as replicated state, plus tokens and passwords.
//!
//! While authentication is enabled, every log command carries its author and is authorized at apply time, so all
//! members reach the same decision. Reads are authorized after their view of the store is taken. One function,
//! [`needs()`], derives the required permissions for every API. While authentication is disabled, the only cost is one
//! call of [`AuthReader::is_enforced`].
//!
//! Two rules make this sound. An auth change is published before its batch commits, so a reader that sees a key written
//! after the change is also subject to the change. And all requests are held back while a snapshot replaces the state.

pub mod marks;
mod needs;
mod ranges;
mod reader;
mod rejection;
mod rule;
mod state;
mod store;
mod tokens;

pub use needs::{AccessRequest, Need, needs};
pub use ranges::{Ranges, Span};
pub use reader::AuthReader;
pub use rejection::Rejection;
pub use rule::{ACCESS_NAMES, CONSUMER_SCOPE, Rule, access_name};
pub use state::{LeaseKeys, State, User};
pub use store::Store;
pub use tokens::{SIGNED_OUT, SKEW_SECONDS, TOKEN_TTL_DEFAULT, Token, Tokens};

pub use protocol::authpb::Permission;
pub use protocol::placement::internal::v1::Author;
pub use rule::ClusterAccess;

use storage::Family;

/// The settings, and one row per user, role, grant and closed cluster.
pub(crate) const AUTH: Family = Family("auth");

/// The column families owned by this state machine.
pub const FAMILIES: &[Family] = &[AUTH];

/// The user that must exist to enable authentication, and the role that has all permissions.
pub const ROOT: &str = "root";

/// Maximum length of a user or role name, in bytes. Names are stored in every command and written to logs.
pub const NAME_BYTES_MAX: usize = 256;

#[cfg(test)]
mod tests;
