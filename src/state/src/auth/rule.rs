//! Per-endpoint access rules, independent of the keys in a request.

use super::User;

/// The role that may call the broker RPCs of the placement service.
const BROKER: &str = "broker";

/// The callers allowed to use an RPC or HTTP route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Any caller, authenticated or not.
    Public,
    /// Any authenticated user, subject to key permissions.
    User,
    /// Users with the role `broker` or `root`.
    Broker,
    /// Users with the role `root`.
    Root,
}

impl Rule {
    /// Whether the rule admits `user`.
    pub fn admits(self, user: &User) -> bool {
        match self {
            Rule::Public | Rule::User => true,
            Rule::Broker => user.has_role(BROKER) || user.is_root(),
            Rule::Root => user.is_root(),
        }
    }
}
