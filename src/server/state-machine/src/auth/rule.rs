//! Per-endpoint access rules, independent of the keys in a request, and a user's access to clusters of brokers.

use super::{State, User};
use protocol::placement::internal::v1::{ClusterAccess as Stored, ClusterGrant};

/// The role that may run brokers in every cluster that is not closed.
const BROKER: &str = "broker";
/// The role that may create groups wherever its user may run brokers.
const CREATE_GROUPS: &str = "create-groups";

/// In the name of a grant, this separates the cluster from the consumer groups to which it is limited. No cluster's
/// name has it, so version 0.5.0 takes such a grant for one on a cluster that does not exist.
pub const CONSUMER_SCOPE: char = '\n';

/// What a user may do in a cluster of brokers. Each level includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClusterAccess {
    #[default]
    None,
    Read,
    Consume,
    Registry,
    Broker,
    Admin,
}

/// The stored numbers are not in the order of the levels.
const STORED: [(ClusterAccess, Stored); 6] = [
    (ClusterAccess::None, Stored::None),
    (ClusterAccess::Read, Stored::Read),
    (ClusterAccess::Consume, Stored::Consume),
    (ClusterAccess::Registry, Stored::Registry),
    (ClusterAccess::Broker, Stored::Broker),
    (ClusterAccess::Admin, Stored::Admin),
];

impl ClusterAccess {
    pub(crate) fn of(grant: &ClusterGrant) -> ClusterAccess {
        let known = STORED.iter().find(|(_, stored)| *stored == grant.access());
        known.map_or(ClusterAccess::None, |(access, _)| *access)
    }
}

impl From<ClusterAccess> for i32 {
    fn from(access: ClusterAccess) -> i32 {
        STORED[access as usize].1.into()
    }
}

/// The names of the levels of [`ClusterAccess`], in ascending order.
pub const ACCESS_NAMES: [&str; 6] = ["none", "read", "consume", "registry", "broker", "admin"];

/// The name of a level in the API.
pub fn access_name(access: ClusterAccess) -> &'static str {
    ACCESS_NAMES[access as usize]
}

/// The callers allowed to use an RPC or HTTP route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Any caller, authenticated or not.
    Public,
    /// Any authenticated user, subject to key permissions.
    User,
    /// Users with this access to the cluster that the request names.
    Cluster(ClusterAccess),
    /// Like `admin` access, and also `broker` access with the role `create-groups`.
    CreateGroup,
    /// Users with the role `root`.
    Root,
}

impl Rule {
    /// The access that `user` needs to the cluster that the request names.
    pub fn needed_by(self, user: &User) -> Option<ClusterAccess> {
        match self {
            Rule::Public | Rule::User | Rule::Root => None,
            Rule::Cluster(needed) => Some(needed),
            Rule::CreateGroup if user.has_role(CREATE_GROUPS) => Some(ClusterAccess::Broker),
            Rule::CreateGroup => Some(ClusterAccess::Admin),
        }
    }

    /// Whether the rule admits `user`, as far as that is known before the request names its cluster.
    pub fn admits(self, user: &User) -> bool {
        match self.needed_by(user) {
            Some(needed) => {
                user.access_to(None, false) >= needed
                    || user.grants().any(|(_, granted)| granted >= needed)
            }
            None => self != Rule::Root || user.is_root(),
        }
    }
}

impl User {
    /// The highest access that the user's roles grant, by cluster.
    pub fn grants(&self) -> impl Iterator<Item = (&str, ClusterAccess)> {
        self.clusters
            .iter()
            .map(|(cluster, access)| (cluster.as_str(), *access))
    }

    /// Whether a grant names this consumer group, or a prefix of it with `*`.
    pub fn has_consumer_grant(&self, cluster: &str, name: &str) -> bool {
        let grants = self
            .grants()
            .filter(|(_, access)| *access == ClusterAccess::Consume);
        let mut patterns = grants
            .filter_map(|(scope, _)| scope.strip_prefix(cluster)?.strip_prefix(CONSUMER_SCOPE));
        patterns.any(|pattern| {
            pattern
                .strip_suffix('*')
                .map_or(pattern == name, |prefix| name.starts_with(prefix))
        })
    }

    /// The user's access to a cluster, given as `kind:name`; with `None`, to one for which it has no grant.
    pub fn access_to(&self, cluster: Option<&str>, is_closed: bool) -> ClusterAccess {
        let without_grant = if self.is_root() {
            ClusterAccess::Admin
        } else if is_closed {
            ClusterAccess::None
        } else if self.has_role(BROKER) {
            ClusterAccess::Broker
        } else {
            ClusterAccess::Registry
        };
        let granted = cluster.and_then(|cluster| self.clusters.get(cluster));
        granted.map_or(without_grant, |granted| without_grant.max(*granted))
    }
}

impl State {
    /// Whether only users with a grant can use a cluster, given as `kind:name`.
    pub fn is_closed(&self, cluster: &str) -> bool {
        self.closed_clusters.contains(cluster)
    }

    /// A user's access to a cluster, given as `kind:name`.
    pub fn access(&self, user: &User, cluster: &str) -> ClusterAccess {
        let is_excluded = !user.has_role(BROKER) && self.needs_grant(cluster);
        user.access_to(Some(cluster), is_excluded || self.is_closed(cluster))
    }

    /// The grants of a role, by cluster.
    pub fn grants(&self, role: &str) -> impl Iterator<Item = (&str, ClusterAccess)> {
        let grants = self.grants.get(role).into_iter().flatten();
        grants.map(|(cluster, access)| (cluster.as_str(), *access))
    }
}
